// Finds the backups after which a stack lost its data. A stack that is redeployed empty keeps producing valid backups,
// which would otherwise displace the last one that is worth restoring.
import type { Manifest } from './manifest.ts';
import { compareNewestFirst } from './order.ts';
import type { PayloadRecord } from './payload.ts';

export type BackupContents = Pick<Manifest, 'madeAtMs' | 'orderMs' | 'payloads' | 'dataCreatedAt' | 'restoredFrom'> & {
  readonly id: string;
};

/** The key of a volume or folder in `dataCreatedAt`. */
export const toDataKey = ({ kind, name }: { readonly kind: string; readonly name: string }): string =>
  // A restore may have put the folder below `.generation-N/`. That prefix is dropped, so that the key stays the same.
  `${kind} ${name.replace(/^\.generation-\d+\//, '')}`;

/** Whether the payload holds any data. Even the tar of an empty folder has one entry, for its root. */
export const hasData = ({ kind, entries, rebuilt }: PayloadRecord): boolean =>
  kind === 'file' || kind === 'dump' || rebuilt !== undefined || entries.count > 1;

/**
 * Finds each backup after which data was lost, and returns the reason to keep it, by ID. `backups` are the intact
 * backups of one stack, in any order.
 */
export function findLastBeforeLoss(backups: readonly BackupContents[]): ReadonlyMap<string, string> {
  const newestFirst = backups.toSorted(compareNewestFirst);
  const reasons: [string, string][] = [];
  const later: BackupContents[] = [];
  const restoredLater = new Set<string | undefined>();
  for (const backup of newestFirst) {
    const next = later.at(-1);
    if (next && backup.payloads.some(hasData)) {
      const loss = findShrinkage(backup, next, later) ?? findReplacement(backup, next, restoredLater);
      if (loss !== null) reasons.push([backup.id, loss]);
    }
    later.push(backup);
    restoredLater.add(backup.restoredFrom);
  }
  return new Map(reasons.reverse());
}

/**
 * Describes a volume or folder that was recreated between `backup` and `next`, or returns null. This finds a service
 * that initialised new storage, however much it wrote there.
 */
function findReplacement(
  backup: BackupContents,
  next: BackupContents,
  restoredLater: ReadonlySet<string | undefined>,
): string | null {
  const isRestored = next.restoredFrom !== undefined && next.restoredFrom !== backup.restoredFrom;
  if (isRestored || restoredLater.has(backup.id)) return null;
  for (const [key, createdAt] of Object.entries(next.dataCreatedAt ?? {})) {
    const before = backup.dataCreatedAt?.[key];
    const payload = backup.payloads.find((candidate) => toDataKey(candidate) === key);
    // A database that is archived as a dump has no payload of its own.
    if (payload ? !hasData(payload) : before === undefined) continue;
    if (before === undefined ? Date.parse(createdAt) > backup.madeAtMs : before !== createdAt)
      return `${key} was recreated`;
  }
  return null;
}

/**
 * Describes data that was deleted in place between `backup` and `next`, or returns null. The loss no longer counts once
 * the data has grown back, so that a spool or a cache that fills and empties does not keep every backup.
 */
function findShrinkage(backup: BackupContents, next: BackupContents, later: readonly BackupContents[]): string | null {
  for (const payload of backup.payloads.filter(hasData)) {
    const key = toDataKey(payload);
    const findSame = ({ payloads }: BackupContents) => payloads.find((candidate) => toDataKey(candidate) === key);
    const successor = findSame(next);
    // The next backup holds this database as a dump instead of its files, so nothing was lost.
    if (successor?.rebuilt && !payload.rebuilt) continue;
    // A stack may stop archiving one of its volumes on purpose.
    const hasShrunk = successor ? !holdsShare(successor, payload, 0.1) : !next.payloads.some(hasData);
    if (hasShrunk && !later.findLast((other) => holdsShare(findSame(other), payload, 0.5))) return `${key} was emptied`;
  }
  return null;
}

/**
 * Whether `payload` has at least `share` of the size of `original`. The tar's size and the files' total size must both
 * reach it, because headers and padding hide the loss of small files, and a sparse file keeps its size without content.
 */
function holdsShare(payload: PayloadRecord | undefined, original: PayloadRecord, share: number): boolean {
  if (payload === undefined || !hasData(payload) || payload.plainBytes < original.plainBytes * share) return false;
  return (payload.contentBytes ?? payload.plainBytes) >= (original.contentBytes ?? 0) * share;
}

/** Names the volumes and folders that held files in the `earlier` backup, and hold none now. */
export function describeEmptiedData(
  earlier: Pick<Manifest, 'payloads'>,
  { payloads }: Pick<Manifest, 'payloads'>,
): readonly string[] {
  return payloads.flatMap((payload) => {
    const before = earlier.payloads.find((candidate) => toDataKey(candidate) === toDataKey(payload));
    if (!before || payload.file !== undefined || payload.rebuilt || !hasData(before) || before.rebuilt) return [];
    // A service often creates its empty subfolders again.
    const isEmptied = !hasData(payload) || (payload.contentBytes === 0 && Boolean(before.contentBytes));
    if (!isEmptied || String(payload.exclude) !== String(before.exclude)) return [];
    const kind = payload.kind === 'bind' || payload.kind === 'host' ? 'folder' : 'volume';
    return `${toDataKey({ ...payload, kind })} is empty, but held data at the last backup: check that its disk is mounted`;
  });
}
