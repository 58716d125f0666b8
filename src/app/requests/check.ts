// Finds out, before a request is signed, what it does and whether the controller on this host would leave it pending.

import { Fault, type FaultCode } from '../../core/fault.ts';
import type { RequestAccount } from '../../core/request/account.ts';
import type { Request } from '../../core/spec/kinds/request.ts';
import { OperationContext } from '../../operations/context.ts';
import { accountForRequest } from '../../operations/requests/request-account.ts';
import { planRequestOperation } from '../../operations/requests/request-operation.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { Call } from '../call.ts';

/** The time limit of the check. The person who waits for it may be in the middle of an outage. */
const CHECK_MS = 60_000;

/**
 * The errors of this check that the controller is certain to meet too. Any other may be temporary, or come from the
 * lack of a credential that only the controller has.
 */
const LASTING_FAULTS: ReadonlySet<FaultCode> = new Set<FaultCode>([
  'USAGE',
  'NOT_FOUND',
  'PORT_TAKEN',
  'NAME_TAKEN',
  'IMAGE_MISSING',
  'HOST_ACCESS_REFUSED',
  'ARCHIVE_DAMAGED',
  'ARCHIVE_HOSTILE',
  'ARCHIVE_INVALID',
  'ARCHIVE_TOO_NEW',
  'ARCHIVE_UNTRUSTED',
  'ARCHIVE_NO_SPACE',
  'PAYLOAD_NO_SPACE',
]);

export interface RequestObstacle {
  readonly why: string;
  /** False if the controller may be able to run the request all the same. */
  readonly isCertain: boolean;
}

export interface RequestCheck {
  readonly account: RequestAccount;
  readonly obstacle: RequestObstacle | null;
}

/** Without `plans`, the account is foreseen from the archive, and no obstacle is looked for. */
export async function checkRequest(
  ctx: OperationContext,
  { request, plans }: { readonly request: Request; readonly plans: boolean },
  { signal }: Call,
): Promise<RequestCheck> {
  const planned = plans ? await planQuickly(ctx, request, signal) : null;
  if (planned && 'why' in planned)
    return { account: await accountForRequest(ctx, request, null, signal), obstacle: planned };
  return { account: await accountForRequest(ctx, request, planned, signal), obstacle: null };
}

/** Plans the request as the controller will, but reads no archived data and fetches no image. */
async function planQuickly(
  { deps }: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<RequestOperation | RequestObstacle> {
  if (deps.trust?.ledger?.beginning() === null)
    return {
      why: 'the controller has not accepted a commit yet, and ignores all that is signed before that; start it first',
      isCertain: true,
    };
  const ctx = new OperationContext({ ...deps, settings: { ...deps.settings, plansQuickly: true } });
  const limited = AbortSignal.any([signal, AbortSignal.timeout(CHECK_MS)]);
  try {
    const planned = await planRequestOperation(ctx, request, limited);
    if (planned.kind === 'plan') return planned.work;
    return { why: planned.why, isCertain: planned.code === undefined || LASTING_FAULTS.has(planned.code) };
  } catch (error) {
    if (signal.aborted || !(limited.aborted || error instanceof Fault)) throw error;
    return { why: `the check did not end within ${CHECK_MS / 1000} s`, isCertain: false };
  }
}
