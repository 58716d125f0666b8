// Gives a rendered app the Swarm settings with which it behaves as it does on Compose. What the template sets is kept.

import type { VolumeOwner } from '../../state/desired.ts';
import type { ComposeJson } from '../project-context.ts';

/** Does not validate: whatever has an unexpected type is left for Compose to report. */
export function adaptToSwarm(project: ComposeJson, owners: readonly VolumeOwner[]): ComposeJson {
  const services = Object.entries<ComposeJson>(project.services).map(([name, service]) => [
    name,
    withDeploy(withTmpfsMounts(withoutCopies(service, owners)), project),
  ]);
  const network = project.networks?.default;
  // Consumers join the default network, and those on Compose can do so only if it is attachable.
  const networks = network?.external
    ? project.networks
    : { ...project.networks, default: { attachable: true, ...network } };
  return { ...project, services: Object.fromEntries(services), networks };
}

const toList = (value: ComposeJson): readonly ComposeJson[] => [value ?? []].flat();

const getSource = (mount: ComposeJson): unknown => (typeof mount === 'string' ? mount.split(':')[0] : mount?.source);

/** A task would copy the image's owner onto a volume that is still empty. */
function withoutCopies(service: ComposeJson, owners: readonly VolumeOwner[]): ComposeJson {
  if (!Array.isArray(service.volumes)) return service;
  const volumes = service.volumes.map((mount: ComposeJson) => {
    if (!owners.some(({ volume }) => volume === getSource(mount))) return mount;
    if (typeof mount !== 'string') return { ...mount, volume: { ...mount.volume, nocopy: true } };
    return `${mount}${mount.split(':').length > 2 ? ',' : ':'}nocopy`;
  });
  return { ...service, volumes };
}

function withDeploy(service: ComposeJson, project: ComposeJson): ComposeJson {
  const hasLocalData = toList(service.volumes).some((mount) => isLocalVolume(mount, project));
  const isGlobal = String(service.deploy?.mode).startsWith('global');
  const deploy = {
    // Names then resolve to the containers. Published ports need the virtual IP.
    ...(toList(service.ports).length === 0 ? { endpoint_mode: 'dnsrr' } : {}),
    // On any other node, the service would start with an empty volume.
    ...(hasLocalData && !isGlobal ? { placement: { constraints: ['node.role == manager'] } } : {}),
    ...service.deploy,
  };
  return { ...service, deploy };
}

function isLocalVolume(mount: ComposeJson, { volumes }: ComposeJson): boolean {
  const source = getSource(mount);
  if (typeof source !== 'string' || !Object.hasOwn(volumes ?? {}, source)) return false;
  const { driver = 'local', driver_opts: options } = volumes[source] ?? {};
  return driver === 'local' && !['nfs', 'nfs4', 'cifs'].includes(options?.type);
}

/** Swarm ignores `tmpfs`. Its mounts have no owner, so one that names an owner keeps the default mode, 1777. */
function withTmpfsMounts(service: ComposeJson): ComposeJson {
  const { tmpfs, ...rest } = service;
  const entries = toList(tmpfs);
  if (entries.length === 0 || entries.some((entry) => typeof entry !== 'string')) return service;
  const mounts = entries.map((entry: string) => {
    const [target, text = ''] = entry.split(':');
    const flags = text.split(',');
    const { size, mode, uid, gid } = Object.fromEntries(flags.map((flag) => flag.split('=')));
    const options = {
      ...(size ? { size } : {}),
      ...(mode && !uid && !gid ? { mode: Number.parseInt(mode, 8) } : {}),
    };
    return { type: 'tmpfs', target, tmpfs: options, ...(flags.includes('ro') ? { read_only: true } : {}) };
  });
  return { ...rest, volumes: [...toList(service.volumes), ...mounts] };
}
