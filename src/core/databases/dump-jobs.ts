// Works out which services and data the `dump` and `restore` jobs in a stack's backup settings cover, and finds
// settings with which a restore could not bring the rows back.
import { posix } from 'node:path';
import type { ComposeProject } from '../compose/project.ts';
import { parseJobMount } from '../hook/mount.ts';
import { isStrictlyWithin, isWithin } from '../paths.ts';
import { withDependencies } from '../render/only-services.ts';
import { type BackupDataSource, formatSourceGlob, listExcludedPaths } from '../spec/backup-selection.ts';
import { type BackupConfig, getQuiesceSettings } from '../spec/kinds/backup.ts';
import type { Job } from '../spec/kinds/job.ts';
import type { LoadedStack } from '../spec/loaded.ts';

export interface Storage {
  readonly location: BackupDataSource;
  readonly writers: readonly string[];
  readonly status: 'captured' | 'excluded' | 'uncovered';
  /** False for an external volume or host path that the settings do not list, which a restore never replaces. */
  readonly isReplaceable: boolean;
}

export interface DumpJobProblem {
  readonly key: 'dump' | 'restore';
  readonly summary: string;
  readonly help: string;
}

export interface DumpJobPlan<Item> {
  /** The services that a restore starts in order to replay the dump, not counting their dependencies. */
  readonly bootServices: readonly string[];
  /** The excluded storage that the restore jobs fill. */
  readonly rebuilt: readonly Item[];
  /** The archived storage to which the dump jobs can write. */
  readonly destinations: readonly Item[];
  readonly problem: DumpJobProblem | null;
}

export function planDumpJobs<Item extends Storage>(
  stack: Pick<LoadedStack, 'jobs' | 'hooks'>,
  settings: BackupConfig,
  model: ComposeProject,
  storage: readonly Item[],
): DumpJobPlan<Item> {
  const { dump, restore } = settings;
  const quiesce = getQuiesceSettings(settings);
  const listJobs = (names: readonly string[] = []) => names.flatMap((name) => stack.jobs[name] ?? []);
  const running = Object.keys(quiesce).filter((service) => quiesce[service] === 'none');
  // A job that names no service of the project may talk to any server that keeps running during the backup.
  const named = listJobs(restore ?? dump).flatMap(({ service }) =>
    service === undefined ? running : service in model.services ? service : [service, ...running],
  );
  const started = withDependencies(model, named);
  const servers = started.some((name) => running.includes(name))
    ? started.filter((name) => running.includes(name))
    : started;
  const ofServers = storage.filter(({ writers }) => writers.some((service) => servers.includes(service)));
  const excluded = ofServers.filter(({ status }) => status === 'excluded');
  const rebuilt = restore ? excluded.filter(({ isReplaceable }) => isReplaceable) : [];
  const destinations = storage.filter(
    (item) => item.status === 'captured' && (!dump || listJobs(dump).some((job) => mayWrite(job, model, item))),
  );
  const hasExcludedPaths = ({ location }: Storage): boolean => listExcludedPaths(settings, location).length > 0;
  const format = ({ location }: Storage): string => formatSourceGlob(location);

  function findProblem(): DumpJobProblem | null {
    if (!dump && (stack.hooks['pre_backup'] ?? []).length === 0)
      return {
        key: 'restore',
        summary: '`restore` has no dump to replay',
        help: 'name the job that writes it in `dump`',
      };
    if (destinations.length === 0)
      return {
        key: dump ? 'dump' : 'restore',
        summary: 'the dump is written to nothing that is backed up',
        help: "mount a volume for the dump in the job's service, and do not exclude it",
      };
    if (!restore) {
      const lost = (started.length > 0 ? ofServers : storage).find(
        (item) => item.status === 'excluded' || hasExcludedPaths(item),
      );
      if (!lost) return null;
      return {
        key: 'dump',
        summary: `files of ${format(lost)} are excluded, and no job replays the dump`,
        help: 'name that job in `restore`, or use `databases` instead',
      };
    }
    const isClear = servers.some((service) => rebuilt.every(({ writers }) => writers.includes(service)));
    if (!isClear && !servers.some((service) => running.includes(service)))
      return {
        key: 'restore',
        summary: 'cannot tell which service the `restore` jobs fill',
        help: 'give the job a `service`, and set `quiesce` to `none` for the database server',
      };
    const nested = storage.find(
      (item) =>
        !rebuilt.includes(item) &&
        rebuilt.some(
          ({ location }) =>
            location.kind === item.location.kind &&
            location.kind !== 'anonymous' &&
            isStrictlyWithin(item.location.name, location.name),
        ),
    );
    if (nested)
      return {
        key: 'restore',
        summary: `a restore would empty ${format(nested)} with the server's folder around it`,
        help: 'move it out of that folder',
      };
    if (rebuilt.length > 0) return null;
    const foreign = ofServers.find(({ status }) => status !== 'captured');
    if (foreign)
      return {
        key: 'restore',
        summary: `a restore could not replace ${format(foreign)}`,
        help: 'list it in `hostPaths` or `externalVolumes`, as well as in `volumes.exclude`',
      };
    const kept = ofServers.find(hasExcludedPaths);
    if (!kept) return null;
    return {
      key: 'restore',
      summary: `a restore keeps the excluded paths of ${format(kept)}, so the replay cannot replace them`,
      help: "give the server's files a mount of their own, and list that in `volumes.exclude`",
    };
  }

  return { bootServices: restore ? [...new Set(named)] : [], rebuilt, destinations, problem: findProblem() };
}

function mayWrite({ service, volumes, context }: Job, model: ComposeProject, { location, writers }: Storage): boolean {
  if (!volumes)
    return service === undefined ? context === 'http' : !(service in model.services) || writers.includes(service);
  const name = location.kind === 'bind' ? location.written : location.name;
  return volumes
    .flatMap((text) => parseJobMount(text) ?? [])
    .some(
      ({ kind, source, readOnly }) =>
        !readOnly && (kind === 'volume') === (location.kind === 'volume') && isWithin(posix.normalize(source), name),
    );
}

/** Whether the settings let a restore replace this data. */
export function isReplaceable(settings: BackupConfig, { kind, name }: BackupDataSource, isExternal: boolean): boolean {
  if (kind === 'host') return (settings.hostPaths ?? []).some((path) => isWithin(name, posix.resolve(path)));
  return !isExternal || settings.externalVolumes?.includes(name) === true;
}
