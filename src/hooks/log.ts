// Collects a hook action's redacted output, keeping only the head and tail of a long log. It also parses signals, which
// are special lines that a job prints to set a named output or to halt the hook.
import { MAX_OUTPUTS, readSignal, WARNING_OUTPUT } from '../core/hook/signal.ts';
import type { LogLine } from '../ports/container-engine.ts';

const MAX_LINES = 2_000;
const MAX_BYTES = 256 * 1024;
const MAX_LINE_LENGTH = 4 * 1024;
const TAIL_LINES = 20;
const TAIL_LINE_LENGTH = 300;
/** A multi-line secret may span a truncation point, so this many lines on each side are redacted together. */
const OVERLAP = 50;

export class ActionLog {
  readonly #redact: (text: string) => string;
  readonly #onAppend: (() => void) | undefined;
  #head: string[] = [];
  #headBytes = 0;
  #tail: string[] = [];
  #tailBytes = 0;
  #dropped = 0;
  #headIsFull = false;
  readonly #outputs = new Map<string, string>();
  #halted = false;
  #showsOutput = true;
  #warning = '';
  #outputError: string | null = null;
  #hasStarted = false;

  constructor(redact: (text: string) => string, onAppend?: () => void) {
    this.#redact = redact;
    this.#onAppend = onAppend;
  }

  /** Appends a line of the job's output and handles any signal on it. */
  readonly appendOutput = (line: LogLine): void => {
    const signal = readSignal(line.text);
    if (this.#showsOutput) this.note(line.text);
    if (signal?.kind === 'halt') this.#halted = true;
    if (signal?.kind === 'unknown') {
      this.#warning = this.#redact(`warning: ignored an invalid signal: ${signal.summary}`);
      this.note(`(${this.#warning})`);
    }
    if (signal?.kind !== 'set') return;
    // Outputs are stored unencrypted, so they must not contain secrets. A warning is still of use when redacted.
    if (signal.name === WARNING_OUTPUT) this.#outputs.set(signal.name, this.#redact(signal.value));
    else if (this.#redact(signal.value) !== signal.value)
      this.#outputError = `output ${signal.name} contains a secret: store secrets in the vault instead`;
    else if (!this.#outputs.has(signal.name) && this.#outputs.size >= MAX_OUTPUTS)
      this.#outputError = `the job set more than ${MAX_OUTPUTS} outputs`;
    else this.#outputs.set(signal.name, signal.value);
  };

  readonly markStarted = (): void => {
    this.#hasStarted = true;
  };

  /** Whether the action's command has been started in any attempt. */
  get hasStarted(): boolean {
    return this.#hasStarted;
  }

  /** Keeps the job's further output out of the log. Its signals still count. */
  omitOutput(): void {
    this.#showsOutput = false;
    this.note('(the output is left out, because the secrets to redact cannot be read)');
  }

  /** Appends text without parsing it for signals. */
  note(text: string): void {
    const redacted = this.#redact(text);
    for (const line of redacted.split('\n'))
      this.#append(line.length > MAX_LINE_LENGTH ? `${line.slice(0, MAX_LINE_LENGTH)} … [line truncated]` : line);
    this.#onAppend?.();
  }

  /** Discards the signals seen so far, before a retry or before the output is read again from the start. */
  resetSignals(): void {
    this.#outputs.clear();
    this.#halted = false;
    this.#outputError = null;
    this.#warning = '';
  }

  /** Describes the last invalid signal. It is empty if there was none. */
  get warning(): string {
    return this.#warning;
  }

  get outputs(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#outputs);
  }

  get isHalted(): boolean {
    return this.#halted;
  }

  /** The reason why the job's outputs were rejected, or null if they are valid. */
  get outputError(): string | null {
    return this.#outputError;
  }

  text(): string {
    this.#compact();
    const middle = this.#dropped > 0 ? [`… [${this.#dropped} lines omitted]`] : [];
    // Redact the whole text again: a secret may span lines, or may have been registered after it was printed.
    return this.#redact([...this.#head, ...middle, ...this.#tail].join('\n'));
  }

  tail(): readonly string[] {
    const text = this.text();
    if (text === '') return [];
    const lines = text.split('\n').slice(-TAIL_LINES);
    return lines.map((line) => line.slice(0, TAIL_LINE_LENGTH));
  }

  #append(line: string): void {
    const bytes = Buffer.byteLength(line) + 1;
    if (!this.#headIsFull) {
      if (this.#head.length < MAX_LINES / 2 && this.#headBytes + bytes <= MAX_BYTES / 2) {
        this.#head.push(line);
        this.#headBytes += bytes;
        return;
      }
      this.#headIsFull = true;
    }
    this.#tail.push(line);
    this.#tailBytes += bytes;
    // Compact in batches, because shifting a long array for every line is expensive.
    if (this.#tail.length > MAX_LINES || this.#tailBytes > MAX_BYTES) this.#compact();
  }

  #compact(): void {
    let from = 0;
    while (this.#tail.length - from > MAX_LINES / 2 || this.#tailBytes > MAX_BYTES / 2) {
      this.#tailBytes -= Buffer.byteLength(this.#tail[from] ?? '') + 1;
      from++;
    }
    if (from === 0) return;
    // Redact before dropping lines, because the redactor cannot recognize half of a secret.
    if (this.#dropped === 0) [this.#head, this.#tail] = this.#redactBoundary(this.#head, this.#tail);
    [, this.#tail] = this.#redactBoundary(this.#tail.slice(0, from), this.#tail.slice(from));
    this.#tailBytes = this.#tail.reduce((sum, line) => sum + Buffer.byteLength(line) + 1, 0);
    this.#dropped += from;
  }

  /** Redacts secrets that start in `before` and end in `after`. */
  #redactBoundary(before: readonly string[], after: readonly string[]): [string[], string[]] {
    const overlap = before.slice(-OVERLAP);
    const redacted = this.#redact([...overlap, ...after.slice(0, OVERLAP)].join('\n')).split('\n');
    return [
      [...before.slice(0, before.length - overlap.length), ...redacted.slice(0, overlap.length)],
      [...redacted.slice(overlap.length), ...after.slice(OVERLAP)],
    ];
  }
}
