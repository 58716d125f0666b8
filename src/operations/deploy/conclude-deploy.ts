// Concludes a deploy or heal, for the controller and for the commands alike: judges its result, observes the stack
// again, and records a heal or an automatic rollback. The caller stores the status, and does the work that follows.

import { asFault, Fault } from '../../core/fault.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import { attempts } from '../../state/attempts.ts';
import type { OperationContext } from '../context.ts';
import { conclude } from '../reconcile/conclude.ts';
import { describeHeal } from '../reconcile/describe-heal.ts';
import { observeAgain } from '../reconcile/observe-again.ts';
import type { Policy } from '../reconcile/policy.ts';
import type { StackFacts } from '../reconcile/stack-facts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { recordAutomaticRollback } from './rollback.ts';

export interface ConcludedDeploy {
  readonly outcome: Outcome;
  /** The stack after the deploy. It is null if the deploy was superseded, or if the node cannot be observed. */
  readonly current: EvaluatedStack | null;
  /** Why the node cannot be observed. */
  readonly observationError?: unknown;
  /** `roll-back` means that the rollback is recorded, so that the stack's next evaluation is that of its target. */
  readonly next: 'roll-back' | 'heal-applied' | null;
  /** Why a rollback that was due could not be recorded. */
  readonly rollbackFault?: Fault;
}

/**
 * `facts` describe the stack before the deploy, except that `facts.hold` is current. `fault` is null if the deploy
 * succeeded. Returns null after a cancellation, which leaves the status as it is.
 */
export async function concludeDeploy(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  facts: StackFacts,
  fault: Fault | null,
  policy: Policy,
): Promise<ConcludedDeploy | null> {
  const { outcome, rollBack, healApplied, healTimes } = conclude(facts, fault, policy);
  if (outcome === null) return null;
  // A hold or a newer commit has superseded the deploy. After a newer commit, this evaluation is out of date.
  if (fault?.code === 'CANCELLED') return { outcome, current: facts.hold ? evaluated : null, next: null };
  if (healTimes) ctx.deps.state.stack.healTimes.put(evaluated.name, healTimes);
  const observed = await observeAgain(ctx, evaluated).then(
    (current) => ({ current }),
    (observationError: unknown) => ({ current: null, observationError }),
  );
  const concluded: ConcludedDeploy = {
    outcome:
      outcome.kind === 'healed'
        ? { ...outcome, undone: await describeHeal(ctx.forStack(evaluated.stack).deps, evaluated, facts.isOwnDrift) }
        : outcome,
    ...observed,
    next: healApplied && observed.current ? 'heal-applied' : null,
  };
  if (!fault || !rollBack) return concluded;
  try {
    const recorded = await recordAutomaticRollback(ctx, observed.current ?? evaluated, fault);
    if (typeof recorded === 'boolean') return recorded ? { ...concluded, next: 'roll-back' } : concluded;
    const note = `the stack is not rolled back, because ${recorded.obstacle}; if the old version can run on that data, run \`windlass rollback ${evaluated.name}\``;
    attempts(ctx.deps.store, evaluated.name).explainFault(note);
    const explained = new Fault(fault.code, `${fault.message.trimEnd()}; ${note}`, { data: fault.data, cause: fault });
    return outcome.kind === 'failed' ? { ...concluded, outcome: { ...outcome, fault: explained } } : concluded;
  } catch (error) {
    return { ...concluded, rollbackFault: asFault(error, 'ENGINE_REFUSED') };
  }
}
