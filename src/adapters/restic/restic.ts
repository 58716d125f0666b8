// Runs restic commands with a clean environment and a deadline that kills the process group. Only exit code 0 is
// success, and restic's own statistics are not relied on. restic reads the password file itself, so the password never
// enters this process.
import { STREAM_FILE } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import { cleanEnvironment, type Programs, type StreamedChild, waitForDrain } from '../process/run.ts';
import {
  classifyFailure,
  EXIT_LOCKED,
  EXIT_NO_REPOSITORY,
  EXIT_WRONG_PASSWORD,
  extractLastErrors,
  findNoSpaceFault,
  getField,
  mapProcessError,
  readOutput,
  resticCancelledFault,
} from './output.ts';
import { findVersionProblem, identifyRestic } from './version.ts';

/** Every snapshot that Windlass makes has this tag. */
export const OWN_TAG = 'windlass';
const CALL_TIMEOUT_MS = 120_000;
const STALL_TIMEOUT_MS = 300_000;
const STDERR_POLL_MS = 500;
/** Pruning can take hours, because it reads and rewrites stored data. */
const PRUNE_TIMEOUT_MS = 6 * 3600_000;
/**
 * The time limit for `restic copy` and `restic check`. A first copy sends the whole payload, perhaps over a slow
 * uplink. restic itself gives up on a stuck request.
 */
const COPY_TIMEOUT_MS = 7 * 86_400_000;
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;
const MAX_SMALL_OUTPUT_BYTES = 1024 * 1024;
const MAX_LOCKS = 50;
const SNAPSHOTS_PER_CALL = 1000;
const ID = /^[0-9a-f]{64}$/;

export interface ResticOptions {
  readonly programs: Programs;
  /** Defaults to `restic` in PATH. */
  readonly program?: string;
  /** The value for RESTIC_REPOSITORY. */
  readonly repository: string;
  /** Null for a repository without a password. */
  readonly passwordFile: string | null;
  /** With null, restic reads every file from the repository. */
  readonly cacheDirectory: string | null;
  /**
   * Returns the storage backend's variables. It is called for each command, so that rotated credentials take effect.
   */
  readonly environment?: () => Promise<Readonly<Record<string, string>>>;
  /** The timeout for commands that stream no data. Defaults to 2 minutes. */
  readonly callMs?: number;
  /** How long restic may stall a transfer. Defaults to 5 minutes. */
  readonly stallMs?: number;
}

/** A repository to copy from. */
export interface ResticSource {
  readonly repository: string;
  readonly passwordFile: string | null;
  readonly environment?: Readonly<Record<string, string>>;
}

export interface ResticSnapshot {
  readonly id: string;
  /** The ID of the snapshot that this one is a copy of, or else its own. */
  readonly original: string;
  readonly tree: string;
  readonly tags: readonly string[];
}

export interface RepositoryLock {
  readonly hostname: string;
  readonly pid: number;
  readonly isExclusive: boolean;
  /** When the lock was last renewed, which a running restic does every few minutes. */
  readonly atMs: number;
}

interface CommandResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * The identity of the restic that has last passed the version check. It cannot be stale, because each check finds the
 * program again, and any change to its file gives another identity.
 */
const fitPrograms = new WeakMap<Programs['run'], string>();

export class Restic {
  readonly #options: ResticOptions;

  constructor(options: ResticOptions) {
    this.#options = options;
  }

