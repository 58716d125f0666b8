// Where data really is. Two mounts reach the same data if their locations have the same address, whatever their names.
import { join } from 'node:path';
import { isWithin } from '../paths.ts';

interface Host {
  /** The configured node. For a Swarm stack it is the stack's node, through which the cluster is reached. */
  readonly node: string;
  /** The host name of a Swarm node. Absent under Compose, or if it may be any node. */
  readonly swarmNode?: string;
}

/** What the driver options of a volume put behind its name. A plain volume has neither field. */
export interface VolumeBacking {
  /** The host folder of a volume with `o: bind`. */
  readonly device?: string;
  /** A network file system, which has the same data on every node. It contains no credentials. */
  readonly share?: string;
}

export interface VolumeLocation extends Host, VolumeBacking {
  readonly kind: 'volume';
  /** Empty for an anonymous volume whose name is not known, because it is not created yet or is on another host. */
  readonly name: string;
  readonly subpath?: string;
}

/** A folder or file. */
export interface PathLocation extends Host {
  readonly kind: 'path';
  /** Empty if it is not known, which counts as data. */
  readonly path: string;
}

export type Location = VolumeLocation | PathLocation;

const NETWORK_FILE_SYSTEMS = /^(nfs4?|cifs|smb3|ceph|glusterfs)$/;

/** Each host has its own sockets, devices, clock and logs, which services often mount without `:ro`. */
const HOST_RESOURCE =
  /\.sock$|^\/$|^\/(?:dev|proc|sys|run|var\/run|var\/log|lib\/modules|etc\/(?:localtime|timezone|machine-id))(?:\/|$)/;

/** Project folders, removable disks and folders in shared memory hold data, even if `HOST_RESOURCE` matches them. */
const DATA_FOLDER = /\/stacks\/[^/]+\/tree(?:\/|$)|^\/(?:run\/media|run\/desktop|dev\/shm)\//;

export const isHostResource = (path: string): boolean => HOST_RESOURCE.test(path) && !DATA_FOLDER.test(path);

export const isNetworkFileSystem = (type: string): boolean => NETWORK_FILE_SYSTEMS.test(type);

export const cleanPath = (path: string): string => join(path, '.').replace(/(?<=.)\/$/, '');

/** Returns null for a volume in memory, which holds nothing once its containers stop. */
export function readBacking(
  driver: string | undefined,
  options: Readonly<Record<string, string>> | null | undefined,
): VolumeBacking | null {
  if ((driver || 'local') !== 'local') return {};
  const { type = '', device = '', o = '' } = options ?? {};
  if (type === 'tmpfs') return null;
  if (isNetworkFileSystem(type))
    return { share: `${/(?:^|,)addr=([^,]*)/.exec(o)?.[1] ?? ''}${device.replace(/[^/]*@/, '')}` };
  return device.startsWith('/') && /(?:^|,)r?bind(?:,|$)/.test(o) ? { device: cleanPath(device) } : {};
}

export const isAnonymousName = (name: string): boolean => /^(?:[0-9a-f]{64})?$/.test(name);

export const isAnonymous = (location: Location): boolean =>
  location.kind === 'volume' && isAnonymousName(location.name);

/** Returns null for a volume that the engine stores itself. */
export function getHostPath(location: Location): string | null {
  if (location.kind === 'path') return location.path || null;
  return location.device === undefined ? null : cleanPath(join(location.device, location.subpath ?? ''));
}

const getShare = (location: Location): string | undefined => (location.kind === 'volume' ? location.share : undefined);

/** Addresses nest like paths, so that a folder contains its files and a volume its subpaths. */
export function getAddress(location: Location): string {
  if (location.kind === 'path' || location.device !== undefined) return `path:${getHostPath(location)}`;
  const root = location.share === undefined ? `volume:${location.name}` : `share:${location.share}`;
  return cleanPath(join(root, location.subpath ?? ''));
}

function isOnSameHost(a: Location, b: Location): boolean {
  if (getShare(a) !== undefined) return true;
  return a.node === b.node && (a.swarmNode === undefined || b.swarmNode === undefined || a.swarmNode === b.swarmNode);
}

export const isUnknownPath = (location: Location): boolean => location.kind === 'path' && location.path === '';

export const isUnnamed = (location: Location): boolean =>
  (location.kind === 'path' ? location.path : location.name) === '';

/** The path of `inner` below `outer`: '' if they are the same, and null if `outer` does not contain it. */
export function findPathWithin(outer: Location, inner: Location): string | null {
  if (isUnnamed(outer) || isUnnamed(inner) || !isOnSameHost(outer, inner)) return null;
  const [folder, path] = [getAddress(outer), getAddress(inner)];
  return isWithin(path, folder) ? path.slice(folder.length + 1) : null;
}

export const contains = (outer: Location, inner: Location): boolean => findPathWithin(outer, inner) !== null;
export const isSameLocation = (a: Location, b: Location): boolean => findPathWithin(a, b) === '';
export const overlaps = (a: Location, b: Location): boolean => contains(a, b) || contains(b, a);

/** The location at a relative path below another. */
export function descend(location: Location, path: string): Location {
  if (path === '') return location;
  return location.kind === 'path'
    ? { ...location, path: join(location.path, path) }
    : { ...location, subpath: join(location.subpath ?? '', path) };
}

/** For example `/srv/photos`, `volume shop_data` or `volume shop_data on worker2`. The configured node is left out. */
export function formatLocation(location: Location): string {
  const host = location.swarmNode === undefined || getShare(location) !== undefined ? '' : ` on ${location.swarmNode}`;
  if (location.kind === 'path') return `${location.path || 'a folder whose path is not recorded'}${host}`;
  const { name, subpath, device, share } = location;
  const volume = name === '' ? 'an anonymous volume' : `${isAnonymousName(name) ? 'anonymous ' : ''}volume ${name}`;
  const backing = device ?? share;
  return `${subpath ? `${subpath} in ` : ''}${volume}${backing === undefined ? '' : ` (${backing})`}${host}`;
}
