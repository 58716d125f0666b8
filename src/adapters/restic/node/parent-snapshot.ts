// Finds the parent snapshot, with which a backup pass compares the files, and says which files must be read again.
// restic skips a file whose size, inode and timestamps equal the parent's, but a write through mmap need not change a
// timestamp.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { placeAfter } from '../../../core/archive/order.ts';
import { TREE_ROOT } from '../../../ports/trees.ts';
import type { SnapshotFile } from '../repository-key.ts';
import type { Period } from './scan-place.ts';

const DAY_MS = 86_400_000;
/**
 * The days between full reads. Each volume or folder has its own interval, so that not all are read in the same night.
 */
const FULL_READ_DAYS = { min: 25, spread: 10 };
/** The number of patterns is limited, because restic compares every path with every pattern. */
const MAX_PATTERNS = 2_000;

export interface Parent {
  readonly tree: string;
  /** When every file was last read, by this host's clock. */
  readonly readAtMs: number;
  /**
   * Set if the data was in use while restic read it. A file whose ctime lies in this period may differ from its version
   * in the snapshot.
   */
  readonly inUse: Period | null;
}

export const formatParentTags = ({ readAtMs, inUse }: Parent): readonly string[] => [
  `read=${readAtMs}`,
  ...(inUse ? [`in-use=${inUse.fromMs}-${inUse.toMs}`] : []),
];

const getSnapshotOrderMs = ({ atMs, tags }: SnapshotFile): number =>
  Number(tags.flatMap((tag) => /^order=(\d{1,15})$/.exec(tag)?.[1] ?? [])[0] ?? atMs);

/** Returns the tag that puts a new snapshot after the `earlier` ones, if a wrong clock has given one a later date. */
export function formatOrderTags(earlier: readonly SnapshotFile[], nowMs: number): readonly string[] {
  const highestMs = earlier.reduce((highest, snapshot) => Math.max(highest, getSnapshotOrderMs(snapshot)), 0);
  const { orderMs } = placeAfter(highestMs, nowMs);
  return orderMs === undefined ? [] : [`order=${orderMs}`];
}

/**
 * Returns the newest snapshot of the same volume or folder, whose name is stored as the snapshot's host name. Any other
 * parent would make restic read everything.
 */
export function findParent(snapshots: readonly SnapshotFile[], place: string): Parent | null {
  const newest = snapshots
    .filter(({ hostname }) => hostname === place)
    .sort((a, b) => getSnapshotOrderMs(a) - getSnapshotOrderMs(b))
    .at(-1);
  if (newest === undefined) return null;
  const findTag = (pattern: RegExp): readonly number[] =>
    newest.tags.flatMap((tag) => pattern.exec(tag)?.slice(1).map(Number) ?? []);
  const [[readAtMs = 0], [fromMs, toMs]] = [findTag(/^read=(\d+)$/), findTag(/^in-use=(\d+)-(\d+)$/)];
  return { tree: newest.tree, readAtMs, inUse: fromMs === undefined || toMs === undefined ? null : { fromMs, toMs } };
}

/**
 * Whether this backup should read every file again. That finds the changes that left no trace in the metadata, such as
 * edits to a disk that was offline.
 */
export function isFullReadDue({ readAtMs }: Parent, place: string, nowMs: number): boolean {
  const days = FULL_READ_DAYS.min + (Number.parseInt(sha256Hex(place).slice(0, 4), 16) % FULL_READ_DAYS.spread);
  return Math.abs(nowMs - readAtMs) > days * DAY_MS;
}

/**
 * Collects the files that may have changed without a new timestamp, as restic patterns. A pattern that matches other
 * files too only costs a needless read.
 */
export class DoubtfulFiles {
  patterns = new Set<string>();
  sizeBytes = 0;
  #maxDepth = 64;

  add(path: string, sizeBytes: number): void {
    this.sizeBytes += sizeBytes;
    // Special characters become wildcards, because restic expands variables in a file of patterns and trims its lines.
    this.patterns.add(this.#shorten(`${TREE_ROOT}/${path.replace(/[^\p{L}\p{N}/._-]+/gu, '*')}`));
    while (this.patterns.size > MAX_PATTERNS) {
      this.#maxDepth--;
      this.patterns = new Set(this.patterns.values().map((pattern) => this.#shorten(pattern)));
    }
  }

  #shorten(pattern: string): string {
    return this.#maxDepth === 0 ? `${TREE_ROOT}/*` : pattern.split('/', this.#maxDepth + 2).join('/');
  }
}
