// Finds and signals the controller that runs on the same state directory.

import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';

/** A controller counts as stopped after this long without a heartbeat, even if it ran on another host. */
const HEARTBEAT_TIMEOUT_MS = 15_000;

/** The controller that runs on this state directory, if any. */
export function findController(
  ctx: Pick<OperationContext, 'deps'>,
): { readonly owner: string; readonly sinceMs: number; readonly version?: string } | null {
  const stored = ctx.deps.state.controller.heartbeat.get();
  if (!stored || ctx.deps.settings.hasEnded(stored.owner)) return null;
  // On a full disk, a controller that runs cannot write its heartbeat.
  if (ctx.deps.disks?.isStateFull()) return stored;
  return ctx.deps.clock.nowMs() - (stored.beatMs ?? stored.sinceMs) < HEARTBEAT_TIMEOUT_MS ? stored : null;
}

/**
 * Asks the running controller to reconcile, and waits for its acknowledgement. Returns false if no controller is
 * running.
 */
export async function triggerReconcile(
  ctx: OperationContext,
  stack: string,
  fetch: boolean,
  timeoutMs: number,
  by?: string,
): Promise<boolean> {
  if (!findController(ctx)) return false;
  const { state, clock } = ctx.deps;
  const triggers = state.openReconcileTriggers();
  const trigger = { id: clock.id(), stack, fetch, atMs: clock.nowMs(), ...(by !== undefined && { by }) };
  triggers.add(trigger);
  const deadlineMs = clock.nowMs() + timeoutMs;
  while (!triggers.isAcknowledged(trigger)) {
    if (clock.nowMs() > deadlineMs)
      throw new Fault(
        'CONTROLLER_BUSY',
        `the controller is busy, and has not started the reconcile within ${Math.round(timeoutMs / 1000)} s`,
      );
    await clock.sleep(50);
  }
  return true;
}

/**
 * Triggers a reconcile of the stack. Returns false if no controller responds; stored changes still take effect later.
 */
export async function notifyController(
  ctx: OperationContext,
  stack: string,
  fetch = false,
  by?: string,
): Promise<boolean> {
  return (await triggerReconcile(ctx, stack, fetch, 10_000, by).catch(ignoreCodes('CONTROLLER_BUSY'))) ?? false;
}
