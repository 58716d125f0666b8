// Reads the file system of another host. Paths are the node's, and only "no such file" ever counts as missing.
import { constants } from 'node:fs';
import { dirname, join } from 'node:path';
import { computeBlobOid } from '../../../core/blob-oid.ts';
import { type DiskSpace, toDiskSpace } from '../../../core/disk-space.ts';
import { Fault } from '../../../core/fault.ts';
import type { HelperResult } from '../../docker/helper/helper-containers.ts';
import { type TarEntry, unpackTar } from '../../docker/helper/tar-format.ts';
import { MAX_READ_BYTES } from '../file-fingerprint.ts';
import type { EntryStats, HashBlob } from '../folder-view.ts';
import { createBatch } from './batch.ts';
import { NODE_ROOT, type ReadSession } from './read-session.ts';

export interface NodeStats extends EntryStats {
  /** Zero if the file system does not record it. */
  readonly birthtimeNs: bigint;
}

interface NodeFile {
  readonly path: string;
  readonly stats: EntryStats;
}

export type Lstat = (path: string) => Promise<NodeStats | null>;

/** The fractions of seconds come from the readable times, because uutils ignores or rounds a precision such as `%.9Z`. */
const STAT_FORMAT = '%n\\0%f %s %i %u %g %h,%Y %y,%Z %z,%W %w\\0';
/** How GNU programs report a missing path. Only `find` is sure to be GNU's. */
const MISSING = /: (?:No such file or directory|Not a directory|Too many levels of symbolic links)$/;
const MAX_LINK_HOPS = 40;
const MAX_BATCH_BYTES = 32n * 1024n * 1024n;
const METADATA_TIMEOUT_MS = 60_000;
/** The exit code of xargs when a command failed. */
const SOME_FAILED = 123;

export class NodeReader {
  readonly node: string;
  readonly #session: Pick<ReadSession, 'run'>;

  constructor(node: string, session: Pick<ReadSession, 'run'>) {
    this.node = node;
    this.#session = session;
  }

  /** The folders above the path must not be links. `resolve` returns such a path. */
  readonly lstat: Lstat = createBatch(async (paths: readonly string[]) => {
    const fields = await this.#query(['stat', `--printf=${STAT_FORMAT}`, '--'], paths);
    const found = new Map<string, NodeStats>();
    for (let index = 0; index + 1 < fields.length; index += 2)
      found.set(fields[index]!, parseStats(fields[index + 1]!));
    return paths.map((path) => found.get(NODE_ROOT + path) ?? null);
  });

