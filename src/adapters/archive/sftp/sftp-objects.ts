// Stores remote objects as files on an SFTP server. Each file is written to a temporary path, synced if the server
// supports it, and renamed. Transfers keep several packets in flight in constant memory. The server need not support
// links.
import { createHash, randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import type { FileEntryWithStats, Stats } from 'ssh2';
import { Fault } from '../../../core/fault.ts';
import { hasWording } from '../../../core/wording.ts';
import type { FileCache, ListingFreshness } from '../../../ports/file-cache.ts';
import { throwIfCancelled } from '../archive-fault.ts';
import { NO_CACHE } from '../remote/disk-cache.ts';
import {
  MAX_LISTED_KEYS,
  type RemoteObjectInfo,
  type RemoteObjects,
  SMALL_TEMP_FOLDER,
  type Upload,
} from '../remote/remote-objects.ts';
import { DEFAULT_REMOTE_RETRY, type RemoteRetryPolicy, retryTransient, TransientError } from '../remote/retry.ts';
import type { UploadLimit } from '../upload-limit.ts';
import {
  hasSftpStatus,
  MAX_IN_FLIGHT_BYTES,
  PACKET_BYTES,
  SFTP_STATUS,
  type SftpConfig,
  SftpConnection,
  type SftpHandle,
  SftpStatusError,
} from './sftp-connection.ts';
import { listSftpFolder } from './sftp-listing.ts';
import { type SftpFileWriter, SftpUpload } from './sftp-upload.ts';
import { SFTP_WORDINGS } from './sftp-wordings.ts';

const CHUNK_BYTES = 128 * 1024;
const FILE_MODE = 0o600;
const FOLDER_MODE = 0o700;
/** When a write fails without a reason, less free space than this is reported as a full disk. */
const MIN_FREE_BYTES = 4 * 1024 * 1024;
/** The time limit of a whole write allows for a link this slow. A dead link fails much sooner, at a single request. */
const SLOWEST_BYTES_PER_MS = 1;
/** Stops an endless directory listing. A few empty packets are normal, because ssh2 filters out `.` and `..`. */
const MAX_EMPTY_PACKETS = 100;
/** The statuses for a full disk and an exceeded quota, which were added after SFTP version 3. */
const NO_SPACE: ReadonlySet<number> = new Set([14, 15]);

/** For `catch`, where an error response with this status counts as no result. */
const ignoreStatus =
  (status: number) =>
  (error: unknown): null => {
    if (hasSftpStatus(error, status)) return null;
    throw error;
  };
const ignoreMissing = ignoreStatus(SFTP_STATUS.noSuchFile);

export interface SftpObjectsOptions {
  readonly config: SftpConfig;
  readonly cache?: FileCache | undefined;
  readonly retry?: RemoteRetryPolicy;
  /** Lets tests lower the listing limit. */
  readonly maxKeys?: number;
  readonly uploadLimit?: UploadLimit | undefined;
}

export class SftpObjects implements RemoteObjects, SftpFileWriter {
  readonly url: string;
  readonly uploadLimit: UploadLimit | undefined;
  readonly #root: string;
  readonly #connection: SftpConnection;
  readonly #retry: RemoteRetryPolicy;
  readonly #maxKeys: number;
  readonly #folders = new Map<string, Promise<void>>();
  readonly #cache: FileCache;
  /** The server's time at the last write. */
  #serverMs = 0;

  constructor({
    config,
    cache = NO_CACHE,
    retry = DEFAULT_REMOTE_RETRY,
    maxKeys = MAX_LISTED_KEYS,
    uploadLimit,
  }: SftpObjectsOptions) {
    this.uploadLimit = uploadLimit;
    this.#cache = cache;
    this.#root = config.path;
    this.#maxKeys = maxKeys;
    this.#retry = retry;
    this.#connection = new SftpConnection(config, retry.deadlineMs);
    this.url = `sftp://${config.host}:${config.port}/${config.path.replace(/^\//, '')}`;
  }

  async read(key: string, maxBytes: number): Promise<Uint8Array | null> {
    return await this.#withRetry(`cannot read ${key}`, async () => {
      const stream = await this.#open(key, 0, undefined, { maxFileBytes: maxBytes });
      if (stream === null) return null;
      return Buffer.concat(await Array.fromAsync(stream));
    });
  }

  async stream(
    key: string,
    fromByte: number,
    signal: AbortSignal | undefined,
    maxBytes = Number.POSITIVE_INFINITY,
  ): Promise<AsyncIterable<Uint8Array> | null> {
    try {
      return await this.#open(key, fromByte, signal, { maxBytes });
    } catch (error) {
      throw this.#mapError(`cannot read ${key}`, error);
    }
  }

  async getSize(key: string): Promise<number | null> {
    return await this.#withRetry(`cannot look up ${key}`, async () => (await this.#stat(key))?.size ?? null);
  }

  async write(key: string, bytes: Uint8Array): Promise<number> {
    const put = async (): Promise<number> => {
      await this.#put(key, bytes);
      const stats = await this.#stat(key);
      if (stats === null) throw new TransientError('the file disappeared after it was written');
      this.#serverMs = stats.mtime * 1000;
      return this.#serverMs;
    };
    return await this.#withRetry(`cannot write ${key}`, put, bytes.length);
  }

  async create(key: string, bytes: Uint8Array): Promise<boolean> {
    const putIfAbsent = async (): Promise<boolean> => {
      if ((await this.#stat(key)) !== null) return false;
      await this.#put(key, bytes);
      return true;
    };
    return await this.#withRetry(`cannot write ${key}`, putIfAbsent, bytes.length);
  }

  upload(tempKey: string, _target: unknown, signal: AbortSignal | undefined): Upload {
    return new SftpUpload({ writer: this, tempKey, signal });
  }

  async remove(key: string): Promise<boolean> {
    return await this.#withRetry(`cannot remove ${key}`, () => this.#unlink(key));
  }

  async list(folder: string, freshness: ListingFreshness = 'fresh'): Promise<readonly RemoteObjectInfo[]> {
    const readFolder = (path: string): AsyncIterable<FileEntryWithStats> => this.#readFolder(path);
    const source = { url: this.url, maxKeys: this.#maxKeys, cache: this.#cache, serverMs: this.#serverMs, readFolder };
    return await this.#withRetry(`cannot list ${folder}`, () =>
      listSftpFolder(source, folder.replace(/\/$/, ''), freshness),
    );
  }

  /** Does nothing: incomplete uploads are ordinary files here, which garbage collection finds by listing. */
  async abortStaleUploads(): Promise<void> {}

  async freeBytes(): Promise<number | null> {
    return await this.#withRetry('cannot query free space', async () => {
      try {
        // The store may not exist yet, so use its nearest existing parent.
        for (let path = this.#root; ; path = posix.dirname(path))
          try {
            const stats = await this.#connection.request<{ f_frsize: number; f_bsize: number; f_bavail: number }>(
              (sftp, done) => sftp.ext_openssh_statvfs(path, done as never),
            );
            return Number(stats.f_bavail) * Number(stats.f_frsize || stats.f_bsize);
          } catch (error) {
            if (!hasSftpStatus(error, SFTP_STATUS.noSuchFile) || path === posix.dirname(path)) throw error;
          }
      } catch (error) {
        if (error instanceof SftpStatusError) return null;
        throw error;
      }
    });
  }

  async close(): Promise<void> {
    this.#folders.clear();
    await this.#connection.close();
  }

  // --- SftpFileWriter

  async openTempFile(key: string, signal: AbortSignal | undefined): Promise<SftpHandle> {
    await this.#ensureFolder(posix.dirname(this.#resolvePath(key)));
    return await this.#connection.open(this.#resolvePath(key), 'wx', FILE_MODE, signal);
  }

  async writeAt(handle: SftpHandle, bytes: Buffer, offset: number, signal: AbortSignal | undefined): Promise<void> {
    await this.#connection.requestOnHandle<void>(
      handle,
      (sftp, raw, done) => sftp.write(raw, bytes, 0, bytes.length, offset, done),
      signal,
    );
  }

  /** Syncs the file to disk if the server supports fsync, and closes it. */
  async syncAndClose(handle: SftpHandle, signal: AbortSignal | undefined): Promise<void> {
    await this.#connection
      .requestOnHandle<void>(handle, (sftp, raw, done) => sftp.ext_openssh_fsync(raw, done as never), signal)
      .catch(ignoreStatus(SFTP_STATUS.unsupported));
    await this.closeHandle(handle, signal);
  }

  async closeHandle(handle: SftpHandle, signal?: AbortSignal): Promise<void> {
    await this.#connection.requestOnHandle<void>(handle, (sftp, raw, done) => sftp.close(raw, done), signal);
  }

  /** Checks the size of a temporary file and renames it to `key`, replacing any existing file. */
  async renameTempFile(
    tempKey: string,
    key: string,
    sizeBytes: number,
    digest: string,
    signal?: AbortSignal,
  ): Promise<void> {
    const stats = await this.#stat(tempKey);
    if (stats?.size !== sizeBytes)
      throw new Fault(
        'ARCHIVE_FAILED',
        `${this.url}: cannot write ${key}: the server stored ${stats?.size ?? 0} of ${sizeBytes} bytes`,
      );
    const [from, to] = [this.#resolvePath(tempKey), this.#resolvePath(key)];
    await this.#ensureFolder(posix.dirname(to));
    try {
      await this.#connection.request<void>((sftp, done) => sftp.ext_openssh_rename(from, to, done), signal);
      return;
    } catch (error) {
      if (!hasSftpStatus(error, SFTP_STATUS.unsupported)) throw error;
    }
    try {
      await this.#connection.request<void>((sftp, done) => sftp.rename(from, to, done), signal);
      return;
    } catch (error) {
      // Without the OpenSSH extension, a rename fails if the target exists.
      if (!(error instanceof SftpStatusError) || (await this.#stat(key)) === null) throw error;
    }
    if ((await this.#hashFile(key)) === digest) return void (await this.#unlink(tempKey));
    await this.#unlink(key);
    await this.#connection.request<void>((sftp, done) => sftp.rename(from, to, done), signal);
  }

  async removeTempFile(key: string): Promise<void> {
    await this.#unlink(key);
  }

  #resolvePath(key: string): string {
    return posix.join(this.#root, key);
  }

  /** Converts an error response to a Fault. Other errors are returned unchanged. */
  #mapError(summary: string, error: unknown): unknown {
    if (!(error instanceof SftpStatusError)) return error;
    const message = `${this.url}: ${summary}: ${error.message || `status ${error.status}`}`;
    if (NO_SPACE.has(error.status) || hasWording(SFTP_WORDINGS.full, error.message))
      return new Fault('ARCHIVE_NO_SPACE', message, { cause: error });
    if (error.status === SFTP_STATUS.denied) return new Fault('ARCHIVE_DENIED', message, { cause: error });
    return new Fault('ARCHIVE_FAILED', message, { cause: error });
  }

  /** SFTP version 3 has no status for a full disk, so a failed write is followed by a check of the free space. */
  async mapWriteError(summary: string, error: unknown): Promise<unknown> {
    if (hasSftpStatus(error, SFTP_STATUS.failure)) {
      const free = await this.freeBytes().catch(() => null);
      if (free !== null && free < MIN_FREE_BYTES)
        return new Fault('ARCHIVE_NO_SPACE', `${this.url}: ${summary}: no space left on device`, { cause: error });
    }
    return this.#mapError(summary, error);
  }

  // --- internals

  async #withRetry<T>(summary: string, work: () => Promise<T>, bodyBytes = 0): Promise<T> {
    try {
      // Each request has its own deadline. This longer one limits the whole operation.
      const { deadlineMs } = this.#retry;
      const delayMs = bodyBytes === 0 ? 0 : (this.uploadLimit?.getMaxDelayMs(bodyBytes) ?? 0);
      const totalMs = deadlineMs * 10 + delayMs + bodyBytes / SLOWEST_BYTES_PER_MS;
      const policy = { lastTryMs: 2 * deadlineMs, ...this.#retry, deadlineMs: totalMs };
      return await retryTransient(`${this.url}: ${summary}`, policy, undefined, work);
    } catch (error) {
      throw this.#mapError(summary, error);
    }
  }

  async #stat(key: string): Promise<Stats | null> {
    const stats = await this.#connection
      .request<Stats>((sftp, done) => sftp.lstat(this.#resolvePath(key), done as never))
      .catch(ignoreMissing);
    if (stats && !stats.isFile()) throw new Fault('ARCHIVE_DAMAGED', `${this.url}: ${key} is not a regular file`);
    return stats;
  }

  async #unlink(key: string): Promise<boolean> {
    const removal = this.#connection.request<void>((sftp, done) => sftp.unlink(this.#resolvePath(key), done));
    return (await removal.then(() => true, ignoreMissing)) ?? false;
  }

  async #put(key: string, bytes: Uint8Array): Promise<void> {
    const tempKey = `${SMALL_TEMP_FOLDER}${randomBytes(12).toString('hex')}.part`;
    const upload = new SftpUpload({ writer: this, tempKey, signal: undefined });
    try {
      await upload.write(bytes);
      await upload.commit(key);
    } catch (error) {
      await upload.discard().catch(() => {});
      throw error;
    }
  }

  /** Reads a directory one packet at a time, so that the caller can stop at its limit. */
  async *#readFolder(folder: string): AsyncGenerator<FileEntryWithStats> {
    const handle = await this.#connection.openFolder(this.#resolvePath(folder)).catch(ignoreMissing);
    // Directories are created on the first write, so a missing one is empty.
    if (handle === null) return;
    try {
      for (let emptyPackets = 0; ;) {
        const entries = await this.#connection
          .requestOnHandle<readonly FileEntryWithStats[]>(handle, (sftp, raw, done) =>
            sftp.readdir(raw as never, done as never),
          )
          .catch(ignoreStatus(SFTP_STATUS.eof));
        if (entries === null) return;
        if (entries.length === 0 && ++emptyPackets > MAX_EMPTY_PACKETS)
          throw new Fault(
            'ARCHIVE_FAILED',
            `${this.url}: cannot list ${folder}: the server keeps sending empty responses`,
          );
        yield* entries;
      }
    } finally {
      // A failed close must not hide the result. The server closes leftover handles on disconnect.
      await this.closeHandle(handle).catch(() => {});
    }
  }

  #ensureFolder(path: string): Promise<void> {
    let creating = this.#folders.get(path);
    if (creating === undefined) {
      creating = this.#createFolder(path);
      this.#folders.set(path, creating);
      creating.catch(() => this.#folders.delete(path));
    }
    return creating;
  }

  async #createFolder(path: string): Promise<void> {
    const isFolder = async (): Promise<boolean> => {
      const reading = this.#connection.request<Stats>((sftp, done) => sftp.stat(path, done as never));
      return (await reading.catch(ignoreMissing))?.isDirectory() ?? false;
    };
    if (path === '.' || path === '/' || (await isFolder())) return;
    await this.#createFolder(posix.dirname(path));
    try {
      await this.#connection.request<void>((sftp, done) => sftp.mkdir(path, { mode: FOLDER_MODE }, done));
    } catch (error) {
      // Another writer may have created the directory first.
      if (!(error instanceof SftpStatusError) || !(await isFolder())) throw error;
    }
  }

  async #hashFile(key: string): Promise<string | null> {
    const stream = await this.#open(key, 0, undefined, {});
    if (stream === null) return null;
    const hash = createHash('sha256');
    for await (const chunk of stream) hash.update(chunk);
    return hash.digest('hex');
  }

  /** Reads at most `maxBytes`, and throws ARCHIVE_DAMAGED for a file that is larger than `maxFileBytes`. */
  async #open(
    key: string,
    fromByte: number,
    signal: AbortSignal | undefined,
    { maxBytes = Number.POSITIVE_INFINITY, maxFileBytes = Number.POSITIVE_INFINITY },
  ): Promise<AsyncIterable<Uint8Array> | null> {
    const stats = await this.#stat(key);
    if (stats === null) return null;
    if (stats.size > maxFileBytes)
      throw new Fault('ARCHIVE_DAMAGED', `${this.url}: ${key} has ${stats.size} bytes; the limit is ${maxFileBytes}`);
    const endByte = Math.min(stats.size, fromByte + maxBytes);
    const handle = await this.#connection.open(this.#resolvePath(key), 'r', FILE_MODE, signal).catch(ignoreMissing);
    return handle && this.#readRange(key, handle, { fromByte, endByte }, signal);
  }

  /** Closes the handle at the end. */
  async *#readRange(
    key: string,
    handle: SftpHandle,
    { fromByte, endByte }: { readonly fromByte: number; readonly endByte: number },
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array> {
    const controller = new AbortController();
    const pendingReads: Promise<Buffer>[] = [];
    let nextOffset = fromByte;
    const readAhead = (): void => {
      while (nextOffset < endByte && pendingReads.length < MAX_IN_FLIGHT_BYTES / CHUNK_BYTES) {
        const length = Math.min(CHUNK_BYTES, endByte - nextOffset);
        const reading = this.#readAt(handle, nextOffset, length, controller.signal);
        reading.catch(() => {});
        pendingReads.push(reading);
        nextOffset += length;
      }
    };
    try {
      for (readAhead(); pendingReads.length > 0; readAhead()) {
        throwIfCancelled(signal);
        yield await (pendingReads.shift() as Promise<Buffer>);
      }
    } catch (error) {
      throw this.#mapError(`cannot read ${key}`, error);
    } finally {
      controller.abort();
      // A failed close does not matter, because the data is verified by its digest.
      await this.closeHandle(handle).catch(() => {});
    }
  }

  /** Reads a byte range, requesting all of its packets in parallel. */
  async #readAt(handle: SftpHandle, from: number, length: number, signal: AbortSignal): Promise<Buffer> {
    const buffer = Buffer.allocUnsafe(length);
    const readPacket = async (offset: number, end: number): Promise<void> => {
      while (offset < end) {
        throwIfCancelled(signal);
        const target = Buffer.allocUnsafe(end - offset);
        const count = await this.#connection.requestOnHandle<number>(handle, (sftp, raw, done) =>
          sftp.read(raw, target, 0, target.length, from + offset, done as never),
        );
        if (!(count > 0))
          throw new Fault('ARCHIVE_DAMAGED', `${this.url}: a file was truncated while it was being read`);
        target.copy(buffer, offset, 0, count);
        offset += count;
      }
    };
    const packets: Promise<void>[] = [];
    for (let offset = 0; offset < length; offset += PACKET_BYTES)
      packets.push(readPacket(offset, Math.min(length, offset + PACKET_BYTES)));
    await Promise.all(packets);
    return buffer;
  }
}
