// Notices that a volume or folder of a deployed stack was deleted, and keeps the record of that until the data is restored
// or the loss is acknowledged. Unless containers have started or are about to, it looks only into storage that may be empty.

import type { Change } from '../../core/diff/change.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { startsContainer } from '../../core/diff/stages.ts';
import type { Fault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { getHostPath, isAnonymous } from '../../core/storage/location.ts';
import { isVolume, type LeftBehind } from '../../core/storage/record.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import {
  findRestarted,
  isSameStart,
  isSameStorage,
  isWorthWatching,
  type Loss,
  listDataUsers,
  listWatchableUses,
  type VanishedData,
  type WatchedData,
  type WatchedUse,
  type WatchUpdate,
  wasSeenFilled,
} from '../../core/storage/watched-data.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import { listUndoneWrites, toUndoneNotice } from '../../state/undone-writes.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import { isAccepted } from '../accepted-stakes.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { readPins, wasReplacedByEmptyDirectory } from '../overlay/pins.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import {
  describeVanished,
  EMPTY_FOR_MS,
  formatLoss,
  getEmptyForMs,
  holdsStart,
  isInArchive,
} from './describe-vanished.ts';
import { describeStart, examineStorage } from './examine-storage.ts';
import { identifyStorage, MISSING, readCreationTime } from './identify-storage.ts';
import { inspectLocation } from './inspect-location.ts';
import { findRemovedData } from './removed-data.ts';
import { isRestoring } from './review-deploy.ts';
import { createLocator } from './swarm-nodes.ts';

/** A point within a deploy. The deploy may itself have replaced folders, so only a volume can then count as vanished. */
type DeployStage = 'changing' | 'deployed';

/** A service writes its first files within this time after its start. Until then, empty storage proves nothing. */
const SET_UP_MS = 60_000;

/** An older release has recorded only the stack's mounts, or only its definition. */
export function readWatchedData({ state, store }: Dependencies, stack: string): WatchedData {
  const record = state.stack.watchedData.get(stack);
  if (record) return record;
  const applied = store.applied(stack);
  if (!applied) return { atMs: 0, uses: [], vanished: [] };
  const defined = applied.desired.swarm ? [] : listDefinedUses(applied.desired);
  const hasRun = ({ service }: WatchedUse): boolean =>
    applied.desired.services.some(({ name, replicas }) => name === service && replicas > 0);
  const uses = state.stack.storage.get(stack)?.uses.filter(({ container }) => container) ?? defined.filter(hasRun);
  // A stack without storage has no record either, and a failed update may have added its first mount.
  const isDeployed = ({ service, target, location }: WatchedUse): boolean =>
    applied.desired.swarm !== undefined ||
    isAnonymous(location) ||
    defined.some((use) => use.service === service && use.target === target);
  const watched = store.attempt(stack)?.touched ? uses.filter(isDeployed) : uses;
  return { atMs: 0, uses: watched.filter(isWorthWatching), vanished: [] };
}

/** Lists the data that was left behind or has vanished. */
export const listDataNotices = (deps: Dependencies, stack: string): readonly LeftBehind[] => [
  ...(deps.state.stack.watchedData.get(stack)?.vanished.map(({ notice }) => notice) ?? []),
  ...(deps.state.stack.coveredData.get(stack) ?? []),
  ...(findRemovedData(deps, stack) ?? deps.state.stack.storage.get(stack)?.leftBehind ?? []),
  ...listUndoneWrites(deps.state, stack).map(toUndoneNotice),
];