  /** Returns the names in a folder. A missing folder has none. */
  readonly list = createBatch(async (folders: readonly string[]): Promise<string[][]> => {
    // Unlike other programs, find takes its paths before its options.
    const fields = await this.#query(
      ['-I{}', 'find', '{}', '-mindepth', '1', '-maxdepth', '1', '-printf', '%H\\0%f\\0'],
      folders,
    );
    const names = new Map(folders.map((folder): [string, string[]] => [NODE_ROOT + folder, []]));
    for (let index = 0; index + 1 < fields.length; index += 2) names.get(fields[index]!)?.push(fields[index + 1]!);
    return folders.map((folder) => names.get(NODE_ROOT + folder)!);
  });

  readonly hash: HashBlob = async (path, stats) =>
    stats.size > MAX_READ_BYTES || !(stats.isFile() || stats.isSymbolicLink()) ? null : this.#hash({ path, stats });

  /**
   * Returns the git blob IDs of the files. Git hashes a header together with the content, and no GNU program can add
   * that header, so the content is fetched from the node and hashed here.
   */
  readonly #hash = createBatch(async (files: readonly NodeFile[]) => {
    const ids = new Map<string, string>();
    for await (const { path, content } of this.#fetchInChunks(files)) ids.set(path, computeBlobOid(content));
    return files.map(({ path }) => ids.get(NODE_ROOT + path) ?? null);
  });

  /** Returns the content of the regular file that `stats` describes. The path must hold no link. */
  async read(path: string, stats: EntryStats): Promise<Uint8Array> {
    const content = await this.#read({ path, stats });
    if (content === undefined || BigInt(content.length) !== stats.size)
      throw this.#createFault(`${path} changed while it was being read`);
    return content;
  }

  readonly #read = createBatch(async (files: readonly NodeFile[]) => {
    const contents = new Map<string, Uint8Array>();
    for await (const { path, kind, content } of this.#fetchInChunks(files))
      if (kind === 'file') contents.set(path, content);
    return files.map(({ path }) => contents.get(NODE_ROOT + path));
  });

  async *#fetchInChunks(files: readonly NodeFile[]): AsyncIterable<TarEntry> {
    let [paths, bytes]: [string[], bigint] = [[], 0n];
    for (const [index, { path, stats }] of files.entries()) {
      paths.push(path);
      bytes += stats.size;
      if (bytes < MAX_BATCH_BYTES && index < files.length - 1) continue;
      yield* await this.#fetch(paths);
      [paths, bytes] = [[], 0n];
    }
  }

  /**
   * Follows links as the node does: in the helper container, an absolute link would lead elsewhere. `stats` is null if
   * the path does not exist, and `isDangling` tells whether a link led there.
   */
  async resolve(
    path: string,
    lstat: Lstat = this.lstat,
  ): Promise<{ path: string; stats: NodeStats | null; isDangling: boolean }> {
    let current = join(path, '.');
    // The number of trailing names that come from `path` and not from the target of a link.
    let ownNames = Number.POSITIVE_INFINITY;
    for (let hops = 0; hops < MAX_LINK_HOPS; hops += 1) {
      const chain = listPathChain(current);
      const stats = await Promise.all(chain.map((entry) => lstat(entry)));
      const index = stats.findIndex((entry) => entry === null || entry.isSymbolicLink());
      if (index < 0) return { path: current, stats: stats.at(-1)!, isDangling: false };
      const namesBelow = chain.length - 1 - index;
      if (stats[index] === null) return { path: current, stats: null, isDangling: namesBelow >= ownNames };
      const link = chain[index]!;
      const target = await this.#readLink(link, stats[index]!);
      current = join(target.startsWith('/') ? '/' : dirname(link), target, current.slice(link.length), '.');
      ownNames = Math.min(ownNames, namesBelow);
    }
    throw this.#createFault(`${path} leads through too many links`);
  }

  /** Measures the file system that holds a path. Returns null if the path does not exist. */
  async measureDisk(path: string): Promise<DiskSpace | null> {
    const { path: real } = await this.resolve(path);
    const [, text] = await this.#query(['stat', '-f', '--printf=%n\\0%S %b %f %a %c %d\\0', '--'], [real]);
    if (!text) return null;
    const [bsize = 0, blocks = 0, bfree = 0, bavail = 0, files = 0, ffree = 0] = text.split(' ').map(Number);
    return toDiskSpace({ bsize, blocks, bfree, bavail, files, ffree });
  }

  /** Returns bytes, or 0 if the kernel does not tell. A container's `/proc/meminfo` describes its host. */
  async readAvailableMemory(): Promise<number> {
    const { stdout } = await this.#session.run({ command: ['cat', '/proc/meminfo'], timeoutMs: METADATA_TIMEOUT_MS });
    return 1024 * Number(/^MemAvailable:\s+(\d+) kB$/m.exec(stdout.toString())?.[1] ?? 0);
  }

  readonly #linkTargets = new Map<string, { readonly ctimeNs: bigint; readonly target: string }>();

  async #readLink(path: string, { ctimeNs }: NodeStats): Promise<string> {
    const known = this.#linkTargets.get(path);
    if (known?.ctimeNs === ctimeNs) return known.target;
    const [target] = await this.#query(['readlink', '-vz', '--'], [path]);
    if (!target) throw this.#createFault(`${path} changed while it was being read`);
    this.#linkTargets.set(path, { ctimeNs, target });
    return target;
  }

  /** Runs a program on the paths, and returns the NUL-separated fields of its output. */
  async #query(command: readonly string[], paths: readonly string[]): Promise<string[]> {
    const result = await this.#session.run({
      command: ['xargs', '-0', ...command],
      stdin: encodePaths(paths),
      timeoutMs: METADATA_TIMEOUT_MS,
    });
    const fields = result.stdout.toString().split('\0');
    const failure = findFailure(result);
    if (failure === null) return fields;
    const answered = new Set(fields);
    const unanswered = paths.filter((path) => !answered.has(NODE_ROOT + path));
    if (command[0] !== 'stat' || result.exitCode !== SOME_FAILED || unanswered.length === 0)
      throw this.#createFault(failure);
    // A `stat` that is not GNU's reports a missing file in other words, so `find` has to confirm that these paths are
    // missing.
    const [existing] = await this.#query(['-I{}', 'find', '{}', '-maxdepth', '0', '-print0'], unanswered);
    if (existing) throw this.#createFault(failure);
    return fields;
  }

  async #fetch(paths: readonly string[]): Promise<ReturnType<typeof unpackTar>> {
    const options = [
      '--format=gnu',
      '--absolute-names',
      '--no-recursion',
      '--hard-dereference',
      '--null',
      '--no-unquote',
    ];
    const result = await this.#session.run({
      command: ['tar', '-cf', '-', ...options, '-T', '-'],
      stdin: encodePaths(paths),
    });
    // With the exit codes 1 and 2, tar skipped a file or saw it change. That is no error here: the file's hash then
    // matches no git blob.
    if (result.exitCode > 2) throw this.#createFault(describeExit(result));
    return unpackTar(result.stdout);
  }

  #createFault(detail: string): Fault {
    const { node } = this;
    return new Fault('FILES_FAILED', `cannot read files on node ${node}: ${detail.replace(`${NODE_ROOT}/`, '/')}`, {
      data: { node },
    });
  }
}

