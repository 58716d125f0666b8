// Writes one archive, as a list of steps. Each step is a file in steps/.
import { encodeManifest } from '../../core/archive/manifest.ts';
import type { Fault } from '../../core/fault.ts';
import { toArchiveReason } from '../../state/archive-reasons.ts';
import type { BackupResult } from '../../state/records/backup.ts';
import type { OperationContext } from '../context.ts';
import { unquiesceStack } from '../lifecycle/quiesce.ts';
import { chooseQuiesce } from './steps/choose-quiesce.ts';
import { openStore } from './steps/open-store.ts';
import { type ArchiveOrder, type ArchivePlan, planArchive } from './steps/plan-archive.ts';
import { readData } from './steps/read-data.ts';
import { reportArchive } from './steps/report-archive.ts';
import { takeDumps } from './steps/take-dumps.ts';
import { StoreWaits } from './store-waits.ts';

export interface ArchiveListener {
  onPlanned(plan: ArchivePlan): void;
  onRestartFault(fault: Fault): void;
}

/**
 * Reads the stack's data and stores one archive. Returns null, and leaves no archive, if a database dump failed its trial
 * replay. The next call then archives that database server's files instead.
 */
export function writeArchive(
  ctx: OperationContext,
  order: ArchiveOrder,
  listener: ArchiveListener,
): Promise<BackupResult | null> {
  const waits = new StoreWaits(ctx.deps.clock, order.options.signal);
  return waits.supervise(runSteps(ctx, order, waits, listener), ctx.deps.archives?.isRemote ?? false);
}

async function runSteps(
  ctx: OperationContext,
  order: ArchiveOrder,
  waits: StoreWaits,
  { onPlanned, onRestartFault }: ArchiveListener,
): Promise<BackupResult | null> {
  const plan = await planArchive(ctx, order, waits);
  onPlanned(plan);
  const store = await openStore(plan);
  try {
    const contents = await takeDumps(plan, store);
    const quiesce = await chooseQuiesce(plan, contents);
    const { manifest, restartFault } = await readData(plan, store, contents, quiesce);
    if (restartFault) onRestartFault(restartFault);
    if (!(await contents.proofs.replayPending())) return null;
    const archive = await store.publish(encodeManifest(manifest).bytes);
    const { trigger = 'cli', reason = toArchiveReason(plan.purpose, trigger) } = order.options;
    ctx.deps.state.archive.reasons.put(archive, reason);
    if (order.options.isForClient) ctx.deps.state.archive.takenForClients.put(archive, true);
    return await reportArchive(plan, contents, quiesce, { archive, manifest });
  } catch (error) {
    const { move } = order.options;
    // Cleanup errors must not hide the original failure. The next operation restarts any service that is still
    // quiesced.
    if (move !== undefined)
      await unquiesceStack(plan.ctx, order.subject.stack.name, { signal: new AbortController().signal, move }).catch(
        () => {},
      );
    throw error;
  } finally {
    await store.close();
  }
}
