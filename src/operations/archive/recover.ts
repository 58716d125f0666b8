// Restores the stacks of a group archive, providers first. A failed stack blocks only the stacks that depend on it.
import { type ReadArchive, readManifest } from '../../core/archive/manifest.ts';
import { type RecoverEdge, type RecoverNode, recoverOrder } from '../../core/archive/recover-order.ts';
import { indexObserved } from '../../core/diff/index-observed.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Recover } from '../../core/spec/request.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Observed } from '../../core/state/observed.ts';
import { canonicalJson, sha256 } from '../../engine/digest.ts';
import type { ArchiveHouse } from '../../ports/archive-house.ts';
import type { House } from '../house.ts';
import { clashesOf } from '../ports-claimed.ts';
import { Workbench } from '../workbench.ts';
import { ArchiveSource, commitIdOf, type MadeFile } from './archive-source.ts';
import { around } from './around.ts';
import { planRestore, type RestorePlan, readArchive, restoreDigest, toolsOf } from './plan-restore.ts';
import { type RestoreOptions, restoreRecord } from './restore.ts';
import { isPassing, restoreToEnd } from './restore-to-end.ts';
import { checkRoom } from './room.ts';
import { openVaultValues, vaultWith, vaultWrites } from './vault-values.ts';

export type RecoverRequest = Pick<
  Recover,
  'stacks' | 'archive' | 'rename' | 'ports' | 'skipIntegration' | 'safety' | 'then'
>;

export interface RecoverStep {
  readonly stack: string;
  readonly target: string;
  /** The targets that must be recovered first. */
  readonly needs: readonly string[];
  readonly restore: RestorePlan;
}

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface RecoverPlan {
  /** The ID of a group archive or of a single stack's archive. */
  readonly archive: string;
  readonly layers: readonly (readonly RecoverStep[])[];
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
}

export type RecoverPlanned =
  | { readonly kind: 'plan'; readonly plan: RecoverPlan }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

export const recoverDigest = ({ archive, layers }: RecoverPlan): string =>
  sha256(
    canonicalJson({
      operation: 'recover',
      archive,
      layers: layers.map((layer) => layer.map((step) => ({ ...step, restore: restoreDigest(step.restore) }))),
    }),
  );

export const stepsOf = ({ layers }: RecoverPlan): readonly RecoverStep[] => layers.flat();

/**
 * Changes no stack. Throws ARCHIVE_* for a damaged or untrusted archive, NOT_FOUND for a provider that is not present,
 * recovered or skipped, or the Fault of another failed check.
 */
export async function planRecover(
  ctx: Workbench,
  request: RecoverRequest,
  signal: AbortSignal,
): Promise<RecoverPlanned> {
  const { house: deps } = ctx;
  const { archives } = toolsOf(deps);
  const { members, edges } = await groupOf(archives, request.archive);
  const parsedByStack = new Map<string, ReadArchive>();
  for (const { stack, archive } of members)
    if (request.stacks.includes(stack)) parsedByStack.set(stack, await readArchive(archives, archive));
  const order = recoverOrder({
    members,
    edges: [...parsedByStack].flatMap(([stack, parsed]) => listEdges(stack, parsed, edges)),
    stacks: request.stacks,
    ...(request.rename ? { rename: request.rename } : {}),
    ...(request.skipIntegration ? { skipIntegration: request.skipIntegration } : {}),
  });
  await checkRoom(
    ctx,
    [...parsedByStack].map(([stack, { manifest }]) => ({
      manifest,
      target: request.rename?.[stack] ?? stack,
      safety: request.safety !== 'none',
    })),
    signal,
  );

  const source = new ArchiveSource(deps, archives.store);
  const plannedProviders = new Map<string, string>();
  const providerFiles = new Map<string, MadeFile>();
  let { vault } = deps;
  const layers: RecoverStep[][] = [];
  const plannedStacks: { readonly name: string; readonly resolved: { readonly desired: Desired } }[] = [];
  for (const layer of order) {
    const steps: RecoverStep[] = [];
    for (const node of layer) {
      const planned = await planMember(
        new Workbench({ ...deps, source, vault }),
        node,
        request,
        plannedProviders,
        signal,
      );
      if (planned.kind === 'wait') return { kind: 'wait', why: `${node.target}: ${planned.why}` };
      const plan = embedProviderFiles(planned.plan, providerFiles);
      plannedStacks.push({ name: node.target, resolved: { desired: planned.desired } });
      steps.push({ stack: node.stack, target: node.target, needs: node.needs, restore: plan });
      for (const file of plan.made.files) if (file.blob || file.text !== undefined) providerFiles.set(file.oid, file);
      plannedProviders.set(node.target, source.offer(plan.made, null));
      const manifest = parsedByStack.get(node.stack)?.manifest;
      if (manifest && vault) {
        const values = await openVaultValues(deps, manifest, signal);
        const baseVault = vault;
        const content = { values, stack: node.stack, target: node.target, group: manifest.group };
        const { writes } = await vaultWrites(content, (key, scope) => baseVault.find(key, [scope]));
        vault = vaultWith(baseVault, writes, deps.clock);
      }
    }
    layers.push(steps);
  }
  // Each plan was already checked against the running containers. Now check the plans against each other.
  const [conflict] = clashesOf(plannedStacks, indexObserved(EMPTY_ENGINE)).values();
  if (conflict) throw conflict;
  const steps = layers.flat();
  const lines = [
    `recover ${steps.length} ${steps.length === 1 ? 'stack' : 'stacks'} from ${request.archive.slice(0, 12)}: ${layers.map((layer) => layer.map((step) => step.target).join(', ')).join('; then ')}`,
    ...steps.flatMap(({ target, restore: { lines: stepLines } }) => stepLines.map((line) => `${target}: ${line}`)),
  ];
  return { kind: 'plan', plan: { archive: request.archive, layers, lines } };
}

