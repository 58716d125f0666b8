// Counts the rows in the output of `pg_dumpall --quote-all-identifiers`.
import { LINE_FEED, SqlScanner } from './sql-scanner.ts';

const NAME = '"((?:[^"]|"")+)"';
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
  /** The earlier lines of a statement that has a line feed in a name. */
  #statement = '';
  #position: 'start' | 'backslash' | 'row' = 'start';

  protected readLine(line: string): void {
    if (this.#quote === '' && line.startsWith('\\')) return;
    const statement = this.#quote === '' || this.#statement !== '' ? this.#statement + line : '';
    this.#followQuotes(line);
    this.#statement = this.#quote === '"' && statement !== '' ? `${statement}\n` : '';
    if (this.#quote !== '') return;
    const database = CREATE_DATABASE.exec(statement);
    if (database) this.#database = unquote(database[1]);
    const copy = COPY.exec(statement);
    if (!copy) return;
    this.#table = `${this.#database}.${unquote(copy[1])}.${unquote(copy[2])}`;
    this.#rows = 0;
    this.#position = 'start';
    this.isInRows = true;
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
