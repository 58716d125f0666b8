// Finds the other stacks that keep their data in a stack's database servers, and so go back when that stack is restored.

import { mayStoreForOthers } from '../../core/databases/products.ts';
import { listDatabaseServers } from '../../core/databases/servers.ts';
import type { SharedServer } from '../../core/published/document.ts';
import { listDeclaredDependents } from '../../core/spec/fleet-index.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { findDatabaseClients } from './database-uses.ts';

export interface RestoredServices {
  readonly target: string;
  /** For a partial restore, the services whose data goes back. */
  readonly writers?: readonly string[] | undefined;
  /** For a partial restore, the services that its review already lists as stopped. */
  readonly stopped?: readonly string[];
}

export interface Candidate {
  readonly applied: Applied;
  /** The deployed declaration, or else the current one. */
  readonly stack: LoadedStack | undefined;
  /** With `network`, the stack can reach the servers, which does not show that it uses them. */
  readonly link: 'plug' | 'dependsOn' | 'network';
}

function listServers({ stack, desired }: Applied, fleet: LoadedFleet | undefined): readonly DesiredService[] {
  const databases = listDatabaseServers(desired, fleet?.stacks.get(stack)).map(({ name }) => name);
  return desired.services.filter((service) => databases.includes(service.name) || mayStoreForOthers(service));
}

const listNetworks = (stack: string, services: readonly DesiredService[]): readonly string[] =>
  services.flatMap(({ networks }) => networks.map(({ name }) => `${getNodeName(stack)}/${name}`));

/** Returns a function that lists the deployed stacks which depend on a stack, or share a network with its `services`. */
function createLinkLookup({ store, state }: Dependencies, fleet: LoadedFleet | undefined) {
  const deployed = store.allApplied().filter((applied) => !isTemporaryStack(state, applied));
  const members = Map.groupBy(
    deployed.flatMap(({ stack, desired }) =>
      listNetworks(stack, desired.services).map((network) => ({ stack, network })),
    ),
    ({ network }) => network,
  );
  return (target: string, services: readonly DesiredService[]): readonly Applied[] => {
    const near = listNetworks(target, services).flatMap((network) => members.get(network) ?? []);
    const names = new Set([...(fleet ? listDeclaredDependents(fleet, target) : []), ...near.map(({ stack }) => stack)]);
    names.delete(target);
    return [...names].sort().flatMap((name) => store.applied(name) ?? []);
  };
}

/** Lists the possible clients of each stack's servers. It resolves no stack, so it is fast enough for a whole fleet. */
export function listSharedServers(deps: Dependencies, fleet: LoadedFleet | undefined): readonly SharedServer[] {
  const listLinked = createLinkLookup(deps, fleet);
  return deps.store.allApplied().flatMap((applied) => {
    const servers = listServers(applied, fleet);
    const clients = servers.length > 0 ? listLinked(applied.stack, servers).map(({ stack }) => stack) : [];
    return clients.length > 0 ? { stack: applied.stack, services: servers.map(({ name }) => name), clients } : [];
  });
}

/** Returns the servers that a restore takes back, and the stacks that may use them. */
export async function findPossibleClients(
  ctx: OperationContext,
  { target, writers }: RestoredServices,
  /** The known clients. One that uses a server only in a job may share no network with it. */
  certain: readonly string[] = [],
): Promise<{ readonly servers: readonly string[]; readonly candidates: readonly Candidate[] }> {
  const fleet = (await readCurrentFleet(ctx).catch(ignoreUnresolved))?.fleet;
  const restored = ctx.deps.store.applied(target);
  const all = restored ? listServers(restored, fleet) : [];
  const servers = all.filter(({ name }) => writers?.includes(name) ?? true);
  if (all.length > 0 && servers.length === 0) return { servers: [], candidates: [] };
  const candidates: Candidate[] = [];
  const linked = createLinkLookup(ctx.deps, fleet)(target, servers).map(({ stack }) => stack);
  for (const applied of [...new Set([...linked, ...certain])].flatMap((name) => ctx.deps.store.applied(name) ?? [])) {
    const declared = fleet?.stacks.get(applied.stack);
    const deployed = await loadStackAtRevision(ctx, applied.revision, applied.stack).catch(ignoreUnresolved);
    const stack = deployed?.stack ?? declared;
    const isDependent = (declared ?? stack)?.dependsOn.includes(target);
    if (Object.values(stack?.integrate ?? {}).includes(target)) candidates.push({ applied, stack, link: 'plug' });
    else if (servers.length > 0) candidates.push({ applied, stack, link: isDependent ? 'dependsOn' : 'network' });
  }
  return { servers: servers.map(({ name }) => name), candidates };
}

/** Returns the stacks that certainly use a server which the restore takes back, each with the services that do. */
export async function findCertainClients(
  ctx: OperationContext,
  { target, writers }: RestoredServices,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const clients = new Map<string, readonly string[]>();
  for (const { client, server, services } of await findDatabaseClients(ctx, target, signal))
    if (writers?.includes(server) ?? true)
      clients.set(client, [...new Set([...(clients.get(client) ?? []), ...services])]);
  return clients;
}

export const runsRestoreHooks = ({ applied, link, stack }: Candidate, certain: readonly string[]): boolean =>
  (link === 'plug' || certain.includes(applied.stack)) && Boolean(stack?.hooks['post_restore']?.length);
