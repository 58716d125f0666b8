// Finds the statements and rows in the output of `mariadb-dump` and `mysqldump`.
import { SqlScanner } from './sql-scanner.ts';

const NAME = '`((?:[^`]|``)+)`';
const USE = new RegExp(`^USE ${NAME};$`);
const CREATE_TABLE = new RegExp(`^CREATE TABLE (?:IF NOT EXISTS )?${NAME} \\(`);
const INSERT = new RegExp(`^INSERT +(?:IGNORE )?INTO ${NAME} (?:\\((?:\`[^\`]*\`|[^\`)])*\\) )?VALUES`);
/** MariaDB's first line, which turns on the client's sandbox, is a comment too. */
const COMMENT = /^(?:$|--|\/\*M?!999999)/;
const QUOTE = 0x27;
const OPENING_PARENTHESIS = 0x28;
const CLOSING_PARENTHESIS = 0x29;
const COMMA = 0x2c;
/** The two bytes of `-0`. A server reads that as the integer 0, so `e0` is appended to keep the DOUBLE's sign. */
const NEGATIVE_ZERO = 0x2d30;
const SEMICOLON = 0x3b;
const BACKSLASH = 0x5c;

export class MysqlScanner extends SqlScanner {
  #database = '';
  #table = '';
  #rows = 0;
  /** Set inside the body of a trigger, routine or event, whose statements must not be taken for those of the dump. */
  #isInRoutine = false;
  #isInString = false;
  /** Set if the last chunk ended with the backslash of an escape sequence. */
  #isEscaped = false;
  /** The last two bytes outside strings. */
  #recent = 0;

  #qualify(table = ''): string {
    return `${this.#database}.${table}`.replaceAll('``', '`');
  }

  protected readLine(line: string, earlier: string): boolean {
    if (/^DELIMITER ;+$/.test(line)) this.#isInRoutine = line !== 'DELIMITER ;';
    if (this.#isInRoutine) return line.endsWith(';;');
    this.#database = USE.exec(line)?.[1] ?? this.#database;
    const created = CREATE_TABLE.exec(line);
    if (created) this.addRows(this.#qualify(created[1]), 0);
    return line.endsWith(';') || (earlier === '' && COMMENT.test(line));
  }

  protected override findRows(line: string): number {
    const insert = this.#isInRoutine ? null : INSERT.exec(line);
    if (!insert) return -1;
    this.#table = this.#qualify(insert[1]);
    this.#rows = 0;
    return insert[0].length;
  }

  /** Values are literals, so each parenthesis outside a string opens a row. */
  protected readRows(chunk: Buffer, start: number): number {
    let isInString = this.#isInString;
    let offset = this.#isEscaped ? start + 1 : start;
    for (const { length } = chunk; offset < length; offset++) {
      const byte = chunk[offset]!;
      if (byte === QUOTE) isInString = !isInString;
      else if (isInString) {
        if (byte === BACKSLASH) offset++;
      } else if (byte === OPENING_PARENTHESIS) this.#rows++;
      else if (byte === SEMICOLON) {
        this.addRows(this.#table, this.#rows);
        this.isInRows = false;
        break;
      } else if (this.#recent === NEGATIVE_ZERO && (byte === COMMA || byte === CLOSING_PARENTHESIS)) {
        this.#recent = 0;
        this.missingText = 'e0';
        break;
      } else this.#recent = ((this.#recent << 8) | byte) & 0xffff;
    }
    this.#isInString = isInString;
    this.#isEscaped = offset > chunk.length;
    return offset;
  }
}