/** Returns the record that the stack should have, or undefined if there is nothing to store or refuse. It only reads. */
export async function reviewWatchedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  stage?: DeployStage,
): Promise<WatchUpdate | undefined> {
  const { name, diff, index } = evaluated;
  const before = deps.state.stack.watchedData.get(name);
  const record = readWatchedData(deps, name);
  const observed = listWatchableUses(evaluated.resolved.desired, index);
  if (record.uses.length + record.vanished.length + observed.length === 0) return undefined;
  // A heal looks only at what it repairs, so that a disk that hangs holds up no other service.
  const isUndisturbed = (use: WatchedUse): boolean =>
    observed.some((other) => isSameStart(use, other)) &&
    !hasNewCreationTime(index, use) &&
    !diff.changes.some(({ service }) => service === use.service || diff.situation !== 'drift');
  const isAtRest = record.uses.length === observed.length && record.uses.every(isUndisturbed);
  if (before && !stage && isAtRest && record.vanished.length === 0) return recordFilledStorage(deps, evaluated, before);
  if (!mayJudge(deps, evaluated)) return undefined;
  // An observation that is older than the record adds nothing to it, but the recorded losses still refuse a start.
  if (index.observed.atMs < record.atMs && record.atMs <= deps.clock.nowMs()) return { before, after: record };

  const isSuspect = (use: WatchedUse): boolean =>
    use.identity !== null && !isUndisturbed(use) && !(stage && getHostPath(use.location) !== null);
  const open = stage ? record : await dropReturned(deps, evaluated, record, observed);
  const { losses, unread, renewed } = await findLosses(deps, evaluated, open.uses, observed, isSuspect);
  const isLost = ({ location }: WatchedUse): boolean => losses.some(({ use }) => isSameStorage(use.location, location));
  let uses = open.uses.filter((use) => !isLost(use)).map((use) => renewed.get(use) ?? use);
  let { vanished } = open;
  if (losses.length + vanished.length > 0) {
    const settings = (await evaluated.readSettings?.()) ?? evaluated.stack;
    const isDue = ({ searchAtMs }: VanishedData): boolean => !stage && (searchAtMs ?? Infinity) <= deps.clock.nowMs();
    const sought = [...vanished.filter(isDue), ...losses];
    const hasOtherData =
      uses.some(({ identity }) => identity !== null) || hasUnwatchedVolume(evaluated.resolved.desired, index, sought);
    const added = await describeVanished(deps, evaluated, settings, sought, hasOtherData);
    const isAwaited = async (entry: VanishedData): Promise<boolean> => {
      const { use, notice, isCache, wasEmpty, sighting } = entry;
      if (isCache || wasEmpty || sighting.isUncertain || evaluated.allowedLoss === 'any') return false;
      if (isAccepted(deps, evaluated, formatLoss(entry))) return false;
      // Within a deploy, the plan has already decided about the earlier losses.
      if (stage && !isLost(use)) return notice.isUnplanned;
      if (!holdsStart(settings, evaluated.resolved.desired, entry)) return false;
      if (notice.isUnplanned) return true;
      // The loss may be older than the setting. It then holds unless the service has already started empty.
      if (observed.some(({ service }) => service === use.service)) return false;
      return (await identifyStorage(deps, evaluated, use)).state === 'missing';
    };
    const older = vanished.filter(
      (entry) => !isDue(entry) && !added.some(({ notice }) => notice.message === entry.notice.message),
    );
    vanished = await Promise.all(
      [...older, ...added].map(async (entry) => ({
        ...entry,
        notice: { ...entry.notice, isUnplanned: await isAwaited(entry) },
      })),
    );
  }
  // The storage that only an unfinished deploy has used may be deleted in order to try again.
  if (stage === 'deployed' || (!stage && isAtAppliedVersion(evaluated)))
    uses = await watchUses(deps, evaluated, before ? uses : uses.filter((use) => !isUndisturbed(use)), {
      unread,
      retriesUnwatched: stage !== undefined,
    });
  const after = { atMs: index.observed.atMs, uses, vanished };
  const filled = stage ? undefined : await recordFilledStorage(deps, evaluated, after);
  return { before, after: filled?.after ?? after };
}

/** Notes which storage has got its first data and which is still empty, because losing the latter holds nothing. */
async function recordFilledStorage(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  before: WatchedData,
): Promise<WatchUpdate | undefined> {
  const { name: stack, index, diff } = evaluated;
  if (diff.changes.length > 0) return undefined;
  const nowMs = deps.clock.nowMs();
  const isBackedUp = nowMs - (deps.state.stack.lastBackups.get(stack)?.atMs ?? -Infinity) <= EMPTY_FOR_MS;
  const look = async (use: WatchedUse): Promise<WatchedUse> => {
    const { emptyAtMs, startedAt, identity, location } = use;
    const isSetUp = nowMs - (startedAt ? Date.parse(startedAt) : (readCreationTime(identity) ?? 0)) > SET_UP_MS;
    if (!identity || wasSeenFilled(use) || !(isBackedUp || (isSetUp && emptyAtMs !== null))) return use;
    const holder = await createLocator(deps, index)(location);
    const { state } = await inspectLocation(holder, location, { stack, guessesInPreview: true });
    if (state === 'filled') return { ...use, wasFilled: true };
    if (state === 'unreadable' && isSetUp && emptyAtMs !== null) return { ...use, emptyAtMs: null };
    // The time is renewed only when it is about to expire, so that an idle pass writes nothing.
    const isRecent = typeof emptyAtMs === 'number' && nowMs - emptyAtMs < getEmptyForMs(use, emptyAtMs) / 2;
    return state === 'empty' && isSetUp && !isRecent ? { ...use, emptyAtMs: nowMs } : use;
  };
  const uses: WatchedUse[] = [];
  for (const use of before.uses) uses.push(await look(use));
  return uses.every((use) => before.uses.includes(use)) ? undefined : { before, after: { ...before, uses } };
}

