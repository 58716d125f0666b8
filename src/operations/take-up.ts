// Recovers a stack after a crash, before any other work on it: resumes its interrupted hooks and restarts its quiesced
// services.

import { stacksAtRest, wake } from './archive/quiesce.ts';
import { type TakenUp, takeUpHooks } from './hooks/resume-interrupted.ts';
import { stacksWithHooksLeft } from './hooks/unfinished-work.ts';
import { holdLeases } from './leases.ts';
import type { Workbench } from './workbench.ts';

/** Lists the stacks with unfinished hooks or quiesced services, including those that a running process has locked. */
export const stacksLeft = (ctx: Workbench): readonly string[] => [
  ...new Set([...stacksWithHooksLeft(ctx), ...stacksAtRest(ctx)]),
];

type Options = Omit<Parameters<typeof takeUpHooks>[2], 'ended'>;

/**
 * Calls `onResumed` for each hook phase that it finishes. Throws LOCK_HELD if the stack is locked, and RESTORE_FAILED
 * if its replica counts cannot be restored.
 */
export async function takeUp(
  ctx: Workbench,
  stack: string,
  { told: onResumed, ...options }: Options & { readonly told: (phase: TakenUp) => void },
): Promise<void> {
  const leases = holdLeases(ctx.house, [stack], undefined, { first: true });
  try {
    for (const phase of await takeUpHooks(ctx, [stack], options)) onResumed(phase);
    await wake(ctx, stack, options.signal);
  } finally {
    leases.release();
  }
}

export const formatTakenUp = ({ outcome, state }: TakenUp): string =>
  `resumed the interrupted ${state.run.phase} hooks: ${outcome}`;