/** Returns `/`, `/a` and `/a/b` for `/a/b`. */
export const listPathChain = (path: string): string[] =>
  dirname(path) === path ? [path] : [...listPathChain(dirname(path)), path];

export const describeExit = ({ exitCode, stderr }: HelperResult): string =>
  stderr.trim().slice(0, 500) || `the helper container's command exited with code ${exitCode}`;

/** Returns null if the command succeeded for all the paths that exist. */
function findFailure(result: HelperResult): string | null {
  const errors = result.stderr.split('\n').filter((line) => line !== '');
  const isExpected = result.exitCode === 0 || (result.exitCode === SOME_FAILED && errors.length > 0);
  return errors.find((line) => !MISSING.test(line)) ?? (isExpected ? null : describeExit(result));
}

/** Parses the seconds followed by the readable time. An unknown time is zero. */
function parseTimeNs(text: string): bigint {
  const [, seconds = '0', fraction = ''] = /^(-?\d+)\S* [^.]*\.(\d{1,9})/.exec(text) ?? [];
  return BigInt(seconds + fraction.padEnd(9, '0'));
}

const encodePaths = (paths: readonly string[]): Buffer =>
  Buffer.from([...new Set(paths)].map((path) => `${NODE_ROOT}${path}\0`).join(''));

function parseStats(text: string): NodeStats {
  const [facts = '', ...times] = text.split(',');
  const [hexMode, ...numbers] = facts.split(' ');
  const mode = Number.parseInt(hexMode!, 16);
  const [size = 0n, ino = 0n, uid = 0n, gid = 0n, nlink = 0n] = numbers.map(BigInt);
  const [mtimeNs = 0n, ctimeNs = 0n, birthtimeNs = 0n] = times.map(parseTimeNs);
  const isType = (type: number) => (): boolean => (mode & constants.S_IFMT) === type;
  return {
    ...{ size, ino, uid, gid, nlink, mtimeNs, ctimeNs, birthtimeNs },
    mode: BigInt(mode),
    isFile: isType(constants.S_IFREG),
    isDirectory: isType(constants.S_IFDIR),
    isSymbolicLink: isType(constants.S_IFLNK),
  };
}
