// Moves a stack: stops the source, restores the target, then uninstalls the source. A failure restarts the source.

import { asFault, Fault, ignoreFault } from '../../../core/fault.ts';
import { selectOperationPhases } from '../../../core/hook/select-phases.ts';
import { formatRequestTrigger } from '../../../core/request/run-trigger.ts';
import type { Applied, Hold } from '../../../core/state/applied.ts';
import type { ClonePlan, CloneRecord } from '../../../state/records/clone.ts';
import { dropStops, getActiveMove, getMoveMarker } from '../../../state/stops.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import { planFullStop } from '../../backup/backup-sources.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { withLeases } from '../../guards/with-leases.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import { withHooks } from '../../hooks/run-phase.ts';
import { quiesceStack, unquiesceStack } from '../../lifecycle/quiesce.ts';
import { observeStack } from '../../lifecycle/running-containers.ts';
import { uninstall } from '../../lifecycle/uninstall.ts';
import { createMovedHold, createMovingHold } from '../../reconcile/request-holds.ts';
import { updateRetiredMarks } from '../../reconcile/retired-marks.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { handOverLeftBehind } from '../../storage/track-storage.ts';
import { isTransientRestoreError } from '../restore-record.ts';
import type { CloneOptions } from './clone-options.ts';
import { formatGitRemove } from './plan-clone.ts';

export interface MoveContext extends CloneOptions {
  readonly record: () => CloneRecord;
  readonly save: (change: Partial<CloneRecord>) => void;
  readonly ensureArchive: (move: string) => Promise<void>;
  readonly restoreTarget: () => Promise<void>;
  /** Gives the target's node the source's images. Doing so before the source stops shortens the downtime. */
  readonly copyImages: () => Promise<void>;
}

export const getCurrentHold = ({ store }: Dependencies, stack: string): Hold | null =>
  store.holds(stack).find((hold) => hold.kind === 'held' && hold.service === '') ?? null;

export async function moveStack(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { deps } = ctx;
  const { store, clock } = deps;
  const { id, record, save } = move;
  const { stack, target } = plan;
  if (record().switchedAtMs === undefined) {
    if (record().holdBefore === undefined) save({ holdBefore: getCurrentHold(deps, stack) });
    // The hold keeps deploys and drift repair from starting the source.
    if (record().failed === undefined) store.putHold(stack, createMovingHold(target, id, clock.nowMs()));
    for (let attempt = 1; record().switchedAtMs === undefined; attempt++) {
      await backUpSource(ctx, plan, move).catch((error: unknown) => failMove(ctx, plan, move, error));
      await withLeases(deps, [stack], { signal: move.signal, outermost: true }, (signal) =>
        switchToTarget(ctx, plan, { ...move, signal }, attempt).catch((error: unknown) =>
          failMove(ctx, plan, move, error),
        ),
      );
    }
  }
  await retireSource(ctx, plan, move);
}

export async function backUpSource(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { failed, backupAtMs } = move.record();
  if (failed !== undefined) return;
  if (plan.archive === null && backupAtMs !== null && (await isBackupStale(ctx, plan)))
    move.save({ archive: null, backupAtMs: null, restore: null });
  await move.ensureArchive(move.id);
}

/** Runs under the source's lease. Returns without switching if the source needs another backup. */
async function switchToTarget(
  ctx: OperationContext,
  plan: ClonePlan,
  move: MoveContext,
  attempt: number,
): Promise<void> {
  const { store, clock } = ctx.deps;
  const { id, signal, record, save } = move;
  const { stack, target } = plan;
  const { failed } = record();
  if (failed !== undefined) throw new Fault(failed.code as Fault['code'], failed.message);
  // The lease blocks other operations from here on. If Docker restarted the source earlier, the archive is stale.
  if (plan.archive === null && getActiveMove(ctx.deps, stack) === id && (await isBackupStale(ctx, plan))) {
    if (attempt < MAX_BACKUP_ATTEMPTS) return;
    throw new Fault('PAYLOAD_CHANGED', `cannot move ${stack}: its containers restarted during every backup attempt`);
  }
  await stopSource(ctx, stack, id, signal);
  save({ source: { stack, state: `stopped until ${target} is ready` } });
  await move.restoreTarget();
  if (!store.applied(target) || store.attempt(target))
    throw new Fault('RESTORE_FAILED', `cannot complete the move of ${stack}: ${target} is not ready`);
  save({ switchedAtMs: clock.nowMs() });
}

async function failMove(ctx: OperationContext, plan: ClonePlan, move: MoveContext, error: unknown): Promise<never> {
  const fault = asFault(error, 'RESTORE_FAILED');
  // The move will be resumed. Keep the source stopped so that the archive stays current.
  if (move.signal.aborted || isTransientRestoreError(fault.code) || fault.code === 'LOCK_HELD') throw fault;
  move.save({ failed: { code: fault.code, message: ctx.deps.redact(fault.message) } });
  await restartSource(ctx, plan, move);
  throw fault;
}

/** The maximum number of backups of a source whose containers keep restarting. */
export const MAX_BACKUP_ATTEMPTS = 3;

/**
 * Returns true if the source may have written data since its backup. Returns false once the target's restore has
 * started, because it is too late to include that data.
 */
