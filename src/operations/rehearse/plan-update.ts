// Evaluates a commit as the live stack's update, without leaving a trace in the state.
import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { Source } from '../../ports/source.ts';
import { OperationContext } from '../context.ts';
import { listOutgoingStacks } from '../lifecycle/prune.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { CopyPurpose } from '../restore/drill/sidecars.ts';

export interface RehearsalSubject {
  readonly stack: string;
  /** The commit for which the result is recorded. */
  readonly revision: string;
  /** Evaluates the update as the live stack would get it. Throws InvalidStack, or the Fault that refuses it. */
  plan(signal: AbortSignal): Promise<EvaluatedStack>;
  /** Reads the update's files. By default, the context's source does. */
  readonly source?: Pick<Source, 'blob'>;
  /** The stack's archive to copy. By default, that is its newest backup. */
  readonly archive?: string | undefined;
  /** Set if the archive was taken for this update, so that it shows what data the stack has. */
  readonly hasNewArchive?: boolean;
  /**
   * Set by a deploy. Tells whether an archive was taken during that deploy, so that a newer one would hold no more
   * data.
   */
  readonly isFresh?: (stack: string, manifest: Manifest) => boolean;
  /** Identifies the versions and archives that a pull request's rehearsal is based on. It is stored with the result. */
  readonly basis?: string;
}

/** Chooses `archive` for the rehearsed stack, and leaves the choice open for every other. */
export const chooseOwnArchive =
  (stack: string, archive: string | undefined) =>
  async (name: string): Promise<{ readonly id: string } | undefined> =>
    name === stack && archive !== undefined ? { id: archive } : undefined;

export const hasPendingChange = ({ applied, diff }: EvaluatedStack): boolean =>
  applied !== null && diff.situation !== 'same' && diff.situation !== 'drift';

/** Finds the services that the update changes. The diff cannot tell that, because it also lists repairs of drift. */
export async function describePurpose(
  update: EvaluatedStack,
  manifest: Manifest,
  onClientLeftOut: (service: string) => void,
): Promise<Required<Pick<CopyPurpose, 'subjects' | 'update'>>> {
  const { stack, applied, resolved, images, health } = update;
  const identify = ({ digest, hash, build, mounts }: DesiredService): string =>
    JSON.stringify([digest ?? hash, build?.digest, mounts.map((mount) => mount.digest)]);
  const deployed = new Map(applied?.desired.services.map((service) => [service.name, identify(service)]));
  const isChanged = (service: DesiredService): boolean =>
    hasPendingChange(update)
      ? deployed.get(service.name) !== identify(service) || Object.hasOwn(images.updates, service.name)
      : !manifest.images.some((image) => image.service === service.name && image.reference === service.image);
  const working = [...deployed.keys()].filter((name) => !health.problems.some(({ service }) => service === name));
  return {
    subjects: resolved.desired.services.filter(isChanged).map(({ name }) => name),
    update: { stack, project: await resolved.project(), working, onClientLeftOut },
  };
}

/**
 * The commit is resolved with the stack's real secrets and host files, so the caller must trust it that far. `source`
 * must be able to read it.
 */
export function createSubject(
  { deps }: OperationContext,
  stack: string,
  commit: string,
  source: Source = deps.source,
): RehearsalSubject {
  return {
    stack,
    revision: commit,
    source,
    async plan() {
      const ctx = new OperationContext({ ...deps, ...deps.state.openScratchCopy(), source }).forStack(stack);
      const snapshot = await ctx.reader.read(commit);
      const [evaluation] = await ctx.evaluator.evaluate(
        [stack],
        snapshot,
        await ctx.observer.observe([getProjectName(stack)]),
        { ...listOutgoingStacks(ctx.deps, snapshot.fleet), upgrades: [stack] },
        undefined,
        { updates: 'automatic' },
      );
      if (evaluation?.kind === 'evaluated') return evaluation;
      if (evaluation?.kind === 'invalid') throw new InvalidStack(evaluation.diagnostics);
      throw evaluation?.fault ?? new Fault('NOT_FOUND', `stack ${stack} is not declared`);
    },
  };
}
