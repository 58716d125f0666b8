// Finds out whether a stack has data, and which of it the backup settings cannot reach. It reads no node and no store.

import { join, relative } from 'node:path';
import { isWithin } from '../../core/paths.ts';
import { guessDatabase } from '../../core/protect/guess-database.ts';
import { belongsToHost } from '../../core/protect/system-folders.ts';
import { type BackupDataSource, isIncludedInBackup, matchesAnyGlob } from '../../core/spec/backup-selection.ts';
import { type BackupConfig, hasDumpJobs } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { findMountRoot } from '../../core/state/relative-bind.ts';
import { hasField, listFieldPaths } from '../../core/state/service-fields.ts';
import { listServiceMounts } from '../../core/state/service-mounts.ts';
import { isExpendablePlace } from '../../core/storage/expendable.ts';
import { cleanPath } from '../../core/storage/location.ts';
import { stripGenerationPrefix } from '../../state/data-generations.ts';
import type { BackupNeeds } from '../../state/records/backup.ts';
import { getBackupSettings, optsOutOfBackups } from '../archive/backup-settings.ts';
import type { Dependencies } from '../dependencies.ts';
import { getProjectDir, getStacksDir, getTreeDir } from '../stack-paths.ts';

interface WritableMount {
  readonly service: string;
  readonly target: string;
  readonly kind: 'volume' | 'path';
  /** The name of the volume or the path on the host. It is empty if it is not known. */
  readonly source: string;
}

/**
 * Whether backups cover a writable mount. `unlisted` means that the stack's backup settings do not list the mount, and
 * `unallowed` that its host path is not below any of `archives.hostRoots`.
 */
type Verdict = 'no-data' | 'covered' | 'unlisted' | 'unallowed';

/** `desired` is the deployed version, and `stack` has the current settings from git. */
export function findBackupNeeds(deps: Dependencies, stack: LoadedStack, desired: Desired): BackupNeeds {
  const settings = getBackupSettings(stack);
  const mounts = listWritableMounts(deps, stack.name, desired).map((mount) => ({
    // A mount is named by its target in the container, because its host path may come from a private variable.
    name: `${mount.target} of ${mount.service}`,
    verdict: judgeMount(deps, stack, desired, mount),
  }));
  const list = (wanted: Verdict): readonly string[] => [
    ...new Set(mounts.filter(({ verdict }) => verdict === wanted).map(({ name }) => name)),
  ];
  // A stack also has data if its settings name some. It may back up data that it only reads, or dump a database whose
  // volume is excluded.
  const { hostPaths = [], externalVolumes = [], volumes } = settings;
  const namesData =
    hostPaths.length + externalVolumes.length + Object.keys(stack.databases ?? {}).length > 0 ||
    volumes?.include !== undefined ||
    hasDumpJobs(settings);
  return {
    isOptedOut: optsOutOfBackups(stack),
    hasData: namesData || mounts.some(({ verdict }) => verdict !== 'no-data'),
    unlisted: list('unlisted'),
    unallowed: list('unallowed'),
  };
}

/** Names the services that look like database servers, and whose files are backed up because no dump is declared. */
export function listUndeclaredDatabases(deps: Dependencies, stack: LoadedStack, desired: Desired): readonly string[] {
  if (stack.layout.kind === 'app' || hasDumpJobs(getBackupSettings(stack))) return [];
  const covered = listWritableMounts(deps, stack.name, desired).filter(
    (mount) => judgeMount(deps, stack, desired, mount) === 'covered',
  );
  return desired.services.flatMap((definition) => {
    const { name, image } = definition;
    if (stack.databases?.[name] || isDatabaseClient(definition)) return [];
    const targets = covered.filter(({ service }) => service === name).map(({ target }) => target);
    // The guess needs only the names of the variables.
    const variables = listFieldPaths(definition).flatMap((path) => /^environment\.(.+)/.exec(path)?.[1] ?? []);
    const environment = Object.fromEntries(variables.map((variable) => [variable, '']));
    return guessDatabase(name, { image, environment }, targets) ? name : [];
  });
}

