// Tests the newest backups of a stack and its providers: restores them in isolation, runs the `test` hooks and cleans
// up.

import { describeUncoveredData } from '../../../core/archive/partial.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { HookRecord } from '../../../core/status/event.ts';
import { parseArchivePin } from '../../../state/codecs/archive-pin.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { isLeaseLost, runUnderLeases, runUnfenced } from '../../../state/lease-scope.ts';
import { acquireLeases, type HeldLeases } from '../../../state/leases.ts';
import type { ActiveDrillRecord, LastDrill } from '../../../state/records/drill.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import type { State } from '../../../state/state.ts';
import { deleteSyntheticCommits } from '../../../state/synthetic-commits.ts';
import { DRILL_RESTORE_PREFIX } from '../../../state/unfinished-restores.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { clearVerification } from '../../archive/verification-records.ts';
import { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RunRecorder } from '../../guards/run-recorder.ts';
import { withLeases } from '../../guards/with-leases.ts';
import { withStackRun } from '../../guards/with-stack-run.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import { clearHookRun, toHookRecord } from '../../hooks/run-history.ts';
import { runPhase } from '../../hooks/run-phase.ts';
import { removeScratchVolumes } from '../../runtime/swarm/data/cluster-volumes.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import type { TransferListeners } from '../../transfer-meter.ts';
import { findNameConflict } from '../clone/plan-clone.ts';
import { toFirstBootName } from '../first-boot.ts';
import { planRestore } from '../plan/plan-restore.ts';
import { restore } from '../restore.ts';
import { createDrillVault } from './drill-vault.ts';

/** The drills of a node share one lease, so only one runs at a time, and none waits for another node. */
const toDrillLease = (node: string): string => formatStackId('@drill', node);
const SUFFIX = '-drill';
/** A provider's copy runs on the node of the drilled stack, because a drill's networks do not leave their engine. */
const toDrillName = (stack: string, node: string): string =>
  formatStackId(`${getProjectName(stack).slice(0, 63 - SUFFIX.length)}${SUFFIX}`, node);

const listActiveDrills = (state: State, node: string): readonly ActiveDrillRecord[] =>
  state.archive.activeDrills.list().filter(({ stack }) => getNodeName(stack) === node);

export interface DrillOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  readonly onTransfer?: TransferListeners['onTransfer'];
  readonly trigger?: string;
}

/**
 * Throws ARCHIVE_MISSING if there is no backup, LOCK_HELD while another drill runs, or the error that failed the drill.
 * The drill's resources are removed in every case; a failed cleanup is retried later.
 */
export async function drill(parent: OperationContext, stack: string, options: DrillOptions): Promise<LastDrill> {
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const { store, redact } = deps;
  requireArchiveTools(deps);
  const gate = { signal: options.signal, leases: [toDrillLease(ctx.node.name)], exclusive: true };
  return withStackRun(deps, { operation: 'drill', stack }, gate, async (signal, run) => {
    await cleanUpDrills(ctx, signal);
    const revision = store.applied(stack)?.revision ?? '';
    const { id } = run.start({
      operation: 'drill',
      trigger: options.trigger ?? 'cli',
      revision,
      digest: '',
      hooks: [],
    });
    let archive = '';
    try {
      const members = await listDrillMembers(deps, stack, (id) => (archive = id));
      const summary = await restoreAndTest(ctx, stack, id, { ...options, signal }, members, run.addHook);
      const uncovered = members.find((member) => member.stack === stack)?.uncovered ?? [];
      const result: Pick<LastDrill, 'outcome' | 'message'> =
        uncovered.length === 0
          ? { outcome: 'verified', message: summary }
          : { outcome: 'partial', message: `${summary}, but the archive is not verified: ${uncovered.join('; ')}` };
      return recordResult(deps, run, { archive, code: '', ...result });
    } catch (error) {
      const fault = asFault(error, signal.aborted ? 'CANCELLED' : 'RESTORE_FAILED');
      if (signal.aborted || fault.code === 'CANCELLED' || isLeaseLost(fault))
        runUnfenced(() => run.finish('cancelled', fault.message));
      else recordResult(deps, run, { archive, outcome: 'failed', code: fault.code, message: redact(fault.message) });
      throw fault;
    } finally {
      // Use a fresh signal, so that a cancelled drill is cleaned up too. If cleanup fails, the record stays for a
      // retry.
      await cleanUpDrills(ctx, new AbortController().signal).catch((error: unknown) =>
        options.note?.(`drill cleanup failed and will be retried: ${redact(asFault(error, 'ENGINE_REFUSED').message)}`),
      );
    }
  });
}

