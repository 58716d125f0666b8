// Checks that nothing which a request's plan relies on has changed during the planning, which can take long.
import { Fault } from '../../core/fault.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { withLeases } from '../guards/with-leases.ts';
import { type EvaluatedRequest, loadTrustSnapshot, type TrustSnapshot } from '../trust/trust-snapshot.ts';

export interface Authorisation {
  readonly trust: TrustSnapshot;
  readonly evaluated: EvaluatedRequest;
}

/** Identifies the deployed versions of the stacks. The caller compares the values from before and after planning. */
export const fingerprintDeployed = ({ deps }: OperationContext, stacks: readonly string[]): string =>
  JSON.stringify(stacks.map((stack) => deps.store.applied(stack)?.desired.digest ?? null));

/**
 * Evaluates the request again, even if the branch tip is the same, because a signed tag can arrive without a new
 * commit. Returns null if it is no longer ready, or if the tip changes the request or one of its stacks.
 */
export async function authoriseAtTip(
  ctx: OperationContext,
  before: Authorisation,
  stacks: readonly string[],
  tip: string,
): Promise<Authorisation | null> {
  const fingerprintDeclared = async (commit: string): Promise<string> => {
    const { fleet } = await ctx.reader.read(commit);
    return JSON.stringify(stacks.map((stack) => fleet.stacks.get(stack)?.sourceDigest ?? fleet.broken.has(stack)));
  };
  const hasMoved = tip !== before.trust.tip;
  if (hasMoved && (await fingerprintDeclared(tip)) !== (await fingerprintDeclared(before.trust.tip))) return null;
  const trust = await loadTrustSnapshot(ctx.deps, tip);
  const evaluated = trust.requests.find(({ id }) => id === before.evaluated.id);
  if (evaluated?.evaluation.state !== 'ready') return null;
  return evaluated.evaluation.subject === before.evaluated.evaluation.subject ? { trust, evaluated } : null;
}

/** Runs `claim` while no other process can be deploying the stacks. A string says why the request must wait. */
export async function withIdleStacks<T>(
  deps: Dependencies,
  stacks: readonly string[],
  signal: AbortSignal,
  claim: () => T | string,
): Promise<T | string> {
  try {
    return await withLeases(deps, [...new Set(stacks)], { signal }, async () => claim());
  } catch (error) {
    if (error instanceof Fault && error.code === 'LOCK_HELD' && !isLeaseLost(error)) return error.message;
    throw error;
  }
}
