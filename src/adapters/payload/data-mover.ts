// Replaces the contents of volumes, folders and files: by a rename on the host, or by a verified copy through tar.
import { access, constants, lstat, mkdir, readdir, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { type DataLocation, type DataMover, describeLocation, type OnCopyProgress } from '../../ports/data-mover.ts';
import type { ApiClient } from '../docker/api/client.ts';
import { fsyncDirectory } from '../files/fsync-directory.ts';
import { cleanEnvironment, type Programs } from '../process/run.ts';
import { resolveWithin } from './folder-location.ts';
import { TarMeter } from './tar-validation.ts';
import { findEngineDataRoot } from './transports/host-path.ts';
import type { PayloadLocation, PayloadTransport } from './transports/transport.ts';
import type { Volumes } from './volumes.ts';

export interface DataMoverOptions {
  readonly client: ApiClient;
  readonly programs: Programs;
  readonly volumes: Volumes;
  /** The transports that preserve all metadata, in order of preference. */
  readonly transports: readonly PayloadTransport[];
  /** Tried last, and only for folders. */
  readonly folderTransports: readonly PayloadTransport[];
  readonly helper: HelperCommands | null;
  readonly isRoot: boolean;
}

/** What a helper container does for a process that cannot access the data itself. */
export interface HelperCommands {
  /** Returns the reason why the commands cannot run, or null if they can. */
  findCommandObstacle(signal: AbortSignal): Promise<string | null>;
  clear(location: PayloadLocation, signal: AbortSignal): Promise<void>;
  flush(location: PayloadLocation, signal: AbortSignal): Promise<void>;
}

const COMMAND_TIMEOUT_MS = 6 * 60 * 60_000;
/** These mean that the paths are on different mounts, or that only root may rename them. */
const RENAME_REFUSALS = new Set(['EXDEV', 'EBUSY', 'EACCES', 'EPERM']);

const READ_ALL = { exclude: [], allowChanging: false, onNotCaptured: () => {} };

type TreeMeasure = ReturnType<TarMeter['end']>;

const isSameTree = (first: TreeMeasure, second: TreeMeasure): boolean =>
  first.plainDigest === second.plainDigest || first.summary.fingerprint?.exact === second.summary.fingerprint?.exact;

const getErrorCode = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? '';
const isDenied = (error: unknown): boolean => ['EACCES', 'EPERM'].includes(getErrorCode(error));

const lstatIfExists = (path: string) =>
  lstat(path).catch((error: unknown) =>
    ['ENOENT', 'ENOTDIR'].includes(getErrorCode(error)) ? null : Promise.reject(error),
  );

export function openDataMover(options: DataMoverOptions): DataMover {
  const { client, programs, volumes, transports, folderTransports, helper, isRoot } = options;
  const hasHostAccess = isRoot && transports.some(({ kind }) => kind === 'host-path');

  async function locate(location: DataLocation, signal: AbortSignal): Promise<PayloadLocation> {
    if (location.kind !== 'volume') return { kind: 'folder', path: await resolvePath(location.path, location.within) };
    const { name } = location;
    const volume = await volumes.find(name, signal);
    if (!volume) throw new Fault('PAYLOAD_MISSING', `volume ${name} does not exist`, { data: { volume: name } });
    const isAtMountpoint = volume.driver === 'local' && volume.driverOpts['device'] === undefined;
    return { kind: 'volume', name, mountpoint: volume.mountpoint, isAtMountpoint };
  }

  const seesVolumes = async (signal: AbortSignal): Promise<boolean> =>
    hasHostAccess && (await findEngineDataRoot(client, signal)) !== null;

  /** Returns null for a volume whose contents this process cannot reach. */
  async function findHostPath(location: DataLocation, signal: AbortSignal): Promise<string | null> {
    const found = await locate(location, signal);
    if (found.kind !== 'volume') return found.path;
    if (!found.isAtMountpoint || !(await seesVolumes(signal))) return null;
    // The operator may have linked the volume's directory to another disk, where its contents must stay.
    const isLink = (await lstatIfExists(found.mountpoint))?.isSymbolicLink();
    return isLink || (await lstatIfExists(dirname(found.mountpoint))) === null ? null : found.mountpoint;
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
    for (const transport of found.kind === 'volume' ? transports : [...transports, ...folderTransports]) {
      const obstacle = await transport.findObstacle(found, { signal, excludes: false });
      if (obstacle === null) return transport;
      obstacles.push(`${transport.kind}: ${obstacle}`);
    }
    throw noWayFault(location, obstacles.join('; '));
  }

  async function runOnHost(program: string, args: readonly string[], signal: AbortSignal): Promise<void> {
    const env = cleanEnvironment({ LC_ALL: 'C' });
    const call = { program, args, cwd: '/', env, signal, deadlineMs: COMMAND_TIMEOUT_MS };
    const { exitCode, stdout, stderr } = await programs.run(call);
    if (exitCode !== 0) throw new Fault('PAYLOAD_FAILED', `${program} failed: ${(stderr || stdout).trim()}`);
  }

  async function clearData(location: DataLocation, signal: AbortSignal): Promise<void> {
    const path = await findHostPath(location, signal);
    if (path !== null)
      try {
        return await clearHostPath(location, path);
      } catch (error) {
        if (!isDenied(error) || location.kind === 'file') throw error;
      }
    await (await requireHelper(location, signal)).clear(await locate(location, signal), signal);
  }

  async function measureTree(
    location: DataLocation,
    signal: AbortSignal,
    onBytes?: (bytes: number) => void,
  ): Promise<TreeMeasure> {
    const found = await locate(location, signal);
    const transport = await selectTransport(location, found, signal);
    const meter = new TarMeter({ fingerprint: true });
    for await (const _ of meter.through(transport.read(found, { ...READ_ALL, signal }), onBytes));
    return meter.end();
  }

  async function copyTree(
    from: DataLocation,
    to: DataLocation,
    signal: AbortSignal,
    onProgress?: OnCopyProgress,
  ): Promise<void> {
    const hostPath = await findHostPath(to, signal);
    if (hostPath !== null) await mkdir(hostPath, { recursive: true });
    const [source, target] = [await locate(from, signal), await locate(to, signal)];
    const reader = await selectTransport(from, source, signal);
    const writer = await selectTransport(to, target, signal);
    const original = new TarMeter({ fingerprint: true });
    const tar = original.through(reader.read(source, { ...READ_ALL, signal }), (bytes) =>
      onProgress?.('copying', bytes, null),
    );
    await writer.write(target, tar, { signal, root: null, hasTrustedAttributes: true });
    if (writer.kind !== 'host-path') await (await requireHelper(to, signal)).flush(target, signal);
    const expected = original.end();
    const onVerified = (bytes: number) => onProgress?.('verifying', bytes, expected.plainBytes);
    if (!isSameTree(expected, await measureTree(to, signal, onVerified)))
      throw new Fault(
        'PAYLOAD_UNVERIFIED',
        `verification failed: the copy of ${describeLocation(from)} in ${describeLocation(to)} differs from it`,
      );
  }

  async function copyFile(from: DataLocation, to: DataLocation, signal: AbortSignal): Promise<void> {
    const [source, target] = [await requireHostPath(from, signal), await requireHostPath(to, signal)];
    await mkdir(dirname(target), { recursive: true });
    await runOnHost('cp', ['-a', '-T', '--', source, target], signal);
    await runOnHost('sync', ['-f', dirname(target)], signal);
    const [original, copy] = [await lstat(source), await lstat(target)];
    // Without root, `cp` silently leaves the copy to this user.
    if ((['uid', 'gid', 'mode', 'size'] as const).some((field) => original[field] !== copy[field]))
      throw new Fault('PAYLOAD_UNVERIFIED', `cannot copy ${source} to ${target} with its owner and mode`);
    if (original.isFile()) await runOnHost('cmp', ['--', source, target], signal);
  }

  return {
    async findMoveMethod(location, signal, options) {
      if (location.kind === 'volume') {
        const exists = (await volumes.find(location.name, signal)) !== null;
        if (
          exists
            ? (await findHostPath(location, signal)) !== null
            : !options?.isMountedOnDemand && (await seesVolumes(signal))
        )
          return 'rename';
        const obstacle = await findHelperObstacle(signal);
        return obstacle === null ? 'copy' : { obstacle };
      }
      const path = await resolvePath(location.path, location.within);
      const stats = await lstatIfExists(path);
      if (location.kind === 'folder' && stats?.isSymbolicLink()) return { obstacle: `${path} is a symbolic link` };
      const mountPoints = await listMountPoints(path);
      const nested = mountPoints.find((mountPoint) => mountPoint !== path);
      if (nested !== undefined) return { obstacle: `another file system is mounted at ${nested}` };
      const mayWrite = await access(path, constants.W_OK).then(
        () => true,
        (error: unknown) => !isDenied(error),
      );
      return mountPoints.length === 0 && (mayWrite || location.kind === 'file') ? 'rename' : 'copy';
    },
    async findContents(location, signal) {
      const path = await findHostPath(location, signal);
      if (path === null) return 'unknown';
      const stats = await lstatIfExists(path);
      if (stats === null) return 'missing';
      if (!stats.isDirectory()) return 'filled';
      const entries = await readdir(path).catch((error: unknown) => (isDenied(error) ? null : Promise.reject(error)));
      return entries?.length === 0 ? 'empty' : 'filled';
    },
    clearData,
    async removePath(location, signal) {
      await clearData(location, signal);
      await rm(await requireHostPath(location, signal), { recursive: true, force: true });
    },
    async renameData(from, to, signal) {
      const [source, target] = [await requireHostPath(from, signal), await requireHostPath(to, signal)];
      try {
        await mkdir(dirname(target), { recursive: true });
        // The rename must not reach the disk before the data, or before the directory that receives it.
        await runOnHost('sync', ['-f', dirname(source)], signal);
        await rename(source, target);
      } catch (error) {
        if (RENAME_REFUSALS.has(getErrorCode(error))) return false;
        throw error;
      }
      fsyncDirectory(dirname(target));
      fsyncDirectory(dirname(source));
      return true;
    },
    hasSameData: async (first, second, signal) =>
      isSameTree(await measureTree(first, signal), await measureTree(second, signal)),
    async copyData(from, to, signal, onProgress) {
      const path = await findHostPath(from, signal);
      const isFolder = path === null || (await lstat(path)).isDirectory();
      await (isFolder ? copyTree(from, to, signal, onProgress) : copyFile(from, to, signal));
    },
  };
}

const noWayFault = (location: DataLocation, obstacle: string): Fault =>
  new Fault('PAYLOAD_NO_WAY', `cannot replace the contents of ${describeLocation(location)}: ${obstacle}`);

/** Resolves the links above a path whose parents may not exist yet. */
async function resolvePath(path: string, within: string): Promise<string> {
  if ((await lstatIfExists(within)) === null) return path;
  let outermost = path;
  while ((await lstatIfExists(dirname(outermost))) === null) outermost = dirname(outermost);
  return (await resolveWithin(outermost, within)) + path.slice(outermost.length);
}

async function clearHostPath(location: DataLocation, path: string): Promise<void> {
  const stats = await lstatIfExists(path);
  if (stats === null) return;
  const nested = (await listMountPoints(path)).find((mountPoint) => mountPoint !== path);
  if (nested !== undefined) throw noWayFault(location, `another file system is mounted at ${nested}`);
  // The engine creates a folder in place of a missing file.
  if (location.kind === 'file' || !stats.isDirectory()) return rm(path, { recursive: true, force: true });
  for (const name of await readdir(path, { encoding: 'buffer' }))
    await rm(Buffer.concat([Buffer.from(join(path, '/')), name]), { recursive: true, force: true });
}

/** Lists the mount points at or below a path. A system without /proc reports none. */
async function listMountPoints(path: string): Promise<readonly string[]> {
  const table = await readFile('/proc/self/mountinfo', 'utf8').catch((error: unknown) =>
    getErrorCode(error) === 'ENOENT' ? '' : Promise.reject(error),
  );
  return table
    .split('\n')
    .map((line) => line.split(' ')[4] ?? '')
    .map((field) => field.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8))))
    .filter((mountPoint) => mountPoint === path || mountPoint.startsWith(`${path}/`));
}
