// Sends each call about a volume or folder to the node that holds it, so that backups and restores need not know
// about the cluster.
import { ignoreCodes } from '../../../core/fault.ts';
import { NAMESPACE_LABEL } from '../../../core/swarm/objects.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import type { NewVolume, PayloadSource, Payloads } from '../../../ports/payloads.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { removeNodeVolume } from '../../runtime/swarm/data/cluster-volumes.ts';

/**
 * Returns the context of the node that holds a volume, and throws if that node is unknown. It never falls back to the
 * manager, because a volume of the same name there is a different volume.
 */
export type FindHolder = (volume: string) => OperationContext;

/** Returns the volume name or path by which the node of a location is looked up. */
export const getRouteName = (location: PayloadSource): string =>
  location.kind === 'volume' ? location.name : (location.mount ?? location.path);

/** Labels a volume as Swarm would. With Compose's labels, a Compose project of that name would take it for its own. */
function toSwarmVolume(volume: NewVolume): NewVolume {
  const project = volume.labels?.['com.docker.compose.project'];
  const others = Object.entries(volume.labels ?? {}).filter(([name]) => !name.startsWith('com.docker.compose.'));
  return { ...volume, labels: { ...Object.fromEntries(others), ...(project ? { [NAMESPACE_LABEL]: project } : {}) } };
}

/** `holders` are all the nodes that `findHolder` can return. */
export function routePayloads(findHolder: FindHolder, holders: readonly OperationContext[]): Payloads {
  const getPayloads = ({ deps }: OperationContext): Payloads => requireArchiveTools(deps).payloads;
  const forVolume = (name: string): Payloads => getPayloads(findHolder(name));
  function forLocation(location: DataLocation, other: DataLocation = location): Payloads {
    const [name, otherName] = [getRouteName(location), getRouteName(other)];
    if (findHolder(name) !== findHolder(otherName)) throw new Error(`${name} and ${otherName} are on different nodes`);
    return forVolume(name);
  }
  const nodes = [...new Set(holders)].map(getPayloads);
  return {
    read: (source, options) => forLocation(source).read(source, options),
    stage: async (source, options) => forLocation(source).stage(source, options),
    fingerprint: async (source, options) => forLocation(source).fingerprint(source, options),
    // The data is held on this host, whichever node it comes from.
    hold: async (reading, signal) => nodes[0]!.hold(reading, signal),
    measure: async (source, options) => forLocation(source).measure(source, options),
    assertReadable: async (source, options) => forLocation(source).assertReadable(source, options),
    findReadObstacle: async (source, options) => forLocation(source).findReadObstacle(source, options),
    findWriteObstacle: async (location, ...rest) => forLocation(location).findWriteObstacle(location, ...rest),
    measureData: async (location, signal) => forLocation(location).measureData(location, signal),
    write: async (open, target, options) =>
      forLocation(target).write(open, target.kind === 'volume' ? toSwarmVolume(target) : target, options),
    openCapture: async (source, options) => forLocation(source).openCapture(source, options),
    writeTree: async (tree, target, options) =>
      forLocation(target).writeTree(tree, target.kind === 'volume' ? toSwarmVolume(target) : target, options),
    createVolume: async (volume, signal) => forVolume(volume.name).createVolume(toSwarmVolume(volume), signal),
    removeVolume: async (name, signal) => removeNodeVolume(findHolder(name), name, signal),
    inspectVolume: async (name, signal) => forVolume(name).inspectVolume(name, signal),
    volumeSizeBytes: async (name, signal) => forVolume(name).volumeSizeBytes(name, signal),
    findMoveMethod: async (location, ...rest) => forLocation(location).findMoveMethod(location, ...rest),
    findContents: async (location, signal) => forLocation(location).findContents(location, signal),
    clearData: async (location, signal) => forLocation(location).clearData(location, signal),
    removePath: async (location, signal) => forLocation(location).removePath(location, signal),
    renameData: async (from, to, signal) => forLocation(from, to).renameData(from, to, signal),
    hasSameData: async (first, second, signal) => forLocation(first, second).hasSameData(first, second, signal),
    copyData: async (from, to, ...rest) => forLocation(from, to).copyData(from, to, ...rest),
    findFile: async (location, ...rest) => forLocation(location).findFile(location, ...rest),
    findMatch: async (location, ...rest) => forLocation(location).findMatch(location, ...rest),
    digestSqliteFiles: async (location, ...rest) => forLocation(location).digestSqliteFiles(location, ...rest),
    findSqliteFiles: async (location, ...rest) => forLocation(location).findSqliteFiles(location, ...rest),
    findNames: async (location, ...rest) => forLocation(location).findNames(location, ...rest),
    copyMatches: async (from, to, ...rest) => forLocation(from, to).copyMatches(from, to, ...rest),
    async findDisk(location, signal) {
      if (location === 'volumes') return nodes.length === 1 ? nodes[0]!.findDisk(location, signal) : null;
      const findOnHolder = async () => forVolume(location.folder).findDisk(location, signal);
      return findOnHolder().catch(ignoreCodes('PAYLOAD_MISSING', 'PLAN_STALE'));
    },
    removeStaleHelpers: async (hasEnded, signal) =>
      (await Promise.all(nodes.map((payloads) => payloads.removeStaleHelpers(hasEnded, signal)))).flat(),
    close() {},
  };
}
