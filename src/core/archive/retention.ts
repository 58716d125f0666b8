// Decides which archives of a stack the retention policy keeps, and why. Doubtful cases are kept.

import { isInFuture } from '../status/stored-times.ts';
import { compareNewestFirst, getOrderMs, type Ordered } from './order.ts';
import { type ArchiveReason, describeReason, UPDATE_REASONS } from './reason.ts';

export const KEEP_COUNTS = ['last', 'hourly', 'daily', 'weekly', 'monthly'] as const;

export type RetentionPolicy = { readonly [Count in (typeof KEEP_COUNTS)[number]]?: number };

/** What `setup` writes for a new replica. It reaches further back than a main store, for losses that are noticed late. */
export const REPLICA_KEEP = { last: 3, daily: 7, weekly: 4, monthly: 6 } as const;

/**
 * A `keep` policy that a commit has replaced with a stricter one. Until `untilMs`, it goes on protecting the archives
 * that existed at that time.
 */
export interface FormerRetention {
  readonly keep: RetentionPolicy | null;
  /** When the policy was replaced, in the order of archives. */
  readonly endedAtMs: number;
  readonly untilMs: number;
}

export interface RetentionCandidate extends Ordered {
  readonly id: string;
  /** A `safety` archive is taken before a restore. It has its own retention period and does not count toward `keep`. */
  readonly purpose: 'backup' | 'safety';
  /** When the archive last passed a drill, or null if it never has. */
  readonly verifiedAtMs: number | null;
  /** When the archive last passed `backups verify`, if ever. */
  readonly readAtMs?: number | null;
  /** Whether the archive had passed a drill, or `backups verify`, before damage withdrew that result. */
  readonly wasDrilled?: boolean;
  readonly wasVerified?: boolean;
  /** A damaged archive does not count toward `keep`, so it cannot displace an intact one. */
  readonly isDamaged?: boolean;
  readonly reason?: ArchiveReason | null;
  /** Set if the archive is not whole. */
  readonly isPartial?: boolean;
  /** Set if the stack lost data after this archive, so that later archives lack it. The text says how it was lost. */
  readonly loss?: string | undefined;
  /** The databases for which this is the newest archive that is known to restore them. */
  readonly lastGoodOf?: readonly string[] | undefined;
}

export interface RetentionInput {
  readonly archives: readonly RetentionCandidate[];
  /** Null keeps every backup. */
  readonly keep: RetentionPolicy | null;
  readonly former?: readonly FormerRetention[];
  /** Maps archive IDs to the request, drill or group archive that needs them. Pinned archives are always kept. */
  readonly pins: ReadonlyMap<string, string>;
  readonly nowMs: number;
  /** The times that may be right instead of `nowMs`, because the clock has jumped lately. */
  readonly otherTimesMs?: readonly number[];
}

export interface RetentionDecision {
  readonly id: string;
  readonly isKept: boolean;
  /** Every reason to keep the archive, or the single reason to remove it. */
  readonly why: readonly string[];
}

const HOUR_MS = 3600_000;
const DAY_MS = 86_400_000;
/** How long the archives stay that undo a mistake: safety archives, and the backups before updates. */
const UNDO_RETENTION_MS = 7 * DAY_MS;
const KEPT_UPDATES = 10;

/** Buckets use UTC, so that retention does not depend on the local time zone. */
const BUCKETS = {
  hourly: (ms: number) => String(Math.floor(ms / HOUR_MS)),
  daily: (ms: number) => String(Math.floor(ms / DAY_MS)),
  // Day 0 was a Thursday; weeks begin on Monday.
  weekly: (ms: number) => String(Math.floor((Math.floor(ms / DAY_MS) + 3) / 7)),
  monthly: (ms: number) => new Date(ms).toISOString().slice(0, 7),
} as const;

const newestFirst = (a: RetentionCandidate, b: RetentionCandidate): number =>
  compareNewestFirst(a, b) || Number(a.id > b.id) - Number(a.id < b.id);

