// Access to stack data on an engine whose files this process cannot reach. Programs in a helper container work on the
// node's root file system.

import { dirname, join } from 'node:path';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { ApiClient } from '../docker/api/client.ts';
import type { HelperResult } from '../docker/helper/helper-containers.ts';
import { NODE_ROOT } from '../files/remote/read-session.ts';
import {
  type DataHost,
  findFileSystem,
  findMountPoint,
  ignoreAclRefusal,
  type PathFacts,
  parseMountPoints,
} from './data-host.ts';
import type { NodeRootSession } from './node-root-session.ts';
import { isNoSpaceMessage } from './tar-command.ts';

/** The most symlinks that the Linux kernel follows while it resolves one path. */
const MAX_LINKS = 40;
const KINDS: Readonly<Record<string, PathFacts['kind']>> = { d: 'directory', f: 'file', l: 'link' };
const MISSING = /: (?:No such file or directory|Not a directory)$/;
/** Matches only the C library's error texts, because the rest of the message differs between versions of `mv`. */
const RENAME_REFUSAL = /cross-device link|resource busy|permission denied|operation not permitted/i;

interface Entry extends PathFacts {
  readonly device: string;
  readonly linkTarget: string;
  readonly isEmpty: boolean;
}

/** `path` has no links. `entry` is null if it does not exist. */
interface ResolvedPath {
  readonly path: string;
  readonly entry: Entry | null;
}

const splitPath = (path: string): string[] => path.split('/').filter((name) => name !== '' && name !== '.');

/**
 * Opens access to the node's files. Each command costs several round trips while the services are down, so the returned
 * object caches what it has read until it changes something. It must not be used for longer than one step of an
 * operation.
 */
