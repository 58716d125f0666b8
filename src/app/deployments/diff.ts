// Compares one stack in git with what is running.

import type { StackDiff } from '../../core/diff/change.ts';
import type { MountedFilesDiff } from '../../core/diff/file-diff.ts';
import { Fault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import type { EvaluatedStack, StackEvaluation } from '../../operations/resolve/evaluated-stack.ts';
import { isCreatedByRequest } from '../../state/synthetic-commits.ts';
import type { Detailed, StackInput } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { createPlan, type PlanOptions } from './plan.ts';
import type { PlannedRollback } from './plan-outline.ts';

/** The differences, the errors of an invalid stack, or null if another error prevented the comparison. */
export type DiffResult = StackDiff | { readonly stack: string; readonly diagnostics: readonly Diagnostic[] } | null;

export interface DiffInput extends StackInput, Pick<PlanOptions, 'acceptedOnly'> {
  /** Also compares the lines of mounted text files. */
  readonly withFiles?: boolean;
}

export interface DiffDetails {
  readonly evaluation: StackEvaluation;
  readonly files: MountedFilesDiff | null;
  /** Set if the stack is compared with the target of its rollback. */
  readonly rollback?: PlannedRollback | undefined;
}

export async function diffStack(
  ctx: OperationContext,
  { stack, withFiles, acceptedOnly }: DiffInput,
): Promise<Detailed<DiffResult, DiffDetails>> {
  const { evaluation, rollback } = await evaluateStack(ctx, stack, acceptedOnly);
  if (evaluation.kind === 'invalid')
    return { result: { stack, diagnostics: evaluation.diagnostics }, details: { evaluation, files: null } };
  const evaluated = evaluation.kind === 'refused' ? evaluation.evaluated : evaluation;
  const files = evaluated && withFiles ? await diffFiles(ctx, evaluated) : null;
  return { result: evaluated?.diff ?? null, details: { evaluation, files, rollback } };
}

/** Throws if the newest commit is rejected, because it then does not define the desired state. */
export async function evaluateStack(
  ctx: OperationContext,
  name: string,
  acceptedOnly = false,
): Promise<Omit<DiffDetails, 'files'>> {
  const applied = ctx.deps.store.applied(name);
  // A stack that a request created is not part of the plan. It is compared with the commit that Windlass generated for
  // it.
  if (applied && isCreatedByRequest(ctx.deps.state, applied)) {
    const snapshot = await fetchFleet(ctx);
    const { revisions, observer } = ctx.forStack(name);
    if (listRequestStacks(ctx.deps, snapshot.fleet).some(({ stack }) => stack === name))
      return {
        evaluation: requireEvaluation(name, await revisions.evaluate([name], snapshot, await observer.observe([name]))),
      };
  }
  // This call throws NODE_UNKNOWN if the stack's node is not configured. The plan would only attach that error to the
  // stack.
  ctx.forStack(name);
  const { evaluations, rejection, rollbacks } = await createPlan(ctx, [name], { acceptedOnly });
  if (rejection) throw rejection;
  return { evaluation: requireEvaluation(name, evaluations), rollback: rollbacks?.[name] };
}

async function diffFiles(ctx: OperationContext, evaluated: EvaluatedStack): Promise<MountedFilesDiff> {
  const { diffMountedFiles } = await import('../../operations/mounted-files/diff-files.ts');
  return diffMountedFiles(ctx.forStack(evaluated.name), evaluated);
}

export function requireEvaluation(name: string, [evaluation]: readonly StackEvaluation[]): StackEvaluation {
  if (!evaluation) throw new Fault('NOT_FOUND', `stack ${name} was not found`);
  return evaluation;
}