  withoutCache(): Restic {
    return new Restic({ ...this.#options, cacheDirectory: null });
  }

  /** Throws RESTIC_UNFIT if restic is missing or too old. */
  async checkVersion(signal: AbortSignal | undefined): Promise<void> {
    const { programs, program = 'restic' } = this.#options;
    const identity = await identifyRestic(program);
    if (identity !== null && fitPrograms.get(programs.run) === identity) return;
    const { exitCode, stdout } = await this.#run(['version'], signal, { maxBytes: MAX_SMALL_OUTPUT_BYTES });
    const problem = findVersionProblem(exitCode, stdout);
    if (problem) throw problem;
    if (identity !== null) fitPrograms.set(programs.run, identity);
  }

  /** Returns the ID as 64 hex digits, or null if the repository does not exist. */
  async readRepositoryId(signal: AbortSignal | undefined): Promise<string | null> {
    const result = await this.#run(['cat', 'config', '--no-lock'], signal, { maxBytes: MAX_SMALL_OUTPUT_BYTES });
    if (result.exitCode === EXIT_NO_REPOSITORY) return null;
    const id = getField(this.#parseResult(result, 'cannot open the restic repository'), 'id');
    if (typeof id !== 'string' || !ID.test(id))
      throw this.#unexpectedOutputFault('the repository configuration has no ID');
    return id;
  }

  /** Returns the JSON that a key file holds. It decrypts this repository, but reveals nothing about the password. */
  async readMasterKey(): Promise<Buffer> {
    const result = await this.#run(['cat', 'masterkey', '--no-lock'], undefined, { maxBytes: MAX_SMALL_OUTPUT_BYTES });
    return Buffer.from(JSON.stringify(this.#parseResult(result, 'cannot open the restic repository')));
  }

  /**
   * Creates the repository. With `model`, it splits files into the same chunks as that repository, so that copied
   * snapshots and new backups share their data.
   */
  async init(signal: AbortSignal, model?: ResticSource): Promise<void> {
    const { flags = [], environment = {} } = model ? describeSource(model) : {};
    const args = ['init', ...(model ? ['--copy-chunker-params', '--no-lock'] : []), ...flags];
    this.#assertSuccess(await this.#run(args, signal, { environment }), 'cannot initialise the restic repository');
  }

  async listLocks(signal: AbortSignal): Promise<readonly RepositoryLock[]> {
    const summary = 'cannot read the locks of the restic repository';
    const listed = await this.#run(['list', 'locks', '--no-lock'], signal, { maxBytes: MAX_SMALL_OUTPUT_BYTES });
    this.#assertSuccess(listed, summary);
    const locks: RepositoryLock[] = [];
    for (const id of listed.stdout
      .split('\n')
      .filter((line) => ID.test(line))
      .slice(0, MAX_LOCKS)) {
      const result = await this.#run(['cat', 'lock', '--no-lock', id], signal, { maxBytes: MAX_SMALL_OUTPUT_BYTES });
      // The lock was released after it was listed.
      if (result.exitCode !== 0) continue;
      const lock = this.#parseResult(result, summary);
      const [hostname, pid] = [getField(lock, 'hostname'), getField(lock, 'pid')];
      const [time, isExclusive] = [getField(lock, 'time'), getField(lock, 'exclusive')];
      locks.push({
        hostname: typeof hostname === 'string' ? hostname : '',
        pid: typeof pid === 'number' ? pid : 0,
        // If the field is missing, assume that the lock conflicts.
        isExclusive: isExclusive !== false,
        atMs: typeof time === 'string' ? Date.parse(time) || 0 : 0,
      });
    }
    return locks;
  }

  /** Runs a command that takes a restic lock. If that fails, it removes the locks of dead processes and tries again. */
  async runLocking(command: () => Promise<void>, signal: AbortSignal): Promise<void> {
    try {
      await command();
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'REPOSITORY_LOCKED')) throw error;
      await this.unlock(signal);
      await command();
    }
  }

  /** Removes only the locks that restic considers stale. It never passes `--remove-all`. */
  async unlock(signal: AbortSignal): Promise<void> {
    this.#assertSuccess(await this.#run(['unlock'], signal), 'cannot remove stale restic locks');
  }

  /**
   * Returns null if the snapshot does not exist. It bypasses restic's cache, which still serves snapshots that another
   * client has removed.
   */
  async findSnapshot(id: string, signal: AbortSignal | undefined): Promise<ResticSnapshot | null> {
    const result = await this.#run(['cat', 'snapshot', '--no-lock', '--no-cache', requireSnapshotId(id)], signal);
    if (result.exitCode === 0) return this.#parseSnapshot(id, this.#parseJson(result.stdout));
    // Error messages differ between backends, so only a listing distinguishes a missing snapshot from an unreadable
    // one.
    const listed = await this.#run(['list', 'snapshots', '--no-lock'], signal);
    this.#assertSuccess(listed, 'cannot list restic snapshots');
    if (!listed.stdout.split('\n').includes(id)) return null;
    this.#assertSuccess(result, `cannot read restic snapshot ${id}`);
    return null;
  }

  /** Lists the snapshots that any Windlass controller created. */
  async listSnapshots(signal: AbortSignal | undefined): Promise<readonly ResticSnapshot[]> {
    const result = await this.#run(['snapshots', '--json', '--no-lock', '--tag', OWN_TAG], signal);
    const list = this.#parseResult(result, 'cannot list restic snapshots');
    if (!Array.isArray(list)) throw this.#unexpectedOutputFault('the snapshot list is not an array');
    return list.map((snapshot: unknown) => this.#parseSnapshot(getField(snapshot, 'id'), snapshot));
  }

  /** Returns the size in bytes of a snapshot's payload file. */
  async getPayloadSize(id: string, signal: AbortSignal): Promise<number> {
    const result = await this.#run(['ls', '--json', '--no-lock', requireSnapshotId(id)], signal);
    this.#assertSuccess(result, `cannot list the files of restic snapshot ${id}`);
    const lines = this.#parseJsonLines(result.stdout);
    const nodes = lines.filter((message) => getField(message, 'message_type') === 'node');
    const sizeBytes = getField(nodes[0], 'size');
    if (nodes.length !== 1 || getField(nodes[0], 'path') !== `/${STREAM_FILE}` || typeof sizeBytes !== 'number')
      throw this.#unexpectedOutputFault(`snapshot ${id} does not consist of a single ${STREAM_FILE}`);
    return sizeBytes;
  }

  /** Returns the ID of the new snapshot. If the source fails, restic is killed and the source's error is rethrown. */
  async backup(
    source: AsyncIterable<Uint8Array>,
    options: {
      readonly tags: readonly string[];
      readonly signal: AbortSignal;
    },
  ): Promise<string> {
    const { signal } = options;
    const tags = [OWN_TAG, ...options.tags].join(',');
    const child = await this.#spawn(
      ['backup', '--stdin', '--stdin-filename', STREAM_FILE, '--host', OWN_TAG, '--tag', tags, '--json', '--quiet'],
      signal,
    );
    const output = readOutput(child.stdout, MAX_SMALL_OUTPUT_BYTES);
    let hasExited = false;
    try {
      for await (const chunk of source) {
        if (child.stdin.destroyed) break;
        if (!child.stdin.write(chunk))
          await this.#withStallTimeout(child, waitForDrain(child.stdin), 'accepted no data');
      }
      if (signal.aborted) throw resticCancelledFault(signal);
      child.stdin.end();
      const { exitCode } = await this.#withStallTimeout(child, child.exited, 'did not exit');
      hasExited = true;
      if (signal.aborted) throw resticCancelledFault(signal);
      const result = { exitCode, stdout: await output, stderr: child.stderr() };
      this.#assertSuccess(result, 'cannot store the payload in restic');
      const summary = this.#parseJsonLines(result.stdout).find(
        (message) => getField(message, 'message_type') === 'summary',
      );
      const id = getField(summary, 'snapshot_id');
      if (typeof id !== 'string' || !ID.test(id))
        throw this.#unexpectedOutputFault('the backup summary has no snapshot ID');
      return id;
    } finally {
      // Kill restic while its stdin is still open, so that it cannot save partial data as a complete snapshot.
      if (!hasExited) await child.kill();
    }
  }

  /** Streams a file, or a folder as a tar. By default that is the payload file, whose digest the caller must verify. */
  dump(snapshot: string, signal: AbortSignal | undefined, path = `/${STREAM_FILE}`): AsyncGenerator<Buffer> {
    return this.#stream(['dump', '--no-lock', requireSnapshotId(snapshot), path], snapshot, signal);
  }

  /** Streams all files as a zip archive, which is slower than a tar but leaves out the extended attributes. */
  dumpAsZip(snapshot: string, signal: AbortSignal): AsyncGenerator<Buffer> {
    return this.#stream(['dump', '--no-lock', '--archive=zip', requireSnapshotId(snapshot), '/'], snapshot, signal);
  }

  /** Streams the entries at and below an absolute path as JSON. Unlike `restic ls`, it has the targets of symlinks. */
  find(snapshot: string, path: string, signal: AbortSignal): AsyncGenerator<Buffer> {
    const pattern = path.replace(/[\\*?[]/g, '\\$&');
    const args = ['find', '--json', '--no-lock', '--snapshot', requireSnapshotId(snapshot), pattern];
    return this.#stream(args, snapshot, signal);
  }

  /** Streams the JSON that lists one folder, given by its absolute path. */
  catTree(snapshot: string, folder: string, signal: AbortSignal): AsyncGenerator<Buffer> {
    return this.#stream(['cat', 'tree', '--no-lock', `${requireSnapshotId(snapshot)}:${folder}`], snapshot, signal);
  }

  /** Checks the structure of the whole repository, and reads one of `parts` groups of its packs, counted from 1. */
  async check(part: number, parts: number, signal: AbortSignal): Promise<boolean> {
    const args = ['check', '--quiet', '--no-lock', `--read-data-subset=${part}/${parts}`];
    return (await this.#run(args, signal, { deadlineMs: COPY_TIMEOUT_MS })).exitCode === 0;
  }

  async *#stream(args: readonly string[], snapshot: string, signal: AbortSignal | undefined): AsyncGenerator<Buffer> {
    const child = await this.#spawn(args, signal);
    let hasExited = false;
    try {
      child.stdin.end();
      const chunks = child.stdout[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
      for (;;) {
        const step = await this.#withStallTimeout(child, chunks.next(), 'sent no data');
        if (step.done) break;
        yield step.value;
      }
      const { exitCode } = await this.#withStallTimeout(child, child.exited, 'did not exit');
      hasExited = true;
      if (signal?.aborted) throw resticCancelledFault(signal);
      // A backend that vanishes during the read gives the same messages as lost data. So the repository must still open
      // before the error can count as damage.
      if (exitCode !== 0)
        this.#assertSuccess(
          await this.#run(['cat', 'config', '--no-lock'], signal),
          'cannot open the restic repository',
        );
      this.#assertSuccess({ exitCode, stdout: '', stderr: child.stderr() }, `cannot read restic snapshot ${snapshot}`);
    } finally {
      if (!hasExited) await child.kill();
    }
  }

  /** Copies the snapshots that this repository lacks. restic skips one that the source lacks, and still succeeds. */
  async copyFrom(source: ResticSource, snapshots: readonly string[], signal: AbortSignal): Promise<void> {
    // Without IDs, restic would copy every snapshot.
    if (snapshots.length === 0) return;
    const { flags, environment } = describeSource(source);
    // `--no-lock` applies to the source only, so that a long copy does not block its prune. Each connection to the
    // destination holds a pack in memory.
    const args = ['copy', '--quiet', '--no-lock', '-o', 'rest.connections=2', ...snapshots.map(requireSnapshotId)];
    const result = await this.#run([...args, ...flags], signal, { deadlineMs: COPY_TIMEOUT_MS, environment });
    this.#assertSuccess(result, 'cannot copy restic snapshots');
  }

  /** Makes the index match the packs that exist. */
  async repairIndex(signal: AbortSignal): Promise<void> {
    const result = await this.#run(['repair', 'index', '--quiet'], signal, { deadlineMs: PRUNE_TIMEOUT_MS });
    this.#assertSuccess(result, 'cannot repair the restic index');
  }

  /** Saves the intact parts of the packs and removes them. restic leaves a copy of each in `scratchFolder`. */
  async repairPacks(packs: readonly string[], scratchFolder: string, signal: AbortSignal): Promise<void> {
    const options = { deadlineMs: PRUNE_TIMEOUT_MS, cwd: scratchFolder };
    const result = await this.#run(['repair', 'packs', '--quiet', ...packs], signal, options);
    this.#assertSuccess(result, 'cannot repair restic packs');
  }

  async forget(snapshots: readonly string[], signal: AbortSignal): Promise<void> {
    for (let offset = 0; offset < snapshots.length; offset += SNAPSHOTS_PER_CALL) {
      const ids = snapshots.slice(offset, offset + SNAPSHOTS_PER_CALL).map(requireSnapshotId);
      const result = await this.#run(['forget', ...ids], signal, { deadlineMs: PRUNE_TIMEOUT_MS });
      this.#assertSuccess(result, 'cannot remove restic snapshots');
    }
  }

  /**
   * Removes unreferenced data, and returns the percentage of the repository that is still unused. The packs that it
   * rewrites, because a part of them is still needed, add up to at most `repackBytes`.
   */
  async prune(repackBytes: number, signal: AbortSignal): Promise<number> {
    const args = ['prune', '--max-repack-size', String(repackBytes)];
    const result = await this.#run(args, signal, { deadlineMs: PRUNE_TIMEOUT_MS });
    this.#assertSuccess(result, 'cannot prune the restic repository');
    // restic prints no percentage for an empty repository.
    return Number(/^unused size after prune: .*\(([\d.]+)%/m.exec(result.stdout)?.[1] ?? 0);
  }

  // --- internals

  async #run(
    args: readonly string[],
    signal: AbortSignal | undefined,
    options: {
      readonly deadlineMs?: number;
      readonly maxBytes?: number;
      readonly environment?: Readonly<Record<string, string>>;
      readonly cwd?: string;
    } = {},
  ): Promise<CommandResult> {
    try {
      return await this.#options.programs.run({
        ...(await this.#buildCommand(args, options.environment, options.cwd)),
        signal,
        deadlineMs: options.deadlineMs ?? this.#options.callMs ?? CALL_TIMEOUT_MS,
        maxOutputBytes: options.maxBytes ?? MAX_OUTPUT_BYTES,
      });
    } catch (error) {
      throw mapProcessError(error);
    }
  }

  async #spawn(args: readonly string[], signal: AbortSignal | undefined): Promise<StreamedChild> {
    try {
      return await this.#options.programs.spawnStream({
        ...(await this.#buildCommand(args)),
        signal,
      });
    } catch (error) {
      throw mapProcessError(error);
    }
  }

