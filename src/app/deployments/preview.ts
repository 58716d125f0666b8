// Shows what an apply would do.

import type { OperationContext } from '../../operations/context.ts';
import type { Detailed } from '../call.ts';
import { createPlan, type PlanOptions, type PlanView, previewSteps } from './plan.ts';
import { hasWork } from './plan-changes.ts';
import { type PlanResult, toPlanResult } from './plan-result.ts';
import { addReviews } from './plan-review.ts';
import { type SavedPlan, savePlan } from './saved-plan.ts';

export interface PlanInput extends Pick<PlanOptions, 'acceptedOnly'> {
  /** If empty, the whole fleet is planned. */
  readonly stacks: readonly string[];
  /** Limits the plan to one node. */
  readonly node?: string | undefined;
  /** Also lists every step of every stack. */
  readonly steps?: boolean;
}

export interface PlanDetails {
  readonly view: PlanView;
  /** Pass this to `apply` to deploy exactly this plan. */
  readonly saved: SavedPlan;
  readonly steps: string | null;
  /** Finishing or recording a deploy counts as work: it waits for stability, writes files and may run hooks. */
  readonly hasWork: boolean;
}

export async function previewPlan(
  ctx: OperationContext,
  { stacks, node, steps, acceptedOnly }: PlanInput,
): Promise<Detailed<PlanResult, PlanDetails>> {
  const view = await addReviews(ctx, await createPlan(ctx, stacks, { node, acceptedOnly }));
  return {
    result: toPlanResult(view),
    details: {
      view,
      saved: { ...savePlan(ctx, view, stacks), ...(node === undefined ? {} : { node }) },
      steps: steps && view.work.length > 0 ? await previewSteps(ctx, view) : null,
      hasWork: hasWork(view),
    },
  };
}
