// Reads the fields of a forge's JSON response. A missing field is a fault, so that it is never taken for a value.
import { Fault } from '../../core/fault.ts';
import { parseJson } from '../../core/json.ts';

export class JsonValue {
  readonly raw: unknown;
  readonly #path: string;

  constructor(raw: unknown, path = 'response') {
    this.raw = raw;
    this.#path = path;
  }

  /** Text that is not JSON gives an absent value. */
  static parse(text: string): JsonValue {
    return new JsonValue(parseJson(text));
  }

  get isAbsent(): boolean {
    return this.raw === undefined || this.raw === null;
  }

  at(key: string): JsonValue {
    const isObject = typeof this.raw === 'object' && this.raw !== null;
    return new JsonValue(isObject ? (this.raw as Record<string, unknown>)[key] : undefined, `${this.#path}.${key}`);
  }

  list(): JsonValue[] {
    if (!Array.isArray(this.raw)) throw this.#createFault('a list');
    return this.raw.map((item) => new JsonValue(item, `${this.#path}[]`));
  }

  text(): string {
    if (typeof this.raw !== 'string') throw this.#createFault('a string');
    return this.raw;
  }

  optionalText(): string {
    return this.isAbsent ? '' : this.text();
  }

  integer(): number {
    if (!Number.isSafeInteger(this.raw)) throw this.#createFault('an integer');
    return this.raw as number;
  }

  /** Commit IDs become arguments of git, so nothing else may pass. */
  commit(): string {
    if (!/^([0-9a-f]{40}|[0-9a-f]{64})$/.test(this.text())) throw this.#createFault('a commit ID');
    return this.text();
  }

  webUrl(): string {
    const url = URL.parse(this.text());
    if (!url || !/^https?:$/.test(url.protocol)) throw this.#createFault('an http or https URL');
    return url.href;
  }

  #createFault(expected: string): Fault {
    return new Fault('FORGE_REFUSED', `unexpected response from the forge: ${this.#path} is not ${expected}`);
  }
}