const DRILL_EVENTS = {
  verified: { level: 'info', reason: 'Drilled' },
  partial: { level: 'warning', reason: 'DrillPartial' },
  failed: { level: 'error', reason: 'DrillFailed' },
} as const;

function recordResult(
  deps: Dependencies,
  run: RunRecorder,
  result: Pick<LastDrill, 'archive' | 'outcome' | 'code' | 'message'>,
): LastDrill {
  const { state, clock } = deps;
  const { stack, startedAtMs, revision } = run.record;
  const last: LastDrill = { ...result, atMs: clock.nowMs(), durationMs: clock.nowMs() - startedAtMs };
  const isVerified = result.outcome === 'verified';
  state.stack.lastDrills.put(stack, last);
  if (isVerified) {
    state.archive.drilledAtMs.put(result.archive, last.atMs);
    state.stack.lastPassedDrills.put(stack, { archive: result.archive, atMs: last.atMs });
  }
  // Damage invalidates the archive's earlier verification results.
  else if (/^(?:ARCHIVE|PAYLOAD)_(?:DAMAGED|MISSING|CORRUPT|INVALID|HOSTILE)$/.test(result.code))
    clearVerification(state, result.archive);
  const prefix = result.archive === '' ? '' : `archive ${result.archive.slice(0, 12)}: `;
  publishEvent(deps, {
    stack,
    ...DRILL_EVENTS[result.outcome],
    message: `${prefix}${result.message}`,
    revision,
  });
  run.finish(result.outcome === 'failed' ? 'failed' : 'succeeded', `${prefix}${result.message}`);
  return last;
}

/** Returns a summary of the successful drill. */
async function restoreAndTest(
  ctx: OperationContext,
  stack: string,
  id: string,
  { signal, note = () => {}, onTransfer }: DrillOptions,
  order: readonly DrillMember[],
  onHookEnd: (hook: HookRecord) => void,
): Promise<string> {
  const { deps } = ctx;
  const { store, state, clock } = deps;
  const toScratch = (name: string): string => toDrillName(name, ctx.node.name);
  const members = order.map((member) => ({ ...member, scratch: toScratch(member.stack) }));
  await assertNamesFree(ctx, members);
  const names = members.flatMap(({ scratch }) => [toFirstBootName(scratch), scratch]);
  const record: ActiveDrillRecord = {
    id,
    stack,
    startedAtMs: clock.nowMs(),
    archives: members.map((member) => member.archive),
    names,
    pinsBefore: Object.fromEntries(members.map(({ archive }) => [archive, state.archive.pins.get(archive)])),
  };
  // Store the record before creating anything, so that cleanup also works after a crash.
  state.archive.activeDrills.put(id, record);
  const isolatedCtx = createIsolatedContext(ctx);
  for (const [index, { stack: original, archive, scratch, providers }] of members.entries()) {
    signal.throwIfAborted();
    note(`restoring ${original} as ${scratch} from ${archive.slice(0, 12)}`);
    const planned = await planRestore(
      isolatedCtx,
      {
        stack: original,
        target: scratch,
        archive,
        safety: 'none',
        integrate: Object.fromEntries(Object.entries(providers).map(([plug, name]) => [plug, toScratch(name)])),
        enclosed: Object.values(providers).map(toScratch).map(getProjectName),
      },
      signal,
    );
    if (planned.kind === 'wait') throw new Fault('RESTORE_FAILED', planned.why);
    await restore(isolatedCtx, planned.plan, {
      signal,
      id: `${DRILL_RESTORE_PREFIX}${id}-${index}`,
      onTransfer,
      note,
      backup: () => Promise.reject(new Error('a drill has no live data to back up')),
    });
  }
  const scratch = toScratch(stack);
  const applied = store.applied(scratch);
  if (!applied) throw new Error(`restored stack ${scratch} has no applied state`);
  note('running the test hooks');
  const subject = { ...(await loadDeployedSubject(isolatedCtx, applied, signal)), runningRevision: 'this' as const };
  const phaseRun = { operation: 'drill', phase: 'test' as const, attempt: clock.nowMs() };
  const result = await runPhase(isolatedCtx, subject, phaseRun, { signal, note });
  if (!result) return 'restored and healthy; the stack has no `test` hooks';
  onHookEnd(toHookRecord(result.state));
  clearHookRun(isolatedCtx, result);
  if (result.fault) throw result.fault;
  return 'restored, and the `test` hooks passed';
}

