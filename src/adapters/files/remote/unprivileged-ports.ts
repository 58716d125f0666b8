// File access for a Windlass that runs without root on the engine's own host. It reads and writes its own files
// directly, and reaches those of other users through helper containers, as it does on a remote node.
import { access, constants, lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import type { Files, FilesInput, NumericUser } from '../../../ports/files.ts';
import type { HostPaths } from '../../../ports/host-files.ts';
import { readFromDisk } from '../disk-calls.ts';
import { nullIfAbsent } from '../errno.ts';
import { isAccessDenied } from '../folder-entries.ts';
import { listPathChain } from './node-reader.ts';
import { runProgram } from './node-writer.ts';
import { RemoteFolders } from './remote-folders.ts';
import { RemoteHostFiles } from './remote-host-files.ts';
import type { RemoteNode } from './remote-node.ts';

export interface HelperAccess {
  /** False if there is no helper image, or if the engine is down. */
  isAvailable(): Promise<boolean>;
  /** This process's user, as a helper container sees it. */
  readOwnUser(): Promise<NumericUser>;
}

const wasDenied = (error: unknown): boolean => isAccessDenied(error instanceof Fault ? (error.cause ?? {}) : error);

const isUnreadable = (path: string): Promise<boolean> =>
  readFromDisk(path, () => access(path, constants.R_OK).then(() => false, isAccessDenied));

const isForeign = (path: string): Promise<boolean> =>
  readFromDisk(path, () =>
    lstat(path).then((stats) => !stats.isSymbolicLink() && stats.uid !== process.getuid?.(), isAccessDenied),
  );

/** Tests the paths and the folders above them, up to `directory`. */
async function isAny(test: typeof isForeign, directory: string, paths: readonly string[]): Promise<boolean> {
  for (const path of new Set(paths.flatMap(listPathChain))) if (await test(join(directory, path))) return true;
  return false;
}

const listPaths = ({ files, before }: FilesInput): readonly string[] => [
  ...files.map(({ path }) => path),
  ...Object.keys(before),
];

/** Returns a function that makes a call on `local`, and repeats it on `remote` if permission was denied. */
const createFallback =
  <Port>(local: Port, remote: Port, helper: HelperAccess) =>
  <T>(call: (port: Port) => Promise<T>, retry = call): Promise<T> =>
    call(local).catch(async (error: unknown) =>
      wasDenied(error) && (await helper.isAvailable()) ? retry(remote) : Promise.reject(error),
    );

export function openUnprivilegedFiles(local: Files, node: RemoteNode, helper: HelperAccess): Files {
  const remote = new RemoteFolders(node, local);
  const withFallback = createFallback<Files>(local, remote, helper);
  const selectReader = async (directory: string, paths: readonly string[]): Promise<Files> =>
    (await isAny(isUnreadable, directory, paths)) && (await helper.isAvailable()) ? remote : local;

  /**
   * Whether the files must be written through a helper container, because another user owns or must own some of them.
   * This is decided before the first write, because a denial halfway through would leave half of the files changed.
   */
  async function needsHelper(input: Parameters<Files['materialize']>[0]): Promise<boolean> {
    const { directory, writable = [] } = input;
    for (const { user } of writable) if (user && user.uid !== (await helper.readOwnUser()).uid) return true;
    return await isAny(isForeign, directory, listPaths(input));
  }

  /**
   * Runs work that may save copies of edited files to `saveTo` as root. The copies are then given to this process's
   * user, who is told to look at them.
   */
  async function withSavedCopies<T>(saveTo: string | undefined, work: () => Promise<T>): Promise<T> {
    const stackDir = saveTo && node.findStackDir(saveTo);
    if (!saveTo || !stackDir) return await work();
    await local.ensureFolder(stackDir);
    const readChangeTime = async () => (await lstat(saveTo).catch(nullIfAbsent))?.ctimeMs;
    const before = await readChangeTime();
    const { uid, gid } = await helper.readOwnUser();
    // Files with several hard links keep their owner, because a service may still use them under another name.
    const chown = ['(', '-type', 'd', '-o', '-links', '1', ')', '-execdir', 'chown', '-h', `${uid}:${gid}`, '{}', '+'];
    const steps = [{ folder: '', actions: [runProgram('find', '.', ...chown)] }];
    try {
      return await work();
    } finally {
      // A failure to change the owner is ignored. The caller must learn what was written, even if the saved copies stay
      // root's.
      if ((await readChangeTime()) !== before) await node.write(saveTo, (writer) => writer.run(steps)).catch(() => {});
    }
  }

  return {
    async materialize(input) {
      if (!(await needsHelper(input)) || !(await helper.isAvailable())) return await local.materialize(input);
      const owner = await helper.readOwnUser();
      // The engine would create the stack's directory for root.
      await local.ensureFolder(node.findStackDir(input.directory) ?? input.directory);
      return await withSavedCopies(input.saveTo, () => remote.materializeOnNode(input, owner));
    },
    conflicts: async (input) => (await selectReader(input.directory, listPaths(input))).conflicts(input),
    changed: async (directory, written) =>
      (await selectReader(directory, Object.keys(written))).changed(directory, written),
    saveCopy: async (directory, path, saveTo) =>
      (await selectReader(directory, [path])) === local
        ? local.saveCopy(directory, path, saveTo)
        : withSavedCopies(saveTo, () => remote.saveCopy(directory, path, saveTo)),
    move: (directory, from, to) => withFallback((files) => files.move(directory, from, to)),
    scratch: () => local.scratch(),
    edited: (input) => withFallback((files) => files.edited(input)),
    listUntracked: (input) => withFallback((files) => files.listUntracked(input)),
    ensureFolder: (path) =>
      withFallback(
        () => local.ensureFolder(path),
        () => remote.ensureOnNode(path),
      ),
    exists: (path) => withFallback((files) => files.exists(path)),
    removeFolder: (path) =>
      withFallback(
        () => local.removeFolder(path),
        () => remote.removeOnNode(path),
      ),
  };
}

export function openUnprivilegedHostPaths(local: HostPaths, node: RemoteNode, helper: HelperAccess): HostPaths {
  const remote = new RemoteHostFiles(node);
  const withFallback = createFallback<HostPaths>(local, remote, helper);
  const needsHelper = async (path: string): Promise<boolean> => (await isUnreadable(path)) && helper.isAvailable();
  return {
    stat: (path, options) => withFallback((host) => host.stat(path, options)),
    inspect: async (path) => ((await needsHelper(path)) ? remote : local).inspect(path),
    async *walk(root, options) {
      if (await needsHelper(root)) return yield* remote.walk(root, options);
      for await (const entry of local.walk(root, options)) {
        const location = join(root, entry.path);
        const isLink = (entry.mode & constants.S_IFMT) === constants.S_IFLNK;
        if (isLink || !(await needsHelper(location))) yield entry;
        else
          for await (const below of remote.walk(location)) {
            yield { ...below, path: join(entry.path, below.path) };
            if (options?.isShallow) break;
          }
      }
    },
  };
}
