// Saves a plan for later, and checks that it is still current.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { createPlan, type PlanView } from './plan.ts';
import { findStaleParts, type PlanBasis, recordPlanBasis } from './plan-basis.ts';

/** The file that `plan --out` writes. It holds digests instead of actions: `apply` plans again and compares them. */
export interface SavedPlan {
  readonly windlass: 'plan';
  readonly version: 1;
  readonly source: string;
  readonly revision: string;
  readonly stacks: readonly string[];
  /** The node that the plan is limited to, if any. */
  readonly node?: string;
  readonly digest: string;
  /** The digest of the list of stacks to uninstall. */
  readonly prune: string;
  readonly madeAtMs: number;
  /**
   * What the plan was based on. It is used only to explain why the plan is stale, and is absent in plans of version
   * 0.1.0.
   */
  readonly basis?: PlanBasis;
}

export function savePlan(ctx: OperationContext, view: PlanView, stacks: readonly string[]): SavedPlan {
  return {
    windlass: 'plan',
    version: 1,
    source: ctx.deps.source.spec.name,
    revision: view.snapshot.revision.commit,
    stacks,
    digest: view.digest,
    prune: view.prunePlan.digest,
    madeAtMs: ctx.deps.clock.nowMs(),
    basis: recordPlanBasis(view),
  };
}

const MAX_REASONS_SHOWN = 5;

/** Recomputes a saved plan. Throws PLAN_STALE if the repository or the engine has changed. */
export async function revalidatePlan(
  ctx: OperationContext,
  saved: SavedPlan,
  options: { readonly withoutData?: boolean; readonly prune?: boolean } = {},
): Promise<PlanView> {
  const view = await createPlan(ctx, saved.stacks, { ...options, node: saved.node });
  if (view.digest === saved.digest && view.prunePlan.digest === saved.prune) return view;
  const parts = findStaleParts(saved, view);
  const reasons = parts.map(({ stack, reason }) => `stack ${stack}: ${reason}`).slice(0, MAX_REASONS_SHOWN);
  if (parts.length > MAX_REASONS_SHOWN) reasons.push(`${parts.length - MAX_REASONS_SHOWN} more`);
  const { commit } = view.snapshot.revision;
  if (commit !== saved.revision) reasons.unshift(`the repository is now at ${commit.slice(0, 12)}`);
  throw new Fault(
    'PLAN_STALE',
    `the plan saved at ${saved.revision.slice(0, 12)} is stale: ${reasons.join('; ') || 'its stacks, hooks or settings have changed'}`,
    {
      data: {
        saved: saved.digest || 'nothing to do',
        now: view.digest || 'nothing to do',
        ...(parts.length > 0 ? { stacks: [...new Set(parts.map(({ stack }) => stack))] } : {}),
      },
    },
  );
}
