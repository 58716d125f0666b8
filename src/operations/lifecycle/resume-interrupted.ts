// Finishes what a crash has interrupted on a stack, before any other work on it: resumes its hooks and restarts its
// quiesced services.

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

type FinishOptions = Parameters<typeof resumeInterruptedHooks>[2] & {
  /** The part of the interrupted work that the operation leaves as it is. */
  readonly leaves?: 'hooks' | 'stops' | undefined;
  /** The ID of the move that may release its own stop. */
  readonly move?: string | undefined;
  /** Runs `resume`, which finishes the hooks. */
  readonly around?: (resume: (note?: (line: string) => void) => Promise<void>) => Promise<unknown>;
  readonly onResumed?: (phase: ResumedHookRun) => void;
};

/**
 * Call this with the stack's lease held, before any other change. Returns the hook phases that it has finished. Throws
 * RESTORE_FAILED if their replica counts cannot be restored.
 */
export async function finishInterruptedWork(
  ctx: OperationContext,
  stack: string,
  { leaves, move, around = (resume) => resume(), onResumed, ...options }: FinishOptions,
): Promise<readonly ResumedHookRun[]> {
  let resumed: readonly ResumedHookRun[] = [];
  if (leaves !== 'hooks')
    await around(async (note) => {
      resumed = await resumeInterruptedHooks(ctx, stack, { ...options, ...(note && { note }) });
      for (const phase of resumed) onResumed?.(phase);
    });
  const signal = options.stop ? AbortSignal.any([options.signal, options.stop]) : options.signal;
  if (leaves !== 'stops') await unquiesceStack(ctx, stack, { signal, move, mayRetry: options.mayRetry });
  return resumed;
}

type RecoveryOptions = Omit<FinishOptions, 'ended' | 'around'> & {
  /** Runs `resume`, so that the caller can do other work under the stack's lease meanwhile. */
  readonly around?: (resume: () => Promise<void>, signal: AbortSignal) => Promise<void>;
};

/** Crash recovery, which also runs the post phases that are still owed. Throws LOCK_HELD if the stack is locked. */
export async function resumeInterruptedWork(
  ctx: OperationContext,
  stack: string,
  { around = (resume) => resume(), ...options }: RecoveryOptions,
): Promise<void> {
  const entry = { operation: 'crash-recovery', stack } as const;
  await withStackAccess(ctx.deps, [entry], { signal: options.signal, outermost: true }, async (held) => {
    await finishInterruptedWork(ctx, stack, {
      ...options,
      signal: held,
      mayRetry: true,
      around: (resume) => around(() => withSteps(ctx.deps, { stack, work: 'hook', note: options.note }, resume), held),
    });
    const signal = AbortSignal.any([held, options.stop ?? held]);
    await endAbandonedPhases(ctx, stack, { signal, note: options.note });
    const remark = await runClientHooks(ctx, stack, { ...options, signal });
    if (remark !== null) options.note?.(remark);
  });
}

export const formatResumedPhase = ({ outcome, state }: ResumedHookRun): string =>
  `resumed the interrupted ${state.run.phase} hooks: ${outcome}`;