export function openRemoteDataHost(client: ApiClient, session: NodeRootSession, signal: AbortSignal): DataHost {
  const knownEntries = new Map<string, Entry | null>();
  let knownMountTable: Promise<string> | undefined;
  const tryRun = (...command: readonly string[]): Promise<HelperResult> => session.run(command, signal);

  async function run(...command: readonly string[]): Promise<string> {
    const result = await tryRun(...command);
    if (result.exitCode !== 0) throw createCommandFault(command[0]!, result);
    return result.stdout.toString();
  }

  function mutate(...command: readonly string[]): Promise<string> {
    knownEntries.clear();
    return run(...command);
  }

  /**
   * Inspects a chain of paths, each inside the one before. It stops at the first path that is missing or a symlink,
   * because the helper would resolve a link against its own root instead of the node's.
   */
  async function inspectChain(paths: readonly string[]): Promise<readonly Entry[]> {
    const entries: Entry[] = [];
    for (const [index, path] of paths.entries()) {
      if (!knownEntries.has(path)) await readChain(paths.slice(index));
      const entry = knownEntries.get(path);
      if (entry) entries.push(entry);
      if (!entry || entry.kind === 'link') break;
    }
    return entries;
  }

  async function readChain(paths: readonly string[]): Promise<void> {
    const format = (contents: string): string => `%p\\0%y %U %G %m %s %D ${contents}\\0%l\\0`;
    const print = ['-maxdepth', '0', '-empty', '-printf', format('empty'), '-o', '-printf', format('filled')];
    const result = await tryRun('find', ...paths.map((path) => NODE_ROOT + path), ...print);
    const fields = result.stdout.toString().split('\0');
    for (const path of paths) {
      const [name, facts = '', linkTarget = ''] = fields.splice(0, 3);
      if (name !== NODE_ROOT + path || fields.length === 0) {
        if (!MISSING.test(result.stderr.split('\n')[0] ?? '')) throw createCommandFault('find', result);
        return void knownEntries.set(path, null);
      }
      const [type = '', uid, gid, mode = '', size, device = '', contents] = facts.split(' ');
      const numbers = { uid: Number(uid), gid: Number(gid), mode: Number.parseInt(mode, 8), sizeBytes: Number(size) };
      knownEntries.set(path, {
        kind: KINDS[type] ?? 'other',
        ...numbers,
        device,
        linkTarget,
        isEmpty: contents === 'empty',
      });
      if (type === 'l') return;
    }
  }

  /** Follows links as the node's kernel would. */
  async function resolve(path: string, followsOwnLink = false): Promise<ResolvedPath> {
    let [parent, names] = ['/', splitPath(path)];
    for (let links = 0; links <= MAX_LINKS;) {
      for (; names[0] === '..'; names = names.slice(1)) parent = dirname(parent);
      const count = names.includes('..') ? names.indexOf('..') : names.length;
      const paths = names.slice(0, count).map((_, index) => join(parent, ...names.slice(0, index + 1)));
      if (count === 0) return { path: parent, entry: (await inspectChain([parent]))[0] ?? null };
      const entries = await inspectChain(paths);
      const [entry, reached, rest] = [entries.at(-1), paths[entries.length - 1]!, names.slice(entries.length)];
      if (entry?.kind === 'link' && (rest.length > 0 || followsOwnLink)) {
        links++;
        parent = entry.linkTarget.startsWith('/') ? '/' : dirname(reached);
        names = [...splitPath(entry.linkTarget), ...rest];
      } else if (!entry || entries.length < count) return { path: join(parent, ...names), entry: null };
      else if (rest.length === 0) return { path: reached, entry };
      else [parent, names] = [reached, rest];
    }
    throw new Fault('PAYLOAD_FAILED', `cannot resolve ${path} on the node: it has too many symbolic links`);
  }

  const toHelperPath = async (path: string, followsOwnLink = false): Promise<string> =>
    NODE_ROOT + (await resolve(path, followsOwnLink)).path;

  async function readMountTable(): Promise<string> {
    // /proc/self/comm prints "cat", which serves as an end marker and proves that the mount table arrived whole.
    const table = await run('cat', '/proc/self/mountinfo', '/proc/self/comm');
    if (!table.endsWith('\ncat\n')) throw createTruncationFault('cat');
    return table;
  }

  const getMountTable = (): Promise<string> => (knownMountTable ??= readMountTable());
  const getMountPoints = async (): Promise<readonly string[]> =>
    parseMountPoints(await getMountTable()).flatMap((path) =>
      isWithin(path, NODE_ROOT) ? path.slice(NODE_ROOT.length) : [],
    );

  /** Returns null if bind mounts cannot reach the engine's data root, as in some virtual machines. */
  const findVolumesFolder = (): Promise<string | null> => session.remember('volumes', readVolumesFolder);

  async function readVolumesFolder(): Promise<string | null> {
    const info = await client.json<{ ID?: string; DockerRootDir?: string }>({ method: 'GET', path: '/info', signal });
    if (!info.ID || !info.DockerRootDir) return null;
    const { stdout } = await tryRun('cat', await toHelperPath(join(info.DockerRootDir, 'engine-id'), true));
    return stdout.toString().trim() === info.ID ? join(info.DockerRootDir, 'volumes') : null;
  }

  async function inspectDisk(folder: string | null) {
    for (let path = folder; path !== null; path = path === '/' ? null : dirname(path)) {
      const { path: real, entry } = await resolve(path, true);
      if (entry === null) continue;
      const [, blocks, size] = /^(\d+) (\d+)\n$/.exec(await run('stat', '-f', '-c', '%a %S', NODE_ROOT + real)) ?? [];
      if (size === undefined) throw createTruncationFault('stat');
      const mountPoint = findMountPoint(await getMountPoints(), real);
      const fileSystem = findFileSystem(await getMountTable(), NODE_ROOT + real);
      return { id: entry.device, path, freeBytes: Number(blocks) * Number(size), mountPoint, fileSystem };
    }
    return null;
  }

  const ensureFolder: DataHost['ensureFolder'] = async (path, mode) => {
    const options = mode === undefined ? [] : [`--mode=${mode.toString(8)}`];
    const { path: real, entry } = await resolve(path, true);
    if (entry?.kind !== 'directory') await mutate('mkdir', '--parents', ...options, NODE_ROOT + real);
  };

  return {
    inspect: async (path) => (await resolve(path)).entry,
    findRealPath: (path) => resolve(path, true).then((found) => (found.entry ? found.path : null)),
    isEmptyFolder: async (path) => (await resolve(path)).entry?.isEmpty === true,
    async findWriteRefusal(path) {
      const { path: real, entry } = await resolve(path, true);
      // The helper is root, so only the file system itself can refuse.
      return entry && (await tryRun('test', '-w', NODE_ROOT + real)).exitCode === 1 ? 'read-only' : null;
    },
    listMountPoints: async (path) => (await getMountPoints()).filter((mountPoint) => isWithin(mountPoint, path)),
    reachesVolumes: async () => (await findVolumesFolder().catch(ignoreMissingImage)) !== null,
    findDisk: (location) =>
      (location === 'volumes' ? findVolumesFolder().then(inspectDisk) : inspectDisk(location.folder)).catch(
        ignoreMissingImage,
      ),
    ensureFolder,
    async clearFolder(path) {
      const { path: real, entry } = await resolve(path);
      if (!entry?.isEmpty)
        await mutate('find', NODE_ROOT + real, '-mindepth', '1', '-maxdepth', '1', '-exec', 'rm', '-rf', '{}', '+');
    },
    remove: async (path) => void (await mutate('rm', '-rf', await toHelperPath(path))),
    async rename(source, target) {
      await ensureFolder(dirname(target));
      const [from, to, folder] = [await resolve(source), await resolve(target), await resolve(dirname(target), true)];
      // Where the kernel refuses a rename, `mv` copies and deletes, which is not atomic. Only newer versions can be told not to.
      const mountPoints = await getMountPoints();
      const findMount = (path: string) => findMountPoint(mountPoints, path);
      if (from.entry?.device !== folder.entry?.device || findMount(from.path) !== findMount(to.path)) return false;
      const options = (await session.remember('mv', () => run('mv', '--help')))?.includes('--no-copy')
        ? ['--no-copy']
        : [];
      // The rename must not reach the disk before the data, or before the directory that receives it.
      await run('sync', '-f', NODE_ROOT + folder.path);
      knownEntries.clear();
      const moved = await tryRun('mv', ...options, '-T', NODE_ROOT + from.path, NODE_ROOT + to.path);
      if (moved.exitCode !== 0 && RENAME_REFUSAL.test(moved.stderr)) return false;
      if (moved.exitCode !== 0) throw createCommandFault('mv', moved);
      await run('sync', NODE_ROOT + folder.path, NODE_ROOT + dirname(from.path));
      return true;
    },
    async copyFile(source, target) {
      const copy = await toHelperPath(target);
      await mutate('cp', '-a', '-T', await toHelperPath(source), copy).catch(ignoreAclRefusal);
      await run('sync', '-f', dirname(copy));
    },
    async compareFiles(first, second) {
      const lines = (await run('sha256sum', '--zero', await toHelperPath(first), await toHelperPath(second))).split(
        '\0',
      );
      if (lines.length !== 3 || lines[0]!.slice(0, 64) !== lines[1]!.slice(0, 64))
        throw new Fault('PAYLOAD_UNVERIFIED', `verification failed: ${second} differs from ${first}`);
    },
    async openPair(source, target) {
      const folder = await toHelperPath(source);
      return { target: await toHelperPath(target), run: (command) => mutate('env', `--chdir=${folder}`, ...command) };
    },
  };
}

function createCommandFault(program: string, { exitCode, stderr }: HelperResult): Fault {
  const lines = stderr.trim().replaceAll(`${NODE_ROOT}/`, '/').split('\n');
  const detail = lines.join('; ').slice(0, 500) || `it exited with code ${exitCode}`;
  return new Fault(
    lines.some(isNoSpaceMessage) ? 'PAYLOAD_NO_SPACE' : 'PAYLOAD_FAILED',
    `${program} failed on the node: ${detail}`,
  );
}

const createTruncationFault = (program: string): Fault =>
  new Fault('ENGINE_UNREACHABLE', `lost a part of the output of \`${program}\` on the node`);

/**
 * A missing built-in helper image is not an error here, because volumes can still be copied with
 * `archives.helperImage`, or read through the Docker archive API.
 */
const ignoreMissingImage = ignoreCodes('HELPER_IMAGE_UNAVAILABLE');
