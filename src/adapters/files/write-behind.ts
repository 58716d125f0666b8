// Sends a large file to its disk while it is being written. The kernel would let gigabytes wait in memory, and Docker
// flushes the whole file system whenever a container ends. Every stop, heal and rollback on the host would then wait for
// that backlog.
import type { FileHandle } from 'node:fs/promises';

const FLUSH_AFTER_BYTES = 8 * 1024 * 1024;

export class WriteBehind {
  readonly #file: Pick<FileHandle, 'datasync'>;
  #waitingBytes = 0;
  #flushing: Promise<void> = Promise.resolve();

  constructor(file: Pick<FileHandle, 'datasync'>) {
    this.#file = file;
  }

  /** Call this after each write. It waits only if the disk has fallen behind. */
  async add(writtenBytes: number): Promise<void> {
    this.#waitingBytes += writtenBytes;
    if (this.#waitingBytes < FLUSH_AFTER_BYTES) return;
    this.#waitingBytes = 0;
    await this.#flushing;
    this.#flushing = this.#file.datasync();
    // A failed flush is thrown when `add` or `finish` next awaits it.
    this.#flushing.catch(() => {});
  }

  /** Call this before trusting the file. The kernel reports a failed write only once, so a later sync would miss it. */
  finish(): Promise<void> {
    return this.#flushing;
  }
}
