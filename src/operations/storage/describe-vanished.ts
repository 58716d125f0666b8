// Describes data that has vanished: how much it matters, which archive holds it, and the command that restores it.
import { basename, join, relative } from 'node:path';
import { hasData } from '../../core/archive/lost-data.ts';
import { type Manifest, readManifest } from '../../core/archive/manifest.ts';
import { compareNewestFirst } from '../../core/archive/order.ts';
import { raceAbort } from '../../core/async/race.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { readBackupSettings } from '../../core/plan/setting-changes.ts';
import { classifyPlace, findNamedKind } from '../../core/protect/classify.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { withPublishFlag } from '../../core/request/publish-flag.ts';
import { type BackupDataSource, formatSourceGlob, isIncludedInBackup } from '../../core/spec/backup-selection.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { formatLocation, isAnonymous } from '../../core/storage/location.ts';
import { isVolume } from '../../core/storage/record.ts';
import { type Loss, type VanishedData, type WatchedUse, wasSeenFilled } from '../../core/storage/watched-data.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import { stripGenerationPrefix } from '../../state/data-generations.ts';
import { findDamage, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { toTreeName } from '../overlay/paths.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getProjectDir, getTreeDir } from '../stack-paths.ts';
import { readCreationTime } from './identify-storage.ts';

/** A store that does not answer must not hold up a heal. */
const SEARCH_TIMEOUT_MS = 10_000;
const SEARCH_AGAIN_MS = 300_000;
/** How long a backup that found storage empty can count as evidence, and how long the loss is then shown. */
export const EMPTY_FOR_MS = 25 * 3_600_000;
const MIN_EMPTY_FOR_MS = 300_000;

/** A new loss, or a recorded one whose archive is searched again. */
type SoughtLoss = Loss & Partial<VanishedData>;

type DescribedStack = Pick<EvaluatedStack, 'name' | 'stack' | 'snapshot'> & {
  readonly resolved: Pick<EvaluatedStack['resolved'], 'desired'>;
};

interface ArchiveSearch {
  readonly archive: string | null;
  /** Set if only this replica has the archive. */
  readonly replica?: string | undefined;
  readonly unreadArchives: readonly string[];
  readonly wasEmpty?: boolean;
  /** The size of the files in the archive. */
  readonly archivedBytes?: number;
}

/** Whether the stack's services wait for data that has vanished. */
export const awaitsData = ({ onDataLeft }: LoadedStack): boolean => onDataLeft !== 'warn' && onDataLeft !== 'allow';

/** Whether the loss keeps its services from starting. Only `refuse` does that for storage that they can do without. */
export function holdsStart(settings: LoadedStack, desired: Desired, { use, notice }: VanishedData): boolean {
  if (settings.onDataLeft !== null) return awaitsData(settings);
  const wasEmpty = typeof use.emptyAtMs === 'number' && isLikelyStillEmpty(use, use.emptyAtMs, notice.sinceMs);
  return !isExpendable(desired, use) && !(wasEmpty && !notice.archive);
}

export function formatLoss({ use: { service, target, location }, sighting }: Loss): string {
  const data = `${formatLocation(location)} with the data of ${service} (${target})`;
  if (sighting.isEmptied) return `${data} has none of its earlier files, so check whether its data has vanished`;
  if (sighting.isUncertain)
    return `${data} was replaced, and Windlass cannot tell whether by a copy, so check its content`;
  return `${data} has vanished${sighting.state === 'missing' ? '' : ', and a new one has taken its place'}`;
}

/** `settings` is the stack's newest declaration. A cache that no backup keeps is left out. */
export async function describeVanished(
  deps: Dependencies,
  evaluated: DescribedStack,
  settings: LoadedStack,
  losses: readonly SoughtLoss[],
  hasOtherData: boolean,
): Promise<readonly VanishedData[]> {
  const { name, snapshot } = evaluated;
  const signal = AbortSignal.timeout(SEARCH_TIMEOUT_MS);
  const found: (SoughtLoss & ArchiveSearch & { readonly part: string; readonly isCache: boolean })[] = [];
  for (const loss of losses) {
    const source = toBackupSource(deps, evaluated, loss.use);
    const isCache = looksLikeCache(evaluated, loss.use, source);
    const isExcluded = !isIncludedInBackup(readBackupSettings(settings), source);
    if (isExcluded && (isCache || findNamedKind(basename(source.name)) === 'cache')) continue;
    if (settings.onDataLeft === 'allow' && isAnonymous(loss.use.location)) continue;
    const lastBackup = isExcluded ? null : deps.state.stack.lastBackups.get(name)?.archive;
    const guess = (loss.notice ? loss.notice.archive : lastBackup) ?? null;
    const expected = loss.unreadArchives ?? (guess ? [guess] : []);
    const search: ArchiveSearch = await raceAbort(
      findLastArchive(deps, name, source, loss, expected, signal),
      signal,
    ).catch(() => ({
      archive: guess,
      unreadArchives: expected,
    }));
    if (search.archive === null && isCache) continue;
    const isAmbiguous = evaluated.resolved.desired.services.some((service) => service.name === source.name);
    const part = source.kind === 'volume' && isAmbiguous ? `volume:${source.name}` : formatSourceGlob(source);
    // A save in a copy writes about as much as the old folder held.
    const { state, identity, savedBytes = Infinity } = loss.sighting;
    const isShrunken = !loss.notice && savedBytes < (search.archivedBytes ?? 0) / 2;
    found.push({ ...loss, ...search, part, isCache, ...(isShrunken && { sighting: { state, identity } }) });
  }
  const advise = ({ archive, replica, unreadArchives, wasEmpty, preparation = '' }: Loss & ArchiveSearch): string => {
    if (wasEmpty) return 'it was empty in every backup, so only what was written since the last one is lost';
    if (archive === null) return `no ${unreadArchives.length > 0 ? 'readable ' : ''}archive of it was found`;
    const parts = found.filter((other) => other.archive === archive).map(({ part }) => part);
    // A whole restore would also take back the data that is still there, or that a newer archive has.
    const isPartial = hasOtherData || found.some((other) => (other.archive ?? archive) !== archive);
    // A partial restore finds an anonymous volume only through its container, which a refused heal does not create.
    // Nor does it find a named volume that only the lost container had inherited.
    const isFindable = ({ location }: WatchedUse): boolean =>
      isAnonymous(location)
        ? !awaitsData(settings)
        : !isVolume(location) || evaluated.resolved.desired.volumes.some((volume) => volume.name === location.name);
    const isNameable = found.every((other) => other.archive !== archive || isFindable(other.use));
    const only = isPartial && isNameable ? ` --only ${quoteWord(parts.join(','))}` : '';
    const fetch = replica ? `\`windlass backups fetch ${archive} --from ${replica}\` and ` : '';
    const command = `windlass request restore ${name} --archive ${archive}${only} --reason "the data vanished"`;
    return `to restore ${only ? 'it' : 'the whole stack'} from its last archive, ${preparation}run ${fetch}\`${withPublishFlag(deps, command)}\``;
  };
  const nowMs = deps.clock.nowMs();
  return found.map((loss) => {
    const { use, sighting, archive, unreadArchives, isCache, wasEmpty = false, preparation = '' } = loss;
    const { service, target, location } = use;
    const advice = deps.redact(advise(loss));
    const mayLackDisk =
      sighting.state === 'replaced' && !sighting.isUncertain && toBackupSource(deps, evaluated, use).kind === 'host';
    const warning = mayLackDisk
      ? `; if its disk is missing, save what ${service} has written to the new folder before the mount hides it`
      : '';
    return {
      use,
      sighting,
      preparation,
      isCache,
      wasEmpty,
      advice,
      unreadArchives,
      searchAtMs: (archive === null && !wasEmpty) || unreadArchives.length > 0 ? nowMs + SEARCH_AGAIN_MS : null,
      lostAtMs: loss.lostAtMs ?? readCreationTime(sighting.identity) ?? nowMs,
      notice: {
        kind: 'vanished',
        service,
        target,
        location,
        replacement: null,
        except: [],
        isUnplanned: !isCache && !wasEmpty && !sighting.isUncertain,
        revision: snapshot.revision.commit,
        sinceMs: nowMs,
        ...loss.notice,
        archive,
        message: deps.redact(`${formatLoss(loss)}${warning}; ${advice}`),
      },
    };
  });
}

/** Returns the name by which backups know the data. */
function toBackupSource(
  { settings: { stateDir } }: Dependencies,
  { stack, resolved: { desired } }: DescribedStack,
  { service, target, location, key }: WatchedUse,
): BackupDataSource {
  if (isAnonymous(location)) return { kind: 'anonymous', name: `${service}:${target}` };
  if (isVolume(location)) {
    const declared = desired.volumes.find(({ name }) => name === location.name);
    const formerKey = desired.volumes.some((volume) => volume.key === key) ? undefined : key;
    return { kind: 'volume', name: declared?.key ?? formerKey ?? location.name };
  }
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
  { archives, state, clock }: Dependencies,
  stack: string,
  source: BackupDataSource,
  { use, sighting, notice }: SoughtLoss,
  expected: readonly string[],
  signal: AbortSignal,
): Promise<ArchiveSearch> {
  const unreadArchives: string[] = [];
  if (!archives) return { archive: null, unreadArchives };
  const own = (await archives.store.list()).map((entry) => ({ entry, store: archives.store, replica: undefined }));
  const copies = (archives.replicas ?? []).flatMap(({ name, store }) =>
    state.archive.replicaEntries.list(toCopyId(name, '')).map((entry) => ({ entry, store, replica: name })),
  );
  const backups = [...own, ...copies].flatMap(({ entry, ...place }) =>
    entry.kind === 'archive' && entry.stack === stack && entry.purpose === 'backup' ? { ...entry, ...place } : [],
  );
  // A manifest that is away or damaged is not listed as the stack's.
  unreadArchives.push(...expected.filter((id) => !backups.some((backup) => backup.id === id)));
  let wasEmpty = false;
  for (const { id, madeAtMs, store, replica } of backups.sort(compareNewestFirst)) {
    signal.throwIfAborted();
    if (notice && madeAtMs > notice.sinceMs) continue;
    const archive = await readTrusted(archives, store, id).catch(ignoreFault);
    if (!archive) unreadArchives.push(id);
    if (!archive) continue;
    const createdAt = archive.dataCreatedAt?.[`${source.kind} ${source.name}`];
    if (createdAt !== undefined && Date.parse(createdAt) === readCreationTime(sighting.identity)) continue;
    if (!holdsSource(archive, source)) {
      wasEmpty ||= isEmptyIn(archive, source) && isLikelyStillEmpty(use, madeAtMs, clock.nowMs());
      continue;
    }
    const archivedBytes = listPayloads(archive, source).reduce((sum, { contentBytes = 0 }) => sum + contentBytes, 0);
    if (findDamage(state, id, replica) === null) return { archive: id, replica, unreadArchives, archivedBytes };
    unreadArchives.push(id);
  }
  return { archive: null, unreadArchives, wasEmpty: wasEmpty && !notice && unreadArchives.length === 0 };
}

/** The first backup of a new application is often empty, so a backup counts only for as long as the storage had existed. */
function isLikelyStillEmpty(use: WatchedUse, emptyAtMs: number, nowMs: number): boolean {
  return !wasSeenFilled(use) && nowMs - emptyAtMs < getEmptyForMs(use, emptyAtMs);
}

export function getEmptyForMs({ identity }: WatchedUse, emptyAtMs: number): number {
  const ageMs = emptyAtMs - (readCreationTime(identity) ?? emptyAtMs);
  return Math.min(Math.max(ageMs, MIN_EMPTY_FOR_MS), EMPTY_FOR_MS);
}

/** An archive that cannot be read is no evidence that the data is in it. */
export async function isInArchive(
  deps: Dependencies,
  evaluated: DescribedStack,
  use: WatchedUse,
  id: string,
): Promise<boolean> {
  const archive = deps.archives && (await readTrusted(deps.archives, deps.archives.store, id).catch(ignoreFault));
  return archive ? holdsSource(archive, toBackupSource(deps, evaluated, use)) : false;
}

async function readTrusted(archives: ArchiveBackend, store: ArchiveStore, id: string): Promise<Manifest | null> {
  const { bytes, signature } = await store.manifest(id, 'cached');
  archives.check(bytes, signature);
  const parsed = readManifest(bytes);
  return parsed.kind === 'archive' ? parsed.manifest : null;
}

function listPayloads({ payloads }: Manifest, source: BackupDataSource): Manifest['payloads'] {
  return payloads.filter(({ kind, name }) => {
    if (source.kind === 'bind')
      return (kind === 'bind' || kind === 'file') && isWithin(toTreeName(source.name), stripGenerationPrefix(name));
    return kind === source.kind && (kind === 'host' ? isWithin(source.name, name) : name === source.name);
  });
}

/** A payload that leaves files out, or whose stack is restored from a dump, says nothing about the storage. */
const isEmptyIn = (archive: Manifest, source: BackupDataSource): boolean =>
  archive.restoreJobs.length === 0 &&
  listPayloads(archive, source).some((payload) => !hasData(payload) && !payload.exclude?.length);

function holdsSource(archive: Manifest, source: BackupDataSource): boolean {
  const { restoreJobs, dataCreatedAt } = archive;
  const own = listPayloads(archive, source);
  if (own.length > 0) return own.some(hasData);
  // The restore jobs of an app rebuild a database's volume from a dump in another one.
  return restoreJobs.length > 0 && dataCreatedAt?.[`volume ${source.name}`] !== undefined;
}
