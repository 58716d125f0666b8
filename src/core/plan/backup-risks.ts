// Finds the ways in which a change leaves a stack with less backup coverage.

import { posix } from 'node:path';
import { KEEP_COUNTS } from '../archive/retention.ts';
import { listDatabases } from '../databases/declared.ts';
import { isWithin } from '../paths.ts';
import { isIncludedInBackup } from '../spec/backup-selection.ts';
import { type Backup, getQuiesceSettings } from '../spec/kinds/backup.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired } from '../state/desired.ts';
import { findMountRoot } from '../state/relative-bind.ts';
import { type ContainerMount, listServiceMounts } from '../state/service-mounts.ts';
import { nextRunMs, type Schedule } from '../status/schedule.ts';
import { readBackupSettings } from './setting-changes.ts';

type Settings = Partial<Backup>;

export interface BackedUpStack {
  readonly stack: LoadedStack;
  /** Absent if the stack was not resolved. Its mounts are not compared then. */
  readonly desired?: Desired | undefined;
}

const COMPARED_RUNS = 30;

/** A fixed start and time zone keep the result the same from day to day. */
function findLongestGapMs(schedule: Schedule): number {
  let longestMs = 0;
  let runMs = nextRunMs(schedule, 0, 'UTC') ?? 0;
  for (let count = 0; count < COMPARED_RUNS; count++) {
    const nextMs = nextRunMs(schedule, runMs, 'UTC') ?? runMs;
    [longestMs, runMs] = [Math.max(longestMs, nextMs - runMs), nextMs];
  }
  return longestMs;
}

function compareSchedules(what: string, before: Schedule | undefined, after: Schedule | undefined): readonly string[] {
  if (before === undefined || before === after) return [];
  if (after === undefined) return [`scheduled ${what} end`];
  return findLongestGapMs(after) > findLongestGapMs(before) ? [`${what} become less frequent`] : [];
}

function compareRetention({ keep: before }: Settings, { keep: after }: Settings): readonly string[] {
  if (!after) return [];
  if (!before) return ['`backup.keep` starts to remove archives'];
  return KEEP_COUNTS.filter((count) => (after[count] ?? 0) < (before[count] ?? 0)).map(
    (count) => `\`backup.keep.${count}\` drops from ${before[count]} to ${after[count] ?? 0}`,
  );
}

function compareContents(before: Settings, after: Settings): readonly string[] {
  const excluded = Object.entries(after.exclude ?? {}).flatMap(([source, paths]) =>
    paths.filter((path) => !before.exclude?.[source]?.includes(path)).map((path) => `${path} in ${source} is excluded`),
  );
  const running = Object.entries(getQuiesceSettings(after))
    .filter(([service, mode]) => mode === 'none' && getQuiesceSettings(before)[service] !== 'none')
    .map(([service]) => `${service} keeps running during backups`);
  return [...excluded, ...running];
}

function isCovered(settings: Settings, desired: Desired, treeDir: string, mount: ContainerMount): boolean {
  if (mount.kind === 'volume') {
    const volume = desired.volumes.find((candidate) => candidate.name === mount.name);
    if (volume?.external) return settings.externalVolumes?.includes(volume.key) === true;
    return volume !== undefined && isIncludedInBackup(settings, { kind: 'volume', name: volume.key });
  }
  if (mount.kind !== 'bind') return false;
  const source = mount.path;
  const root = findMountRoot(desired, treeDir, source);
  if (!root) return (settings.hostPaths ?? []).some((path) => isWithin(source, posix.resolve(path)));
  const path = posix.relative(root, source);
  const written = posix.relative(desired.projectDir, posix.join(treeDir, path));
  return isIncludedInBackup(settings, { kind: 'bind', name: path, written });
}

/** Whether a backup has each writable mount, by its description. */
function listCoverage({ stack, desired }: BackedUpStack, treeDir: string): ReadonlyMap<string, boolean> {
  const settings = readBackupSettings(stack);
  return new Map(
    desired?.services.flatMap((service) =>
      listServiceMounts(service)
        .filter(({ isWritable }) => isWritable)
        .map((mount) => [
          `${mount.target} of ${service.name}`,
          mount.kind === 'volume' && mount.name === ''
            ? isIncludedInBackup(settings, { kind: 'anonymous', name: `${service.name}:${mount.target}` })
            : isCovered(settings, desired, treeDir, mount),
        ]),
    ),
  );
}

/** `treeDir` is the stack's copy of the repository. */
export function listBackupRisks(before: BackedUpStack, after: BackedUpStack, treeDir: string): readonly string[] {
  const [old, next] = [readBackupSettings(before.stack), readBackupSettings(after.stack)];
  const covered = listCoverage(before, treeDir);
  const countHooks = ({ stack }: BackedUpStack): number => stack.hooks['pre_backup']?.length ?? 0;
  // Nothing counts as a loss if the change adds the first schedule, since its settings only shape the new backups.
  const isFirstSchedule = old.schedule === undefined && next.schedule !== undefined;
  const uncovered = [...listCoverage(after, treeDir)].flatMap(([mount, isIncluded]) =>
    covered.get(mount) && !isIncluded ? `${mount} is no longer backed up` : [],
  );
  return [
    ...(isFirstSchedule ? [] : uncovered),
    ...compareSchedules('backups', old.schedule, next.schedule),
    ...(isFirstSchedule && !old.keep ? [] : compareRetention(old, next)),
    ...(isFirstSchedule ? [] : compareContents(old, next)),
    ...(old.dump ?? []).filter((job) => !next.dump?.includes(job)).map((job) => `dump job ${job} ends`),
    ...listDatabases(before.stack)
      .filter(({ service }) => !listDatabases(after.stack).some((other) => other.service === service))
      .map(({ service }) => `database ${service} is no longer dumped`),
    ...(countHooks(after) < countHooks(before) ? ['a `pre_backup` action is removed'] : []),
    ...compareSchedules('drills', old.drill?.schedule, next.drill?.schedule),
  ];
}
