// Describes data that has vanished: how much it matters, which archive holds it, and the command that restores it.
import { basename, join, relative } from 'node:path';
import { hasData } from '../../core/archive/lost-data.ts';
import { type Manifest, readManifest } from '../../core/archive/manifest.ts';
import { raceAbort } from '../../core/async/race.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { readBackupSettings } from '../../core/plan/setting-changes.ts';
import { classifyPlace, findNamedKind } from '../../core/protect/classify.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { type BackupDataSource, formatSourceGlob, isIncludedInBackup } from '../../core/spec/backup-selection.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { formatLocation, isAnonymous } from '../../core/storage/location.ts';
import { isVolume } from '../../core/storage/record.ts';
import type { VanishedData, WatchedUse } from '../../core/storage/watched-data.ts';
import { stripGenerationPrefix } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import { toTreeName } from '../overlay/paths.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getProjectDir, getTreeDir } from '../stack-paths.ts';
import { readCreationTime, type Sighting } from './identify-storage.ts';

/** A store that does not answer must not hold up a heal. */
const SEARCH_TIMEOUT_MS = 10_000;

type DescribedStack = Pick<EvaluatedStack, 'name' | 'stack' | 'snapshot'> & {
  readonly resolved: Pick<EvaluatedStack['resolved'], 'desired'>;
};

export interface Loss {
  /** What the operator must do before a restore can run. */
  readonly preparation?: string;
  readonly use: WatchedUse;
  readonly sighting: Sighting;
}

/** `settings` is the stack's newest declaration. A cache that no backup keeps is left out. */
export async function describeVanished(
  deps: Dependencies,
  evaluated: DescribedStack,
  settings: LoadedStack,
  losses: readonly Loss[],
  hasOtherData: boolean,
): Promise<readonly VanishedData[]> {
  const { name, snapshot } = evaluated;
  const signal = AbortSignal.timeout(SEARCH_TIMEOUT_MS);
  const found: (Loss & { readonly part: string; readonly archive: string | null; readonly isCache: boolean })[] = [];
  for (const loss of losses) {
    const source = toBackupSource(deps, evaluated, loss.use);
    const isCache = looksLikeCache(evaluated, loss.use, source);
    const isExcluded = !isIncludedInBackup(readBackupSettings(settings), source);
    if (isExcluded && (isCache || findNamedKind(basename(source.name)) === 'cache')) continue;
    if (settings.onDataLeft === 'allow' && isAnonymous(loss.use.location)) continue;
    const archive = await raceAbort(findLastArchive(deps, name, source, loss.sighting, signal), signal).catch(
      () => deps.state.stack.lastBackups.get(name)?.archive ?? null,
    );
    if (archive === null && isCache) continue;
    const isAmbiguous = evaluated.resolved.desired.services.some((service) => service.name === source.name);
    const part = source.kind === 'volume' && isAmbiguous ? `volume:${source.name}` : formatSourceGlob(source);
    found.push({ ...loss, part, archive, isCache });
  }
  const advise = (archive: string | null, preparation = ''): string => {
    if (archive === null) return 'no archive of it was found';
    const parts = found.filter((other) => other.archive === archive).map(({ part }) => part);
    // A whole restore would also take back the data that is still there, or that a newer archive has.
    const isPartial = hasOtherData || found.some((other) => (other.archive ?? archive) !== archive);
    // A partial restore finds an anonymous volume only through its container, which a refused heal does not create.
    const isNameable =
      settings.onDataLeft !== 'refuse' ||
      !found.some((other) => other.archive === archive && isAnonymous(other.use.location));
    const only = isPartial && isNameable ? ` --only ${quoteWord(parts.join(','))}` : '';
    return `to restore ${only ? 'it' : 'the whole stack'} from its last archive, ${preparation}run \`windlass request restore ${name} --archive ${archive}${only} --reason "the data vanished"\``;
  };
  return found.map(({ use, sighting, archive, isCache, preparation }) => {
    const { service, target, location } = use;
    const fate = sighting.state === 'missing' ? 'has vanished' : 'has vanished, and a new one has taken its place';
    const message = `${formatLocation(location)} with the data of ${service} (${target}) ${fate}; ${advise(archive, preparation)}`;
    return {
      use,
      lostAtMs: readCreationTime(sighting.identity) ?? deps.clock.nowMs(),
      notice: {
        kind: 'vanished',
        service,
        target,
        location,
        replacement: null,
        except: [],
        archive,
        message: deps.redact(message),
        isUnplanned: !isCache,
        revision: snapshot.revision.commit,
        sinceMs: deps.clock.nowMs(),
      },
    };
  });
}

