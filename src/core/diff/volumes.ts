// Compares a stack's declared volumes with those on the engine.
import { matchesResourceHash } from '../render/desired-digest.ts';
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { type AddChange, formatMissingExternal } from './context.ts';
import type { ObservedIndex } from './observed-index.ts';

export function diffVolumes(desired: Desired, index: ObservedIndex, add: AddChange, warnings: string[]): void {
  const used = new Set(desired.services.flatMap((service) => service.volumes));
  for (const volume of desired.volumes) {
    if (volume.external) {
      if (used.has(volume.name) && !index.volumes.has(volume.name))
        warnings.push(formatMissingExternal('volume', volume.name));
      continue;
    }
    const existing = index.volumes.get(volume.name);
    if (!existing) continue;
    if (existing.project !== desired.project) {
      warnings.push(`volume ${volume.name} was not created by this project and is used unchanged`);
      continue;
    }
    if (existing.configHash !== '' && volume.hash !== '' && !matchesResourceHash(volume, existing.configHash))
      add('refuse', 'volume-changed', { name: volume.name });
  }
}

/**
 * Warns about mounts that switch from one of the stack's volumes to another volume. Renaming is the supported way to
 * change a volume, so it is allowed, but the old data must not drop out of use silently. Volumes that a restore created
 * are skipped, because the restore reports the switch.
 */
export function findReplacedVolumes(desired: Desired, index: ObservedIndex, containers: readonly ObservedContainer[]) {
  const leaves = new Set<string>();
  const takesOver = new Set<string>();
  const external = new Set(desired.volumes.filter((volume) => volume.external).map((volume) => volume.name));
  const isGeneration = ({ key, name }: Desired['volumes'][number]): boolean => {
    const prefix = `${desired.project}_${key}_g`;
    return name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length));
  };
  const restored = new Set(desired.volumes.filter(isGeneration).map((volume) => volume.name));
  for (const service of desired.services)
    for (const container of containers) {
      if (container.service !== service.name) continue;
      for (const mount of container.mounts) {
        const wanted = service.volumeAt?.[mount.destination];
        if (mount.kind !== 'volume' || wanted === undefined || wanted === mount.name || restored.has(wanted)) continue;
        if (index.volumes.get(mount.name)?.project !== desired.project) continue;
        const warning = `volume ${mount.name} with the data of ${service.name} (${mount.destination}) is left behind`;
        if (index.volumes.has(wanted) || external.has(wanted))
          takesOver.add(`${warning}; ${service.name} gets the existing volume ${wanted}`);
        else leaves.add(`${warning}; ${service.name} gets the empty volume ${wanted}`);
      }
    }
  return { leaves: [...leaves], takesOver: [...takesOver] };
}
