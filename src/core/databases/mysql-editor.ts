// Adapts the statements of a MariaDB or MySQL dump while it is replayed into a server.
import type { DeferredStatement, DumpEditor } from './recipe.ts';

const NAME = '`(?:[^`]|``)+`';
const CREATE_TABLE = new RegExp(`^CREATE TABLE (?:IF NOT EXISTS )?(${NAME}) \\(\n(.*?)(\n\\).*)$`, 's');
const COUNTER_COLUMN = new RegExp(`^  (${NAME}) [^']* AUTO_INCREMENT\\b`, 'm');
const DUMP_MODE = "SQL_MODE='NO_AUTO_VALUE_ON_ZERO";
/** Without ALLOW_INVALID_DATES, a date such as February 31 in the dumped data would silently become 0000-00-00. */
const REPLAY_MODE = `${DUMP_MODE},ALLOW_INVALID_DATES`;

export class MysqlEditor implements DumpEditor {
  readonly #skipsFailed: boolean;
  readonly #keys: DeferredStatement[] = [];
  /** Constraints are added after all keys, because a foreign key needs the key of another table. */
  readonly #constraints: DeferredStatement[] = [];
  #database = '';

  constructor(skipsFailed: boolean) {
    this.#skipsFailed = skipsFailed;
  }

  edit(statement: string): string {
    if (statement.startsWith('/*!40101 SET @OLD_SQL_MODE')) return statement.replace(DUMP_MODE, REPLAY_MODE);
    if (statement.startsWith('USE ')) this.#database = statement.slice('USE '.length, -';\n'.length);
    return this.#skipsFailed ? this.#deferConstraints(statement) : statement;
  }

  /**
   * Moves keys and constraints out of CREATE TABLE to add them later, so that rows which violate one are still loaded.
   */
  #deferConstraints(statement: string): string {
    const [, table, body, options] = CREATE_TABLE.exec(statement) ?? [];
    if (!table || !body) return statement;
    const [, counter] = COUNTER_COLUMN.exec(body) ?? [];
    const kept: string[] = [];
    for (const line of body.split(',\n')) {
      // The server refuses an AUTO_INCREMENT column without its key.
      const isKey = /^ {2}(?:UNIQUE|PRIMARY) KEY /.test(line) && !(counter && line.includes(counter));
      const list = isKey ? this.#keys : line.startsWith('  CONSTRAINT ') ? this.#constraints : null;
      const addition = `ALTER TABLE ${this.#database}.${table} ADD ${line.trim()}`;
      if (list)
        list.push({ statement: addition, script: `SET ${REPLAY_MODE}';\nUSE ${this.#database};\n${addition};` });
      else kept.push(line);
    }
    return `CREATE TABLE ${table} (\n${kept.join(',\n')}${options}`;
  }

  finish(): string {
    return '';
  }

  listDeferred(): readonly DeferredStatement[] {
    return [...this.#keys, ...this.#constraints];
  }
}
