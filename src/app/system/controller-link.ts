// Finds and signals the controller that runs on the same state directory.

import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';

/** A controller counts as stopped after this long without a heartbeat, even if it ran on another host. */
const HEARTBEAT_TIMEOUT_MS = 15_000;
const NOTIFY_TIMEOUT_MS = 10_000;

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

interface TriggerOptions {
  readonly fetch: boolean;
  /** How long the controller may take for each stack. */
  readonly timeoutMs: number;
  readonly by?: string | undefined;
  readonly hasNewSecret?: true;
  readonly stop?: AbortSignal;
}

/**
 * Asks the running controller to reconcile the stacks, or all if none is named, and waits for its acknowledgement.
 * Returns false if no controller is running, or if it exits meanwhile.
 */
export async function triggerStacks(
  ctx: OperationContext,
  stacks: readonly string[],
  { fetch, timeoutMs, by, hasNewSecret, stop }: TriggerOptions,
): Promise<boolean> {
  if (!findController(ctx)) return false;
  const { state, clock, settings } = ctx.deps;
  const queue = state.openReconcileTriggers();
  const shared = { fetch, atMs: clock.nowMs(), ...(by !== undefined && { by }), ...(hasNewSecret && { hasNewSecret }) };
  const triggers = (stacks.length > 0 ? stacks : ['']).map((stack) => ({ ...shared, id: clock.id(), stack }));
  // All stacks are queued before the wait, so that a busy controller gets to each of them later.
  for (const trigger of triggers) queue.add(trigger);
  const countPending = (): number => triggers.filter((trigger) => !queue.isAcknowledged(trigger)).length;
  for (let pending = triggers.length; pending > 0; pending--) {
    const deadlineMs = clock.nowMs() + timeoutMs;
    while (countPending() >= pending) {
      const controller = state.controller.heartbeat.get();
      if (!controller || settings.hasEnded(controller.owner)) return false;
      if (clock.nowMs() > deadlineMs)
        throw new Fault(
          'CONTROLLER_BUSY',
          `the controller is busy, and has not started the reconcile within ${Math.round(timeoutMs / 1000)} s`,
        );
      await clock.sleep(50, stop);
    }
  }
  return true;
}

export const triggerReconcile = (
  ctx: OperationContext,
  stack: string,
  fetch: boolean,
  timeoutMs: number,
  by?: string,
): Promise<boolean> => triggerStacks(ctx, [stack], { fetch, timeoutMs, by });

/**
 * Triggers a reconcile of the stack. Returns false if no controller responds; stored changes still take effect later.
 */
export async function notifyController(
  ctx: OperationContext,
  stack: string,
  fetch = false,
  by?: string,
): Promise<boolean> {
  return (
    (await triggerReconcile(ctx, stack, fetch, NOTIFY_TIMEOUT_MS, by).catch(ignoreCodes('CONTROLLER_BUSY'))) ?? false
  );
}

/** Like `notifyController`, and also ends the wait of a running deploy for a service that uses the changed secret. */
export async function notifyOfSecret(ctx: OperationContext, stack: string): Promise<void> {
  const options = { fetch: false, timeoutMs: NOTIFY_TIMEOUT_MS, hasNewSecret: true } as const;
  await triggerStacks(ctx, [stack], options).catch(ignoreCodes('CONTROLLER_BUSY'));
}