/** Yields the ID and the reason for each rule that keeps one of the archives, which are sorted newest first. */
function* applyPolicy(
  keep: RetentionPolicy | null,
  archives: readonly RetentionCandidate[],
): Generator<readonly [string, string]> {
  if (keep === null) {
    for (const { id } of archives) yield [id, 'no `keep` is set'];
    return;
  }
  for (const { id } of archives.slice(0, keep.last ?? 0)) yield [id, `one of the last ${keep.last}`];
  for (const [name, toBucket] of Object.entries(BUCKETS) as [keyof typeof BUCKETS, (ms: number) => string][]) {
    const limit = keep[name] ?? 0;
    const filled = new Set<string>();
    for (const { id, madeAtMs } of archives) {
      if (filled.size >= limit) break;
      const bucket = toBucket(madeAtMs);
      if (filled.has(bucket)) continue;
      filled.add(bucket);
      yield [id, `${name} ${filled.size} of ${limit}`];
    }
  }
}

/**
 * Lists the archives that the counts of hours, days, weeks and months keep if it is `atMs` now. An archive with a wrong
 * date opens a period of its own, which must not push out the oldest real one.
 */
function listKeptByDate(
  keep: RetentionPolicy | null,
  archives: readonly RetentionCandidate[],
  atMs: number,
): readonly string[] {
  const past = archives.filter(({ madeAtMs }) => !isInFuture(madeAtMs, atMs)).sort((a, b) => b.madeAtMs - a.madeAtMs);
  return [...applyPolicy({ ...keep, last: 0 }, past)].map(([id]) => id);
}

type Times = Pick<RetentionInput, 'nowMs' | 'otherTimesMs'>;

const isRecent = ({ madeAtMs }: Ordered, { nowMs, otherTimesMs = [] }: Times): boolean =>
  Math.min(nowMs, ...otherTimesMs) - madeAtMs < UNDO_RETENTION_MS;

/**
 * Lists the ID and the reason for each backup before an update that stays whatever `keep` says. A day's first one is
 * from before the release that the day's later updates try to repair. `archives` are sorted newest first.
 */
export function listKeptBeforeUpdates(
  archives: readonly Pick<RetentionCandidate, 'id' | 'madeAtMs' | 'reason'>[],
  times: Times,
): readonly (readonly [string, string])[] {
  return UPDATE_REASONS.flatMap((reason) => {
    const recent = archives.filter((archive) => archive.reason === reason && isRecent(archive, times));
    const firstOfDays = new Map(recent.map((archive) => [BUCKETS.daily(archive.madeAtMs), archive])).values();
    const why = `taken ${describeReason(reason)} in the last 7 days`;
    return [...new Set([...recent.slice(0, KEPT_UPDATES), ...firstOfDays])].map(({ id }) => [id, why] as const);
  });
}

/**
 * Returns one decision per archive, newest first. Some kinds of archive may be many, or lack data, so they must displace
 * only each other. An archive therefore also stays if it would without any of those kinds.
 */
export function decideRetention(input: RetentionInput): readonly RetentionDecision[] {
  const kinds: Readonly<Record<string, (archive: RetentionCandidate) => boolean>> = {
    'partial archives': ({ isPartial }) => isPartial === true,
    'backups for clients': ({ reason }) => reason === 'client-update',
    'recent backups before updates': (archive) => archive.reason === 'update' && isRecent(archive, input),
  };
  const selections = [{ archives: input.archives, notes: [] as readonly string[] }];
  for (const [name, isOfKind] of Object.entries(kinds))
    for (const { archives, notes } of selections.filter(({ archives }) => archives.some(isOfKind)))
      selections.push({
        archives: archives.filter((archive) => !isOfKind(archive)),
        notes: [...notes, `not counting ${name}`],
      });
  const decisions = new Map<string, RetentionDecision>();
  for (const { archives, notes } of selections)
    for (const { id, isKept, why } of decideTogether({ ...input, archives })) {
      const earlier = decisions.get(id);
      if (!earlier || (isKept && !earlier.isKept)) decisions.set(id, { id, isKept, why: [...why, ...notes] });
    }
  return [...decisions.values()];
}

