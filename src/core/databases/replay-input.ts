// Turns a dump into the input for a database client, with the edits that its kind of database needs. It remembers the
// line at which each statement starts, because the client reports an error only by its line.
import type { DumpEditor, DumpScanner, Recipe, SchemaDigester } from './recipe.ts';
import { LINE_FEED } from './sql-scanner.ts';
import { decodeTableName } from './tables.ts';

/**
 * How many recent statements are remembered. This is far more than can be on their way to the server when one fails.
 */
const REMEMBERED_STATEMENTS = 100_000;
const MAX_DESCRIPTION = 300;

/**
 * Returns the start of a statement, cut before its first string, which may be a password. `statement` holds one byte
 * per character.
 */
export function describeStatement(statement: string): string {
  const [start = ''] = statement.slice(0, MAX_DESCRIPTION).split(/'| VALUES\s*\(/, 1);
  const text = decodeTableName(Buffer.from(start, 'latin1')).replace(/\s+/g, ' ').trim();
  return start.length < statement.trimEnd().length ? `${text} …` : text;
}

/** Decodes what a server has printed after the `FAILED_MARK`. */
export const decodeFailure = (hex: string): string => decodeTableName(Buffer.from(hex, 'hex')).replace(/\s+/g, ' ');

export class ReplayInput {
  readonly #recipe: Recipe;
  readonly editor: DumpEditor;
  readonly digester: SchemaDigester;
  readonly #scanner: DumpScanner;
  /** The input that the current chunk has produced. */
  readonly #parts: Buffer[] = [];
  #starts: { readonly line: number; readonly description: string }[] = [];
  #line = 1;

  constructor(recipe: Recipe, skipsFailed: boolean) {
    this.#recipe = recipe;
    this.editor = recipe.createEditor(skipsFailed);
    this.digester = recipe.createDigester();
    this.#scanner = recipe.createScanner({
      onRows: (bytes) => this.#send(bytes),
      onMissingText: (text) => this.#send(Buffer.from(text)),
      onStatement: (statement) => {
        this.digester.onStatement(statement);
        if (!/^(?:\n|--|;)/.test(statement)) this.#remember(statement);
        this.#send(Buffer.from(this.editor.edit(statement), 'latin1'));
      },
    });
  }

  /** Takes the next chunk of the dump, and returns the input that is complete. That may be nothing. */
  push(chunk: Uint8Array): Buffer {
    this.#scanner.push(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
    return this.#parts.length === 1 ? this.#parts.pop()! : Buffer.concat(this.#parts.splice(0));
  }

  /** Returns the rest of the input. */
  finish(): Buffer {
    this.#scanner.finish();
    return Buffer.concat([...this.#parts.splice(0), Buffer.from(this.editor.finish(), 'latin1')]);
  }

  #send(bytes: Buffer): void {
    for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) this.#line++;
    this.#parts.push(bytes);
  }

  #remember(statement: string): void {
    if (this.#starts.push({ line: this.#line, description: describeStatement(statement) }) > 2 * REMEMBERED_STATEMENTS)
      this.#starts = this.#starts.slice(-REMEMBERED_STATEMENTS);
  }

  /**
   * Returns the database client's error messages, preceded by the statement at which the client stopped. If the server
   * has reported `failed` statements, it returns only those, because they are why the client stopped.
   */
  explainFailure(messages: readonly string[], failed: readonly string[]): readonly string[] {
    if (failed.length > 0) return failed.map((failure) => `statement: ${failure}`);
    const index = messages.findLastIndex((message) => this.#recipe.errorLine.test(message));
    const line = Number(this.#recipe.errorLine.exec(messages[index] ?? '')?.[1]);
    const start = this.#starts.findLast((start) => start.line <= line);
    return start ? [`statement: ${start.description}`, ...messages.slice(index)] : messages;
  }
}
