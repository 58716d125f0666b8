// Replaces the contents of volumes, folders and files: by a rename on the host, or by a verified copy through tar.

import { basename, dirname } from 'node:path';
import { toByteString } from '../../core/archive/archive-tree.ts';
import type { TarEntry } from '../../core/archive/tar-listing.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { type DataLocation, type DataMover, describeLocation, type OnCopyProgress } from '../../ports/data-mover.ts';
import {
  AdminAttributeFound,
  AttributeLosses,
  ExpectedAttributes,
  hasAdminAttribute,
  toAttributedEntry,
} from './attribute-comparison.ts';
import type { DataHost } from './data-host.ts';
import { locateFolder, resolveWithin } from './folder-location.ts';
import { removeInheritedAcl } from './inherited-acl.ts';
import { isDenied } from './local-data-host.ts';
import {
  copyMatches,
  type FolderPair,
  findNamedFile,
  findNames,
  findSqliteFiles,
  hasMatchingData,
} from './matching-paths.ts';
import { countSqliteRows, digestSqliteFiles } from './sqlite-files.ts';
import { fingerprintTar, isSameTree, readBack, TarFingerprinter } from './tar-comparison.ts';
import { type PayloadLocation, type PayloadTransport, READ_ALL } from './transports/transport.ts';
import type { Volumes } from './volumes.ts';

export interface DataMoverOptions {
  readonly host: DataHost;
  readonly volumes: Volumes;
  /** The transports that preserve all metadata, in order of preference. */
  readonly transports: readonly PayloadTransport[];
  readonly helper: HelperCommands | null;
}

/** What a helper container does for a process that cannot access the data itself. */
export interface HelperCommands {
  /** Returns the reason why the commands cannot run, or null if they can. */
  findCommandObstacle(signal: AbortSignal): Promise<string | null>;
  clear(location: PayloadLocation, signal: AbortSignal): Promise<void>;
  /**
   * Streams what a command prints in the location, which it cannot change. Call `findCommandObstacle` first. Throws
   * PAYLOAD_FAILED, with `exitCode` and `stderr` as data, if the command fails.
   */
  stream(
    location: PayloadLocation,
    command: readonly [string, ...string[]],
    signal: AbortSignal,
  ): AsyncIterable<Buffer>;
  /** With `keepsAttributes`, the commands may read and set every extended attribute. */
  openPair(
    source: PayloadLocation,
    target: PayloadLocation | null,
    signal: AbortSignal,
    keepsAttributes?: boolean,
  ): FolderPair;
}

