// Reads the refused logins from the logs of the database servers on a rehearsal's copies. Many applications say only
// that they cannot connect, while their server names the reason.
import { listDatabaseServers } from '../../core/databases/servers.ts';
import { REFUSED_LOGIN } from '../../core/diff/password-changes.ts';
import { readLoggedErrors } from '../ask/service-log.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type Member, toCopyName } from '../restore/drill/copies.ts';

export async function readRefusedLogins(
  ctx: OperationContext,
  planned: EvaluatedStack,
  members: readonly Member[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const reading = members.map(({ stack }) => {
    const copy = toCopyName(ctx, stack);
    const desired = ctx.deps.store.applied(copy)?.desired;
    if (!desired) return [];
    const servers = listDatabaseServers(desired, planned.snapshot.fleet.stacks.get(stack));
    return readLoggedErrors({ ctx, desired }, copy, servers, signal, REFUSED_LOGIN);
  });
  return (await Promise.all(reading)).flat();
}
