// Starts the clients that a restore has stopped, once their database is ready. Crash recovery takes over any client
// that cannot be started here.

import { awaitAll } from '../../../core/async/concurrency.ts';
import { listDatabases } from '../../../core/databases/declared.ts';
import { listDatabaseServers } from '../../../core/databases/servers.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import type { Desired } from '../../../core/state/desired.ts';
import {
  awaitsRecovery,
  findClientStopCause,
  getClientStop,
  listQuiescedStacks,
  updateClientStop,
} from '../../../state/stops.ts';
import type { OperationContext } from '../../context.ts';
import { findServer } from '../../databases/find-server.ts';
import type { Dependencies } from '../../dependencies.ts';
import { withStackAccess } from '../../guards/with-stack-run.ts';
import { loadStackAtRevision } from '../../hooks/load-revision.ts';
import { unquiesceStack } from '../../lifecycle/quiesce.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { restartOwnClients } from './own-clients.ts';
import { reportClient } from './stop-clients.ts';

const READY_WAIT_MS = 120_000;

/** Call it only while the data is complete, whether that is the restored or the previous data. It can be repeated. */
export async function startClients(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { clients = [], phase, mayLoadRows } = journal.record;
  if (phase === 'deployed' && mayLoadRows) await restartOwnClients(journal, signal);
  if (clients.length === 0) return;
  await waitForDeployedServers(journal.ctx.unrouted, journal.plan.target, signal).catch(ignoreUnresolved);
  signal.throwIfAborted();
  await awaitAll(clients.map((stack) => releaseClient(journal, stack, signal)));
}

async function waitForDeployedServers(ctx: OperationContext, provider: string, signal: AbortSignal): Promise<void> {
  const applied = ctx.deps.store.applied(provider);
  if (!applied) return;
  const { stack } = await loadStackAtRevision(ctx, applied.revision, provider);
  await waitForServers(ctx, stack, applied.desired, signal);
}

/**
 * A server without a healthcheck may still be recovering its files when it counts as healthy. Only declared databases
 * can be asked. Returns true if every server of the stack has answered.
 */
export async function waitForServers(
  ctx: OperationContext,
  stack: LoadedStack,
  desired: Desired,
  signal: AbortSignal,
): Promise<boolean> {
  const ready: string[] = [];
  for (const database of listDatabases(stack)) {
    const server = await findServer(ctx, desired, database, signal);
    await server?.waitUntilReady(READY_WAIT_MS).then(() => ready.push(database.service), ignoreFault);
  }
  return listDatabaseServers(desired, stack).every(({ name }) => ready.includes(name));
}

/** The version that a recovery replaces must never meet the restored rows. */
export const findAwaitedRecovery = (
  { ctx: { deps }, record: { id, phase, plan } }: RestoreJournal,
  stack: string,
): string | undefined =>
  deps.state.request.recoveries
    .list()
    .find(
      (each) => phase !== 'back' && id.startsWith(`${each.id}-${plan.target}`) && awaitsRecovery(deps, stack, each.id),
    )?.id;

async function releaseClient(journal: RestoreJournal, stack: string, signal: AbortSignal): Promise<void> {
  const { deps } = journal.ctx;
  const recovery = findAwaitedRecovery(journal, stack);
  const stop = updateClientStop(deps, stack, (stored) => ({
    ...stored,
    restores: stored.restores.filter((id) => id !== journal.record.id),
    ...(recovery && { recovery }),
  }));
  if (!stop || findClientStopCause(deps, stack) !== null) return;
  const problem = await startClient(journal.ctx.unrouted, stack, signal);
  if (problem !== null) reportClient(journal, stack, problem, true);
  else if (stop.containers.length > 0) reportClient(journal, stack, 'stopped for the switch and started again');
}

/** Starts a stopped client, unless something still keeps it down. Returns what went wrong, or null. */
export async function startClient(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<string | null> {
  if (getClientStop(ctx.deps, stack) === null || !listQuiescedStacks(ctx.deps).includes(stack)) return null;
  try {
    const entry = { operation: 'crash-recovery', stack } as const;
    // With a lease that can be joined, the controller would try to heal the services that are just starting.
    const fault = await withStackAccess(ctx.deps, [entry], { signal, exclusive: true }, (signal) =>
      unquiesceStack(ctx, stack, { signal }),
    );
    return fault && `did not come back (${fault.message}): see \`windlass get ${stack}\``;
  } catch (error) {
    if (signal.aborted || !(error instanceof Fault)) throw error;
    return `has not started yet (${error.message}): the controller keeps trying`;
  }
}

/**
 * Call this before a rollback starts the previous version of a stack that may be a stopped client in a recovery.
 * Returns false if the stack must stay down, because that recovery repeats the restore.
 */
export function leaveRecovery(deps: Dependencies, stack: string, isRepeated: boolean): boolean {
  if (isRepeated && awaitsRecovery(deps, stack, getClientStop(deps, stack)?.recovery)) return false;
  updateClientStop(deps, stack, ({ recovery: _left, ...stop }) => stop);
  return true;
}
