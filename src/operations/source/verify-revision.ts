// Verifies a commit's signatures before it is deployed. The verifier is loaded only if signatures are required.

import { Fault } from '../../core/fault.ts';
import type { RevisionVerification } from '../../core/status/outcome.ts';
import { findRejectionReason } from '../../core/status/rejection.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from './fleet-reader.ts';

/** Returns the last commit that passed verification. */
const readLastVerified = ({
  state,
  source,
}: Dependencies): { readonly commit: string; readonly signer: string | null } | null =>
  state.source.verifiedCommits.get(source.spec.name);

/**
 * Returns NOT_VERIFIED, or null if the commit may be deployed. Verification starts from the stored accepted commit,
 * which the operator may have changed, or from `before` if none is stored. Repository errors are thrown, because they
 * say nothing about the signatures.
 */
export async function checkRevisionSignatures(
  ctx: OperationContext,
  snapshot: FleetSnapshot,
  before?: FleetSnapshot | null,
): Promise<Fault | null> {
  const { deps } = ctx;
  if (!deps.trust || deps.trust.deploy === 'none') return null;
  const { name } = deps.source.spec;
  const accepted = deps.state.source.acceptedCommits.get(name);
  const isKnown = accepted === null || before?.revision.commit === accepted;
  const last = isKnown ? (before ?? null) : await ctx.reader.read(accepted);
  // The accepted commit may never have been verified, if verification was enabled after it was accepted.
  if (last?.revision.commit === snapshot.revision.commit && readLastVerified(deps)?.commit === snapshot.revision.commit)
    return null;
  const { verifyDeploy } = await import('../trust/verify-deploy.ts');
  try {
    const { signer } = await verifyDeploy(deps, snapshot, last);
    deps.state.source.verifiedCommits.put(name, { commit: snapshot.revision.commit, signer });
    return null;
  } catch (error) {
    if (error instanceof Fault && error.code === 'NOT_VERIFIED') return error;
    throw error;
  }
}

/** Returns the input for the Verified condition of every stack. */
export function getRevisionVerification(
  deps: Dependencies,
  rejection: Fault | null,
  tip: string,
): RevisionVerification {
  if (rejection) {
    const reason = findRejectionReason(rejection) ?? 'NotVerified';
    return { kind: 'refused', reason, message: rejection.message, revision: tip };
  }
  if (!deps.trust || deps.trust.deploy === 'none') return { kind: 'disabled' };
  const lastVerified = readLastVerified(deps);
  return { kind: 'ok', signer: lastVerified?.commit === tip ? lastVerified.signer : null };
}
