// Finds the statements and rows in the output of `pg_dumpall --quote-all-identifiers`.
import { LINE_FEED, SqlScanner } from './sql-scanner.ts';

const NAME = '"((?:[^"]|"")+)"';
/** Matches a name with its schema, and captures nothing. */
export const QUALIFIED_NAME = '"(?:[^"]|"")+"\\."(?:[^"]|"")+"';
const CREATE_DATABASE = new RegExp(`^CREATE DATABASE ${NAME}`);
const COPY = new RegExp(`^COPY ${NAME}\\.${NAME} .*FROM stdin;$`, 's');
const BACKSLASH = 0x5c;
const DOT = 0x2e;

const unquote = (name = ''): string => name.replaceAll('""', '"');

export class PostgresScanner extends SqlScanner {
  #database = '';
  #table = '';
  #rows = 0;
  /** What closes the open string, name or function body, inside which any line may look like a statement. */
  #quote = '';
  #position: 'start' | 'backslash' | 'row' = 'start';

  protected readLine(line: string, earlier: string): boolean {
    if (earlier === '' && /^(?:$|--|\\)/.test(line)) return true;
    this.#followQuotes(line);
    if (this.#quote !== '' || !line.endsWith(';')) return false;
    const statement = earlier + line;
    const database = CREATE_DATABASE.exec(statement);
    if (database) this.#database = unquote(database[1]);
    const copy = COPY.exec(statement);
    if (copy) {
      this.#table = `${this.#database}.${unquote(copy[1])}.${unquote(copy[2])}`;
      this.#rows = 0;
      this.#position = 'start';
      this.isInRows = true;
    }
    return true;
  }

  #followQuotes(line: string): void {
    const opening = /--|['"]|\$(?:[A-Za-z_]\w*)?\$/g;
    for (;;) {
      const end = line.indexOf(this.#quote, opening.lastIndex);
      if (end < 0) return;
      opening.lastIndex = end + this.#quote.length;
      const [token = '--'] = opening.exec(line) ?? [];
      this.#quote = token === '--' ? '' : token;
      if (this.#quote === '') return;
    }
  }

  /** Each row is one line. None starts with the closing `\.`, because COPY doubles the backslashes of values. */
  protected readRows(chunk: Buffer, start: number): number {
    let offset = start;
    while (offset < chunk.length) {
      if (this.#position === 'start' && chunk[offset] === BACKSLASH) {
        this.#position = 'backslash';
        offset++;
      } else if (this.#position === 'backslash' && chunk[offset] === DOT) {
        this.addRows(this.#table, this.#rows);
        this.isInRows = false;
        return offset + 1;
      } else {
        offset = chunk.indexOf(LINE_FEED, offset) + 1;
        this.#position = offset === 0 ? 'row' : 'start';
        if (offset === 0) break;
        this.#rows++;
      }
    }
    return chunk.length;
  }
}
