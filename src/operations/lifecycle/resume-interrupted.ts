// Recovers a stack after a crash, before any other work on it: resumes its interrupted hooks and restarts its quiesced
// services.

import { withSteps } from '../../state/current-steps.ts';
import { listQuiescedStacks } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { endAbandonedPhases } from '../hooks/end-open-phases.ts';
import { listAbandonedPhases } from '../hooks/open-phases.ts';
import { type ResumedHookRun, resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { listDueClients, runClientHooks } from './client-hooks.ts';
import { unquiesceStack } from './quiesce.ts';

/** Lists the stacks with unfinished hooks or quiesced services, including those that a running process has locked. */
export const listInterruptedStacks = (ctx: OperationContext): readonly string[] => [
  ...new Set([...ctx.deps.state.hookJournal.all().map(({ run }) => run.stack), ...listUnreleasedStacks(ctx)]),
];

/** Lists the stacks that an operation left quiesced, or without its post phase. */
export const listUnreleasedStacks = (ctx: OperationContext): readonly string[] => [
  ...new Set([
    ...listQuiescedStacks(ctx.deps),
    ...listAbandonedPhases(ctx.deps).map(({ stack }) => stack),
    ...listDueClients(ctx.deps),
  ]),
];

type Options = Omit<Parameters<typeof resumeInterruptedHooks>[2], 'ended'> & {
  /** Runs `resume`, so that the caller can do other work under the stack's lease meanwhile. */
  readonly around?: (resume: () => Promise<void>, signal: AbortSignal) => Promise<void>;
};

/**
 * Calls `onResumed` for each hook phase that it finishes. Throws LOCK_HELD if the stack is locked, and RESTORE_FAILED
 * if its replica counts cannot be restored.
 */
export async function resumeInterruptedWork(
  ctx: OperationContext,
  stack: string,
  {
    onResumed,
    around = (resume) => resume(),
    ...options
  }: Options & { readonly onResumed: (phase: ResumedHookRun) => void },
): Promise<void> {
  const entry = { operation: 'crash-recovery', stack } as const;
  await withStackAccess(ctx.deps, [entry], { signal: options.signal, outermost: true }, async (held) => {
    const resume = async (note: (line: string) => void): Promise<void> => {
      for (const phase of await resumeInterruptedHooks(ctx, [stack], {
        ...options,
        note,
        signal: held,
        mayRetry: true,
      }))
        onResumed(phase);
    };
    await around(() => withSteps(ctx.deps, { stack, work: 'hook', note: options.note }, resume), held);
    const signal = AbortSignal.any([held, options.stop ?? held]);
    await unquiesceStack(ctx, stack, signal, undefined, { mayRetry: true });
    await endAbandonedPhases(ctx, stack, { signal, note: options.note });
    const remark = await runClientHooks(ctx, stack, { ...options, signal });
    if (remark !== null) options.note?.(remark);
  });
}

export const formatResumedPhase = ({ outcome, state }: ResumedHookRun): string =>
  `resumed the interrupted ${state.run.phase} hooks: ${outcome}`;
