// Translates a service's mounts. Swarm has no volume objects: each mount carries the definition of its volume.
import type { ComposeMount, ComposeProject, ComposeResource } from '../../compose/project.ts';
import type { Mount } from '../objects.ts';
import { omitEmpty, toNonZero, withNamespace } from './values.ts';

export function translateMount(project: ComposeProject, namespace: string, mount: ComposeMount): Mount {
  const base = {
    Type: mount.type,
    ...omitEmpty({ Source: mount.source }),
    Target: mount.target,
    ...omitEmpty({ ReadOnly: mount.read_only }),
  };
  const volume = project.volumes?.[mount.source ?? ''] ?? {};
  const volumeName: string = volume.name ?? `${namespace}_${mount.source}`;
  switch (mount.type) {
    case 'volume':
      if (!mount.source) return base;
      return { ...base, Source: volumeName, VolumeOptions: translateVolumeOptions(namespace, volume, mount.volume) };
    case 'cluster':
      return { ...base, Source: mount.source?.startsWith('group:') ? mount.source : volumeName, ClusterOptions: {} };
    case 'tmpfs':
      if (!mount.tmpfs) return base;
      return {
        ...base,
        TmpfsOptions: omitEmpty({ SizeBytes: toNonZero(mount.tmpfs.size), Mode: toNonZero(mount.tmpfs.mode) }),
      };
    case 'image':
      return { ...base, ...omitEmpty({ ImageOptions: omitEmpty({ Subpath: mount.image?.subpath }) }) };
    default:
      return { ...base, ...omitEmpty({ BindOptions: omitEmpty({ Propagation: mount.bind?.propagation }) }) };
  }
}

function translateVolumeOptions(namespace: string, volume: ComposeResource, options: ComposeMount['volume']): object {
  const own = omitEmpty({ NoCopy: options?.nocopy, Subpath: options?.subpath });
  if (volume.external) return own;
  const DriverConfig = omitEmpty({ Name: volume.driver, Options: volume.driver_opts });
  return { ...own, Labels: withNamespace(namespace, volume.labels), ...omitEmpty({ DriverConfig }) };
}
