// Runs the hooks of a recovery, clone or move: the pre phases on the source stack and the post phases on the target.

import { selectOperationPhases } from '../../core/hook/select-phases.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../context.ts';
import { withLeases } from '../guards/with-leases.ts';
import type { CompletedPhases } from '../hooks/completed-phases.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { forgetPostPhase, openPostPhase } from '../hooks/open-phases.ts';
import { type PhaseOptions, withHooks } from '../hooks/run-phase.ts';
import { finishInterruptedWork } from '../lifecycle/resume-interrupted.ts';

export interface TransferHookOptions {
  /**
   * The ID of the request that runs the operation. If it fails, the post phase that it owes is finished after its end.
   */
  readonly id: string;
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  readonly startedAtMs: number;
  /** Persists the completed phases, so that they do not run again after a crash. */
  readonly completedPhases: CompletedPhases;
}

/**
 * Runs `work` between the pre and post hooks, and skips the hooks of a stack that is not deployed. Stops at the first
 * failed phase and throws its Fault.
 */
export async function withTransferHooks<T>(
  ctx: OperationContext,
  operation: 'recover' | 'clone' | 'move',
  stacks: { readonly from: string; readonly to: string },
  options: TransferHookOptions,
  work: () => Promise<T>,
): Promise<T> {
  const { before, after } = selectOperationPhases(operation);
  await runPhases(ctx, operation, stacks.from, before, 'deployed', options);
  const result = await work();
  if (stacks.from !== stacks.to) forgetPostPhase(ctx.deps, { stack: stacks.from, operation });
  await runPhases(ctx, operation, stacks.to, after, 'this', options);
  forgetPostPhase(ctx.deps, { stack: stacks.to, operation });
  return result;
}

/** Runs the pre hooks of a recovery ahead of `withTransferHooks`, which then skips them. */
export const runPreRecoverHooks = (ctx: OperationContext, stack: string, options: TransferHookOptions): Promise<void> =>
  runPhases(ctx, 'recover', stack, selectOperationPhases('recover').before, 'deployed', options);

async function runPhases(
  parent: OperationContext,
  operation: 'recover' | 'clone' | 'move',
  stack: string,
  phases: readonly string[],
  runningRevision: 'deployed' | 'this',
  { id, signal, note, startedAtMs, completedPhases }: TransferHookOptions,
): Promise<void> {
  // The operator removes a node that is gone for good from the settings, and the operation may not need it any more.
  if (!parent.nodeNames.includes(getNodeName(stack))) return;
  const ctx = parent.forStack(stack);
  const finishHooks = (options: PhaseOptions) => finishInterruptedWork(ctx, stack, { ...options, leaves: 'stops' });
  const pending = phases.filter((phase) => !completedPhases.has(phase));
  if (pending.length === 0) {
    // A phase is recorded as completed before its journal is deleted, and a crash can come between the two.
    const hasJournal = ctx.deps.state.hookJournal
      .all()
      .some(({ run }) => run.stack === stack && phases.includes(run.phase));
    if (hasJournal) await withLeases(ctx.deps, [stack], { signal }, (signal) => finishHooks({ signal }));
    return;
  }
  const applied = ctx.deps.store.applied(stack);
  if (applied) {
    await withLeases(ctx.deps, [stack], { signal }, async (signal) => {
      const progress = note ? { note } : {};
      for (const { state, fault } of await finishHooks({ signal, ...progress }))
        if (!fault && pending.includes(state.run.phase)) completedPhases.add(state.run.phase);
      const subject = { ...(await loadDeployedSubject(ctx, applied, signal)), runningRevision };
      const postPhase = `post_${operation}`;
      if (subject.stack.hooks[postPhase]?.length && !completedPhases.has(postPhase))
        openPostPhase(ctx.deps, { stack, operation, request: id });
      const completed = {
        has: (phase: string) => !pending.includes(phase) || completedPhases.has(phase),
        add: completedPhases.add,
      };
      await withHooks(
        ctx,
        subject,
        operation,
        { signal, ...progress, attempt: startedAtMs, completed },
        async () => {},
      );
    });
  }
  // Record the phases even if no stack was deployed. A resumed run must not fire them on the stack that it created.
  for (const phase of pending) if (!completedPhases.has(phase)) completedPhases.add(phase);
}