export function openDataMover(options: DataMoverOptions): DataMover {
  const { host, volumes, transports, helper } = options;

  async function locate(location: DataLocation, signal: AbortSignal): Promise<PayloadLocation> {
    if (location.kind !== 'volume')
      return { kind: 'folder', path: await resolvePath(host, location.path, location.within) };
    const { name } = location;
    const volume = await volumes.find(name, signal);
    if (!volume) throw new Fault('PAYLOAD_MISSING', `volume ${name} does not exist`, { data: { volume: name } });
    const isAtMountpoint = volume.driver === 'local' && volume.driverOpts['device'] === undefined;
    return { kind: 'volume', name, mountpoint: volume.mountpoint, isAtMountpoint };
  }

  /** Returns null for a volume whose contents this process cannot reach. */
  async function findHostPath(location: DataLocation, signal: AbortSignal): Promise<string | null> {
    const found = await locate(location, signal);
    if (found.kind !== 'volume') return found.path;
    if (!found.isAtMountpoint || !(await host.reachesVolumes())) return null;
    // The operator may have linked the volume's directory to another disk, where its contents must stay.
    const isLink = (await host.inspect(found.mountpoint))?.kind === 'link';
    return isLink || (await host.inspect(dirname(found.mountpoint))) === null ? null : found.mountpoint;
  }

  async function requireHostPath(location: DataLocation, signal: AbortSignal): Promise<string> {
    const path = await findHostPath(location, signal);
    if (path === null) throw noWayFault(location, 'it is not accessible on the host');
    return path;
  }

  const findHelperObstacle = async (signal: AbortSignal): Promise<string | null> =>
    helper === null ? 'no helper image is configured' : helper.findCommandObstacle(signal);

  async function requireHelper(location: DataLocation, signal: AbortSignal): Promise<HelperCommands> {
    const obstacle = await findHelperObstacle(signal);
    if (helper === null || obstacle !== null) throw noWayFault(location, obstacle ?? '');
    return helper;
  }

  async function selectTransport(location: DataLocation, found: PayloadLocation, signal: AbortSignal) {
    const obstacles: string[] = [];
    for (const transport of transports) {
      const obstacle = await transport.findObstacle(found, { signal, excludes: false });
      if (obstacle === null) return transport;
      obstacles.push(`${transport.kind}: ${obstacle}`);
    }
    throw noWayFault(location, obstacles.join('; '));
  }

  async function clearData(location: DataLocation, signal: AbortSignal): Promise<void> {
    const path = await findHostPath(location, signal);
    if (path !== null)
      try {
        return await clearHostPath(host, location, path);
      } catch (error) {
        if (!isDenied(error) || location.kind === 'file') throw error;
      }
    await (await requireHelper(location, signal)).clear(await locate(location, signal), signal);
  }

  async function* readTree(location: DataLocation, signal: AbortSignal): AsyncGenerator<Buffer> {
    const found = await locate(location, signal);
    yield* (await selectTransport(location, found, signal)).read(found, { ...READ_ALL, signal });
  }

  async function copyTree(
    from: DataLocation,
    to: DataLocation,
    signal: AbortSignal,
    onProgress: OnCopyProgress | undefined,
    needsAdmin: boolean,
  ): Promise<readonly string[]> {
    const hostPath = await findHostPath(to, signal);
    if (hostPath !== null) await host.ensureFolder(hostPath);
    const [source, target] = [await locate(from, signal), await locate(to, signal)];
    const reader = await selectTransport(from, source, signal);
    const writer = await selectTransport(to, target, signal);
    await removeInheritedAcl(writer, target, signal);
    const original = new TarFingerprinter({
      onEntry(entry) {
        if (!needsAdmin && writer.kind === 'helper-container' && hasAdminAttribute(entry))
          throw new AdminAttributeFound();
      },
    });
    const tar = original.through(reader.read(source, { ...READ_ALL, signal }), (bytes) =>
      onProgress?.('copying', bytes, null),
    );
    await writer.write(target, tar, { signal, root: null, needsAdmin });
    // The caller may delete the original after switching to this copy, so the copy must be on disk first.
    if (writer.kind !== 'host-path') await requireHelper(to, signal);
    await writer.flush(target, signal);
    const expected = original.end();
    const onVerified = (bytes: number) => onProgress?.('verifying', bytes, expected.sizeBytes);
    const { copy, lostAttributes } = await readBack(expected, readTree(to, signal), onVerified);
    if (!isSameTree(expected, copy))
      throw new Fault(
        'PAYLOAD_UNVERIFIED',
        `verification failed: the copy of ${describeLocation(from)} in ${describeLocation(to)} differs from it`,
      );
    return lostAttributes;
  }

  async function copyFile(from: DataLocation, to: DataLocation, signal: AbortSignal): Promise<readonly string[]> {
    const [source, target] = [await requireHostPath(from, signal), await requireHostPath(to, signal)];
    await host.ensureFolder(dirname(target));
    await host.copyFile(source, target);
    const [original, copy] = [await host.inspect(source), await host.inspect(target)];
    // The copy's owner and mode are checked, because without root `cp` silently makes this user the owner.
    if (
      !original ||
      (['kind', 'uid', 'gid', 'mode', 'sizeBytes'] as const).some((field) => original[field] !== copy?.[field])
    )
      throw new Fault('PAYLOAD_UNVERIFIED', `cannot copy ${source} to ${target} with its owner and mode`);
    if (original.kind !== 'file') return [];
    await host.compareFiles(source, target);
    // `cp` is silent about the attributes that it could not set.
    const [expected, name] = [new ExpectedAttributes(), toByteString(basename(target))];
    const losses = new AttributeLosses(expected);
    await readFileEntry(source, signal, (entry) => expected.add({ ...toAttributedEntry(entry), path: name }));
    if (!expected.isEmpty) await readFileEntry(target, signal, (entry) => losses.add(toAttributedEntry(entry)));
    return losses.describe();
  }

  /** Passes on the tar entry of a single file, if a transport can read it. */
  async function readFileEntry(path: string, signal: AbortSignal, onFile: (entry: TarEntry) => void): Promise<void> {
    const found = { kind: 'folder', path: dirname(path), file: basename(path) } as const;
    const onEntry = (entry: TarEntry): void => void (entry.type === 'file' && onFile(entry));
    await selectTransport({ kind: 'file', path, within: found.path }, found, signal)
      .then((reader) =>
        fingerprintTar(reader.read(found, { ...READ_ALL, allowChanging: true, signal }), undefined, onEntry),
      )
      .catch(ignoreCodes('PAYLOAD_NO_WAY', 'PAYLOAD_FAILED'));
  }

  /**
   * Whether to run commands on the host instead of in a helper container. Without root, only a helper can read every
   * file and keep its owner, so the host is then used only if no helper can run.
   */
  const prefersHost = async (signal: AbortSignal): Promise<boolean> =>
    (await host.reachesVolumes()) || (await findHelperObstacle(signal)) !== null;

  async function openHelperPair(from: DataLocation, to: DataLocation | null, signal: AbortSignal): Promise<FolderPair> {
    const commands = await requireHelper(from, signal);
    return commands.openPair(await locate(from, signal), to && (await locate(to, signal)), signal, to !== null);
  }

  async function openForSearch(location: DataLocation, signal: AbortSignal): Promise<FolderPair> {
    const path = await findHostPath(location, signal);
    const isOnHost = path !== null && (await prefersHost(signal));
    return isOnHost ? host.openPair(path, path) : openHelperPair(location, null, signal);
  }

  return {
    findMatch: async (location, glob, signal) => hasMatchingData(await openForSearch(location, signal), glob),
    findFile: async (location, names, depth, signal) =>
      findNamedFile(await openForSearch(location, signal), names, depth),
    findNames: async (location, parts, signal) => findNames(await openForSearch(location, signal), parts),
    async findSqliteFiles(location, reads, signal) {
      // A mounted path may be a file or a link, which `locateFolder` refuses.
      if (location.kind === 'folder') await locateFolder(host, location.path, location.within);
      const files = await findSqliteFiles(await openForSearch(location, signal), reads === true);
      if (reads !== 'rows' || files.length === 0 || !helper || (await findHelperObstacle(signal))) return files;
      const found = await locate(location, signal);
      return countSqliteRows(files, (command) => helper.stream(found, command, signal));
    },
    async digestSqliteFiles(location, paths, signal) {
      const [commands, found] = [await requireHelper(location, signal), await locate(location, signal)];
      return digestSqliteFiles(paths, (command) => commands.stream(found, command, signal));
    },
    async measureData(location, signal) {
      if (location.kind === 'volume' && (await volumes.find(location.name, signal)) === null) return 0;
      const path = await findHostPath(location, signal);
      const facts = path === null ? undefined : await host.inspect(path);
      if (facts !== undefined && facts?.kind !== 'directory') return facts?.sizeBytes ?? 0;
      const isOnHost = path !== null && (await prefersHost(signal));
      const output = await (isOnHost ? host.openPair(path, path) : openHelperPair(location, null, signal))
        .then((pair) => pair.run(['du', '-s', '-k', '.']))
        .catch(ignoreCodes('PAYLOAD_FAILED', 'PAYLOAD_NO_WAY'));
      const kibibytes = /^(\d+)\s/.exec(output ?? '')?.[1];
      return kibibytes === undefined ? null : Number(kibibytes) * 1024;
    },
    async copyMatches(from, to, globs, signal) {
      const [source, target] = [await findHostPath(from, signal), await findHostPath(to, signal)];
      if (source !== null && target !== null) {
        const pair = await host.openPair(source, target);
        try {
          return await copyMatches(pair, globs, 'link');
        } catch (error) {
          // Links fail between two disks, and without root for the files of other users.
          if (!(error instanceof Fault) || error.code !== 'PAYLOAD_FAILED') throw error;
        }
        // Only this process as root, or a helper container that mounts just the two folders, copies every attribute.
        const { kind } = await selectTransport(from, await locate(from, signal), signal).catch(() => ({ kind: null }));
        if (kind === 'host-path' || (await findHelperObstacle(signal)) !== null)
          return copyMatches(pair, globs, 'copy');
      }
      await copyMatches(await openHelperPair(from, to, signal), globs, 'copy');
    },
    async findMoveMethod(location, signal, options) {
      if (location.kind === 'volume') {
        const exists = (await volumes.find(location.name, signal)) !== null;
        if (
          exists
            ? (await findHostPath(location, signal)) !== null
            : !options?.isMountedOnDemand && (await host.reachesVolumes())
        )
          return 'rename';
        const obstacle = await findHelperObstacle(signal);
        return obstacle === null ? 'copy' : { obstacle };
      }
      const path = await resolvePath(host, location.path, location.within);
      const stats = await host.inspect(path);
      if (location.kind === 'folder' && stats?.kind === 'link') return { obstacle: `${path} is a symbolic link` };
      const mountPoints = await host.listMountPoints(path);
      const nested = mountPoints.find((mountPoint) => mountPoint !== path);
      if (nested !== undefined) return { obstacle: `another file system is mounted at ${nested}` };
      const mayWrite = (await host.findWriteRefusal(path)) !== 'denied';
      return mountPoints.length === 0 && (mayWrite || location.kind === 'file') ? 'rename' : 'copy';
    },
    async findContents(location, signal) {
      const path = await findHostPath(location, signal);
      if (path === null) return 'unknown';
      const stats = await host.inspect(path);
      if (stats === null) return 'missing';
      return stats.kind === 'directory' && (await host.isEmptyFolder(path)) ? 'empty' : 'filled';
    },
    clearData,
    async removePath(location, signal) {
      await clearData(location, signal);
      await host.remove(await requireHostPath(location, signal));
    },
    async renameData(from, to, signal) {
      const [source, target] = [await requireHostPath(from, signal), await requireHostPath(to, signal)];
      return await host.rename(source, target);
    },
    async hasSameData(first, second, signal) {
      const original = await fingerprintTar(readTree(first, signal));
      const { copy, lostAttributes } = await readBack(original, readTree(second, signal));
      return isSameTree(original, copy) && lostAttributes.length === 0;
    },
    async copyData(from, to, signal, onProgress) {
      const path = await findHostPath(from, signal);
      const isFolder = path === null || (await host.inspect(path))?.kind === 'directory';
      if (!isFolder) return await copyFile(from, to, signal);
      try {
        return await copyTree(from, to, signal, onProgress, false);
      } catch (error) {
        if (!(error instanceof AdminAttributeFound)) throw error;
        await clearData(to, signal);
        return await copyTree(from, to, signal, onProgress, true);
      }
    },
  };
}

const noWayFault = (location: DataLocation, obstacle: string): Fault =>
  new Fault('PAYLOAD_NO_WAY', `cannot replace the contents of ${describeLocation(location)}: ${obstacle}`);

/** Resolves the links above a path whose parents may not exist yet. */
async function resolvePath(host: DataHost, path: string, within: string): Promise<string> {
  if ((await host.inspect(within)) === null) return path;
  let outermost = path;
  while ((await host.inspect(dirname(outermost))) === null) outermost = dirname(outermost);
  return (await resolveWithin(host, outermost, within)) + path.slice(outermost.length);
}

async function clearHostPath(host: DataHost, location: DataLocation, path: string): Promise<void> {
  const stats = await host.inspect(path);
  if (stats === null) return;
  const nested = (await host.listMountPoints(path)).find((mountPoint) => mountPoint !== path);
  if (nested !== undefined) throw noWayFault(location, `another file system is mounted at ${nested}`);
  // The engine creates a folder in place of a missing file.
  await (location.kind === 'file' || stats.kind !== 'directory' ? host.remove(path) : host.clearFolder(path));
}
