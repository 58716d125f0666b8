// Hashes the inode metadata of a folder, which shows without reading a file that nothing was written. GNU find walks
// the folder, on this host or in a helper container, and its output is hashed as it arrives, so memory use is constant.

import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { type DataFiles, findLoggedPath, MAX_DATA_PATHS, mayHoldData } from '../../../core/archive/exit-writes.ts';
import { Fault } from '../../../core/fault.ts';
import type { PayloadFingerprint } from '../../../ports/payloads.ts';
import { cleanEnvironment, type Programs } from '../../process/run.ts';
import { pruneMatches } from '../matching-paths.ts';
import { streamWithStallTimeout, waitForKilledProcess } from '../stall-timeout.ts';
import { buildTarCreateArguments, TAR_ENVIRONMENT } from '../tar-command.ts';
import { ENTRY_OVERHEAD_BYTES } from './scan-tree.ts';
import { RELIABLE_FILE_SYSTEMS } from './stage-folder.ts';
import type { StagedTarOptions } from './staged-tar.ts';
import { awaitWriteBarrier, QUIET_MS } from './write-barrier.ts';

/**
 * The boot ID is part of the fingerprint, so that a reboot invalidates it. After a power cut a file may have its new
 * content but its old ctime, and a disk can be edited while the host is off.
 */
const BOOT_ID = '/proc/sys/kernel/random/boot_id';
/** The number of blocks comes first because it is not hashed: it changes when the kernel writes a file back. */
const ENTRY_FORMAT = '%b %y %D %s %C@ %i,%T@,%m,%n %P\\0';
const ENTRY = /^(\d+) ((.) (\d+) (\d+) (-?[\d.]+) \S+ (.*))$/s;
/** A container can nest folders without end, and the path of an entry is held in memory. */
const MAX_ENTRY_LENGTH = 64 * 1024;
const MAX_CHANGED_PATHS = 10;
const MAX_SHOWN_PATH_LENGTH = 200;
/** SQLite extends its `-shm` file in steps of this size. */
const SQLITE_INDEX_BYTES = 32 * 1024;
/**
 * The most SQLite databases that are tracked. For any further one, a reader's write to its `-shm` file counts as a
 * change.
 */
const MAX_SQLITE_FILES = 10_000;
/** The limits for the SQLite files whose content a stop compares. They are read while their service is down. */
const [MAX_COMPARED_FILES, MAX_COMPARED_BYTES] = [100, 1024 ** 3];
const MAX_SIZED_FILES = 100_000;

type Command = readonly [string, ...string[]];

export interface FingerprintOptions extends StagedTarOptions {
  /** Limits the scan to this entry of the folder. */
  readonly file?: string | undefined;
  /** Runs a command in a helper container, where the scanned folder is at `root`. Absent for a folder on this host. */
  readonly streamInHelper?: ((command: Command, signal: AbortSignal) => AsyncIterable<Buffer>) | undefined;
  /** An earlier fingerprint. The result names what has changed since. */
  readonly since?: PayloadFingerprint | undefined;
  readonly soughtNames?: readonly string[] | undefined;
  readonly isBestEffort?: boolean | undefined;
}

/**
 * Computes the folder's fingerprint. Returns null if timestamps cannot be trusted to reveal a change in this folder,
 * and throws if it cannot be scanned. Data of less than `minReusableBytes` is read again by every backup.
 */
export async function fingerprintFolder(
  options: FingerprintOptions,
  minReusableBytes: number,
  signal: AbortSignal,
): Promise<PayloadFingerprint | null> {
  const { programs, root, exclude, file, streamInHelper, since } = options;
  const command = buildFindCommand(file === undefined ? root : `${root}/${file}`, exclude);
  const output = streamInHelper?.(command, signal) ?? streamOnHost(programs, command, signal);
  const scan = new FolderScan(since?.newestChangeMs ?? Number.POSITIVE_INFINITY, options.soughtNames ?? [], file);
  scan.isBestEffort = options.isBestEffort ?? false;
  const activity = `checking ${options.displayName}`;
  for await (const chunk of streamWithStallTimeout(output, options.stallMs, activity, options.onStall))
    if (!scan.write(chunk)) return null;
  // The digest also covers the boot ID, the user and tar's arguments. The user decides which extended attributes tar
  // can see, and the arguments include the path and the excludes.
  const context = [await readFile(BOOT_ID, 'utf8'), process.getuid?.(), buildTarCreateArguments(root, exclude)];
  const digest = scan.end(JSON.stringify(context));
  const { tarBytes, entryCount, newestChangeMs, newestSeenAtMs } = scan;

  async function passBarrier(): Promise<void> {
    if (!streamInHelper) return awaitWriteBarrier(options, newestChangeMs, signal);
    // Another node has its own clock, so the wait counts from the moment at which the scan met the newest change.
    await sleep(Math.max(0, newestSeenAtMs + QUIET_MS - performance.now()), null, { signal });
    const syncing = streamInHelper(['sync', '-f', root], signal);
    for await (const _ of streamWithStallTimeout(syncing, options.stallMs, activity, options.onStall));
  }
  return {
    digest,
    sizeBytes: tarBytes,
    entryCount,
    newestChangeMs,
    changedPaths: scan.listChangedPaths(),
    dataFiles: scan.describeDataFiles(),
    absentNames: scan.absentNames,
    // A later backup may rely on the fingerprint only for a folder on this host, since a reboot of another node would
    // go unnoticed. No ctime may lie in the future either: after the clock was set back, a later write could get the
    // ctime that its file already has.
    isReusable: !streamInHelper && tarBytes >= minReusableBytes && newestChangeMs < Date.now() + 1,
    awaitBarrier: () =>
      passBarrier().then(
        () => true,
        () => false,
      ),
  };
}

