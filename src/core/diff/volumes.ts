// Compares a stack's declared volumes with those on the engine.
import { matchesResourceHash } from '../render/desired-digest.ts';
import type { Desired } from '../state/desired.ts';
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
