// Finds published ports without a listener. Docker still reports a port as published after its proxy has crashed.
//
// Connecting to the port would show the crash too, but the service would see those connections.
import { readFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import type { ApiContainer, ApiNetwork } from './api/objects.ts';

const TABLES = ['/proc/self/net/tcp', '/proc/self/net/tcp6'];
const LISTEN = '0A';

/**
 * Returns the published TCP ports that have no listener, by container ID. The result is empty when this cannot be
 * determined: the engine is on another host or in another network namespace, or no port has a listener, as without the
 * userland proxy.
 */
export async function findPortsWithoutListener(
  containers: readonly ApiContainer[],
  networks: readonly ApiNetwork[],
  listAgain: () => Promise<readonly ApiContainer[]>,
  isOnThisHost: () => Promise<boolean>,
): Promise<ReadonlyMap<string, readonly number[]>> {
  const none = new Map<string, readonly number[]>();
  const published = listPublishedPorts(containers);
  if (published.size === 0 || !sharesNetworkNamespace(networks)) return none;
  const ports = [...published.values()].flat();
  const listening = await readListeningPorts(ports);
  if (listening === null) return none;
  if (ports.every((port) => listening.has(port)) || !ports.some((port) => listening.has(port))) return none;
  // Most hosts have the same bridge address, so that alone does not prove where the engine runs. This test comes last
  // because it may start a container.
  if (!(await isOnThisHost().catch(() => false))) return none;
  // A container may have stopped or started since it was listed, so report only ports that fail a second check too.
  const stillPublished = listPublishedPorts(await listAgain());
  const listeningNow = (await readListeningPorts(ports)) ?? listening;
  const affected = [...published].flatMap(([id, containerPorts]): [string, readonly number[]][] => {
    const lost = containerPorts.filter(
      (port) => stillPublished.get(id)?.includes(port) && !listening.has(port) && !listeningNow.has(port),
    );
    return lost.length > 0 ? [[id, lost]] : [];
  });
  return new Map(affected);
}

/**
 * A quick test on some of an engine's containers. If it returns false, `findPortsWithoutListener` would report none of
 * them, even if it were given all containers of the engine.
 */
export async function mayLackListener(
  containers: readonly ApiContainer[],
  networks: readonly ApiNetwork[],
): Promise<boolean> {
  const ports = [...listPublishedPorts(containers).values()].flat();
  if (ports.length === 0 || !sharesNetworkNamespace(networks)) return false;
  const listening = await readListeningPorts(ports);
  return listening !== null && !ports.every((port) => listening.has(port));
}

function listPublishedPorts(containers: readonly ApiContainer[]): Map<string, readonly number[]> {
  const published = new Map<string, readonly number[]>();
  for (const { Id, State, Ports } of containers) {
    if (State !== 'running') continue;
    const ports = (Ports ?? []).flatMap((port) => (port.Type === 'tcp' && port.PublicPort ? [port.PublicPort] : []));
    if (ports.length > 0) published.set(Id, [...new Set(ports)]);
  }
  return published;
}

/** Checks whether one of the engine's bridges is a network interface in this process's namespace. */
function sharesNetworkNamespace(networks: readonly ApiNetwork[]): boolean {
  const localAddresses = new Set(
    Object.values(networkInterfaces()).flatMap((interfaces) => interfaces?.map((entry) => entry.address) ?? []),
  );
  return networks.some((network) =>
    network.IPAM?.Config?.some(({ Gateway }) => Gateway !== undefined && localAddresses.has(Gateway)),
  );
}

/**
 * Returns null on systems without /proc. Stops once all wanted ports are found, because the kernel walks every socket
 * for each table.
 */
async function readListeningPorts(wanted: readonly number[]): Promise<ReadonlySet<number> | null> {
  const listening = new Set<number>();
  try {
    for (const table of TABLES)
      if (!wanted.every((port) => listening.has(port)))
        for (const port of parseListeningPorts(await readFile(table, 'latin1'))) listening.add(port);
    return listening;
  } catch {
    return null;
  }
}

/** Parses /proc/net/tcp rows: `sl local_address rem_address st …`, with addresses as hexadecimal `IP:PORT`. */
export function parseListeningPorts(table: string): number[] {
  return table
    .split('\n')
    .slice(1)
    .flatMap((row) => {
      const [, local = '', , state] = row.trim().split(/\s+/);
      return state === LISTEN ? [Number.parseInt(local.slice(local.lastIndexOf(':') + 1), 16)] : [];
    });
}
