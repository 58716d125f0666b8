// The made-up values that replace private ones during one preview of a pull request. No placeholder depends on the real
// value. A variable gets the same placeholder in every revision, and a branch cannot predict it, so a literal in git
// never passes for one.
import { digestParts } from '../render/content-digests.ts';
import { formatEnvFile } from '../render/interpolation.ts';
import { COMPOSE_SETTING, guessShape, type Shape, type VariableOutline } from './env-outline.ts';

const WORD = 'unread[0-9a-f]{16}';
const FOLDER = '/mnt/';
/** The variable that an env file with unknown content sets, so that adding or removing the file is a change. */
export const UNKNOWN_CONTENT = 'WINDLASS_UNREAD';
const ENCRYPTED_LINE = /^([^#=\s]+)=(ENC\[AES256_GCM,.*)$/;
/** Compose accepts these where it needs a boolean, and as text they differ from what anyone writes. */
const BOOLEANS = ['tRUe', 'tRuE', 'TrUe', 'trUE'];

export const hasPlaceholderWord = (text: string): boolean => new RegExp(WORD).test(text);

function generate(shape: Exclude<Shape, 'empty'>, digest: string, version: number): string {
  const pick = (position: number, count: number): number =>
    Number.parseInt(digest.slice(position * 6, position * 6 + 6), 16) % count;
  const [word, number] = [`unread${digest.slice(0, 16)}`, 33_000 + pick(0, 32_000)];
  const address = `127.${1 + pick(1, 250)}.${pick(2, 250)}.${1 + pick(3, 250)}`;
  return {
    text: word,
    path: FOLDER + word,
    boolean: BOOLEANS[version % BOOLEANS.length] ?? '',
    count: `${'0'.repeat(version + 1)}1`,
    number: String(number),
    decimal: `0.${number}`,
    quantity: `${number}m`,
    pair: `${number}:${number}`,
    address,
    endpoint: `${address}:${number}`,
  }[shape];
}

export class Placeholders {
  readonly #salt: string;
  readonly #values = new Map<string, string>();
  /** By variable, how many different values it has had. */
  readonly #versions = new Map<string, number>();
  /** The variable of each word, number and address that was given out. */
  readonly #names = new Map<string, string>();
  readonly #typed = new Set<string>();

  constructor(salt: string) {
    this.#salt = salt;
  }

  /** `origin` identifies the real value: its file on the host, or its ciphertext. */
  get(name: string, shape: Shape, origin: string): string {
    if (shape === 'empty') return '';
    const key = JSON.stringify([name, shape, origin]);
    const known = this.#values.get(key);
    if (known !== undefined) return known;
    const version = this.#versions.get(name) ?? 0;
    const value = generate(shape, digestParts(this.#salt, key), version);
    this.#versions.set(name, version + 1);
    this.#values.set(key, value);
    for (const [part] of value.matchAll(createPartPattern())) this.#names.set(part, name);
    if (shape !== 'text' && shape !== 'path') this.#typed.add(value);
    return value;
  }

  /** Whether Compose may turn the value into a number or boolean, which no longer shows where it came from. */
  isTyped(value: string): boolean {
    return this.#typed.has(value);
  }

  /** Writes each placeholder in the text as its variable. */
  explain(text: string): string {
    return text.replace(createPartPattern(), (part) => {
      const name = this.#names.get(part) ?? this.#names.get(FOLDER + part);
      return name === undefined ? part : `\${${name}}`;
    });
  }

  occursIn(text: string): boolean {
    return this.explain(text) !== text;
  }

  formatEnvFile(variables: readonly VariableOutline[], origin: string): string {
    return variables.map((variable) => this.#formatLine(variable, origin)).join('');
  }

  /**
   * Replaces each encrypted value of a SOPS dotenv file with a placeholder, without decrypting it. SOPS leaves the
   * names readable, and an unchanged value keeps its ciphertext, and so its placeholder.
   */
  replaceCiphertext(text: string, known: readonly VariableOutline[]): string {
    const outlines = new Map(known.map((variable) => [variable.name, variable]));
    const lines = text.split(/\r?\n/).map((line) => {
      if (/^(?:sops_|#)/.test(line)) return '';
      const [, name, ciphertext = ''] = ENCRYPTED_LINE.exec(line) ?? [];
      if (name === undefined) return `${line}\n`;
      const outline = outlines.get(name);
      if (COMPOSE_SETTING.test(name) && !outline) return '';
      const isKnown = outline !== undefined && outline.shape !== 'empty';
      return this.#formatLine(isKnown ? outline : { name, shape: guessShape(name) }, ciphertext);
    });
    return lines.join('');
  }

  #formatLine({ name, shape, uses = [], setting }: VariableOutline, origin: string): string {
    if (setting !== undefined) return formatEnvFile(new Map([[name, setting]]), false);
    return `${name}=${this.get(name, shape, origin)}${uses.map((other) => `\${${other}:-}`).join('')}\n`;
  }
}

const createPartPattern = (): RegExp =>
  new RegExp(`(?:${FOLDER})?${WORD}|\\b127(?:\\.\\d{1,3}){3}|(?<!\\d)\\d{5}(?!\\d)`, 'g');