/** Whether a service uses a database's image only for its tools, as a migration or a loop around `pg_dump` does. */
export function isDatabaseClient(service: DesiredService): boolean {
  if (service.oneShot) return true;
  if (!hasField(service, /^(?:command|entrypoint)\./)) return false;
  // A server can have a command too, for its options.
  if (hasField(service, /^environment\.(?:PGDATA|POSTGRES_(?:PASSWORD|HOST_AUTH)|(?:MARIADB|MYSQL)_\w*(?:ROOT|EMPTY))/))
    return false;
  return !listServiceMounts(service).some(({ target }) => /^\/var\/lib\/(?:postgresql|mysql)/.test(target));
}

function judgeMount(deps: Dependencies, stack: LoadedStack, desired: Desired, mount: WritableMount): Verdict {
  const { service, target, kind, source } = mount;
  const verdict =
    kind === 'volume' ? judgeVolume(getBackupSettings(stack), desired, mount) : judgePath(deps, stack, desired, mount);
  const image = desired.services.find(({ name }) => name === service)?.image ?? '';
  const place = { name: source, uses: [{ service, image, target, isWritable: true }] };
  return verdict === 'unlisted' && isExpendablePlace(place) ? 'no-data' : verdict;
}

/** Prefers the mounts that were observed on the engine, because they include the volumes that an image declares. */
function listWritableMounts({ state }: Dependencies, stack: string, desired: Desired): readonly WritableMount[] {
  const uses = state.stack.storage.get(stack)?.uses ?? [];
  if (uses.length > 0)
    return uses
      .filter(({ isWritable }) => isWritable)
      .map(({ service, target, location }) => ({
        service,
        target,
        kind: location.kind,
        source: location.kind === 'path' ? location.path : location.name,
      }));
  return desired.services.flatMap((service) =>
    listServiceMounts(service).flatMap((mount): WritableMount[] => {
      const place = { service: service.name, target: mount.target };
      if (!mount.isWritable || mount.kind === 'image' || mount.kind === 'other') return [];
      if (mount.kind === 'volume') return [{ ...place, kind: 'volume', source: mount.name }];
      return [{ ...place, kind: 'path', source: mount.kind === 'bind' ? mount.path : '' }];
    }),
  );
}

function judgeVolume(
  settings: BackupConfig,
  { volumes }: Desired,
  { service, target, source }: WritableMount,
): Verdict {
  const volume = volumes.find(({ name }) => name === source);
  const location: BackupDataSource = volume
    ? { kind: 'volume', name: volume.key }
    : { kind: 'anonymous', name: `${service}:${target}` };
  if (!volume?.external) return isIncludedInBackup(settings, location) ? 'covered' : 'no-data';
  if (matchesAnyGlob(settings.volumes?.exclude ?? [], location)) return 'no-data';
  return settings.externalVolumes?.includes(volume.key) ? 'covered' : 'unlisted';
}

function judgePath(deps: Dependencies, stack: LoadedStack, desired: Desired, { source }: WritableMount): Verdict {
  // The path is unknown because it comes from a secret. Only a real backup can check it, so assume that it is covered.
  if (source === '') return 'covered';
  const settings = getBackupSettings(stack);
  const { stateDir, hostRoots = [] } = deps.settings;
  const tree = getTreeDir(stateDir, stack.name);
  const root = findMountRoot(desired, tree, source);
  if (root !== undefined) {
    const name = stripGenerationPrefix(relative(root, source));
    // A mounted file from git is no data, even if it is writable: `:ro` is often forgotten. On Swarm, such files become
    // configs.
    if (desired.swarm || stack.files.some(({ path }) => path === name)) return 'no-data';
    const written = relative(getProjectDir(stateDir, stack), join(tree, name));
    return isIncludedInBackup(settings, { kind: 'bind', name, written }) ? 'covered' : 'no-data';
  }
  const isExcluded = matchesAnyGlob(settings.volumes?.exclude ?? [], { kind: 'host', name: source });
  if (isExcluded || belongsToHost(source) || isWithin(source, getStacksDir(stateDir))) return 'no-data';
  if (!settings.hostPaths?.some((listed) => isWithin(source, cleanPath(listed)))) return 'unlisted';
  return hostRoots.some((allowed) => isWithin(source, allowed)) ? 'covered' : 'unallowed';
}
