// Copies the rows of a database into JSON, and from there into a new database.
import { createHash } from 'node:crypto';
import type { DatabaseDump, DumpedValue } from '../../core/self-backup/contents.ts';
import { type Database, getNewestVersion, type OpenInput, openDatabase } from './database.ts';
import { DOCUMENT_TABLES } from './schema.ts';
import { createTooNewFault } from './sqlite-fault.ts';

const MAX_RUNS = 10_000;
/** The tables that `markStore` watches for changes. Each change of a document gives its row a higher ID. */
const MARKED_TABLES = ['applied', 'attempts', 'written', 'holds'];

/** Maps each table to dump to the SQL that follows `SELECT * FROM table`, such as a WHERE clause. */
type Selections = Readonly<Record<string, string>>;

/**
 * An SQL condition that is true if a row's `key` is not in the JSON list passed as the parameter. The list holds whole
 * keys, and prefixes that end in a slash.
 */
const IS_UNLISTED = `(CASE instr(key, '/') WHEN 0 THEN key ELSE substr(key, 1, instr(key, '/')) END)
  NOT IN (SELECT value FROM json_each(?))`;

function dump(database: Database, selections: Selections, parameter: string): DatabaseDump {
  const toJson = (value: unknown): DumpedValue =>
    value instanceof Uint8Array ? { base64: Buffer.from(value).toString('base64') } : (value as DumpedValue);
  const readTable = ([table, rest]: [string, string]) => {
    const rows = database.prepare(`SELECT * FROM ${table} ${rest}`).all(...(rest.includes('?') ? [parameter] : []));
    return [table, rows.map((row) => Object.fromEntries(Object.entries(row).map(([name, v]) => [name, toJson(v)])))];
  };
  // One transaction makes the tables agree with each other.
  database.prepare('BEGIN').run();
  try {
    const version = Number(database.prepare('PRAGMA user_version').get()?.['user_version']);
    return { version, tables: Object.fromEntries(Object.entries(selections).map(readTable)) };
  } finally {
    database.prepare('COMMIT').run();
  }
}

/** Leaves out the leases, which describe running processes, and the unused table `journal`. */
export const dumpStore = (database: Database, omitted: readonly string[]): DatabaseDump =>
  dump(
    database,
    {
      ...Object.fromEntries(DOCUMENT_TABLES.map((table) => [table, ''])),
      events: '',
      // Backups are left out first, because those of a large fleet would leave no room for its deploys.
      runs: `ORDER BY body ->> 'operation' = 'backup', seq DESC LIMIT ${MAX_RUNS}`,
      named_values: `WHERE ${IS_UNLISTED}`,
    },
    JSON.stringify(omitted),
  );

export const dumpVault = (database: Database): DatabaseDump => dump(database, { secrets: '', seal: '' }, '');

/**
 * Returns a hash that changes when the stored state does, apart from the values with `ignored` keys. It needs to read
 * only indexes, because a value that is written again gets another row ID.
 */
export function markStore(database: Database, ignored: readonly string[]): string {
  const values = database
    .prepare(`SELECT group_concat(key || rowid ORDER BY key) AS rows FROM named_values WHERE ${IS_UNLISTED}`)
    .get(JSON.stringify(ignored));
  const documents = MARKED_TABLES.map((table) => markTable(database, table));
  return createHash('sha256')
    .update(JSON.stringify([values, documents]))
    .digest('hex');
}

export const markVault = (database: Database): string => markTable(database, 'secrets');

const markTable = (database: Database, table: string): string =>
  String(database.prepare(`SELECT count(*) || ' ' || total(id) AS mark FROM ${table}`).get()?.['mark']);

/** Creates the database in the dump's version, so that opening it runs the later migrations. Throws STATE_TOO_NEW. */
export function loadDump(input: OpenInput, { version, tables }: DatabaseDump): void {
  if (version > getNewestVersion(input)) throw createTooNewFault(`${input.name} in the controller's backup`);
  const database = openDatabase({ ...input, schema: input.schema.filter((step) => step.version <= version) });
  const fromJson = (value: DumpedValue) =>
    typeof value === 'object' && value !== null ? Buffer.from(value.base64, 'base64') : value;
  try {
    database.write('disk', () => {
      for (const [table, rows] of Object.entries(tables)) {
        const columns = Object.keys(rows[0] ?? {});
        if (columns.length === 0) continue;
        const insert = database.prepare(`INSERT INTO ${table} (${columns}) VALUES (${columns.map(() => '?')})`);
        for (const row of rows) insert.run(...columns.map((name) => fromJson(row[name] ?? null)));
      }
    });
  } finally {
    database.close();
  }
}
