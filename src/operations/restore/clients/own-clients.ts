// Stops the clients that a restored database has in its own stack. They need no record, because the deploy of the
// restore or of its rollback starts every service of that stack.

import { keepFault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { endServersInTasks } from '../../lifecycle/end-servers.ts';
import { quiesceStack, unquiesceStack } from '../../lifecycle/quiesce.ts';
import { planQuiesce, stopListed, toStops } from '../../lifecycle/stop-and-restart.ts';
import { findOwnDatabaseClients } from '../../links/database-uses.ts';
import { listActiveServiceKeys } from '../../runtime/swarm/data/quiesce-services.ts';
import { stopServices } from '../../runtime/swarm/data/stop-services.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { stopForNewData } from '../swarm/restore-context.ts';
import { planSwarmStops, reportClient } from './stop-clients.ts';

/** An upgrade keeps every row, and an isolated copy has no earlier containers. */
export const findOwnClients = async ({ ctx, plan }: RestoreJournal, signal: AbortSignal): Promise<readonly string[]> =>
  plan.upgrade || plan.made.enclosed
    ? []
    : findOwnDatabaseClients(ctx.unrouted, plan.target, plan.only?.writers, signal);

/** Leaves out the Swarm services that are stopped already, and reports those that would lose data by a stop. */
async function planOwnSwarmStops(journal: RestoreJournal, services: readonly string[], signal: AbortSignal) {
  const { ctx, plan } = journal;
  const applied = ctx.deps.store.applied(plan.target);
  const active = await listActiveServiceKeys(ctx, getProjectName(plan.target), signal);
  const due = services.filter((name) => active.includes(name));
  return applied && due.length > 0 ? planSwarmStops(journal, applied, due, signal) : [];
}

export async function stopOwnServices(
  journal: RestoreJournal,
  services: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const { ctx, plan } = journal;
  if (services.length === 0) return;
  if (!plan.volumeNodes)
    return stopListed(ctx, plan.target, await planQuiesce(ctx, plan.target, toStops(services)), { signal });
  const stops = await planOwnSwarmStops(journal, services, signal);
  if (stops.length > 0) await endServersInTasks(ctx, plan.target, stops, { signal });
  const ids = stops.map(({ id }) => id);
  const fault = await stopServices(ctx, ids, stopForNewData, signal).then(() => null, keepFault);
  signal.throwIfAborted();
  // A task on a node that is away may never end, and no trouble with a client fails a restore or its rollback.
  if (fault) reportClient(journal, plan.target, `may still have the replaced rows in memory (${fault.message})`, true);
}

/** The stack runs during its post hooks, so its own clients have started before those have loaded the rows. */
export async function restartOwnClients(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan } = journal;
  const { target } = plan;
  const project = getProjectName(target);
  let services = await findOwnClients(journal, signal);
  if (plan.volumeNodes) {
    const names = (await planOwnSwarmStops(journal, services, signal)).map(({ service }) => service?.name);
    services = services.filter((name) => names.includes(`${project}_${name}`));
  }
  if (services.length === 0) return;
  const stopFault = await quiesceStack(ctx, target, toStops(services), { signal }).then(() => null, keepFault);
  const fault = (await unquiesceStack(ctx, target, { signal }).catch(keepFault)) ?? stopFault;
  signal.throwIfAborted();
  if (!fault) return reportClient(journal, target, `started ${services.join(', ')} anew after its hooks`);
  const cure = `run \`windlass stack restart ${target}\``;
  reportClient(journal, target, `did not start anew after its hooks (${fault.message}): ${cure}`, true);
}