/**
 * Builds the `find` command that scans a folder. It prints the magic number of the file system, and then the entries.
 * Each of them ends with a zero byte.
 */
function buildFindCommand(start: string, exclude: readonly string[]): Command {
  const isStart = ['-path', start.replace(/[*?[\\]/g, '\\$&')];
  return [
    'find',
    ...[start, '-xdev', '-ignore_readdir_race'],
    ...['(', ...isStart, '-exec', 'stat', '--file-system', '--printf=%t\\0', '{}', ';', '-o', '-true', ')'],
    ...['(', ...pruneMatches(start, exclude), '-printf', ENTRY_FORMAT, ')'],
  ];
}

async function* streamOnHost(
  programs: Programs,
  [program, ...args]: Command,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const child = await programs.spawnStream({ program, args, cwd: '/', env: cleanEnvironment(TAR_ENVIRONMENT), signal });
  let exitCode: number | undefined;
  try {
    child.stdin.end();
    yield* child.stdout as AsyncIterable<Buffer>;
    ({ exitCode } = await child.exited);
    if (exitCode !== 0) throw new Fault('PAYLOAD_FAILED', `${program} failed: ${child.stderr()}`);
  } finally {
    if (exitCode === undefined) await waitForKilledProcess(child.kill());
  }
}

interface Entry {
  /** The entry's path and all the inode fields that a change to the entry would alter. */
  readonly version: string;
  readonly path: string;
  readonly isDirectory: boolean;
  readonly changedAtMs: number;
}

/** Takes the output of `find`. In its strings each character is one byte, because names need not be UTF-8. */
class FolderScan {
  /** Whether to go on although timestamps prove nothing about the folder. */
  isBestEffort = false;
  tarBytes = 0;
  entryCount = 0;
  newestChangeMs = 0;
  /** When the entry with the newest ctime was seen, on this process's monotonic clock. */
  newestSeenAtMs = 0;
  absentNames: readonly string[];
  #absentPattern: RegExp;
  readonly #sinceMs: number;
  readonly #rootName: string;
  readonly #hash = createHash('sha256');
  /** The versions that wait to be hashed together, which is much quicker than one call for each entry. */
  #unhashed = '';
  readonly #dataHash = createHash('sha256');
  #unhashedData = '';
  #hasContent = false;
  readonly #changedData: string[] = [];
  readonly #logged = new Set<string>();
  /** The sizes of the files that count against `MAX_COMPARED_BYTES`. */
  readonly #largeFiles = new Map<string, number>();
  #oldestDataMs = Number.POSITIVE_INFINITY;
  #rest = '';
  #hasFileSystem = false;
  #device: string | undefined;
  readonly #changedFiles: string[] = [];
  readonly #changedFolders: string[] = [];
  /** The `-shm` and `-wal` files, by the path of the SQLite database that they would belong to. */
  readonly #sqliteIndexes = new Map<string, Entry>();
  readonly #sqliteLogs = new Set<string>();

  constructor(sinceMs: number, soughtNames: readonly string[], rootName = '.') {
    this.absentNames = soughtNames;
    this.#absentPattern = toNamePattern(soughtNames);
    this.#sinceMs = sinceMs;
    this.#rootName = Buffer.from(rootName).toString('latin1');
  }

  /** Returns false once it is clear that timestamps prove nothing about this folder. */
  write(chunk: Buffer): boolean {
    const lines = (this.#rest + chunk.toString('latin1')).split('\0');
    this.#rest = lines.pop()!;
    if (this.#rest.length > MAX_ENTRY_LENGTH) return false;
    if (!this.#hasFileSystem && lines.length > 0) {
      if (!RELIABLE_FILE_SYSTEMS.has(Number(`0x${lines.shift()}`)) && !this.isBestEffort) return false;
      this.#hasFileSystem = true;
    }
    const isReliable = lines.every((line) => this.#parse(line));
    this.#flush();
    return isReliable;
  }

  /** Returns the digest. */
  end(context: string): string {
    if (this.#rest !== '' || this.entryCount === 0) throw new Fault('PAYLOAD_FAILED', 'the scan is incomplete');
    // A `-shm` file counts only if it has no `-wal` file beside it. Even SQLite's readers write to the `-shm` file, and
    // whoever opens the database first rebuilds it from the `-wal` file.
    for (const [database, entry] of this.#sqliteIndexes) if (!this.#sqliteLogs.has(database)) this.#add(entry);
    this.#flush();
    return this.#hash.update(context).digest('hex');
  }

  /** A folder changes with each file that is created in it, so folders are named only if a deletion is all that happened. */
  listChangedPaths(): readonly string[] {
    return (this.#changedFiles.length > 0 ? this.#changedFiles : this.#changedFolders)
      .map((path) => Buffer.from(path.slice(-MAX_SHOWN_PATH_LENGTH) || this.#rootName, 'latin1').toString())
      .sort();
  }

  describeDataFiles(): DataFiles {
    const decode = (path: string): string => Buffer.from(path, 'latin1').toString();
    return {
      digest: this.#dataHash.digest('hex'),
      hasContent: this.#hasContent,
      changed: this.#changedData.map(decode).sort(),
      logged: [...this.#logged].map(decode),
      databases: this.#listComparedDatabases().map(decode),
      oldestChangeMs: this.#oldestDataMs,
    };
  }

  #listComparedDatabases(): readonly string[] {
    const measure = (path: string): number =>
      (this.#largeFiles.get(path) ?? 0) + (this.#largeFiles.get(`${path}-wal`) ?? 0);
    const paths = [...this.#logged.intersection(this.#sqliteLogs)].sort((a, b) => measure(a) - measure(b));
    let totalBytes = 0;
    return paths.slice(0, MAX_COMPARED_FILES).filter((path) => {
      totalBytes += measure(path);
      return totalBytes <= MAX_COMPARED_BYTES;
    });
  }

  #flush(): void {
    this.#dataHash.update(this.#unhashedData, 'latin1');
    this.#unhashedData = '';
    this.#hash.update(this.#unhashed, 'latin1');
    this.#unhashed = '';
  }

  #parse(line: string): boolean {
    const [, blocks, version, type, device, size, ctime, path = ''] = ENTRY.exec(line) ?? [];
    this.#device ??= device;
    if (version === undefined || (device !== this.#device && !this.isBestEffort)) return false;
    const entry = { version, path, isDirectory: type === 'd', changedAtMs: Number(ctime) * 1000 };
    this.entryCount++;
    if (type === 'f') this.#noteFile(entry, Number(size));
    this.#noteName(path.slice(path.lastIndexOf('/') + 1));
    this.tarBytes += ENTRY_OVERHEAD_BYTES + (type === 'f' ? Math.min(Number(size), Number(blocks) * 512) : 0);
    if (type === 'f' && path.endsWith('-wal') && this.#sqliteLogs.size < MAX_SQLITE_FILES)
      this.#sqliteLogs.add(detach(path.slice(0, -4)));
    const mayBeIndex = type === 'f' && path.endsWith('-shm') && Number(size) % SQLITE_INDEX_BYTES === 0;
    if (mayBeIndex && this.#sqliteIndexes.size < MAX_SQLITE_FILES)
      this.#sqliteIndexes.set(detach(path.slice(0, -4)), { ...entry, version: detach(version), path: detach(path) });
    else this.#add(entry);
    return true;
  }

  #noteFile({ version, path, changedAtMs }: Entry, sizeBytes: number): void {
    const logged = findLoggedPath(path, sizeBytes);
    if (logged !== null && this.#logged.size < MAX_DATA_PATHS) this.#logged.add(detach(logged));
    const name = path || this.#rootName;
    if (!mayHoldData(name, sizeBytes)) return;
    this.#unhashedData += `${version}\0`;
    this.#hasContent ||= sizeBytes > 0;
    this.#oldestDataMs = Math.min(this.#oldestDataMs, changedAtMs);
    if (sizeBytes > MAX_COMPARED_BYTES / MAX_COMPARED_FILES && this.#largeFiles.size < MAX_SIZED_FILES)
      this.#largeFiles.set(detach(path), sizeBytes);
    if (changedAtMs > this.#sinceMs && this.#changedData.length < MAX_DATA_PATHS) this.#changedData.push(detach(name));
  }

  #noteName(name: string): void {
    if (!this.#absentPattern.test(name)) return;
    this.absentNames = this.absentNames.filter((glob) => !toNamePattern([glob]).test(name));
    this.#absentPattern = toNamePattern(this.absentNames);
  }

  #add({ version, path, isDirectory, changedAtMs }: Entry): void {
    this.#unhashed += `${version}\0`;
    if (changedAtMs > this.newestChangeMs) {
      this.newestChangeMs = changedAtMs;
      this.newestSeenAtMs = performance.now();
    }
    const changed = isDirectory ? this.#changedFolders : this.#changedFiles;
    if (changedAtMs > this.#sinceMs && changed.length < MAX_CHANGED_PATHS) changed.push(path);
  }
}

function toNamePattern(globs: readonly string[]): RegExp {
  const patterns = globs.map((glob) => glob.replace(/[\\^$.+?(){}|]/g, '\\$&').replaceAll('*', '.*'));
  return new RegExp(`^(?:${patterns.join('|')})$`, 's');
}

/** Copies a substring. V8 would otherwise keep the whole chunk of output that it was cut from in memory. */
const detach = (text: string): string => Buffer.from(text, 'latin1').toString('latin1');
