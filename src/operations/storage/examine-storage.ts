// Decides whether a service still has its data. The evidence is the times of its volume or folder, and of the files in it.
import { ignoreFault } from '../../core/fault.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { type ContentOrigin, type FileTimes, findContentOrigin } from '../../core/storage/content-origin.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { isVolume } from '../../core/storage/record.ts';
import type { Sighting, WatchedUse } from '../../core/storage/watched-data.ts';
import type { HostEntry } from '../../ports/host-files.ts';
import type { Dependencies } from '../dependencies.ts';
import { identifyStorage, NODE_TIMEOUT_MS, type ObservedStack, readCreationTime } from './identify-storage.ts';
import { createLocator } from './swarm-nodes.ts';

const MAX_ENTRIES = 500;
/** The engine gives a volume's creation time in whole seconds. */
const SECOND_MS = 1_000;
/** How soon a container follows the volume that was created for it, and a service's first file follows its start. */
const SET_UP_MS = 60_000;
/** How soon a container starts after the engine has created a missing folder for it. */
const START_MS = 2_000;
/** A service that saves by replacing all of its files has only a few. */
const MAX_REPLACED_FILES = 2;
/** How long such a service takes to write one file. */
const SAVE_MS = 10_000;
/** Redis and its forks replace this file and its neighbour at every save, however soon after their start. */
const SNAPSHOT = /\.rdb$/;
const NO_DATA = /^(?:lost\+found|\.(?:git)?(?:keep|ignore))$|\.(?:pid|lock)$/;
const EMPTIED: Sighting = { state: 'replaced', identity: null, isUncertain: true, isEmptied: true };

type Save = Required<Pick<Sighting, 'savedBytes'>>;

/** `restarted` is the ID of the container that has started in the place of `use` since that was recorded. */
export async function examineStorage(
  deps: Dependencies,
  stack: ObservedStack,
  use: WatchedUse,
  restarted: string | undefined,
): Promise<Sighting> {
  const sighting = await identifyStorage(deps, stack, use);
  const { state, identity } = sighting;
  if (!use.identity || !identity || state === 'unreadable') return sighting;
  if (identity === use.identity) return (await isEmptied(deps, stack, use, restarted)) ? EMPTIED : sighting;
  const path = getHostPath(use.location);
  // Only the operator can have filled a folder on which no container has started.
  const isInDoubt = state === 'replaced' || (path !== null && restarted !== undefined);
  const holder = isInDoubt && (await createLocator(deps, stack.index)(use.location));
  if (!holder) return sighting;
  const readOrigin = async (): Promise<ContentOrigin | Save> => {
    const signal = AbortSignal.timeout(NODE_TIMEOUT_MS);
    const { containers } = use.location.swarmNode
      ? await holder.engine.observe({ inspect: 'all', signal })
      : stack.index.observed;
    const container = containers.find(({ id }) => id === restarted);
    if (path !== null && state === 'replaced') return examineEmptyFolder(holder, path, use);
    if (path !== null) return examineFolder(holder, path, use, container);
    const origin = await examineVolume(holder, use, container);
    return origin ?? (isCreatedAgain(stack, use, Date.parse(identity), container) ? 'fresh' : 'unknown');
  };
  const origin = await readOrigin().catch(ignoreFault);
  if (!origin) return { state: 'unreadable', identity: use.identity };
  if (origin === 'copy') return { state: 'present', identity };
  if (typeof origin === 'object') return { state: 'replaced', identity, isUncertain: true, ...origin };
  return { state: 'replaced', identity, ...(origin === 'unknown' && { isUncertain: true }) };
}

/** Returns when the oldest entry of a folder was created: infinite if it has none, and null if that cannot be read. */
async function readFillTime(
  deps: Dependencies,
  { index }: ObservedStack,
  { location }: WatchedUse,
): Promise<number | null> {
  const path = getHostPath(location);
  const holder = path !== null && (await createLocator(deps, index)(location));
  if (!holder) return null;
  const [root, ...entries] = (await listEntries(holder, path, true).catch(ignoreFault)) ?? [];
  if (root?.kind !== 'directory') return null;
  const data = entries.filter((entry) => entry.kind !== 'other' && !NO_DATA.test(entry.path));
  return Math.min(...data.map(({ bornAtMs = 0 }) => bornAtMs));
}

/** Returns what to remember about a new start. `earlier` is the record of the previous one on the same storage. */
export async function describeStart(
  deps: Dependencies,
  stack: ObservedStack,
  started: WatchedUse,
  earlier: WatchedUse | undefined,
): Promise<WatchedUse> {
  const { identity, state } = await identifyStorage(deps, stack, started);
  const use: WatchedUse =
    earlier?.wasFilled && earlier.identity === identity ? { ...started, wasFilled: true } : started;
  const before = earlier?.filledAtMs;
  const found = identity && state === 'present' ? await readFillTime(deps, stack, use) : null;
  if (found === null) return { ...use, identity };
  // New files in another folder do not show that the service replaces its files at a start.
  if (before === undefined || (before !== null && earlier?.identity !== identity))
    return { ...use, identity, filledAtMs: found === Infinity ? undefined : found };
  return { ...use, identity, filledAtMs: found === before || found < parseTime(use.startedAt) ? found : null };
}

/** Whether a folder that had entries is empty now, or has only what the service has set up since its new start. */
async function isEmptied(
  deps: Dependencies,
  stack: ObservedStack,
  use: WatchedUse,
  restarted: string | undefined,
): Promise<boolean> {
  if (typeof use.filledAtMs !== 'number') return false;
  const found = await readFillTime(deps, stack, use);
  if (found === null || found <= use.filledAtMs) return false;
  const startedAtMs = parseTime(stack.index.observed.containers.find(({ id }) => id === restarted)?.detail?.startedAt);
  return found === Infinity || (found >= startedAtMs && found < startedAtMs + SET_UP_MS);
}

