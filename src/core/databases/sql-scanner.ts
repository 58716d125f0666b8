// Splits a SQL dump into statements and sections of rows, and counts the rows. Rows are never buffered.
import { Fault } from '../fault.ts';
import { DUMP_END, type DumpListener, type DumpScanner } from './recipe.ts';
import { decodeTableName } from './tables.ts';

export const LINE_FEED = 0x0a;
const MAX_STATEMENT_BYTES = 64 * 1024 * 1024;

/**
 * The scanner's strings have one character for each byte, because the databases in a dump may have different encodings.
 */
export abstract class SqlScanner implements DumpScanner {
  readonly #tables = new Map<string, number>();
  readonly #listener: DumpListener;
  /** The complete lines of the statement that is being read. */
  #statement = '';
  #line = '';
  #isComplete = false;
  protected isInRows = false;
  /** `readRows` sets this and returns early if text must be inserted so that a value is read back unchanged. */
  protected missingText = '';

  constructor(listener: DumpListener = { onStatement() {} }) {
    this.#listener = listener;
  }

  /** Receives each complete line outside the rows, and the statement's earlier lines. Returns whether the statement ends. */
  protected abstract readLine(line: string, earlier: string): boolean;
  /** Returns the offset at which the rows or the chunk end. */
  protected abstract readRows(chunk: Buffer, offset: number): number;
  /** Returns where rows start within the beginning of a line, or -1. */
  protected findRows(_line: string): number {
    return -1;
  }

  protected addRows(table: string, rows: number): void {
    const name = decodeTableName(Buffer.from(table, 'latin1'));
    this.#tables.set(name, (this.#tables.get(name) ?? 0) + rows);
  }

  push(chunk: Buffer): void {
    for (let offset = 0; offset < chunk.length;) {
      this.#isComplete = false;
      if (this.isInRows) {
        const end = this.readRows(chunk, offset);
        this.#listener.onRows?.(chunk.subarray(offset, end));
        if (this.missingText !== '') this.#listener.onMissingText?.(this.missingText);
        this.missingText = '';
        offset = end;
      } else offset = this.#readText(chunk, offset);
    }
  }

  #readText(chunk: Buffer, offset: number): number {
    const lineFeed = chunk.indexOf(LINE_FEED, offset);
    const end = lineFeed < 0 ? chunk.length : lineFeed;
    const line = this.#line + chunk.toString('latin1', offset, end);
    if (this.#statement.length + line.length > MAX_STATEMENT_BYTES)
      throw new Fault('DUMP_FAILED', `a definition in the dump has more than ${MAX_STATEMENT_BYTES} bytes`);
    this.#line = '';
    const start = this.findRows(line);
    if (start >= 0) {
      this.isInRows = true;
      this.#endStatement(line.slice(0, start));
      return end - (line.length - start);
    }
    if (lineFeed < 0) this.#line = line;
    else {
      if (this.readLine(line, this.#statement)) this.#endStatement(`${line}\n`);
      else this.#statement += `${line}\n`;
      this.#isComplete = line === DUMP_END;
    }
    return end + 1;
  }

  #endStatement(rest: string): void {
    const statement = this.#statement + rest;
    this.#statement = '';
    if (statement !== '') this.#listener.onStatement(statement);
  }

  finish(): ReadonlyMap<string, number> | null {
    this.#endStatement(this.#line);
    this.#line = '';
    return this.#isComplete ? this.#tables : null;
  }
}