export async function isBackupStale(ctx: OperationContext, { stack, target }: ClonePlan): Promise<boolean> {
  const { store } = ctx.deps;
  const applied = store.applied(stack);
  if (!applied || store.applied(target)) return false;
  if (findUnfinishedRestore(ctx.deps, target)) return false;
  const starts = getMoveMarker(ctx.deps, stack)?.starts ?? {};
  return (await observeStack(ctx, stack)).some(({ id, service, oneOff, state, detail }) => {
    if (oneOff || !applied.desired.services.some(({ name }) => name === service)) return false;
    if (state === 'running' || state === 'restarting') return true;
    // Depending on the restart policy, a restart of Docker or the host starts stopped containers, which may exit again.
    return Boolean(starts[id]) && (detail?.startedAt ?? starts[id]) !== starts[id];
  });
}

/** Stops every service, including any that was started after the backup. */
export async function stopSource(
  ctx: OperationContext,
  stack: string,
  move: string,
  signal: AbortSignal,
): Promise<void> {
  const applied = ctx.deps.store.applied(stack);
  if (!applied) throw new Fault('PLAN_STALE', `stack ${stack} is no longer deployed`);
  await quiesceStack(ctx, stack, planFullStop(applied.desired), { signal, move });
}

/** Restarts the source of a failed move. If the engine does not answer, crash recovery starts the containers later. */
export async function restartSource(
  ctx: OperationContext,
  { stack, archive }: ClonePlan,
  move: MoveContext,
): Promise<void> {
  const { deps } = ctx;
  const { id, record, save, note = () => {} } = move;
  const { signal } = new AbortController();
  let state = 'restarted unchanged';
  try {
    const fault = await unquiesceStack(ctx, stack, { signal, move: id, mayRetry: true });
    if (fault) state = `is unchanged, but ${deps.redact(fault.message)}`;
  } catch (error) {
    state = `is still stopped because its restart failed: ${deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`;
    note(`${stack} ${state}`);
  }
  const applied = deps.store.applied(stack);
  // The move's backup skipped the post-backup hooks, which need running services.
  if (applied && archive === null && record().archive !== null)
    try {
      const { before } = selectOperationPhases('backup');
      const completed = { has: (phase: string) => before.some((prePhase) => prePhase === phase), add() {} };
      const subject = { ...(await loadDeployedSubject(ctx, applied, signal)), runningRevision: 'this' as const };
      const attempt = record().startedAtMs;
      await withHooks(ctx, subject, 'backup', { signal, note, attempt, completed }, async () => {});
    } catch (error) {
      note(`the post-backup hooks of ${stack} failed: ${deps.redact(asFault(error, 'HOOK_FAILED').message)}`);
    }
  const { holdBefore } = record();
  if (holdBefore) deps.store.putHold(stack, holdBefore);
  else deps.store.deleteHold(stack, 'held', '');
  save({ source: { stack, state } });
}

/** Uninstalls the source once the target is ready. If git still declares the source, a hold prevents its redeploy. */
async function retireSource(
  ctx: OperationContext,
  { stack, target }: ClonePlan,
  { id, signal, save }: MoveContext,
): Promise<void> {
  const { store, clock } = ctx.deps;
  dropStops(ctx.deps, stack);
  // An unreadable fleet must not block the removal of the stopped source.
  const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  const declared = fleet?.stacks.get(stack);
  // Any invalid file might declare the source, which would then be deployed as soon as the file is fixed.
  const isUnreadable =
    !fleet || fleet.broken.has(stack) || fleet.diagnostics.some(({ severity }) => severity === 'error');
  const help = declared
    ? `run ${formatGitRemove(declared)}; resuming ${stack} or changing it in git redeploys it on its old volumes alongside ${target}`
    : isUnreadable
      ? `if an unreadable file declares ${stack}, remove that declaration from git; resuming ${stack} redeploys it on its old volumes alongside ${target}`
      : '';
  const hold: Hold = {
    ...createMovedHold(target, help, clock.nowMs()),
    ...(declared ? { whileDeclared: declared.sourceDigest } : {}),
  };
  const applied = store.applied(stack);
  if (applied) {
    store.putHold(stack, hold);
    handOverLeftBehind(ctx.deps, stack, target);
    await uninstallSource(ctx, applied, formatRequestTrigger(id), signal);
  }
  if (help === '') store.deleteHold(stack, 'held', '');
  // The uninstall deleted the stack's state, including the hold.
  else store.putHold(stack, hold);
  await updateRetiredMarks(ctx.unrouted.deps, ctx.node.name, signal);
  const state = `uninstalled; its volumes are orphaned${help === '' ? '' : `, and git still declares it: ${help}`}`;
  save({ source: { stack, state } });
}

/**
 * Uninstalls the source. If its hooks fail, it tries again without them, because they may need the services that the
 * move has stopped.
 */
export async function uninstallSource(
  ctx: OperationContext,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
): Promise<void> {
  try {
    await uninstall(ctx, applied, trigger, signal);
  } catch (error) {
    if (!(error instanceof Fault) || signal.aborted) throw error;
    if (error.code !== 'HOOK_FAILED' && !error.data['isStartRefused']) throw error;
    const { hooks: _hooks, ...withoutHooks } = applied;
    await uninstall(ctx, withoutHooks, trigger, signal);
  }
}
