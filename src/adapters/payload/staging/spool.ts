// A temporary file that holds tar entries. It has no name, so no other user can open it, and the kernel frees it when
// this process ends or the host restarts.
import { constants } from 'node:fs';
import { type FileHandle, open, statfs } from 'node:fs/promises';
import { type TarEntry, type TarLayout, TarListing } from '../../../core/archive/tar-listing.ts';
import { Fault } from '../../../core/fault.ts';
import { WriteBehind } from '../../files/write-behind.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';

/** The Linux flag that opens a temporary file without a name. Node has no constant for it. */
const O_TMPFILE = 0o20000000 | constants.O_DIRECTORY;
const WRITE_BYTES = 1024 * 1024;
const SPACE_CHECK_BYTES = 32 * 1024 * 1024;

export const padToBlock = (bytes: number): number => Math.ceil(bytes / 512) * 512;

/** An entry with its headers, which begin at `start` in the spool. Its padded content ends at `end`. */
export interface SpooledEntry extends Pick<TarEntry, 'type' | 'size' | 'mtime' | 'linkTarget'> {
  readonly start: number;
  readonly contentStart: number;
  readonly end: number;
  readonly extents: TarLayout['extents'];
}

/** The key of an entry: its path without the slash that tar appends to a directory. */
const toKey = ({ path }: TarEntry): string => path.replace(/\/$/, '');

export class Spool {
  readonly #file: FileHandle;
  readonly #directory: string;
  readonly #reserveBytes: number;
  #sizeBytes = 0;
  #checkedBytes = 0;

  private constructor(file: FileHandle, directory: string, reserveBytes: number) {
    this.#file = file;
    this.#directory = directory;
    this.#reserveBytes = reserveBytes;
  }

  /** Writes fail before the free space in `directory` falls below `reserveBytes`, because services use that disk. */
  static async create(directory: string, reserveBytes: number): Promise<Spool> {
    return new Spool(
      await open(directory, O_TMPFILE | constants.O_RDWR | constants.O_EXCL, 0o600),
      directory,
      reserveBytes,
    );
  }

  /** Returns the position at which the bytes begin. Concurrent calls get separate ranges. */
  async append(buffers: readonly Buffer[]): Promise<number> {
    const position = this.#sizeBytes;
    const length = buffers.reduce((sum, buffer) => sum + buffer.length, 0);
    this.#sizeBytes += length;
    if (this.#sizeBytes - this.#checkedBytes >= SPACE_CHECK_BYTES) {
      this.#checkedBytes = this.#sizeBytes;
      const { bavail, bsize } = await statfs(this.#directory);
      if (bavail * bsize < this.#reserveBytes) throw this.#createNoSpaceFault();
    }
    await this.overwrite(buffers, position);
    return position;
  }

  async overwrite(buffers: readonly Buffer[], position: number): Promise<void> {
    const { bytesWritten } = await this.#file.writev(buffers, position);
    if (bytesWritten !== buffers.reduce((sum, buffer) => sum + buffer.length, 0)) throw this.#createNoSpaceFault();
  }

  /**
   * Appends a whole tar and returns its entries by path. Nothing else may append meanwhile. While the services run
   * (`isLive`), it waits for the disk to keep up with the writes. Otherwise it does not, so that a slow disk does not
   * lengthen their downtime.
   */
  async appendTar(
    tar: AsyncIterable<Buffer>,
    { isLive, onBytes }: { readonly isLive: boolean; readonly onBytes?: ((bytes: number) => void) | undefined },
  ): Promise<Map<string, SpooledEntry>> {
    const behind = isLive ? new WriteBehind(this.#file) : null;
    const entries = new Map<string, SpooledEntry>();
    const base = this.#sizeBytes;
    let start = base;
    const listing = new TarListing({
      onEntry(entry, { contentOffset, storedBytes, extents }) {
        const { type, size, mtime, linkTarget } = entry;
        const contentStart = base + contentOffset;
        const end = contentStart + padToBlock(storedBytes);
        entries.set(toKey(entry), { type, size, mtime, linkTarget, start, contentStart, end, extents });
        start = end;
      },
    });
    let batch: Buffer[] = [];
    let batchBytes = 0;
    let writing: Promise<unknown> = Promise.resolve();
    for await (const chunk of tar) {
      listing.write(chunk);
      collectBuffers(chunk.length);
      batch.push(chunk);
      batchBytes += chunk.length;
      if (batchBytes < WRITE_BYTES) continue;
      await writing;
      await behind?.add(batchBytes);
      writing = this.append(batch);
      // The next batch or the end of the stream awaits the write and throws its error.
      writing.catch(() => {});
      onBytes?.(this.#sizeBytes - base);
      batch = [];
      batchBytes = 0;
    }
    await writing;
    if (batch.length > 0) await this.append(batch);
    await behind?.finish();
    listing.end();
    return entries;
  }

  read(buffer: Buffer, position: number): Promise<void> {
    return readExactly(this.#file, buffer, position);
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  #createNoSpaceFault(): Fault {
    return new Fault('PAYLOAD_NO_SPACE', `too little free space is left in ${this.#directory}`);
  }
}

export async function readExactly(file: FileHandle, buffer: Buffer, position: number): Promise<void> {
  for (let filled = 0; filled < buffer.length;) {
    const { bytesRead } = await file.read(buffer, filled, buffer.length - filled, position + filled);
    if (bytesRead === 0) throw new Fault('PAYLOAD_CHANGED', 'a file became shorter while it was being read');
    filled += bytesRead;
  }
}
