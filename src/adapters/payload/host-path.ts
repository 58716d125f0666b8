// Transfers a volume or folder by running the host's GNU tar on it. This needs root on the Docker engine's host.
import { access, lstat, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { ApiClient } from '../compose/api-client.ts';
import { cleanEnvironment, ProcessError, type Programs } from '../process/run.ts';
import {
  createArguments,
  extractArguments,
  isOfRoom,
  noRoom,
  readTar,
  TAR_ENVIRONMENT,
  writeTar,
} from './tar-command.ts';
import { folderOf, nameOf, type Way } from './way.ts';

const PROBE_TIMEOUT_MS = 30_000;
const SYNC_TIMEOUT_MS = 15 * 60_000;

/**
 * Returns the engine's data root, or null if this process does not share its file system. A Unix socket is no proof of
 * that, because it can be mounted or forwarded.
 */
export async function engineFolder(client: ApiClient, signal: AbortSignal): Promise<string | null> {
  if (!client.host.url.startsWith('unix:')) return null;
  const info = await client.json<{ ID?: string; DockerRootDir?: string }>({ method: 'GET', path: '/info', signal });
  if (!info.ID || !info.DockerRootDir) return null;
  const id = await readFile(join(info.DockerRootDir, 'engine-id'), 'utf8').catch(() => '');
  return id.trim() === info.ID ? info.DockerRootDir : null;
}

export function openHostPath(options: {
  readonly programs: Programs;
  readonly client: ApiClient;
  readonly isRoot: boolean;
  readonly stallMs: number;
}): Way {
  const { programs, client, stallMs } = options;
  const env = cleanEnvironment(TAR_ENVIRONMENT);
  const tarCommand = (args: readonly string[], signal: AbortSignal) => ({
    program: 'tar',
    args,
    cwd: '/',
    env,
    signal,
  });

  async function hasGnuTar(signal: AbortSignal): Promise<boolean> {
    try {
      const { exitCode, stdout } = await programs.run({
        ...tarCommand(['--version'], signal),
        deadlineMs: PROBE_TIMEOUT_MS,
      });
      return exitCode === 0 && stdout.includes('GNU tar');
    } catch (error) {
      if (error instanceof ProcessError && error.kind === 'missing') return false;
      throw error;
    }
  }

  return {
    kind: 'host-path',
    fidelity: 'exact',
    async obstacle(location, { signal }) {
      if (!options.isRoot) return 'Windlass is not running as root';
      if (location.kind === 'volume' && !location.liesAtMountpoint)
        return 'the volume is mounted only while a container uses it';
      if ((await engineFolder(client, signal)) === null) return "Windlass cannot access the Docker engine's data root";
      const stats = await lstat(folderOf(location)).catch(() => null);
      if (!stats?.isDirectory()) return `${folderOf(location)} is not an accessible directory`;
      return (await hasGnuTar(signal)) ? null : 'GNU tar is not installed';
    },
    async *read(location, { signal, exclude, allowChanging, onNotCaptured, onStill: onStall }) {
      const child = await programs.spawnStream(tarCommand(createArguments(folderOf(location), exclude), signal));
      yield* readTar(child, {
        signal,
        allowChanging,
        displayName: nameOf(location),
        stallMs,
        onNotCaptured,
        onStill: onStall,
      });
    },
    async write(location, tar, { signal }) {
      const folder = folderOf(location);
      await access(folder);
      const child = await programs.spawnStream(tarCommand(extractArguments(folder), signal));
      await writeTar(child, tar, { signal, displayName: nameOf(location), folder, stallMs });
      // The caller may delete the original after switching to this copy, so the copy must be on disk first.
      const synced = await programs.run({
        program: 'sync',
        args: ['--file-system', folder],
        cwd: '/',
        env,
        signal,
        deadlineMs: SYNC_TIMEOUT_MS,
      });
      if (synced.exitCode !== 0) {
        // A file system with delayed allocation may report a full disk only on sync.
        if (isOfRoom(synced.stderr)) throw noRoom({ displayName: nameOf(location), folder }, synced.stderr.trim());
        throw new Fault('PAYLOAD_FAILED', `cannot sync ${nameOf(location)} to disk: ${synced.stderr}`);
      }
    },
  };
}
