// Decides when a disk is nearly full.
import { formatSize } from './size.ts';

export interface DiskSpace {
  readonly freeBytes: number;
  /** Null if the archive store does not report its size. */
  readonly totalBytes: number | null;
  /** Absent if the file system has no fixed number of inodes. */
  readonly inodes?: { readonly free: number; readonly total: number };
  /** Identifies a file system of the controller's host. */
  readonly device?: string;
}

export type DiskLevel = 'ok' | 'low' | 'full';

const [MIB, GIB] = [2 ** 20, 2 ** 30];
/** A level begins when the free space is below both limits, so that neither a small nor a large disk warns too early. */
const LIMITS = { full: { share: 0.01, bytes: 64 * MIB }, low: { share: 0.1, bytes: 10 * GIB } } as const;
const ASSUMED_TOTAL_BYTES = 10 * GIB;
/** The usual ratio on ext4. Inodes are converted to bytes with it, so that the same limits apply to them. */
const BYTES_PER_INODE = 16_384;

/** Like `df`, it leaves out the blocks that are reserved for root. */
export function toDiskSpace(
  stats: Readonly<Record<'bsize' | 'blocks' | 'bfree' | 'bavail' | 'files' | 'ffree', number>>,
): DiskSpace {
  const { bsize, blocks, bfree, bavail, files, ffree } = stats;
  return {
    freeBytes: bavail * bsize,
    totalBytes: (blocks - bfree + bavail) * bsize,
    ...(files > 0 && { inodes: { free: ffree, total: files } }),
  };
}

/** Rates a disk by its free bytes and inodes. `margin` multiplies the limits below which it counts as low or full. */
export function judgeDisk({ freeBytes, totalBytes, inodes }: DiskSpace, margin = 1): DiskLevel {
  for (const level of ['full', 'low'] as const) {
    const { share, bytes } = LIMITS[level];
    const isBelow = (free: number, total: number): boolean => free < margin * Math.min(share * total, bytes);
    if (isBelow(freeBytes, totalBytes ?? ASSUMED_TOTAL_BYTES)) return level;
    if (inodes && isBelow(inodes.free * BYTES_PER_INODE, inodes.total * BYTES_PER_INODE)) return level;
  }
  return 'ok';
}

export function describeSpace({ freeBytes, totalBytes, inodes }: DiskSpace): string {
  const bytes = `${formatSize(freeBytes)}${totalBytes === null ? '' : ` of ${formatSize(totalBytes)}`} free`;
  return inodes && inodes.free < LIMITS.low.share * inodes.total ? `${bytes}, and only ${inodes.free} inodes` : bytes;
}