const EMPTY_ENGINE: Observed = { engineId: '', atMs: 0, containers: [], networks: [], volumes: [], images: [] };

/** Treats a single stack's archive as a group of one. Throws ARCHIVE_UNTRUSTED if the signing key is not trusted. */
export async function groupOf(archives: ArchiveHouse, id: string) {
  const { bytes, signature } = await archives.store.manifest(id);
  archives.check(bytes, signature);
  const parsed = readManifest(bytes);
  return parsed.kind === 'group'
    ? { members: parsed.manifest.members, edges: parsed.manifest.edges as readonly RecoverEdge[] }
    : { members: [{ stack: parsed.manifest.stack, archive: id }], edges: [] };
}

/** Uses the integrations in the stack's manifest, or those in the group's manifest for an older archive. */
function listEdges(consumer: string, { manifest, derived }: ReadArchive, group: readonly RecoverEdge[]): RecoverEdge[] {
  if (derived.includes('integrate')) return group.filter((edge) => edge.consumer === consumer);
  return Object.entries(manifest.integrate).map(([plug, { provider }]) => ({ consumer, plug, provider }));
}

const planMember = (
  ctx: Workbench,
  node: RecoverNode,
  { ports, skipIntegration, safety, then }: RecoverRequest,
  plannedProviders: ReadonlyMap<string, string>,
  signal: AbortSignal,
) => {
  const request = {
    stack: node.stack,
    target: node.target,
    archive: node.archive,
    integrate: node.integrate,
    ...(ports?.[node.stack] ? { ports: ports[node.stack] } : {}),
    ...(skipIntegration ? { skipIntegration } : {}),
    ...(safety ? { safety } : {}),
    ...(then ? { then } : {}),
  };
  return planRestore(ctx, request, signal, plannedProviders);
};

/** Embeds the providers' files in the consumer's commit, so that a provider can later move to another revision. */
function embedProviderFiles(plan: RestorePlan, providerFiles: ReadonlyMap<string, MadeFile>): RestorePlan {
  const files = plan.made.files.map((file) => {
    const found = file.blob || file.text !== undefined ? undefined : providerFiles.get(file.oid);
    if (!found) return file;
    const { blob, text } = found;
    return { ...file, ...(blob ? { blob } : {}), ...(text === undefined ? {} : { text }) };
  });
  const synthetic = { ...plan.made, files };
  return { ...plan, made: synthetic, commit: commitIdOf(synthetic) };
}

export interface RecoverOutcome {
  readonly state: 'waits' | 'done' | 'failed' | 'blocked';
  readonly message: string;
  readonly phases: readonly string[];
}

/** The progress of a recovery, stored as `recover/<id>`. */
export interface RecoverRecord {
  readonly id: string;
  readonly archive: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly holdsBefore: Readonly<Record<string, Hold | null>>;
  /** The outcome for each target stack. */
  readonly outcomes: Readonly<Record<string, RecoverOutcome>>;
}

const toRestoreId = (id: string, target: string): string => `${id}-${target}`;
const recoverKey = (id: string): string => `recover/${id}`;

export const recoverRecord = (deps: Pick<House, 'store'>, id: string): RecoverRecord | null =>
  (deps.store.value(recoverKey(id)) as RecoverRecord | undefined) ?? null;

/**
 * Runs the plan and returns a summary. The caller must hold the leases of all targets. Throws RESTORE_FAILED with every
 * outcome if a stack failed. After CANCELLED, ENGINE_UNREACHABLE or LOCK_HELD, call it again with the same `id` to
 * resume.
 */
