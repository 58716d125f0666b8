// Splits a SQL dump into lines of statements and sections of rows. Rows are never buffered.
import { Fault } from '../fault.ts';
import { DUMP_END, type DumpScanner } from './recipe.ts';
import { decodeTableName } from './tables.ts';

export const LINE_FEED = 0x0a;
const MAX_LINE_BYTES = 64 * 1024 * 1024;

/** Its strings hold one byte per character, because the databases in a dump may have different encodings. */
export abstract class SqlScanner implements DumpScanner {
  readonly #tables = new Map<string, number>();
  #line = '';
  #isComplete = false;
  protected isInRows = false;

  /** Receives each complete line outside the rows. */
  protected abstract readLine(line: string): void;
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
    for (let offset = 0; offset < chunk.length; ) {
      this.#isComplete = false;
      offset = this.isInRows ? this.readRows(chunk, offset) : this.#readText(chunk, offset);
    }
  }

  #readText(chunk: Buffer, offset: number): number {
    const lineFeed = chunk.indexOf(LINE_FEED, offset);
    const end = lineFeed < 0 ? chunk.length : lineFeed;
    const line = this.#line + chunk.toString('latin1', offset, end);
    if (line.length > MAX_LINE_BYTES)
      throw new Fault('DUMP_FAILED', `a definition in the dump has a line of more than ${MAX_LINE_BYTES} bytes`);
    this.#line = '';
    const start = this.findRows(line);
    if (start >= 0) {
      this.isInRows = true;
      return end - (line.length - start);
    }
    if (lineFeed < 0) this.#line = line;
    else {
      this.readLine(line);
      this.#isComplete = line === DUMP_END;
    }
    return end + 1;
  }

  finish(): ReadonlyMap<string, number> | null {
    return this.#isComplete ? this.#tables : null;
  }
}