/**
 * Records the loss of folders in the overlay. The stack cannot even be resolved without such a folder, so there is no
 * evaluation to review.
 */
export async function recordLostOverlayFolder(
  deps: Dependencies,
  declared: Pick<EvaluatedStack, 'name' | 'stack' | 'snapshot'>,
  { code, data }: Fault,
): Promise<void> {
  const { name, stack } = declared;
  const applied = code === 'OVERLAY_UNAVAILABLE' && data['stack'] === name ? deps.store.applied(name) : null;
  // With another `--overlay`, the folder may still be where it was.
  if (!applied || applied.desired.overlay?.directory !== deps.hostFiles.overlay) return;
  if (isHeld(deps, stack) || listUnfinishedRestores(deps).length > 0) return;
  const before = deps.state.stack.watchedData.get(name);
  const record = readWatchedData(deps, name);
  const pins = [...readPins(deps.state, name).values()];
  const isLost = async (path: string | null): Promise<boolean> => {
    if (path === data['path']) return true;
    const pin = pins.find(({ location }) => location === path);
    const info = pin && (await deps.hostFiles.inspect(pin.location).catch(() => undefined));
    return info === null || Boolean(pin && info && wasReplacedByEmptyDirectory(pin, info));
  };
  // The error names only the first folder that is gone.
  const losses: Loss[] = [];
  const isKnown = ({ location }: WatchedUse): boolean =>
    losses.some(({ use }) => isSameStorage(use.location, location));
  for (const use of record.uses)
    if (use.identity !== null && !isKnown(use) && (await isLost(getHostPath(use.location))))
      losses.push({ use, sighting: MISSING, preparation: 'create the folder with a .keep file in it, and ' });
  if (losses.length === 0) return;
  const uses = record.uses.filter((use) => !isKnown(use));
  const added = await describeVanished(deps, { ...declared, resolved: applied }, stack, losses, uses.length > 0);
  storeWatchUpdate(deps, {
    name,
    watchUpdate: { before, after: { ...record, uses, vanished: [...record.vanished, ...added] } },
  });
}

/** Whether a volume is left whose deletion would not be noticed, such as a network share. */
export const hasUnwatchedVolume = (desired: Desired, index: ObservedIndex, losses: readonly Loss[]): boolean =>
  desired.volumes.some(
    ({ name }) =>
      index.volumes.has(name) && !losses.some(({ use }) => isVolume(use.location) && use.location.name === name),
  );

const isAtAppliedVersion = ({ applied, attempt, resolved }: EvaluatedStack): boolean =>
  attempt === null && applied?.desired.digest === resolved.desired.digest;

const mountsAnew = (change: Change): boolean => startsContainer(change) || change.cause === 'mount-covered';

/** A container keeps the folder that it was started on for as long as it runs, whatever is at the path by now. */
function isStillMounted({ index, diff }: EvaluatedStack, observed: readonly WatchedUse[], use: WatchedUse): boolean {
  if (getHostPath(use.location) === null || !observed.some((other) => isSameStart(use, other))) return false;
  if (diff.changes.some((change) => change.service === use.service && mountsAnew(change))) return false;
  return !index.observed.containers.some(({ id, state }) => id === use.container && state === 'exited');
}

/** A move of Docker's data changes a volume's creation time, while its container still proves it to be the same. */
function hasNewCreationTime(index: ObservedIndex, { location, identity }: WatchedUse): boolean {
  const createdAt = isVolume(location) && !location.swarmNode && index.volumes.get(location.name)?.createdAt;
  return Boolean(identity && createdAt && identity !== createdAt);
}

/** While a stack is stopped or held, the operator or a request may be moving its data. */
function isHeld({ store, clock }: Dependencies, stack: LoadedStack): boolean {
  const hold = selectActiveHold(stack, store.holds(stack.name), clock.nowMs());
  return hold !== null && hold.because !== 'restored';
}

