// Runs a deploy's plan on the plan engine, and reports when the work on each stack begins and ends.
import { multiplex, type Observer } from '../../engine/observer.ts';
import { execWithConfirm } from '../../engine/pipeline.ts';
import type { Plan } from '../../engine/plan.ts';
import { assertLeasesHeld } from '../../state/lease-scope.ts';
import type { DeployOptions } from './deploy-options.ts';
import type { DeployTarget } from './deploy-run.ts';
import type { DeployScheduler } from './scheduler.ts';

interface Execution {
  readonly id: string;
  readonly schedule: DeployScheduler['schedule'];
  /** It is not told of a dry run. */
  readonly observer: Observer;
  /** Runs before the stack's first step that has work to do. If it throws, that step does not start. */
  beforeFirstStep(stack: string): void;
  /** Runs before any observer learns of the stack's end, and also for a stack that needed no step. */
  afterLastStep(stack: string, error: unknown): void;
}

export async function executePlan(
  plan: Plan<DeployTarget>,
  { dryRun = false, signal, stop, preview, progress }: DeployOptions,
  { id, schedule, observer, beforeFirstStep, afterLastStep }: Execution,
): Promise<void> {
  const begun = new Set<string>();
  const ending: Observer = { onTargetEnd: (_phase, stack, _slot, error) => afterLastStep(stack, error) };
  await execWithConfirm(plan, {
    planId: id,
    schedule,
    dryRun,
    ...(signal && { signal }),
    ...(stop && { stop }),
    ...(preview && { out: { write: preview } }),
    progress: multiplex(ending, dryRun ? undefined : observer, progress),
    journal: {
      // The engine calls this before and after it executes a step, and gives the step up if the call throws.
      record({ target }) {
        if (!begun.has(target)) beforeFirstStep(target);
        begun.add(target);
        assertLeasesHeld();
      },
    },
  });
}