function decideTogether(input: RetentionInput): readonly RetentionDecision[] {
  const { keep, pins, nowMs, otherTimesMs = [] } = input;
  const earliestNowMs = Math.min(nowMs, ...otherTimesMs);
  const archives = [...input.archives].sort(newestFirst);
  const reasons = new Map<string, string[]>(archives.map(({ id }) => [id, []]));
  const addReason = (id: string, reason: string) => reasons.get(id)?.push(reason);

  const counted = archives.filter((archive) => archive.purpose === 'backup' && archive.isDamaged !== true);
  // A damaged archive may become readable again, so it stays for as long as an intact one would in its place.
  const intact = archives.filter(({ isDamaged }) => isDamaged !== true);
  for (const archive of archives.filter(({ isDamaged }) => isDamaged)) {
    const ifIntact = decideTogether({ ...input, archives: [...intact, { ...archive, isDamaged: false }] });
    if (ifIntact.some(({ id, isKept }) => id === archive.id && isKept))
      addReason(archive.id, 'DAMAGED, does not count toward `keep`; delete it with `windlass backups remove`');
  }
  for (const [id, reason] of [...applyPolicy(keep, counted), ...(keep ? listKeptBeforeUpdates(counted, input) : [])])
    addReason(id, reason);
  for (const { keep: formerKeep, endedAtMs, untilMs } of input.former ?? []) {
    const existing = untilMs > earliestNowMs ? counted.filter((archive) => getOrderMs(archive) < endedAtMs) : [];
    for (const [id] of applyPolicy(formerKeep, existing))
      if (reasons.get(id)?.length === 0)
        addReason(id, `kept by the former settings until ${new Date(untilMs).toISOString()}`);
  }
  for (const atMs of [nowMs, ...otherTimesMs])
    for (const id of listKeptByDate(keep, counted, atMs))
      if (reasons.get(id)?.length === 0) addReason(id, 'within `keep` but for a jump of the clock');
  // Keep the newest archive even if every count is zero.
  if (counted[0]) addReason(counted[0].id, 'the newest');
  const lastDrilled = archives.find((archive) => archive.verifiedAtMs !== null);
  if (lastDrilled) addReason(lastDrilled.id, 'the newest that passed a drill');
  const lastVerified = archives.find((archive) => typeof archive.readAtMs === 'number');
  if (lastVerified) addReason(lastVerified.id, 'the newest that passed verification');
  // A withdrawn result keeps its archive until a newer one passes, but displaces no result that still holds.
  const onceDrilled = intact.find((archive) => archive.wasDrilled || archive.verifiedAtMs !== null);
  if (onceDrilled?.wasDrilled && onceDrilled !== lastDrilled)
    addReason(onceDrilled.id, 'the newest that once passed a drill');
  const onceVerified = intact.find((archive) => archive.wasVerified || typeof archive.readAtMs === 'number');
  if (onceVerified?.wasVerified && onceVerified !== lastVerified)
    addReason(onceVerified.id, 'the newest that once passed verification');
  for (const archive of archives) {
    if (archive.loss !== undefined)
      addReason(archive.id, `the last backup before ${archive.loss}; delete it with \`windlass backups remove\``);
    for (const service of archive.lastGoodOf ?? [])
      addReason(archive.id, `the newest that is known to restore database ${service}`);
    const pin = pins.get(archive.id);
    if (pin !== undefined) addReason(archive.id, `pinned by ${pin}`);
    if (archive.purpose === 'safety' && isRecent(archive, input)) addReason(archive.id, 'recent safety archive');
  }
  return archives.map(({ id, purpose }) => {
    const why = reasons.get(id)!;
    return why.length > 0
      ? { id, isKept: true, why }
      : {
          id,
          isKept: false,
          why: [purpose === 'safety' ? 'expired safety archive' : 'beyond `keep`'],
        };
  });
}
