// Finds out whether the version before an update deletes the same rows, as an application does that expires them.

import { listDatabases } from '../../core/databases/declared.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type Member, toCopyName } from '../restore/drill/copies.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { TableWatch } from './table-watch.ts';

const MAX_WAIT_MS = 5 * 60_000;

/**
 * Gives the old version on a new copy what the update had on the first one: another start, and as much time. Then counts
 * its rows.
 */
export async function countWithoutUpdate(
  ctx: OperationContext,
  planned: EvaluatedStack,
  members: readonly Member[],
  waitMs: number,
  signal: AbortSignal,
): Promise<TableWatch> {
  const { engine, clock, store } = ctx.deps;
  const { desired } = store.applied(toCopyName(ctx, planned.name))!;
  const servers = listDatabases(planned.stack).map(({ service }) => service);
  const restarts = (await observeProjectContainers(ctx, desired.project))
    .filter(({ service, state }) => !servers.includes(service) && (!desired.swarm || state === 'running'))
    .map(({ id }) => engine.restart(id, signal).catch(ignoreFault));
  await Promise.all(restarts);
  await clock.sleep(Math.min(waitMs, MAX_WAIT_MS), signal);
  const tables = new TableWatch();
  await tables.countBefore(ctx, planned, members, signal);
  return tables;
}