interface DrillMember {
  readonly stack: string;
  readonly archive: string;
  /** Maps each plug to its provider stack. */
  readonly providers: Readonly<Record<string, string>>;
  readonly uncovered: readonly string[];
}

/** Lists providers first, each with its newest backup. A drill never connects to a live provider. */
async function listDrillMembers(
  deps: Dependencies,
  stack: string,
  onArchive: (archive: string) => void,
): Promise<readonly DrillMember[]> {
  const { archives } = requireArchiveTools(deps);
  // The store lists the newest archive first.
  const listed = await archives.store.list();
  const members: DrillMember[] = [];
  const seen = new Set<string>();
  const add = async (name: string, plug: string | null): Promise<void> => {
    if (seen.has(name)) return;
    seen.add(name);
    const newest = listed.find(
      (entry) => entry.kind === 'archive' && entry.stack === name && entry.purpose === 'backup',
    );
    if (!newest)
      throw new Fault(
        'ARCHIVE_MISSING',
        plug === null
          ? `cannot drill ${name}: it has no archive; back it up first`
          : `plug \`${plug}\` needs stack ${name}, which has no archive; back it up first, because a drill never uses a live provider`,
      );
    if (plug === null) onArchive(newest.id);
    const { manifest } = await readArchive(archives, newest.id);
    const providers = Object.fromEntries(Object.entries(manifest.integrate).map(([key, edge]) => [key, edge.provider]));
    for (const [key, provider] of Object.entries(providers)) await add(provider, key);
    members.push({ stack: name, archive: newest.id, providers, uncovered: describeUncoveredData(manifest) });
  };
  await add(stack, null);
  return members;
}

/** Rejects scratch names that are in use, because the cleanup removes everything under those names. */
async function assertNamesFree(ctx: OperationContext, members: readonly { readonly scratch: string }[]): Promise<void> {
  const live = await readCurrentFleet(ctx);
  const names = new Set<string>();
  for (const { scratch } of members) {
    if (names.has(scratch))
      throw new Fault('USAGE', `cannot run the drill: two stacks would get the temporary name ${scratch}`);
    names.add(scratch);
    for (const name of [scratch, toFirstBootName(scratch)]) {
      const isDeclared = live?.fleet.stacks.has(name) || live?.fleet.broken.has(name);
      const owner = isDeclared ? 'a declared stack' : await findNameConflict(ctx, name);
      if (owner !== null)
        throw new Fault('USAGE', `cannot run the drill: its temporary name ${name} is already used by ${owner}`);
    }
  }
}

/** Creates a context that keeps secrets in memory, blocks HTTP hooks and skips `backup` hook actions. */
function createIsolatedContext({ deps }: OperationContext): OperationContext {
  const isolatedCtx = new OperationContext({
    ...deps,
    vault: createDrillVault(deps.clock, deps.hide),
    net: {
      http: ({ url }) =>
        Promise.reject(
          new Fault(
            'HOOK_FAILED',
            `cannot request ${url}: HTTP hooks are blocked during a drill; use a job in a container`,
          ),
        ),
      lookup: async () => [],
    },
  });
  isolatedCtx.createArchive = async () => {};
  return isolatedCtx;
}

/**
 * Deletes the stack state of interrupted drills, so that their hooks are not resumed. Call it before resuming other
 * work. It does nothing while a drill is running.
 */
