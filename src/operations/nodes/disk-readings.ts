// Names measured disks, and finds those that are one file system.
import type { DiskSpace } from '../../core/disk-space.ts';
import type { WatchedDisk } from '../../ports/disks.ts';

export type DiskName = Pick<WatchedDisk, 'kind' | 'name'>;
export type DiskReading = DiskName & DiskSpace;

export const toDiskId = ({ kind, name }: DiskName): string => (name === '' ? kind : `${kind}/${name}`);

export const describeDiskUse = ({ kind, name }: DiskName): string =>
  ({
    state: 'the state',
    store: 'the archive store',
    replica: `replica ${name}`,
    restic: 'the restic repository',
    docker: `Docker on node ${name}`,
  })[kind];

const listUses = (disks: readonly DiskName[]): string =>
  disks
    .map(describeDiskUse)
    .join(', ')
    .replace(/, ([^,]+)$/, ' and $1');

/** Returns the first reading of each file system, with a `subject` that names everything that Windlass keeps on it. */
export function mergeReadings(
  readings: readonly DiskReading[],
): readonly (DiskReading & { readonly subject: string })[] {
  const groups = Map.groupBy(readings, (reading) => reading.device ?? toDiskId(reading));
  return [...groups.values()].map((group) => ({ ...group[0]!, subject: `the disk of ${listUses(group)}` }));
}