export async function recover(
  ctx: Workbench,
  plan: RecoverPlan,
  options: RestoreOptions & { readonly id: string },
): Promise<string> {
  const { store, clock, redact } = ctx.house;
  const { id, signal } = options;
  const steps = stepsOf(plan);
  let record = recoverRecord(ctx.house, id) ?? beginRecovery(ctx.house, id, plan);
  const save = (change: Partial<RecoverRecord>): void => {
    record = { ...record, ...change };
    store.putValue(recoverKey(id), record);
  };
  const getOutcome = (target: string): RecoverOutcome =>
    record.outcomes[target] ?? { state: 'waits', message: '', phases: [] };
  const updateOutcome = (target: string, change: Partial<RecoverOutcome>): void => {
    save({ outcomes: { ...record.outcomes, [target]: { ...getOutcome(target), ...change } } });
    if (change.state !== undefined)
      options.note?.(`${target}: ${change.state}${change.message ? `: ${change.message}` : ''}`);
  };

  if (record.endedAtMs === 0) {
    for (const { target } of steps) holdTarget(ctx.house, id, target);
    for (const step of steps) {
      const { target } = step;
      if (getOutcome(target).state !== 'waits') continue;
      signal.throwIfAborted();
      const failedProvider = step.needs.find((name) => getOutcome(name).state !== 'done');
      if (failedProvider !== undefined) {
        updateOutcome(target, {
          state: 'blocked',
          message: `its provider ${failedProvider} was not recovered; nothing was changed`,
        });
        continue;
      }
      const completedPhases = {
        has: (phase: string) => getOutcome(target).phases.includes(phase),
        add: (phase: string) => updateOutcome(target, { phases: [...getOutcome(target).phases, phase] }),
      };
      try {
        await around(
          ctx,
          'recover',
          { from: target, to: target },
          { ...options, startedAtMs: record.startedAtMs, memory: completedPhases },
          () =>
            restoreToEnd(ctx, step.restore, {
              ...options,
              id: toRestoreId(id, target),
              note: (line) => options.note?.(`${target}: ${line}`),
            }),
        );
        updateOutcome(target, { state: 'done', message: `restored from archive ${step.restore.archive.slice(0, 12)}` });
      } catch (error) {
        const fault = asFault(error, 'RESTORE_FAILED');
        // These failures are temporary. Leave the stack waiting, so that the resumed recovery retries it.
        if (signal.aborted || isPassing(fault.code) || fault.code === 'LOCK_HELD') throw fault;
        updateOutcome(target, { state: 'failed', message: redact(fault.message) });
      }
    }
    for (const { target } of steps) releaseTarget(ctx.house, record, target);
    save({ endedAtMs: clock.nowMs() });
  }
  const summary = steps
    .map(({ target }) => `${target}: ${getOutcome(target).state}${parenthesize(getOutcome(target).message)}`)
    .join('; ');
  if (steps.every(({ target }) => getOutcome(target).state === 'done')) return summary;
  throw new Fault('RESTORE_FAILED', `not every stack was recovered: ${summary}`, {
    data: { recover: id, done: steps.map((step) => step.target).filter((name) => getOutcome(name).state === 'done') },
  });
}

const parenthesize = (message: string): string => (message === '' ? '' : ` (${message})`);

function beginRecovery(deps: House, id: string, plan: RecoverPlan): RecoverRecord {
  const { store, clock } = deps;
  const steps = stepsOf(plan);
  for (const { target, restore: restorePlan } of steps)
    if ((store.applied(target)?.desired.digest ?? null) !== restorePlan.live)
      throw new Fault('PLAN_STALE', `stack ${target} has changed since the plan was created`);
  const record: RecoverRecord = {
    id,
    archive: plan.archive,
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    holdsBefore: Object.fromEntries(steps.map(({ target }) => [target, getCurrentHold(deps, target)])),
    outcomes: {},
  };
  store.putValue(recoverKey(id), record);
  return record;
}

const getCurrentHold = ({ store }: House, target: string): Hold | null =>
  store.holds(target).find((hold) => hold.kind === 'held' && hold.service === '') ?? null;

const formatHoldReason = (id: string): string => `the recover ${id} is under way`;

/** Keeps other deploys away from a waiting target. Once its restore has started, the restore manages the hold. */
function holdTarget(deps: House, id: string, target: string): void {
  if (restoreRecord(deps, toRestoreId(id, target)) !== null) return;
  const { store, clock } = deps;
  store.putHold(target, {
    kind: 'held',
    reason: formatHoldReason(id),
    sinceMs: clock.nowMs(),
    untilMs: 0,
    service: '',
  });
}

/** Reinstates the previous hold, unless a restore has replaced the recovery's hold. */
function releaseTarget(deps: House, { id, holdsBefore }: RecoverRecord, target: string): void {
  if (getCurrentHold(deps, target)?.reason !== formatHoldReason(id)) return;
  const previous = holdsBefore[target];
  if (previous) deps.store.putHold(target, previous);
  else deps.store.deleteHold(target, 'held', '');
}
