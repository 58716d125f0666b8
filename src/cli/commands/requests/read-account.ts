// Gets the account that a signer reads from this machine's state, if that is the controller's.

import type { RequestCheck } from '../../../app/requests/check.ts';
import { Fault } from '../../../core/fault.ts';
import { buildAccount } from '../../../core/request/account.ts';
import { isInPlaceRequest, type Request } from '../../../core/spec/kinds/request.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { CommandContext } from '../../command.ts';

/**
 * Whether this machine's state can answer questions about the request. That a state directory exists proves nothing,
 * because a trial or any listing leaves one on a laptop.
 */
export async function knowsRequest(context: CommandContext, fleet: string, request: Request): Promise<boolean> {
  try {
    if (isInPlaceRequest(request) || !(await context.hasState?.())) return false;
    const app = await context.openApp('state');
    const host = await app.system.inspectHost();
    if (host.fleet !== null && host.isUsed) return host.fleet === fleet;
    // A laptop that only shares the controller's archive store has deployed nothing.
    if ((await app.stacks.list()).length === 0) return false;
    return (await app.backups.list({ allStores: true })).some(({ id }) => id === request.archive);
  } catch (error) {
    if (error instanceof Fault || error instanceof UsageError) return false;
    throw error;
  }
}

export async function readAccount(
  context: CommandContext,
  request: Request,
  { isLocal, plans }: { readonly isLocal: boolean; readonly plans: boolean },
): Promise<RequestCheck> {
  if (!isLocal) return { account: buildAccount(request, null), obstacle: null };
  return (await context.openApp('state')).requests.check({ request, plans }, context.call);
}
