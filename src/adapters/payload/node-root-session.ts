// Keeps a helper container that mounts the node's root directory open for a series of commands. A restore runs dozens
// of commands to swap the restored data into place, while the services are down.

import type { HelperContainers, HelperResult, HelperSession } from '../docker/helper/helper-containers.ts';
import { NODE_ROOT } from '../files/remote/read-session.ts';

const IDLE_MS = 10_000;
const COMMAND_TIMEOUT_MS = 6 * 60 * 60_000;

interface Slot {
  session: Promise<HelperSession>;
  /** The abort signal that all commands running in this helper container share. */
  signal: AbortSignal;
  running: number;
}

export class NodeRootSession {
  readonly #helpers: Pick<HelperContainers, 'open'>;
  readonly #slots = new Set<Slot>();
  /**
   * The helper sessions in which a command was interrupted. After a lost connection, that command may still be moving
   * or deleting data on the node.
   */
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
    const slot = this.#takeSlot(signal);
    const opening = slot.session;
    try {
      return await (await opening).run({ command, signal, timeoutMs: COMMAND_TIMEOUT_MS });
    } catch (error) {
      this.#slots.delete(slot);
      this.#remembered.clear();
      const session = await opening.catch(() => null);
      if (session) this.#interrupted.add(session);
      // Only the removal of its container stops a command.
      await session?.kill().catch(() => {});
      throw error;
    } finally {
      slot.running--;
      if (--this.#running === 0) this.#idleTimer = setTimeout(() => this.close(), IDLE_MS).unref();
    }
  }

  /** Caches a fact about the engine or the helper image until the containers are closed. */
  async remember(key: string, read: () => Promise<string | null>): Promise<string | null> {
    const value = this.#remembered.has(key) ? (this.#remembered.get(key) ?? null) : await read();
    if (this.#slots.size > 0) this.#remembered.set(key, value);
    return value;
  }

  close(): void {
    this.#remembered.clear();
    clearTimeout(this.#idleTimer);
    for (const slot of this.#slots) slot.session.then((session) => session.close()).catch(() => {});
    this.#slots.clear();
  }

  /**
   * Picks or opens a helper container for a command. Cancelling a command removes its container, so commands with
   * different abort signals never run in the same container at the same time.
   */
  #takeSlot(signal: AbortSignal): Slot {
    const slots = [...this.#slots];
    const slot = slots.find((slot) => slot.signal === signal) ?? slots.find(({ running }) => running === 0);
    if (slot === undefined) {
      const created = { session: this.#open(), signal, running: 1 };
      this.#slots.add(created);
      return created;
    }
    slot.session = slot.session.then(async (session) => {
      await this.#killInterrupted();
      return session.isConnected() ? session : this.#open();
    });
    slot.signal = signal;
    slot.running++;
    return slot;
  }

  async #open(): Promise<HelperSession> {
    await this.#killInterrupted();
    return await this.#helpers.open([{ source: '/', target: NODE_ROOT, readOnly: false }]);
  }

  async #killInterrupted(): Promise<void> {
    for (const interrupted of this.#interrupted) {
      await interrupted.kill();
      this.#interrupted.delete(interrupted);
    }
  }
}
