// A customer of the shop. It writes numbered orders through the proxy, and remembers those that were acknowledged.
import { setTimeout as sleep } from 'node:timers/promises';

const ANSWER_MS = 20_000;

export class ShopClient {
  /** Each of these has a row and an upload. After a restore, cut the list to its length at the backup. */
  readonly acknowledged: number[] = [];
  /** These orders may have been stored or not. */
  readonly failed: { readonly id: number; readonly reason: string }[] = [];
  readonly #url: string;
  #lastId = 0;
  #isWriting = false;
  #writer: Promise<void> | undefined;

  constructor(url: string) {
    this.#url = url;
  }

  /** The number of the newest order, acknowledged or not. */
  get lastId(): number {
    return this.#lastId;
  }

  /** Writes the next order, and returns whether it was acknowledged. */
  async write(): Promise<boolean> {
    const id = ++this.#lastId;
    try {
      await this.#call('POST', `/orders/${id}`);
      this.acknowledged.push(id);
      return true;
    } catch (error) {
      this.failed.push({ id, reason: String(error) });
      return false;
    }
  }

  /** Keeps writing until `stop`. Each order starts psql, so a short pause takes CPU from other tests. */
  start(pauseMs = 500): void {
    this.#isWriting = true;
    this.#writer ??= this.#keepWriting(pauseMs);
  }

  async stop(): Promise<void> {
    this.#isWriting = false;
    await this.#writer;
    this.#writer = undefined;
  }

  /** Returns the version of the app that answers, or null if none does. */
  readVersion(): Promise<number | null> {
    return this.#fetch('GET', '/version').then(
      (text) => Number(text) || null,
      () => null,
    );
  }

  /** Returns the numbers of the stored rows or files. Throws if the shop does not answer. */
  async list(kind: 'orders' | 'uploads' | 'shipped' = 'orders'): Promise<number[]> {
    return (await this.#call('GET', `/${kind}`)).map(Number);
  }

  /** Returns the acknowledged numbers that are not stored. The client may go on writing meanwhile. */
  async listMissing(kind: 'orders' | 'uploads' = 'orders'): Promise<number[]> {
    const expected = [...this.acknowledged];
    const stored = new Set(await this.list(kind));
    return expected.filter((id) => !stored.has(id));
  }

  /** Returns the schemas that each version of the worker has worked on. A schema is a number of migrations. */
  async readWorkerLog(): Promise<{ version: number; ownSchema: number; foundSchema: number }[]> {
    const rows = (await this.#call('GET', '/worker-log')).map((line) => line.split('|').map(Number));
    return rows.map(([version = 0, ownSchema = 0, foundSchema = 0]) => ({ version, ownSchema, foundSchema }));
  }

  async #keepWriting(pauseMs: number): Promise<void> {
    while (this.#isWriting) {
      await this.write();
      await sleep(pauseMs);
    }
  }

  async #call(method: string, path: string): Promise<string[]> {
    const lines = (await this.#fetch(method, path)).split('\n').filter(Boolean);
    if (lines.pop() !== 'end') throw new Error(`the answer to ${method} ${path} is cut off`);
    return lines;
  }

  async #fetch(method: string, path: string): Promise<string> {
    const response = await fetch(this.#url + path, { method, signal: AbortSignal.timeout(ANSWER_MS) });
    const text = await response.text();
    if (response.ok) return text;
    throw new Error(`${method} ${path} answers ${response.status} ${text.replace(/<html>.*/s, '')}`.trim());
  }
}
