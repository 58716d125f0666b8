// Finds out whether an engine resolves bind sources in this process's file system. Its address does not tell: a
// `unix://` socket may be forwarded from another host, and `ssh://` may lead to this one.
import { randomUUID } from 'node:crypto';
import { mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { hostname, release } from 'node:os';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { ApiClient } from './api/client.ts';
import { parseEngineAddress } from './api/endpoint.ts';
import type { HelperContainers } from './helper/helper-containers.ts';
import { isOwnContainerEngine, probeBindSources } from './shared-paths.ts';

/** How long the probe's result is cached. Another engine may take over the address while the controller runs. */
const CACHE_MS = 60_000;
const RESULT_FILE = 'local-engine.json';

interface StoredResult {
  /** Identifies the listening socket, which is a new one after a restart of the engine or of a forwarder. */
  readonly socket: string | null;
  readonly isShared: boolean;
}

export interface FileSystemProbeOptions {
  readonly client: ApiClient;
  readonly helpers: HelperContainers;
  readonly stateDir: string;
  /** The result for the node `local` is stored, so that a command on a single host makes no extra call. */
  readonly isLocalNode: boolean;
}

export class FileSystemProbe {
  readonly #options: FileSystemProbeOptions;
  #cached: { readonly result: Promise<boolean>; readonly expiresAtMs: number } | null = null;

  constructor(options: FileSystemProbeOptions) {
    this.#options = options;
  }

  /** Throws the engine's error if it cannot tell. */
  isShared(): Promise<boolean> {
    if (this.#cached !== null && performance.now() < this.#cached.expiresAtMs) return this.#cached.result;
    const result = this.#options.isLocalNode ? this.#probeLocalNode() : this.#probe();
    this.#cached = { result, expiresAtMs: performance.now() + CACHE_MS };
    result.catch(() => {
      this.#cached = null;
    });
    return result;
  }

  /**
   * Like `isShared`, but for the node `local` it falls back to the stored result if the probe fails, so that commands
   * such as `validate` work while the engine is down. Without a stored result, the file system counts as shared for
   * reading only.
   */
  async isSharedFor(access: 'read' | 'write'): Promise<boolean> {
    try {
      return await this.isShared();
    } catch (error) {
      if (this.#options.isLocalNode && ((await this.#readStored())?.isShared ?? access === 'read')) return true;
      throw error;
    }
  }

  async #readStored(): Promise<StoredResult | null> {
    try {
      return JSON.parse(await readFile(join(this.#options.stateDir, RESULT_FILE), 'utf8')) as StoredResult;
    } catch {
      return null;
    }
  }

  async #probeLocalNode(): Promise<boolean> {
    const { client, stateDir } = this.#options;
    const [socket, stored] = await Promise.all([this.#identifySocket(), this.#readStored()]);
    if (socket !== null && stored?.socket === socket && stored.isShared) return true;
    // If Windlass runs in a container of this engine, the file system counts as shared even if the probe says no. That
    // means that the state directory is not mounted, so the state would be lost with the container, and a separate
    // check then throws PATH_NOT_SHARED.
    const isShared = (await this.#probe()) || (await isOwnContainerEngine(client));
    // The file only saves calls, so a read-only state directory is no error.
    await writeFile(join(stateDir, RESULT_FILE), JSON.stringify({ socket, isShared }), { mode: 0o600 }).catch(() => {});
    return isShared;
  }

  async #identifySocket(): Promise<string | null> {
    const { client, stateDir } = this.#options;
    const address = parseEngineAddress(client.host.url);
    if (address.kind !== 'socket') return null;
    const stats = await Promise.all([address.path, stateDir].map((path) => stat(path, { bigint: true }))).catch(
      () => null,
    );
    return stats && [stateDir, stats[0]!.ctimeNs, ...stats.flatMap(({ dev, ino }) => [dev, ino])].join(':');
  }

  async #probe(): Promise<boolean> {
    const { client, helpers, stateDir } = this.#options;
    const marker = join(stateDir, `.windlass-probe-${randomUUID()}`);
    try {
      await mkdir(stateDir, { recursive: true, mode: 0o700 });
      await writeFile(marker, '', { flag: 'wx' });
    } catch (cause) {
      throw new Fault('FILES_FAILED', `cannot write to ${stateDir}: ${(cause as NodeJS.ErrnoException).code}`, {
        cause,
      });
    }
    try {
      const answer = await probeBindSources(client, [marker]);
      if (answer === 'missing') return false;
      if (answer === 'forbidden') return await this.#isSameHost();
      // The engine did not report the marker file as missing. That proves that it sees the file only if it does report
      // a path that exists nowhere. Otherwise a helper container has to look.
      if ((await probeBindSources(client, [`${marker}-absent`])) === 'missing') return true;
      const bind = { source: stateDir, target: stateDir, readOnly: true, createsSource: true };
      return (await helpers.run([bind], { command: ['test', '-e', marker] })).exitCode === 0;
    } finally {
      await rm(marker, { force: true });
    }
  }

  /**
   * Compares host name and kernel instead, for an engine behind a read-only proxy, which forbids the probe. Such a
   * proxy forbids deploys too, so this result never decides where files are mounted.
   */
  async #isSameHost(): Promise<boolean> {
    const { client } = this.#options;
    const info = await client.json<{ Name?: string; KernelVersion?: string }>({ method: 'GET', path: '/info' });
    return info.Name === hostname() && info.KernelVersion === release();
  }
}
