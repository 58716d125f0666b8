// Explains why the latest commit was not accepted, what that blocks and how to fix it.

import { toSafeLine } from '../../core/escape-text.ts';
import type { Fault } from '../../core/fault.ts';
import { findRejectionReason } from '../../core/status/rejection.ts';
import { AUTHORISATION_CODES, getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import type { OperationContext } from '../../operations/context.ts';
import { checkTip } from '../source.ts';

export interface DeniedTip {
  readonly why: string;
  readonly help: string;
}

/** Returns null if the latest commit is accepted. */
export async function findDeniedTip(ctx: OperationContext): Promise<DeniedTip | null> {
  const denied = await checkTip(ctx);
  if (denied === null) return null;
  return {
    why: `the latest commit is not accepted (${findRejectionReason(denied) ?? denied.code}: ${toSafeLine(denied.message)}); it is not deployed and no request runs until it is accepted`,
    help: chooseHelp(denied, ctx.deps.trust?.deploy ?? 'none'),
  };
}

function chooseHelp({ code, help, data }: Fault, deploy: string): string {
  if (code !== 'NOT_VERIFIED') return help;
  const reason = String(data['reason'] ?? '');
  // Signing the commit cannot fix a problem with the policy or the repository.
  if (Object.hasOwn(AUTHORISATION_CODES, reason) && reason !== 'not-a-deployer')
    return getTrustHelp(reason as keyof typeof AUTHORISATION_CODES);
  const deployer = 'a signer listed in a `deploy` rule of the policy';
  return deploy === 'all'
    ? `every commit must be signed by ${deployer}: reset the branch to the last accepted commit and push signed commits`
    : `${deployer} must add a signed commit on top: git commit -S --allow-empty -m "Accept" && git push`;
}
