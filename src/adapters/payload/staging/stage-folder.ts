// Decides whether a folder on this host can be copied to a temporary file while its services run, and makes that copy.
// The backup then needs to quiesce the services only to read what has changed since.
import { statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { formatSize } from '../../../core/size.ts';
import type { StagePayloadOptions } from '../../../ports/payloads.ts';
import { withStallTimeout } from '../stall-timeout.ts';
import { MAX_ENTRIES, scanTree } from './scan-tree.ts';
import { Spool } from './spool.ts';
import { StagedTar, type StagedTarOptions } from './staged-tar.ts';

/**
 * The magic numbers of ext4, XFS, Btrfs and F2FS. They set the ctime on the first mmap write to a clean page, which
 * tmpfs, ZFS and network file systems do not promise.
 */
export const RELIABLE_FILE_SYSTEMS: ReadonlySet<number> = new Set([0xef53, 0x58465342, 0x9123683e, 0xf2f52010]);

export interface StagingLimits {
  /**
   * The smallest folder that is copied while its services run. Less data is read faster than a service restarts, so
   * copying it in advance would gain nothing.
   */
  readonly minBytes: number;
  /** The free space that is left to the running services. */
  readonly reserveBytes: number;
}

export const STAGING_LIMITS: StagingLimits = { minBytes: 32 * 1024 * 1024, reserveBytes: 512 * 1024 * 1024 };

/**
 * Whether the folder's file system sets ctimes reliably. The check has a timeout, because it is the first call on the
 * folder, and so the one that blocks if a network file system has lost its server.
 */
async function isReliable(path: string, { stallMs, onStall }: StagedTarOptions): Promise<boolean> {
  const { type } = await withStallTimeout(statfs(path), stallMs, `checking the folder ${path}`, onStall);
  return RELIABLE_FILE_SYSTEMS.has(type >>> 0);
}

export class FolderStager {
  readonly #limits: StagingLimits;
  /** The total size of the temporary copies of folders that still have to be written to an archive. */
  #stagedBytes = 0;

  constructor(limits: StagingLimits) {
    this.#limits = limits;
  }

  /** Returns null if the folder is too small to gain from a copy. Throws if it cannot be copied. */
  async stage(
    options: StagedTarOptions,
    { signal, onProgress, scanned }: StagePayloadOptions,
  ): Promise<{ readonly tar: StagedTar; discard(): Promise<void> } | null> {
    const { root, exclude } = options;
    const { minBytes, reserveBytes } = this.#limits;
    // The copy stays on the disk of the data, which may be encrypted, but outside the folder, which services may watch.
    const directory = dirname(root);
    if (!(await isReliable(root, options)) || !(await isReliable(directory, options)))
      throw new Fault('PAYLOAD_NO_WAY', 'it is not on ext4, XFS, Btrfs or F2FS');
    // The listing takes memory for each file, so it is not made for a folder that is known to be too large.
    if (scanned && scanned.entryCount > MAX_ENTRIES)
      throw new Fault('PAYLOAD_NO_WAY', `it has more than ${MAX_ENTRIES} files`);
    let before = scanned ? null : await scanTree(root, exclude, signal);
    const tarBytes = before?.tarBytes ?? scanned!.sizeBytes;
    if (tarBytes < minBytes) return null;
    // The archive store may be on the same disk, and needs its space while the copies still exist.
    const neededBytes = 2 * tarBytes + this.#stagedBytes + reserveBytes;
    const { bavail, bsize } = await statfs(directory);
    if (bavail * bsize < neededBytes)
      throw new Fault('PAYLOAD_NO_SPACE', `that needs ${formatSize(neededBytes)} of free space in ${directory}`);
    before ??= await scanTree(root, exclude, signal);
    const spool = await Spool.create(directory, reserveBytes);
    this.#stagedBytes += tarBytes;
    let closing: Promise<void> | undefined;
    const discard = (): Promise<void> => {
      if (!closing) this.#stagedBytes -= tarBytes;
      closing ??= spool.close();
      return closing;
    };
    try {
      const tar = new StagedTar(spool, before, options);
      await tar.copy(signal, (doneBytes) => onProgress?.(doneBytes, tarBytes));
      return { tar, discard };
    } catch (error) {
      await discard();
      throw error;
    }
  }
}
