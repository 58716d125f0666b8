// Several keys of a Compose file may name one volume. An archive has a payload for each key, but a restore must end with
// one volume again. So one staged volume stands for all of them, and the other keys are its aliases.

import type { Manifest } from '../../../core/archive/manifest.ts';
import type { RestorePlan, StagedVolume } from '../../../state/records/restore-plan.ts';
import type { Dependencies } from '../../dependencies.ts';
import { listUnchosenData } from './kept-data.ts';

/** Maps the key of each alias to the staged volume whose data it gets. */
export function findVolumeAliases(
  { store }: Pick<Dependencies, 'store'>,
  plan: RestorePlan,
  manifest: Manifest,
): ReadonlyMap<string, StagedVolume> {
  // A partial restore keeps the deployed version, whose keys may share other volumes than the archived ones did.
  const declared: readonly { readonly key: string; readonly name: string }[] = plan.only
    ? (store.applied(plan.target)?.desired.volumes ?? [])
    : manifest.volumes;
  const findArchivedName = ({ key }: StagedVolume) => manifest.volumes.find((volume) => volume.key === key)?.name;
  const countExclusions = ({ payload }: StagedVolume): number =>
    manifest.payloads.find(({ kind, name }) => kind === 'volume' && name === payload)?.exclude?.length ?? 0;
  const isUnchosen = ({ key }: StagedVolume): boolean => listUnchosenData(plan, 'volume', key).length > 0;
  // The backup settings may differ by key, so the volume with the most data is preferred.
  const preferred = plan.volumes.toSorted(
    (a, b) =>
      Number(isUnchosen(a)) - Number(isUnchosen(b)) ||
      Number(a.payload === null) - Number(b.payload === null) ||
      countExclusions(a) - countExclusions(b) ||
      Number(a.live !== undefined) - Number(b.live !== undefined),
  );
  const aliases = new Map<string, StagedVolume>();
  for (const group of Map.groupBy(declared, ({ name }) => name).values()) {
    const [main, ...others] = preferred.filter((volume) => group.some(({ key }) => key === volume.key));
    if (!main) continue;
    // Keys that were archived as different volumes each have data of their own.
    const separate = [main, ...others.filter((other) => findArchivedName(other) !== findArchivedName(main))];
    for (const { key } of group) if (separate.every((volume) => volume.key !== key)) aliases.set(key, main);
  }
  return aliases;
}

/** Maps every key to the staged volume that it mounts before the switch, or without one. */
export const listStagedVolumes = (
  plan: RestorePlan,
  aliases: ReadonlyMap<string, StagedVolume>,
): Record<string, string> => ({
  ...plan.generation.volumes,
  ...Object.fromEntries([...aliases].map(([key, { name }]) => [key, name])),
});
