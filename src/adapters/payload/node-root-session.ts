// Keeps one helper container with the node's root directory for a series of commands, because a switch runs dozens of
// them while the services are down.

import type { HelperContainers, HelperResult, HelperSession } from '../docker/helper/helper-containers.ts';
import { NODE_ROOT } from '../files/remote/read-session.ts';

const IDLE_MS = 10_000;
const COMMAND_TIMEOUT_MS = 6 * 60 * 60_000;

export class NodeRootSession {
  readonly #helpers: Pick<HelperContainers, 'open'>;
  #current: Promise<HelperSession> | null = null;
  /** After a lost connection, their last command may still be moving or deleting data on the node. */
  readonly #interrupted = new Set<HelperSession>();
  readonly #remembered = new Map<string, string | null>();
  #running = 0;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(helpers: Pick<HelperContainers, 'open'>) {
    this.#helpers = helpers;
  }

  async run(command: readonly string[], signal: AbortSignal): Promise<HelperResult> {
    clearTimeout(this.#idleTimer);
    this.#running++;
    this.#current = this.#current?.then((session) => (session.isConnected() ? session : this.#open())) ?? this.#open();
    const opening = this.#current;
    try {
      return await (await opening).run({ command, signal, timeoutMs: COMMAND_TIMEOUT_MS });
    } catch (error) {
      if (this.#current === opening) this.#current = null;
      this.#remembered.clear();
      const session = await opening.catch(() => null);
      if (session) this.#interrupted.add(session);
      // Only the removal of its container stops a command.
      await session?.kill().catch(() => {});
      throw error;
    } finally {
      if (--this.#running === 0) this.#idleTimer = setTimeout(() => this.close(), IDLE_MS).unref();
    }
  }

  /** Caches a fact about the engine or the helper image until the container is closed. */
  async remember(key: string, read: () => Promise<string | null>): Promise<string | null> {
    const value = this.#remembered.has(key) ? (this.#remembered.get(key) ?? null) : await read();
    if (this.#current !== null) this.#remembered.set(key, value);
    return value;
  }

  close(): void {
    this.#remembered.clear();
    clearTimeout(this.#idleTimer);
    this.#current?.then((session) => session.close()).catch(() => {});
    this.#current = null;
  }

  async #open(): Promise<HelperSession> {
    for (const interrupted of this.#interrupted) {
      await interrupted.kill();
      this.#interrupted.delete(interrupted);
    }
    return await this.#helpers.open([{ source: '/', target: NODE_ROOT, readOnly: false }]);
  }
}