/** Returns the name by which backups know the data. */
function toBackupSource(
  { settings: { stateDir } }: Dependencies,
  { stack, resolved: { desired } }: DescribedStack,
  { service, target, location }: WatchedUse,
): BackupDataSource {
  if (isAnonymous(location)) return { kind: 'anonymous', name: `${service}:${target}` };
  if (isVolume(location))
    return { kind: 'volume', name: desired.volumes.find(({ name }) => name === location.name)?.key ?? location.name };
  const tree = getTreeDir(stateDir, stack.name);
  const { overlay } = desired;
  const inOverlay = overlay?.paths.find((path) => join(overlay.directory, path) === location.path);
  if (inOverlay === undefined && !isWithin(location.path, tree)) return { kind: 'host', name: location.path };
  const name = inOverlay ?? stripGenerationPrefix(relative(tree, location.path));
  return { kind: 'bind', name, written: relative(getProjectDir(stateDir, stack), join(tree, name)) };
}

function looksLikeCache(
  { resolved }: DescribedStack,
  { service, target }: WatchedUse,
  source: BackupDataSource,
): boolean {
  const image = resolved.desired.services.find(({ name }) => name === service)?.image ?? '';
  const name = source.kind === 'anonymous' ? '' : source.name;
  return classifyPlace({ name, uses: [{ service, image, target, isWritable: true }] }) === 'cache';
}

/** Finds the newest intact backup that holds the data, and not what a service has written to its replacement. */
async function findLastArchive(
  { archives, state }: Dependencies,
  stack: string,
  source: BackupDataSource,
  { identity }: Sighting,
  signal: AbortSignal,
): Promise<string | null> {
  if (!archives) return null;
  for (const entry of await archives.store.list()) {
    signal.throwIfAborted();
    if (entry.kind !== 'archive' || entry.stack !== stack || entry.purpose !== 'backup') continue;
    if (state.archive.damagedAtMs.get(entry.id) !== null) continue;
    const archive = await archives.store
      .manifest(entry.id, 'cached')
      .then(({ bytes, signature }) => {
        archives.check(bytes, signature);
        return readManifest(bytes);
      })
      .catch(ignoreCodes('ARCHIVE_UNTRUSTED', 'ARCHIVE_MISSING'));
    if (archive?.kind !== 'archive' || !holdsSource(archive.manifest, source)) continue;
    const createdAt = archive.manifest.dataCreatedAt?.[`${source.kind} ${source.name}`];
    if (createdAt === undefined || Date.parse(createdAt) !== readCreationTime(identity)) return entry.id;
  }
  return null;
}

function holdsSource({ payloads, restoreJobs, dataCreatedAt }: Manifest, source: BackupDataSource): boolean {
  const own = payloads.filter(({ kind, name }) => {
    if (source.kind === 'bind')
      return (kind === 'bind' || kind === 'file') && isWithin(toTreeName(source.name), stripGenerationPrefix(name));
    return kind === source.kind && (kind === 'host' ? isWithin(source.name, name) : name === source.name);
  });
  if (own.length > 0) return own.some(hasData);
  // The restore jobs of an app rebuild a database's volume from a dump in another one.
  return restoreJobs.length > 0 && dataCreatedAt?.[`volume ${source.name}`] !== undefined;
}
