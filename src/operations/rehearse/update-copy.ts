// Deploys a revision of the live stack onto its copy, as an ordinary update.

import { MANIFEST_VERSION } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import { getDefinition } from '../../core/hook/action.ts';
import { flattenOutline } from '../../core/hook/outline.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import { isRedundantProgress } from '../../core/status/compose-progress.ts';
import type { HookRecord } from '../../core/status/event.ts';
import type { Rehearsal } from '../../core/status/rehearsal.ts';
import { putGeneration } from '../../state/data-generations.ts';
import type { OperationContext } from '../context.ts';
import { deploy } from '../deploy/deploy.ts';
import { NO_OUTGOING_STACKS } from '../reconcile/port-and-name-conflicts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { type CopyOptions, type Member, toCopyName } from '../restore/drill/copies.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { type CopyContexts, putCopyCommit, type Revision } from './copy-commit.ts';
import { listExactImages } from './stored-results.ts';
import { upgradeCopy } from './upgrade-copy.ts';

/** The names that a result gives the deploy's steps. */
const STEP_NAMES: Readonly<Record<string, string>> = {
  'pull-images': 'pull',
  materialize: 'files',
  'build-images': 'build',
  'check-databases': 'upgrade',
  'pre-hooks': 'pre_update',
  converge: 'start',
  'post-hooks': 'post_update',
};

export interface CopyUpdate {
  readonly hooks: readonly HookRecord[];
  readonly migrations: Rehearsal['migrations'];
  readonly durationMs: number;
  /** How long the services took to become healthy, without the hooks, the one-shots and the settle time. */
  readonly waitedMs: number;
  readonly downtimeMs: number | undefined;
  readonly failure: { readonly step: string; readonly fault: Fault } | null;
}

/** Evaluates the copy at the revision, with the very images that `pins` give the live stack. */
export async function planCopyUpdate(
  contexts: CopyContexts,
  member: Member,
  revision: Revision,
  pins: ImagePins,
  signal: AbortSignal,
  leftOut?: readonly string[],
): Promise<EvaluatedStack> {
  const ctx = contexts.isolated;
  const name = toCopyName(ctx, member.stack);
  const snapshot = await ctx.reader.read(await putCopyCommit(contexts, member, revision, signal, leftOut));
  const index = await ctx.observer.observe([ctx.deps.store.applied(name)!.project]);
  const images = listExactImages(revision.resolved.desired, pins, index);
  const [evaluation] = await ctx.evaluator.evaluate(
    [name],
    snapshot,
    index,
    // The live stack's evaluation has judged what the update leaves behind.
    { ...NO_OUTGOING_STACKS, startsEmpty: [name] },
    undefined,
    { archived: { images, version: MANIFEST_VERSION, hasOtherVars: false } },
  );
  if (evaluation?.kind === 'evaluated') return evaluation;
  if (evaluation?.kind === 'refused') throw evaluation.fault;
  throw new InvalidStack(evaluation?.diagnostics ?? snapshot.fleet.diagnostics);
}

/**
 * Keeps the copy's restored volumes mounted across the update. They are recorded by Compose key, but the live data
 * follows the volume's name on the engine, and an update can change the key or the name alone.
 */
export function followVolumes(
  { deps: { state } }: OperationContext,
  copy: string,
  before: Desired,
  after: Desired,
): void {
  const generation = state.stack.generations.get(copy);
  if (!generation) return;
  const volumes = { ...generation.volumes };
  for (const { key, name } of after.volumes) {
    const staged = generation.volumes[before.volumes.find((volume) => volume.name === name)?.key ?? ''];
    if (staged === undefined) delete volumes[key];
    else volumes[key] = staged;
  }
  putGeneration(state, copy, { ...generation, volumes });
}

/** Deploys the update onto the rehearsal's copy. If the deploy fails, the failure is returned and not thrown. */
export async function updateCopy(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  run: string,
  { signal, note }: CopyOptions,
): Promise<CopyUpdate> {
  const { clock, settings } = ctx.deps;
  const { name } = evaluated;
  const startedAtMs = clock.nowMs();
  let downtimeMs: number | undefined;
  let [step, stepAtMs, startMs] = ['start', startedAtMs, 0];
  const { failures, runs } = await deploy({
    ctx,
    stacks: [evaluated],
    layers: [[name]],
    trigger: 'rehearsal',
    signal,
    upgradeDatabases: upgradeCopy(
      ctx,
      run,
      (line) => note?.(`on the copy: ${line}`),
      (ms) => (downtimeMs = ms),
    ),
    progress: {
      onStepStart(_phase, _target, started) {
        if (step === 'start' || step === 'settle') startMs += clock.nowMs() - stepAtMs;
        [step, stepAtMs] = [STEP_NAMES[started] ?? started, clock.nowMs()];
      },
      onNote(_phase, _target, current, _slot, line) {
        // Within a deploy, a plain "recreating web" would be read as news of the live stack.
        if (!isRedundantProgress(current, line)) note?.(`on the copy: ${line}`);
      },
    },
  });
  const durationMs = clock.nowMs() - startedAtMs;
  const hooks = runs[0]?.hooks ?? [];
  const fault =
    failures.get(name) ??
    (ctx.deps.store.attempt(name) && new Fault('CANCELLED', `the update of ${name} did not finish`));
  const oneShots = await listOneShots(ctx, evaluated, startedAtMs);
  return {
    hooks,
    migrations: [...listHookMigrations(hooks), ...oneShots],
    durationMs,
    waitedMs: Math.max(0, startMs - oneShots.reduce((sum, one) => sum + one.durationMs, settings.settleMs)),
    downtimeMs,
    failure: fault && { step: String(fault.data['phase'] ?? step), fault },
  };
}

const listHookMigrations = (hooks: readonly HookRecord[]): Rehearsal['migrations'] =>
  hooks.flatMap(({ phase, actions, outline = [] }) => {
    const commands = flattenOutline(outline).filter((action) => getDefinition(action).mayMigrate);
    return actions
      .filter(({ id, tries }) => tries > 0 && commands.some((command) => command.id === id))
      .map(({ name, durationMs }) => ({ name: `${phase}: ${name}`, durationMs }));
  });

async function listOneShots(
  ctx: OperationContext,
  { resolved: { desired } }: EvaluatedStack,
  sinceMs: number,
): Promise<Rehearsal['migrations']> {
  const containers = await observeProjectContainers(ctx, desired.project, 'all');
  return containers.flatMap(({ service, state, detail, exitCode }) => {
    const { oneShot } = desired.services.find(({ name }) => name === service) ?? {};
    const [startMs, endMs] = [Date.parse(detail?.startedAt ?? ''), Date.parse(detail?.finishedAt ?? '')];
    const hasRun = state === 'exited' && (oneShot ?? exitCode === 0) && endMs >= sinceMs;
    return hasRun ? [{ name: `service ${service}`, durationMs: endMs - startMs }] : [];
  });
}
