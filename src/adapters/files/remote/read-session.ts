// The helper container through which a node's files are read. It stays for a few seconds after each use, so that one
// round of reconciling needs only one container.
import { Fault } from '../../../core/fault.ts';
import type {
  HelperCommand,
  HelperContainers,
  HelperResult,
  HelperSession,
} from '../../docker/helper/helper-containers.ts';

/** Where the node's root directory is mounted, read-only. */
export const NODE_ROOT = '/node';

const IDLE_MS = 5_000;

export class ReadSession {
  readonly #helpers: HelperContainers;
  #session: Promise<HelperSession> | null = null;
  #running = 0;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(helpers: HelperContainers) {
    this.#helpers = helpers;
  }

  async run(command: HelperCommand): Promise<HelperResult> {
    clearTimeout(this.#idleTimer);
    this.#running += 1;
    try {
      // The container may have been removed since its last use, and a read is safe to repeat.
      return await this.#runOnce(command).catch((error: unknown) =>
        error instanceof Fault && error.code === 'ENGINE_REFUSED' ? this.#runOnce(command) : Promise.reject(error),
      );
    } finally {
      this.#running -= 1;
      if (this.#running === 0) this.#idleTimer = setTimeout(() => void this.close(), IDLE_MS).unref();
    }
  }

  async close(): Promise<void> {
    clearTimeout(this.#idleTimer);
    const session = this.#session;
    this.#session = null;
    await (await session?.catch(() => null))?.close();
  }

  async #runOnce(command: HelperCommand): Promise<HelperResult> {
    this.#session ??= this.#helpers.open([{ source: '/', target: NODE_ROOT, readOnly: true }]);
    const session = this.#session;
    try {
      return await (await session).run(command);
    } catch (error) {
      if (this.#session === session) void this.close();
      throw error;
    }
  }
}
