// Describes what an archive holds and lacks. wholeness.ts decides whether the archive is whole.
import type { Attempt } from '../state/applied.ts';
import { hasFullFirstBoot } from './archived-volumes.ts';
import type { Manifest } from './manifest.ts';
import { type JudgedArchive, listArchiveGaps, listMissedMounts } from './wholeness.ts';

/** Returns one description for each gap of the archive. */
export const describeUncoveredData = (manifest: JudgedArchive): readonly string[] =>
  listArchiveGaps(manifest).map(({ detail }) => detail);

/** Whether the archive holds any table or file content. The tar of an empty volume has one entry, its root. */
export const holdsData = ({ payloads, databases }: Pick<Manifest, 'payloads' | 'databases'>): boolean =>
  databases?.some(({ tables }) => tables.length > 0) ||
  payloads.some(({ contentBytes, entries }) => (contentBytes === undefined ? entries.count > 1 : contentBytes > 0));

/**
 * Lists the mounts that the archive lacks and says whether it is empty, or returns undefined if it has no such gap.
 * Mounts are named by their path in the container, because a host path may come from a private variable.
 */
export function findBackupGaps(manifest: Manifest): Attempt['backupGaps'] {
  const list = (wanted: string): readonly string[] =>
    (manifest.mounts ?? []).flatMap(({ service, target, status }) =>
      status === wanted ? `${target} of ${service}` : [],
    );
  // An app's restore jobs rebuild its excluded volumes from their dumps.
  const gaps = {
    uncovered: listMissedMounts(manifest).map(({ service, target }) => `${target} of ${service}`),
    excluded: hasFullFirstBoot(manifest) ? [] : list('excluded'),
    isEmpty: !holdsData(manifest),
  };
  return gaps.isEmpty || gaps.uncovered.length + gaps.excluded.length > 0 ? gaps : undefined;
}

/** Describes the data that something could write to while the backup read it. */
export const describeLiveData = ({ payloads }: Pick<Manifest, 'payloads'>): readonly string[] =>
  payloads.flatMap(({ kind, name, live }) =>
    live
      ? `${kind} ${name} may hold files from different moments, because ${live.services.join(', ')} kept running`
      : [],
  );

/** Describes the data whose writers did not stop cleanly. */
export const describeKilledWriters = ({ payloads }: Pick<Manifest, 'payloads'>): readonly string[] =>
  payloads.flatMap(({ kind, name, killed }) =>
    killed
      ? `${kind} ${name} is as after a crash, because ${killed.join(', ')} did not stop cleanly and ${killed.length === 1 ? 'was' : 'were'} killed`
      : [],
  );