export function abandonInterruptedDrills(deps: Dependencies): void {
  const { state } = deps;
  for (const node of new Set(state.archive.activeDrills.list().map(({ stack }) => getNodeName(stack)))) {
    const held = tryAcquireLease(deps, node);
    if (held === null) continue;
    try {
      runUnderLeases(held.leases, () => {
        for (const { names } of listActiveDrills(state, node))
          for (const name of names) state.clearStack(name, 'reset');
      });
    } finally {
      held.release();
    }
  }
}

function tryAcquireLease(deps: Dependencies, node: string): HeldLeases | null {
  try {
    return acquireLeases(deps, [toDrillLease(node)], { exclusive: true });
  } catch (error) {
    if (error instanceof Fault && error.code === 'LOCK_HELD') return null;
    throw error;
  }
}

/** Cleans up after the interrupted drills on the context's node, unless one is running there. Returns their stacks. */
export async function cleanUpInterruptedDrills(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  if (listActiveDrills(ctx.deps.state, ctx.node.name).length === 0) return [];
  try {
    return await withLeases(ctx.deps, [toDrillLease(ctx.node.name)], { signal, exclusive: true }, (signal) =>
      cleanUpDrills(ctx, signal),
    );
  } catch (error) {
    if (error instanceof Fault && error.code === 'LOCK_HELD') return [];
    throw error;
  }
}

/** The caller must hold the drill lease. Each record is deleted last, so the cleanup can be repeated. */
async function cleanUpDrills(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  const { state } = ctx.deps;
  const cleaned: string[] = [];
  for (const record of listActiveDrills(state, ctx.node.name)) {
    // Remove consumers before providers. Remove all containers before any volume, because a first boot mounts the
    // volumes of another project.
    const names = [...record.names].reverse();
    // The records of the restores outlast the stacks' own state, which an interrupted cleanup may have cleared.
    const plans = [...state.request.restores.entries(`${DRILL_RESTORE_PREFIX}${record.id}-`).values()].map(
      ({ plan }) => plan,
    );
    const onSwarm = plans.flatMap(({ target, volumeNodes }) => (volumeNodes ? [target, toFirstBootName(target)] : []));
    for (const name of names) {
      const runtime = onSwarm.includes(name) ? ctx.node.runtime('swarm') : ctx.runtimeFor(name);
      state.clearStack(name, 'reset');
      await runtime.remove({ project: getProjectName(name) }, signal);
    }
    for (const name of onSwarm) await removeScratchVolumes(ctx, getProjectName(name), signal);
    for (const name of names) await removeScratchStack(ctx, name, signal);
    deleteRestoreRecords(state, record);
    state.archive.activeDrills.delete(record.id);
    cleaned.push(record.stack);
  }
  return cleaned;
}

async function removeScratchStack(ctx: OperationContext, name: string, signal: AbortSignal): Promise<void> {
  const { deps } = ctx;
  const { state, files, settings } = deps;
  const { payloads } = requireArchiveTools(deps);
  const { volumes } = (await ctx.observer.observe('known')).observed;
  for (const volume of volumes)
    if (volume.project === getProjectName(name)) {
      await payloads.removeVolume(volume.name, signal);
      state.volume.owners.delete(toVolumeKey(name, volume.name));
    }
  await files.removeFolder(`${settings.stateDir}/stacks/${name}`);
  deleteSyntheticCommits(state, name, new Set());

  // A deploy may have finished and stored new state since the cleanup began.
  state.clearStack(name, 'drill-end');
}

function deleteRestoreRecords(state: State, { id, names, pinsBefore }: ActiveDrillRecord): void {
  const { restores } = state.request;
  for (const restoreId of restores.entries(`${DRILL_RESTORE_PREFIX}${id}-`).keys()) restores.delete(restoreId);
  for (const [archive, previousPin] of Object.entries(pinsBefore)) {
    // Keep a pin that another operation has set in the meantime.
    const pin = parseArchivePin(state.archive.pins.get(archive) ?? '');
    if (pin?.kind !== 'restored' || !names.includes(pin.stack)) continue;
    if (previousPin === null) state.archive.pins.delete(archive);
    else state.archive.pins.put(archive, previousPin);
  }
}