/**
 * Tells a new volume from a move of Docker's data without reading it. A move keeps the labels, creates no container,
 * and changes the creation time of every volume.
 */
function isCreatedAgain(
  { index }: ObservedStack,
  { location, identity, key }: WatchedUse,
  createdAtMs: number,
  container: ObservedContainer | undefined,
): boolean {
  if (container && container.createdAtMs >= createdAtMs - SECOND_MS && container.createdAtMs < createdAtMs + SET_UP_MS)
    return true;
  if (!isVolume(location) || location.swarmNode) return false;
  return index.observed.volumes.some((volume) =>
    volume.name === location.name
      ? key && volume.key === ''
      : parseTime(volume.createdAt) <= (readCreationTime(identity) ?? 0),
  );
}

/** The copy of an empty folder has the time of its original, which is older than the copy itself. */
async function examineEmptyFolder(deps: Dependencies, path: string, { identity }: WatchedUse): Promise<ContentOrigin> {
  const { modifiedAtMs = 0, bornAtMs = 0 } = (await listEntries(deps, path))[0] ?? {};
  return modifiedAtMs >= (readCreationTime(identity) ?? Infinity) && modifiedAtMs < bornAtMs ? 'copy' : 'fresh';
}

async function examineFolder(
  deps: Dependencies,
  path: string,
  use: WatchedUse,
  container: ObservedContainer | undefined,
): Promise<ContentOrigin | Save> {
  const [root, ...entries] = await listEntries(deps, path);
  // Editors replace a single file whenever they save it.
  if (root?.kind === 'file') return 'copy';
  if (entries.length === 0) return 'unknown';
  const usedAtMs = parseTime(use.startedAt);
  const mountedAtMs = container?.detail ? parseTime(container.detail.startedAt) : (container?.createdAtMs ?? Infinity);
  const origin = findContentOrigin({
    files: selectFiles(entries),
    usedAtMs,
    imageUntilMs: 0,
    stoppedAtMs: parseTime(container?.detail?.finishedAt),
    mountedAtMs,
  });
  // A service may replace all files of a copy, as Redis does when it saves. So in a folder that a person made while the
  // service was down, new files prove a loss only if they cannot come from such a save.
  const { bornAtMs = 0 } = root!;
  const isMadeByHand = bornAtMs > usedAtMs && bornAtMs < mountedAtMs - START_MS;
  const files = entries.filter(({ kind, path }) => kind === 'file' && !NO_DATA.test(path));
  const maySave =
    files.length <= MAX_REPLACED_FILES &&
    (files.some(({ path }) => SNAPSHOT.test(path)) || files.every((file) => mayBeSaved(file, use, mountedAtMs)));
  if (origin !== 'fresh') return origin;
  if (use.filledAtMs === null) return 'unknown';
  return isMadeByHand && maySave
    ? { savedBytes: files.reduce((sum, { sizeBytes = 0 }) => sum + sizeBytes, 0) }
    : origin;
}

/** A save writes its file in one go. A service that had files after an earlier start sets them up at a fresh one. */
function mayBeSaved({ bornAtMs = 0, modifiedAtMs }: HostEntry, use: WatchedUse, startedAtMs: number): boolean {
  const isSetUp = use.filledAtMs !== undefined && bornAtMs < startedAtMs + SET_UP_MS;
  return !isSetUp && modifiedAtMs < bornAtMs + SAVE_MS;
}

/** Returns null if the volume has only new files, or cannot be read, as in a container or without root. */
async function examineVolume(
  deps: Dependencies,
  { location, identity, startedAt }: WatchedUse,
  container: ObservedContainer | undefined,
): Promise<ContentOrigin | null> {
  const name = isVolume(location) ? location.name : '';
  const volume = await deps.payloads?.inspectVolume(name, AbortSignal.timeout(NODE_TIMEOUT_MS));
  const [root, ...entries] = (volume && (await listEntries(deps, volume.mountpoint).catch(ignoreFault))) ?? [];
  if (root?.kind !== 'directory') return null;
  const createdAtMs = readCreationTime(identity) ?? 0;
  if ((root.bornAtMs ?? Infinity) < createdAtMs + SECOND_MS) return 'copy';
  if (entries.length === 0) {
    const isUntouched = root.modifiedAtMs >= createdAtMs && root.modifiedAtMs < createdAtMs + SECOND_MS;
    return isUntouched ? 'copy' : 'fresh';
  }
  const origin = findContentOrigin({
    files: selectFiles(entries),
    usedAtMs: parseTime(startedAt),
    imageUntilMs: createdAtMs,
    stoppedAtMs: Infinity,
    mountedAtMs: container?.createdAtMs ?? Infinity,
  });
  return origin === 'fresh' ? null : origin;
}

async function listEntries(
  { hostFiles }: Dependencies,
  path: string,
  isShallow = false,
): Promise<readonly HostEntry[]> {
  const entries: HostEntry[] = [];
  for await (const entry of ((await hostFiles.getSides())?.node ?? hostFiles).walk(path, { isShallow }))
    if (entries.push(entry) >= MAX_ENTRIES) break;
  return entries;
}

/** Folders are the weaker evidence, because the engine creates them for nested mounts. */
function selectFiles(entries: readonly HostEntry[]): readonly FileTimes[] {
  const files = entries.filter(({ kind }) => kind === 'file');
  return files.length > 0 ? files : entries;
}

/** The engine gives the year 1 for what has not happened yet. */
const parseTime = (time = ''): number => (Date.parse(time) > 0 ? Date.parse(time) : Infinity);
