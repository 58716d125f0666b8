// Gives a rendered app the Swarm settings with which it behaves as it does on Compose. What the template sets is kept.

import { asList, asMap, mapValues, type UnknownMap } from '../../json.ts';
import type { VolumeOwner } from '../../state/desired.ts';

/** Does not validate: whatever has an unexpected type is left for Compose to report. */
export function adaptToSwarm(project: UnknownMap, owners: readonly VolumeOwner[]): UnknownMap {
  const services = mapValues(asMap(project.services), (service) =>
    withDeploy(withTmpfsMounts(withoutCopies(asMap(service), owners)), project),
  );
  const network = asMap(asMap(project.networks).default);
  // Consumers join the default network, and those on Compose can do so only if it is attachable.
  const networks = network.external
    ? project.networks
    : { ...asMap(project.networks), default: { attachable: true, ...network } };
  return { ...project, services, networks };
}

const getSource = (mount: unknown): unknown => (typeof mount === 'string' ? mount.split(':')[0] : asMap(mount).source);

/**
 * Sets `nocopy` on the mounts of volumes with a declared owner. Otherwise a Swarm task would give a volume that is
 * still empty the owner of the image's folder.
 */
function withoutCopies(service: UnknownMap, owners: readonly VolumeOwner[]): UnknownMap {
  if (!Array.isArray(service.volumes)) return service;
  const volumes = service.volumes.map((mount: unknown) => {
    if (!owners.some(({ volume }) => volume === getSource(mount))) return mount;
    if (typeof mount !== 'string') return { ...asMap(mount), volume: { ...asMap(asMap(mount).volume), nocopy: true } };
    return `${mount}${mount.split(':').length > 2 ? ',' : ':'}nocopy`;
  });
  return { ...service, volumes };
}

function withDeploy(service: UnknownMap, project: UnknownMap): UnknownMap {
  const hasLocalData = asList(service.volumes).some((mount) => isLocalVolume(mount, project));
  const isGlobal = String(asMap(service.deploy).mode).startsWith('global');
  const deploy = {
    // With `dnsrr`, a service's name resolves to its containers, as on Compose. A service with published ports needs
    // the virtual IP instead.
    ...(asList(service.ports).length === 0 ? { endpoint_mode: 'dnsrr' } : {}),
    // On any other node, the service would start with an empty volume.
    ...(hasLocalData && !isGlobal ? { placement: { constraints: ['node.role == manager'] } } : {}),
    ...asMap(service.deploy),
  };
  return { ...service, deploy };
}

function isLocalVolume(mount: unknown, { volumes }: UnknownMap): boolean {
  const source = getSource(mount);
  if (typeof source !== 'string' || !Object.hasOwn(asMap(volumes), source)) return false;
  const { driver = 'local', driver_opts: options } = asMap(asMap(volumes)[source]);
  return driver === 'local' && !['nfs', 'nfs4', 'cifs'].includes(String(asMap(options).type));
}

/**
 * Turns the `tmpfs` key, which Swarm ignores, into mounts of type tmpfs. Such a mount cannot have an owner, so an entry
 * that names one keeps the default mode, 1777, and stays writable.
 */
function withTmpfsMounts(service: UnknownMap): UnknownMap {
  const { tmpfs, ...rest } = service;
  const entries = asList(tmpfs);
  if (entries.length === 0 || !entries.every((entry) => typeof entry === 'string')) return service;
  const mounts = entries.map((entry) => {
    const [target, text = ''] = entry.split(':');
    const flags = text.split(',');
    const { size, mode, uid, gid } = Object.fromEntries(flags.map((flag) => flag.split('=')));
    const options = {
      ...(size ? { size } : {}),
      ...(mode && !uid && !gid ? { mode: Number.parseInt(mode, 8) } : {}),
    };
    return { type: 'tmpfs', target, tmpfs: options, ...(flags.includes('ro') ? { read_only: true } : {}) };
  });
  return { ...rest, volumes: [...asList(service.volumes), ...mounts] };
}
