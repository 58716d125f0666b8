// Checks a pull request: its documents, its requests and its changes to trust/.

import type { StatusReading } from '../../core/published/document.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Call, Detailed } from '../call.ts';
import type { CloneService } from '../clone/clone-service.ts';
import type { TrustChanges } from '../clone/trust-changes.ts';
import { createPlan, type PlanView } from '../deployments/plan.ts';
import { type PlanResult, toPlanResult } from '../deployments/plan-result.ts';
import type { CheckedRequest } from '../published/check-outcomes.ts';
import { validateDeclarations } from './validate.ts';

export interface CheckInput {
  /** Also plans the deploy, which needs the engine. */
  readonly plan: boolean;
}

export interface CheckCall extends Call {
  /** The clone that is being checked, or null if the source is another repository. */
  readonly localClone: CloneService | null;
  /** Opens the clone that holds the signatures. It is only called if there are requests. */
  readonly openClone: () => Promise<CloneService>;
}

export interface PullRequestResult {
  readonly commit: string;
  readonly stacks: number;
  readonly diagnostics: readonly Diagnostic[];
  readonly requests: readonly CheckedRequest[];
  readonly trust: readonly TrustChanges[];
  readonly plan?: PlanResult;
}

export interface PullRequestDetails {
  readonly view: PlanView | null;
  readonly skippedRequests: boolean;
  /** True if every change to trust/ is allowed and no new request lacks a signature. */
  readonly isAuthorised: boolean;
  /** The controller's status document. Null if no request was evaluated. */
  readonly reading: StatusReading | null;
}

export async function checkPullRequest(
  ctx: OperationContext,
  { plan }: CheckInput,
  { localClone, openClone }: CheckCall,
): Promise<Detailed<PullRequestResult, PullRequestDetails>> {
  const { evaluateCloneRequests, isPassing, listRequestIds } = await import('../clone/check-pull-request.ts');
  const { snapshot, diagnostics } = await validateDeclarations(ctx);
  const view = plan ? await createPlan(ctx) : null;
  const ids = listRequestIds(snapshot);
  const trust = (await localClone?.listTrustChanges()) ?? [];
  const isTrustRefused = trust.some(({ changes }) => changes.some((change) => change.isRefused));
  // Requests are not evaluated against a policy or anchor that was changed without the required signatures.
  const service = ids.length > 0 && !isTrustRefused ? await openClone() : null;
  const rows = service ? await evaluateCloneRequests(service, ids, trust) : [];
  const { addOutcomes } = await import('../published/check-outcomes.ts');
  const { requests = [], reading = null } = service
    ? await addOutcomes(service.clone, rows, ctx.deps.clock.nowMs())
    : {};
  return {
    result: {
      commit: snapshot.revision.commit,
      stacks: snapshot.fleet.stacks.size,
      diagnostics,
      requests,
      trust,
      ...(view ? { plan: toPlanResult(view) } : {}),
    },
    details: {
      view,
      skippedRequests: ids.length > 0 && isTrustRefused,
      isAuthorised: !isTrustRefused && rows.every(isPassing),
      reading,
    },
  };
}
