// Runs the hooks of a recovery, clone or move: the pre phases on the source stack and the post phases on the target.
import { operationPhases } from '../../core/hook/situation.ts';
import { deployedSubject } from '../hook-subject.ts';
import { takeUpHooks } from '../hooks/resume-interrupted.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { holdLeases } from '../leases.ts';
import type { Workbench } from '../workbench.ts';

/** Persists the completed phases, so that they do not run again after a crash. */
export interface PhaseMemory {
  has(phase: string): boolean;
  add(phase: string): void;
}

export interface AroundOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  readonly startedAtMs: number;
  readonly memory: PhaseMemory;
}

/** Skips the hooks of a stack that is not deployed. Stops at the first failed phase and throws its Fault. */
export async function around<T>(
  ctx: Workbench,
  operation: 'recover' | 'clone' | 'move',
  stacks: { readonly from: string; readonly to: string },
  options: AroundOptions,
  work: () => Promise<T>,
): Promise<T> {
  const { before, after } = operationPhases(operation);
  await runPhases(ctx, operation, stacks.from, before, 'deployed', options);
  const result = await work();
  await runPhases(ctx, operation, stacks.to, after, 'this', options);
  return result;
}

async function runPhases(
  ctx: Workbench,
  operation: 'recover' | 'clone' | 'move',
  stack: string,
  phases: readonly string[],
  runs: 'deployed' | 'this',
  { signal, note, startedAtMs, memory: completedPhases }: AroundOptions,
): Promise<void> {
  const pending = phases.filter((phase) => !completedPhases.has(phase));
  if (pending.length === 0) return;
  const applied = ctx.house.store.applied(stack);
  if (applied) {
    const leases = holdLeases(ctx.house, [stack]);
    try {
      const progress = note ? { note } : {};
      for (const { state, fault } of await takeUpHooks(ctx, [stack], { signal, ...progress }))
        if (!fault && pending.includes(state.run.phase)) completedPhases.add(state.run.phase);
      const subject = { ...(await deployedSubject(ctx, applied, signal)), runs };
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
    } finally {
      leases.release();
    }
  }
  // Record the phases even if no stack was deployed. A resumed run must not fire them on the stack that it created.
  for (const phase of pending) if (!completedPhases.has(phase)) completedPhases.add(phase);
}