function mayJudge(deps: Dependencies, evaluated: EvaluatedStack): boolean {
  const { stack, index, resolved } = evaluated;
  if (resolved.desired.sandbox || index.observed.engineFault) return false;
  return !isHeld(deps, stack) && !isRestoring(deps, evaluated);
}

async function findLosses(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  known: readonly WatchedUse[],
  observed: readonly WatchedUse[],
  isSuspect: (use: WatchedUse) => boolean,
): Promise<{ losses: readonly Loss[]; unread: readonly WatchedUse[]; renewed: ReadonlyMap<WatchedUse, WatchedUse> }> {
  const { applied, resolved } = evaluated;
  let losses: readonly Loss[] = [];
  const unread: WatchedUse[] = [];
  const renewed = new Map<WatchedUse, WatchedUse>();
  for (const use of known.filter(isSuspect)) {
    if (listDataUsers(resolved.desired, use).length === 0) continue;
    // `docker system prune --volumes` removes a completed one-shot with the volumes that its image declares.
    if (isAnonymous(use.location) && applied?.roles[use.service] === 'completed') continue;
    // Of the services that share a folder, only the first to start may show that it was set up afresh.
    const earlier = losses.find((loss) => isSameStorage(loss.use.location, use.location));
    if (earlier && !earlier.sighting.isUncertain) continue;
    const sighting = await examineStorage(deps, evaluated, use, findRestarted(use, known, observed));
    if (sighting.state === 'unreadable') unread.push(use);
    else if (sighting.state !== 'present') losses = [...losses.filter((loss) => loss !== earlier), { use, sighting }];
    else if (use.identity && !isStillMounted(evaluated, observed, use))
      renewed.set(use, { ...use, identity: sighting.identity });
  }
  return { losses, unread, renewed };
}

/** A rename keeps the creation time of a folder. */
const isMovedFolder = (lost: WatchedUse, use: WatchedUse): boolean =>
  use.service === lost.service &&
  use.target === lost.target &&
  use.identity === lost.identity &&
  readCreationTime(use.identity) !== null &&
  getHostPath(use.location) !== null &&
  !isSameStorage(use.location, lost.location);

/** Drops the data that is back as it was, as when its disk is mounted again. */
async function dropReturned(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  record: WatchedData,
  observed: readonly WatchedUse[],
): Promise<WatchedData> {
  let { uses } = record;
  const vanished: VanishedData[] = [];
  for (const entry of record.vanished) {
    if (entry.wasEmpty && deps.clock.nowMs() > entry.notice.sinceMs + EMPTY_FOR_MS) continue;
    const { location, identity } = entry.use;
    if (uses.some((use) => isMovedFolder(entry.use, use))) continue;
    const replacements = uses.filter((use) => use.identity && isSameStorage(use.location, location));
    const isRemounted = !replacements.some(
      (use) => use.identity !== identity && isStillMounted(evaluated, observed, use),
    );
    const hasStarted =
      findRestarted(entry.use, uses, observed) !== undefined ||
      evaluated.diff.changes.some((change) => change.service === entry.use.service && mountsAnew(change));
    // Unlike a creation time, an inode number is given out again.
    const mayBeBack = isRemounted && readCreationTime(identity) !== null && (entry.notice.isUnplanned || hasStarted);
    const sighting = mayBeBack && !entry.sighting.isEmptied ? await identifyStorage(deps, evaluated, entry.use) : null;
    if (sighting?.state !== 'present' || sighting.identity !== identity) vanished.push(entry);
    else uses = uses.map((use) => (replacements.includes(use) ? { ...use, identity } : use));
  }
  return { ...record, uses, vanished };
}

