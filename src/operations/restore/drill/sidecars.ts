// Starts the sandboxed copy of a stack, and leaves out the sidecars that cannot run in isolation, such as an exporter
// or a tunnel.
import { SYSTEM_PATHS } from '../../../core/archive/coverage.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { type ComposeProject, listMounts, listVolumesFrom } from '../../../core/compose/project.ts';
import { listDatabases } from '../../../core/databases/declared.ts';
import type { Fault } from '../../../core/fault.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { isCircumstance, isPassingFailure } from '../../../core/status/circumstance.ts';
import { attempts } from '../../../state/attempts.ts';
import type { OperationContext } from '../../context.ts';
import { buildAppliedRecord } from '../../deploy/steps/record.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { IsolationFailure } from './isolation-failure.ts';

/** The host paths that monitoring exporters read. An application mounts others, such as its media or the time zone. */
const EXPORTED_PATHS = /^\/(?:$|(?:proc|sys|dev|run|var\/(?:run|log|lib\/docker))(?:\/|$))/;

export interface CopyPurpose {
  /** The services that the copy exists for, such as those that an update changes. */
  readonly subjects: readonly string[];
  /** Set only for the stack that a drill tests. If the isolation may be why its copy fails, the copy is kept. */
  readonly onIsolated?: (failure: IsolationFailure) => void;
  /** Only for the stack of an opened backup, whose copy is kept even if some of its services do not come up. */
  readonly keepsBroken?: boolean;
  /** The update to try. Set only for the stack that a rehearsal updates. */
  readonly update?: {
    readonly stack: LoadedStack;
    readonly project: ComposeProject;
    /** The services that work in the live stack. */
    readonly working: readonly string[];
    /**
     * Called for a service that depends on one of `subjects`, and is left out although it lost no access to the host.
     */
    onClientLeftOut(service: string): void;
  };
}

export interface CopyStart {
  readonly manifest: Manifest;
  readonly purpose: CopyPurpose;
  /** Evaluates the same version again, without these services. */
  evaluate(leftOut: readonly string[]): Promise<EvaluatedStack>;
  /** Returns the error of a deploy that failed. */
  deploy(evaluated: EvaluatedStack): Promise<Fault | null>;
}

export interface StartedCopy {
  readonly evaluated: EvaluatedStack;
  readonly fault: Fault | null;
}

export const listLeftOut = ({ deps }: OperationContext, revision: string): readonly string[] =>
  deps.state.archive.syntheticCommits.get(revision)?.imitation?.leftOut ?? [];

/**
 * Deploys the copy, and deploys it again without each sidecar that fails. Most services run without their GPU or their
 * capability, so only a failure shows that one needs the host.
 */
export async function startCopy(ctx: OperationContext, first: EvaluatedStack, start: CopyStart): Promise<StartedCopy> {
  let evaluated = first;
  const leaveOut = async (names: readonly string[]): Promise<boolean> => {
    const { desired } = evaluated.resolved;
    if (names.length === 0 || names.length === desired.services.length) return false;
    evaluated = await start.evaluate([...listLeftOut(ctx, evaluated.snapshot.revision.commit), ...names]);
    return true;
  };
  await leaveOut((await listSidecars(evaluated, start)).flatMap(({ name, isUseless }) => (isUseless ? name : [])));
  for (;;) {
    const fault = await start.deploy(evaluated);
    if (fault && (isCircumstance(fault.code) || isPassingFailure(fault))) throw fault;
    evaluated = await ctx.evaluator.reevaluate(evaluated, await ctx.observer.observeFor(evaluated.stack));
    if (!fault) return { evaluated, fault };
    const runtime = ctx.runtimeFor(evaluated.stack);
    const down = evaluated.health.problems.flatMap(({ service, code }) =>
      code !== 'SETTLE_TIMEOUT' && runtime.assessService(evaluated, service) === 'down' ? service : [],
    );
    const sidecars = await listSidecars(evaluated, start);
    const [culprit] = [String(fault.data['service']), ...down].flatMap((one) =>
      sidecars.filter(({ name }) => name === one),
    );
    if (!culprit || !(await leaveOut([culprit.name]))) return { evaluated, fault };
    if (culprit.isClient) start.purpose.update?.onClientLeftOut(culprit.name);
  }
}

/**
 * Whether the archive has data of the service. An older archive does not list its mounts, so any writable one counts.
 */
const hasArchivedData = ({ mounts }: Manifest, project: ComposeProject, service: string): boolean =>
  mounts?.some((mount) => mount.service === service && mount.status === 'captured') ??
  listMounts(project, service).some(({ read_only: isReadOnly, target }) => !isReadOnly && !SYSTEM_PATHS.test(target));

export const listWords = (value: unknown): readonly string[] =>
  typeof value === 'object' && value !== null ? Object.entries(value).flat().flatMap(listWords) : [String(value)];

/**
 * Lists the services that the copy may do without. One with `isUseless` has lost the Docker socket and is left out from
 * the start, because it may fail at any time.
 */
async function listSidecars(
  { stack, resolved }: EvaluatedStack,
  { manifest, purpose: { subjects, update } }: CopyStart,
): Promise<readonly { readonly name: string; readonly isUseless: boolean; readonly isClient?: boolean }[]> {
  const project = await resolved.project();
  const next = update?.project ?? project;
  const services = [project, next].flatMap((version) => Object.entries(version.services));
  const required = new Set([
    ...subjects,
    ...[stack, update?.stack ?? stack].flatMap((version) => [
      ...listWords([version.hooks, Object.values(version.jobs)]),
      ...listDatabases(version).map(({ service }) => service),
    ]),
    ...services.flatMap(([, service]) => listVolumesFrom(service).map(({ name }) => name)),
  ]);
  const awaited = withDependencies(next, subjects);
  return resolved.desired.services.flatMap(({ name }) => {
    if (required.has(name)) return [];
    const lost = resolved.desired.sandbox?.lostAccess?.[name] ?? [];
    const needsHost = lost.some((kind) => kind !== 'path');
    const usesSubject = withDependencies(next, [name]).some((one) => subjects.includes(one));
    if (hasArchivedData(manifest, project, name)) {
      const isGateway = services.some(([, { network_mode: mode }]) => mode === `service:${name}`);
      const isRelated = awaited.includes(name) || usesSubject;
      return needsHost && (isGateway || !isRelated) ? { name, isUseless: false } : [];
    }
    const isLeaf = services.every(([, { depends_on: others = {} }]) => !Object.hasOwn(others, name));
    // A service that works in the live stack and fails here lacks something, as a tunnel lacks the Internet.
    const needsOutside = isLeaf && (update ? update.working.includes(name) : lost.length > 0);
    const isUseless = update !== undefined && isLeaf && lost.includes('socket');
    const watchesHost = listMounts(next, name).some(({ source }) => EXPORTED_PATHS.test(source));
    return needsHost || needsOutside ? { name, isUseless, isClient: usesSubject && !needsHost && !watchesHost } : [];
  });
}

/** Records a version that did not come up as deployed, so that an update can follow. Throws if it was not even started. */
export function acceptBrokenCopy(ctx: OperationContext, evaluated: EvaluatedStack, fault: Fault): void {
  const { store, state } = ctx.deps;
  if (!store.attempt(evaluated.name)?.touched) throw fault;
  store.putApplied(buildAppliedRecord(ctx, evaluated, evaluated.health.roles));
  attempts(store, evaluated.name).finish();
  state.stack.installing.delete(evaluated.name);
}