  async #buildCommand(args: readonly string[], variables: Readonly<Record<string, string>> = {}, cwd = '/') {
    const { program = 'restic', repository, passwordFile, cacheDirectory, environment } = this.#options;
    const env = cleanEnvironment({
      ...(await environment?.()),
      ...variables,
      LANG: 'C.UTF-8',
      RESTIC_REPOSITORY: repository,
      ...(passwordFile === null ? {} : { RESTIC_PASSWORD_FILE: passwordFile }),
      ...(cacheDirectory === null ? {} : { RESTIC_CACHE_DIR: cacheDirectory }),
    });
    // An old restic refuses flags that it does not know, and would then not print its version.
    if (args[0] === 'version') return { program, args, cwd, env };
    const flags = [
      // A repository without a password is always served by Windlass. restic's timeout for stuck requests is raised,
      // because the store has its own deadlines, and an upload limit may slow it down.
      ...(passwordFile === null ? ['--insecure-no-password', '--stuck-request-timeout=24h'] : []),
      ...(cacheDirectory === null ? ['--no-cache'] : []),
    ];
    return { program, args: [...args, ...flags], cwd, env };
  }

  /**
   * Limits one wait for restic; time spent at the other end of the stream does not count. It fails at once on a full
   * disk, which restic would retry for 15 minutes while services are quiesced.
   */
  async #withStallTimeout<T>(child: StreamedChild, work: Promise<T>, problem: string): Promise<T> {
    const stallMs = this.#options.stallMs ?? STALL_TIMEOUT_MS;
    const timers: NodeJS.Timeout[] = [];
    const failure = new Promise<never>((_, reject) => {
      const stallFault = () => new Fault('ARCHIVE_FAILED', `restic ${problem} for ${stallMs / 1000} s and was killed`);
      const checkForFullDisk = (): void => {
        const stderr = child.stderr();
        const fault = findNoSpaceFault(stderr, this.#options.cacheDirectory, extractLastErrors(stderr).join('; '));
        if (fault) reject(fault);
      };
      timers.push(
        setTimeout(() => reject(stallFault()), stallMs),
        setInterval(checkForFullDisk, STDERR_POLL_MS),
      );
    });
    try {
      return await Promise.race([work, failure]);
    } finally {
      for (const timer of timers) clearTimeout(timer);
    }
  }

  #parseSnapshot(id: unknown, value: unknown): ResticSnapshot {
    const [tree, tags, original] = ['tree', 'tags', 'original'].map((name) => getField(value, name));
    if (typeof id !== 'string' || !ID.test(id) || typeof tree !== 'string' || !ID.test(tree))
      throw this.#unexpectedOutputFault('a snapshot has no ID or tree');
    return {
      id,
      original: typeof original === 'string' ? original : id,
      tree,
      tags: Array.isArray(tags) ? tags.filter((tag) => typeof tag === 'string') : [],
    };
  }

  #parseResult(result: CommandResult, summary: string): unknown {
    this.#assertSuccess(result, summary);
    return this.#parseJson(result.stdout);
  }

  #parseJsonLines(text: string): readonly unknown[] {
    return text
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => this.#parseJson(line));
  }

  #parseJson(text: string): unknown {
    try {
      return JSON.parse(text);
    } catch {
      throw this.#unexpectedOutputFault('invalid JSON');
    }
  }

  #unexpectedOutputFault(problem: string): Fault {
    return new Fault('ARCHIVE_FAILED', `unexpected output from restic: ${problem}`);
  }

  #assertSuccess({ exitCode, stderr }: CommandResult, summary: string): void {
    if (exitCode === 0) return;
    const { repository, passwordFile, cacheDirectory } = this.#options;
    const errorLines = extractLastErrors(stderr);
    const data = { exitCode, complaints: errorLines };
    if (exitCode === EXIT_NO_REPOSITORY)
      throw new Fault('REPOSITORY_REFUSED', `there is no restic repository at ${repository}`, { data });
    if (exitCode === EXIT_WRONG_PASSWORD)
      throw new Fault('REPOSITORY_REFUSED', `the password in ${passwordFile} is wrong for the restic repository`, {
        data,
      });
    const detail = errorLines.length === 0 ? `restic exited with code ${exitCode}` : errorLines.join('; ');
    const message = `${summary}: ${detail}`;
    if (exitCode === EXIT_LOCKED) throw new Fault('REPOSITORY_LOCKED', message, { data });
    throw findNoSpaceFault(stderr, cacheDirectory, message) ?? new Fault(classifyFailure(stderr), message, { data });
  }
}

const describeSource = ({ repository, passwordFile, environment }: ResticSource) => ({
  flags: passwordFile === null ? ['--from-insecure-no-password'] : [],
  environment: {
    ...environment,
    RESTIC_FROM_REPOSITORY: repository,
    ...(passwordFile === null ? {} : { RESTIC_FROM_PASSWORD_FILE: passwordFile }),
  },
});

function requireSnapshotId(id: string): string {
  if (!ID.test(id)) throw new Error(`invalid snapshot ID ${JSON.stringify(id)}: expected 64 hex digits`);
  return id;
}
