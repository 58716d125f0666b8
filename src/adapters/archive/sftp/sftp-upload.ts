// Streams a file to a temporary path on an SFTP server, with several packets in flight, and then renames it.
import { createHash } from 'node:crypto';
import type { Upload } from '../remote/remote-objects.ts';
import type { UploadLimit } from '../upload-limit.ts';
import { MAX_IN_FLIGHT_BYTES, PACKET_BYTES, type SftpHandle } from './sftp-connection.ts';

/** The file operations that an upload needs. They throw TransientError, SftpStatusError or a Fault. */
export interface SftpFileWriter {
  readonly uploadLimit?: UploadLimit | undefined;
  openTempFile(key: string, signal: AbortSignal | undefined): Promise<SftpHandle>;
  writeAt(handle: SftpHandle, bytes: Buffer, offset: number, signal: AbortSignal | undefined): Promise<void>;
  syncAndClose(handle: SftpHandle, signal: AbortSignal | undefined): Promise<void>;
  closeHandle(handle: SftpHandle): Promise<void>;
  renameTempFile(tempKey: string, key: string, sizeBytes: number, digest: string, signal?: AbortSignal): Promise<void>;
  removeTempFile(key: string): Promise<void>;
  mapWriteError(summary: string, error: unknown): Promise<unknown>;
}

interface SftpUploadInput {
  readonly writer: SftpFileWriter;
  readonly tempKey: string;
  readonly signal: AbortSignal | undefined;
}

export class SftpUpload implements Upload {
  readonly #input: SftpUploadInput;
  readonly #hash = createHash('sha256');
  readonly #inFlight = new Set<Promise<void>>();
  #handle: SftpHandle | null = null;
  #hasTempFile = false;
  #sentBytes = 0;
  #inFlightBytes = 0;
  #failure: { readonly error: unknown } | null = null;

  constructor(input: SftpUploadInput) {
    this.#input = input;
  }

  async write(chunk: Uint8Array): Promise<void> {
    await this.#mapErrors(async () => {
      const handle = await this.#open();
      this.#hash.update(chunk);
      for (let offset = 0; offset < chunk.length; offset += PACKET_BYTES) {
        // Copy the bytes, because the caller may reuse its buffer.
        const bytes = Buffer.from(chunk.subarray(offset, offset + PACKET_BYTES));
        await this.#input.writer.uploadLimit?.admit(bytes.length);
        while (this.#inFlightBytes + bytes.length > MAX_IN_FLIGHT_BYTES) await Promise.race(this.#inFlight);
        this.#throwIfFailed();
        this.#send(handle, bytes);
      }
    });
  }

  async commit(key: string): Promise<void> {
    const { writer, tempKey, signal } = this.#input;
    await this.#mapErrors(async () => {
      const handle = await this.#open();
      await Promise.all(this.#inFlight);
      this.#throwIfFailed();
      await writer.syncAndClose(handle, signal);
      this.#handle = null;
      await writer.renameTempFile(tempKey, key, this.#sentBytes, this.#hash.digest('hex'), signal);
      this.#hasTempFile = false;
    });
  }

  async discard(): Promise<void> {
    const { writer, tempKey } = this.#input;
    if (this.#handle !== null) await writer.closeHandle(this.#handle).catch(() => {});
    this.#handle = null;
    if (this.#hasTempFile) await writer.removeTempFile(tempKey);
  }

  async #open(): Promise<SftpHandle> {
    if (this.#handle === null) {
      this.#hasTempFile = true;
      this.#handle = await this.#input.writer.openTempFile(this.#input.tempKey, this.#input.signal);
    }
    return this.#handle;
  }

  #send(handle: SftpHandle, bytes: Buffer): void {
    const sending = this.#input.writer
      .writeAt(handle, bytes, this.#sentBytes, this.#input.signal)
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => {
        this.#inFlightBytes -= bytes.length;
        this.#inFlight.delete(sending);
      });
    this.#sentBytes += bytes.length;
    this.#inFlightBytes += bytes.length;
    this.#inFlight.add(sending);
  }

  #throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }

  async #mapErrors(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      throw await this.#input.writer.mapWriteError('cannot upload a file', error);
    }
  }
}