/** Identifies the storage of new containers, and keeps the entries of the services that have no container now. */
async function watchUses(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  known: readonly WatchedUse[],
  {
    unread = [],
    retriesUnwatched = false,
  }: { readonly unread?: readonly WatchedUse[]; readonly retriesUnwatched?: boolean } = {},
): Promise<WatchedUse[]> {
  const observed = listWatchableUses(evaluated.resolved.desired, evaluated.index);
  const isIdle = (use: WatchedUse): boolean =>
    !observed.some(({ location }) => isSameStorage(location, use.location)) &&
    !observed.some(({ service, target }) => service === use.service && target === use.target) &&
    listDataUsers(evaluated.resolved.desired, use).length > 0;
  const uses = known.filter(isIdle);
  const stored = readWatchedData(deps, evaluated.name);
  const recorded = [...stored.uses, ...stored.vanished.map(({ use }) => use)];
  for (const use of observed) {
    const same = known.find((old) => isSameStart(old, use) && (old.identity || !retriesUnwatched));
    const undecided = unread.find((old) => old.identity && isSameStorage(old.location, use.location));
    const earlier = recorded.find((old) => isSameStorage(old.location, use.location));
    uses.push(same ?? undecided ?? (await describeStart(deps, evaluated, use, earlier)));
  }
  return uses;
}

/** Lists the losses that the update is the first to name. */
export function listNewlyVanished(update: WatchUpdate | undefined): readonly LeftBehind[] {
  const isKnown = ({ message, sinceMs }: LeftBehind): boolean =>
    update?.before?.vanished.some(({ notice }) => notice.message === message && notice.sinceMs === sinceMs) ?? false;
  return update?.after.vanished.map(({ notice }) => notice).filter((notice) => !isKnown(notice)) ?? [];
}

/** Stores an evaluation's update, unless the record has changed since. Call this before anything creates storage. */
export function storeWatchUpdate(
  deps: Dependencies,
  { name: stack, watchUpdate }: Pick<EvaluatedStack, 'name' | 'watchUpdate'>,
): void {
  if (!watchUpdate) return;
  const { watchedData } = deps.state.stack;
  const { before, after } = watchUpdate;
  const serialize = (record: WatchedData | null): string =>
    JSON.stringify([record?.uses ?? [], record?.vanished ?? []]);
  if (serialize(watchedData.get(stack)) !== serialize(before) || serialize(after) === serialize(before)) return;
  // The event comes first, so that a crash repeats it instead of losing it.
  for (const { message, revision } of listNewlyVanished(watchUpdate))
    publishEvent(deps, { stack, level: 'warning', reason: 'DataVanished', message, revision });
  watchedData.put(stack, after);
}

/** Looks again within a deploy, and stores what it finds. */
export async function recheckWatchedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  stage: DeployStage,
): Promise<WatchUpdate | undefined> {
  const watchUpdate = await reviewWatchedData(deps, evaluated, stage);
  storeWatchUpdate(deps, { name: evaluated.name, watchUpdate });
  return watchUpdate;
}

/** Call this before a purge deletes the volume. */
export function unwatchVolume(deps: Dependencies, stack: string, volume: string): void {
  const record = readWatchedData(deps, stack);
  const uses = record.uses.filter(({ location }) => !isVolume(location) || location.name !== volume);
  if (uses.length < record.uses.length) deps.state.stack.watchedData.put(stack, { ...record, uses });
}

/** Call this before a restore exchanges the stack's storage. Even undoing that may change the creation times. */
export function expectNewStorage({ state }: Dependencies, stack: string): void {
  const record = state.stack.watchedData.get(stack);
  if (!record) return;
  const uses = record.uses.map((use) => (use.identity ? { ...use, identity: undefined } : use));
  state.stack.watchedData.put(stack, { ...record, uses });
}

/** Watches the storage of a restored stack, and stops naming the data that is back. It is safe to repeat. */
export async function watchRestoredData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  plan: RestorePlan,
): Promise<void> {
  const { name, index, resolved } = evaluated;
  if (resolved.desired.sandbox) return;
  const isRestored = async ({ use, notice, lostAtMs }: VanishedData): Promise<boolean> => {
    const { service, target, location } = use;
    // A later archive may hold only what the service wrote after it had started empty.
    const isFromBefore = plan.archive === notice.archive || (notice.archive && plan.made.madeAtMs < lostAtMs);
    if (plan.upgrade || !isFromBefore) return false;
    if (plan.archive !== notice.archive && !(await isInArchive(deps, evaluated, use, plan.archive))) return false;
    const source = isVolume(location) ? location.name : location.path;
    return plan.only?.chosen.some((part) => part.source === source || part.name === `${service}:${target}`) ?? true;
  };
  const uses = await watchUses(deps, evaluated, []);
  const vanished: VanishedData[] = [];
  for (const entry of readWatchedData(deps, name).vanished) if (!(await isRestored(entry))) vanished.push(entry);
  deps.state.stack.watchedData.put(name, { atMs: index.observed.atMs, uses, vanished });
}
