// Terminal input and output: results go to stdout and messages to stderr, both with secrets redacted.
import { createInterface } from 'node:readline/promises';
import { styleText } from 'node:util';
import { mapStrings } from '../core/json.ts';
import type { Log, LogEntry } from '../core/status/log-entry.ts';
import { type HiddenInput, readHidden } from './hidden-input.ts';
import { formatTable } from './views/table.ts';

export type Style = 'bold' | 'red' | 'green' | 'yellow' | 'dim' | 'cyan';

export interface Painter {
  paint(style: Style, text: string): string;
}

export interface Streams {
  readonly out: NodeJS.WriteStream;
  readonly err: NodeJS.WriteStream;
  readonly in: NodeJS.ReadStream;
}

export interface IoOptions {
  readonly redact?: (text: string) => string;
  readonly env?: Readonly<Record<string, string | undefined>>;
}

/**
 * Matches the styles that `paint` emits, which are kept, and control characters other than newline and tab, which are
 * removed. Otherwise untrusted text could move the cursor, hide a line of a plan or reverse its direction.
 */
const ESCAPES =
  /\u001b\[(?:0|1|2|22|3[1-6]|39)m|[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;
const stripControlCharacters = (text: string): string =>
  text.replace(ESCAPES, (match) => (match.length > 1 ? match : ''));

/** JSON.stringify leaves some control characters as they are. Escaping them keeps the value. */
const escapeControlCharacters = (json: string): string =>
  json.replace(ESCAPES, (match) => `\\u${match.charCodeAt(0).toString(16).padStart(4, '0')}`);

export class Io implements Painter {
  /** Colours text for stderr. `paint` colours text for stdout. */
  readonly stderrPainter: Painter;
  /** Aborts when the reader of stdout closes the pipe. Later output is silently dropped. */
  readonly closed: AbortSignal;
  readonly #out: NodeJS.WriteStream;
  readonly #err: NodeJS.WriteStream;
  readonly #in: NodeJS.ReadStream;
  readonly #redact: (text: string) => string;
  readonly #colour: { readonly out: boolean; readonly err: boolean };
  readonly #closedStreams = new Set<NodeJS.WriteStream>();
  #structuredLog: Log | null = null;
  #sanitisesPipes = false;

  constructor(streams: Streams, { redact = (text) => text, env = process.env }: IoOptions = {}) {
    this.#out = streams.out;
    this.#err = streams.err;
    this.#in = streams.in;
    this.#redact = redact;
    const allowsColour = !env['NO_COLOR'] && env['TERM'] !== 'dumb';
    this.#colour = { out: allowsColour && Boolean(streams.out.isTTY), err: allowsColour && Boolean(streams.err.isTTY) };
    this.stderrPainter = { paint: (style, text) => colour(this.#colour.err && !this.#structuredLog, style, text) };
    const closed = new AbortController();
    this.closed = closed.signal;
    for (const stream of [streams.out, streams.err])
      stream.on('error', (error: NodeJS.ErrnoException) => {
        if (error.code !== 'EPIPE' && error.code !== 'ERR_STREAM_DESTROYED') throw error;
        this.#closedStreams.add(stream);
        if (stream === streams.out) closed.abort();
      });
  }

  /** True if stdin and stderr are terminals, so that the user can answer a prompt. */
  get interactive(): boolean {
    return Boolean(this.#in.isTTY) && Boolean(this.#err.isTTY);
  }

  /** The streams for a prompt library. Nothing that is written there is redacted. */
  get terminal(): { readonly input: NodeJS.ReadStream; readonly output: NodeJS.WriteStream } {
    return { input: this.#in, output: this.#err };
  }

  /** For a command whose bytes must pass unchanged, and so without redaction. */
  get rawStreams(): Streams {
    return { in: this.#in, out: this.#out, err: this.#err };
  }

  /** The width of stdout in columns. It is infinite for a pipe, so that nothing is truncated. */
  get width(): number {
    return this.#out.isTTY ? (this.#out.columns ?? 100) : Number.POSITIVE_INFINITY;
  }

  /** The stream for live progress rows, or null if stderr is not a terminal. */
  get screen(): { write(text: string): void; readonly columns: number; readonly rows: number } | null {
    const stream = this.#err;
    if (!stream.isTTY) return null;
    return {
      write: (text) => {
        if (!this.#closedStreams.has(stream)) stream.write(this.#redact(text));
      },
      get columns() {
        return stream.columns ?? 80;
      },
      get rows() {
        return stream.rows ?? 24;
      },
    };
  }

  print(text: string): void {
    this.#write(this.#out, text);
  }

  table(header: readonly string[], rows: readonly (readonly string[])[]): void {
    this.print(formatTable(header, rows, this.width));
  }

  json(value: unknown): void {
    this.#printJson(JSON.stringify(this.#redactDeep(value), null, 2));
  }

  /** Prints a value as a single line of JSON, for streaming output. */
  jsonLine(value: unknown): void {
    this.#printJson(JSON.stringify(this.#redactDeep(value)));
  }

  /** Also removes control characters from a piped stdout, for output that comes from another machine. */
  sanitiseAllOutput(): void {
    this.#sanitisesPipes = true;
  }

  /** Writes a message to stderr. Only a structured log shows `fields`. */
  log(text: string, fields: Omit<LogEntry, 'message'> = { level: 'info' }): void {
    if (this.#structuredLog) this.#structuredLog(this.#redactDeep({ ...fields, message: text }));
    else this.#write(this.#err, text);
  }

  /** Sends all later messages to the log that `create` returns. Its entries are redacted before it serialises them. */
  useStructuredLog(create: (write: (line: string) => void) => Log): void {
    this.#structuredLog = create((line) => {
      // Redacting the serialised line again would corrupt it if a secret matched a key or the timestamp.
      if (!this.#closedStreams.has(this.#err)) this.#err.write(stripControlCharacters(line));
    });
  }

  /** Redacts a value before it is formatted in a way that could split a secret. */
  redact(text: string): string {
    return this.#redact(text);
  }

  /** Prints without redaction. Use it only for `--reveal` and for encrypted output. */
  printUnredacted(text: string): void {
    if (!this.#closedStreams.has(this.#out)) this.#out.write(`${text}\n`);
  }

  /** Reads a secret from stdin. On a terminal, it prompts and disables echo. */
  readSecret(options: HiddenInput): Promise<Buffer> {
    return readHidden(this.#in, (text) => this.#err.write(text), options);
  }

  paint(style: Style, text: string): string {
    return colour(this.#colour.out, style, text);
  }

  /** Prompts on the terminal. Only `y` and `yes` confirm; end of input declines. */
  async confirm(question: string, signal: AbortSignal): Promise<boolean> {
    return /^y(es)?$/i.test((await this.ask(`${question} [y/N] `, signal)) ?? '');
  }

  /** Prompts on the terminal and returns the trimmed answer, or null if the user cancels or the input ends. */
  async ask(prompt: string, signal: AbortSignal): Promise<string | null> {
    if (signal.aborted || this.#in.readableEnded) return null;
    const readline = createInterface({ input: this.#in, output: this.#err });
    try {
      return await new Promise<string | null>((resolve) => {
        const decline = (): void => resolve(null);
        readline.once('close', decline);
        readline.once('SIGINT', decline);
        readline.question(prompt, { signal }).then((answer) => resolve(answer.trim()), decline);
      });
    } finally {
      readline.close();
    }
  }

  #printJson(json: string): void {
    this.print(this.#sanitisesPipes ? escapeControlCharacters(json) : json);
  }

  #write(stream: NodeJS.WriteStream, text: string): void {
    if (this.#closedStreams.has(stream)) return;
    // Windlass does not colour output for a pipe, so any colour code in it comes from the remote server and is removed.
    const redacted = this.#redact(this.#sanitisesPipes && !stream.isTTY ? text.replace(ESCAPES, '') : text);
    // Always sanitise stderr, because people read it even when it is redirected. Piped stdout stays unchanged.
    stream.write(`${stream.isTTY || stream === this.#err ? stripControlCharacters(redacted) : redacted}\n`);
  }

  /** Redacts strings before JSON escaping, because an escaped secret would no longer match. */
  #redactDeep<T>(value: T): T {
    return mapStrings(value, this.#redact);
  }
}

const colour = (enabled: boolean, style: Style, text: string): string =>
  enabled ? styleText(style, text, { validateStream: false }) : text;
