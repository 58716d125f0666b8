// Decides whether an update has deleted most of a database, or has started afresh beside the old data.
import { formatSize } from '../size.ts';
import type { TableRows, TableSize } from './tables.ts';

/** A smaller database may consist mostly of the defaults and the bookkeeping that migrations rewrite. */
const MIN_ROWS_FOR_DELETION = 500;
const MIN_ROWS_FOR_FRESH_START = 100;
/** Unrelated applications share a few table names, such as `users`, `settings` and `migrations`. */
const MAX_SHARED_NAMES = 3;
const MIN_SQLITE_BYTES = 32 * 1024;
/** The names of the tables that harmless updates purge. */
const DISPOSABLE_TABLE = /session|cache|(?:^|_)te?mp(?:_|$)|(?:^|_)(?:token|nonce|lock|queue|log|old|bak|backup)s?$/i;
/** A schema, database or file with such a name repeats the application's tables on purpose. */
const SIDE_COPY = /archive|audit|history|shadow|backup|snapshot|\bbak\b/gi;

export interface ServerTable extends TableSize {
  /** The service, as `STACK/SERVICE` if it belongs to another stack. */
  readonly server: string;
}

/** A SQLite database or its write-ahead log. */
export interface SqliteFile {
  readonly path: string;
  readonly sizeBytes: number;
  readonly modifiedAtMs: number;
  readonly tables: readonly string[];
  /** Set if the rows of the database were asked for, and could be counted. */
  readonly rows?: readonly TableSize[] | undefined;
}

export interface DataLoss {
  /** Names only services, because it reaches alerts and commit statuses. */
  readonly summary: string;
  /** Has the names and counts, which can be data. */
  readonly detail: string;
  readonly holdsUpdate: boolean;
}

export const toId = ({ server, name }: ServerTable): string => `${server}: ${name}`;
export const toDatabase = ({ server, name }: ServerTable): string => `${server}: ${name.split('.')[0]}`;
const toSchema = ({ server, name }: ServerTable): string => `${server}: ${name.slice(0, name.lastIndexOf('.'))}`;
const toBareName = ({ name }: ServerTable): string => name.slice(name.lastIndexOf('.') + 1);
const addRows = (tables: readonly TableRows[] = []): number => tables.reduce((sum, { rows }) => sum + rows, 0);
/** Returns the table's own name, with an underscore between its words. */
export const toWords = (table: ServerTable): string => toBareName(table).replace(/(?<=[a-z])(?=[A-Z])|[- ]/g, '_');
export const isDisposable = (table: ServerTable): boolean => DISPOSABLE_TABLE.test(toWords(table));
const isSideCopy = (name: string, original: string): boolean =>
  (name.match(SIDE_COPY)?.length ?? 0) > (original.match(SIDE_COPY)?.length ?? 0);
export const indexRows = (tables: readonly ServerTable[], toKey = toId): ReadonlyMap<string, number> =>
  new Map(tables.map((table) => [toKey(table), table.rows]));
const isMostOf = (some: readonly TableRows[], all: readonly TableRows[]): boolean => some.length > all.length / 2;

/**
 * Finds the databases that have lost over half of their rows, or in which most of the tables that had rows are empty.
 * Rows that another table has gained count as moved.
 */
export function findDeletions(before: readonly ServerTable[], after: readonly ServerTable[]): readonly DataLoss[] {
  const disposable = new Set(before.filter(isDisposable).map(toId));
  const isKept = (table: ServerTable): boolean => !disposable.has(toId(table));
  const [earlier, later] = [before.filter(isKept), after.filter(isKept)];
  const [old, current] = [Map.groupBy(earlier, toDatabase), Map.groupBy(later, toDatabase)];
  const emptied = listEmptiedTables(earlier, later);
  let moved = 0;
  for (const [database, tables] of current) moved += Math.max(0, addRows(tables) - addRows(old.get(database)));
  return [...old].flatMap(([database, tables]) => {
    const toLoss = (what: string, detail: string): DataLoss => ({
      summary: `the update ${what} of a database in ${tables[0]!.server}`,
      detail: `${database} ${detail}`,
      holdsUpdate: true,
    });
    const [rows, left] = [addRows(tables), addRows(current.get(database))];
    if (rows >= MIN_ROWS_FOR_DELETION && left + moved < rows / 2)
      return toLoss('deleted most rows', `has ${left} of its ${rows} rows left`);
    const filled = tables.filter((table) => table.rows > 0);
    const empty = emptied.filter((table) => toDatabase(table) === database);
    if (!isMostOf(empty, filled) || addRows(empty) < MIN_ROWS_FOR_DELETION) return [];
    const detail = `has lost all ${addRows(empty)} rows of ${empty.length} of the ${filled.length} tables that had any`;
    return toLoss('emptied most tables', detail);
  });
}

/** Lists the tables that had rows and now have none, except for those that may have been renamed or merged. */
function listEmptiedTables(before: readonly ServerTable[], after: readonly ServerTable[]): readonly ServerTable[] {
  const [old, current] = [indexRows(before), indexRows(after)];
  let gained = after.reduce((sum, table) => sum + Math.max(0, table.rows - (old.get(toId(table)) ?? 0)), 0);
  const gone = before.filter((table) => table.rows > 0 && !current.get(toId(table)));
  const emptied: ServerTable[] = [];
  // The largest table takes its share of the gain first, so that its renaming does not account for the others too.
  for (const table of gone.toSorted((a, b) => b.rows - a.rows)) {
    if (gained >= table.rows / 2) gained -= Math.min(gained, table.rows);
    else if (current.has(toId(table)) || !after.some((other) => mayHaveAbsorbed(other, table))) emptied.push(table);
  }
  return emptied;
}

/** A table that is merged into another one as further columns adds no rows, but the two are of a similar size. */
const mayHaveAbsorbed = (table: ServerTable, dropped: ServerTable): boolean =>
  toDatabase(table) === toDatabase(dropped) && table.rows >= dropped.rows / 2 && table.rows <= dropped.rows * 2;

/**
 * Finds the schemas and databases in which the tables of another one have appeared anew with far fewer rows, either in
 * total or in most of those tables. If the update `addsInstance` of the application, only the total counts.
 */
export function findFreshStarts(
  before: readonly ServerTable[],
  after: readonly ServerTable[],
  addsInstance = false,
): readonly DataLoss[] {
  const known = new Set(before.map(toId));
  const filled = before.filter((table) => table.rows > 0 && !isDisposable(table));
  const added = after.filter((table) => !known.has(toId(table)) && !isDisposable(table));
  const oldNames = new Set(before.map(toBareName));
  const hasOldName = (table: ServerTable): boolean => oldNames.has(toBareName(table));
  const schemas = [...Map.groupBy(filled, toSchema).values()].sort((a, b) => addRows(b) - addRows(a));
  return [...Map.groupBy(added, toSchema)].flatMap(([schema, tables]) => {
    const counts = indexRows(tables, toBareName);
    const originals = schemas.flatMap((old) => {
      const repeated = old.filter((table) => counts.has(toBareName(table)));
      const afresh = repeated.filter((table) => !addsInstance && counts.get(toBareName(table))! < table.rows / 2);
      const isMostlyAfresh = isMostOf(afresh, old);
      const isOriginal =
        (repeated.length >= old.length / 2 && addRows(repeated) > addRows(old) / 2) ||
        (isMostlyAfresh && afresh.length > MAX_SHARED_NAMES && isMostOf(tables.filter(hasOldName), tables));
      // A table that is back with the same count was filled by the application itself, and says nothing about the data.
      const differing = old.filter((table) => counts.get(toBareName(table)) !== table.rows);
      const isAfresh = isMostlyAfresh || (afresh.length > MAX_SHARED_NAMES && isMostOf(afresh, differing));
      return isOriginal ? { first: old[0]!, repeated, afresh: isAfresh ? afresh : [] } : [];
    });
    if (!originals[0] || originals.some(({ repeated }) => addRows(repeated) === addRows(tables))) return [];
    const { first, repeated, afresh } = originals[0];
    const hasMostRows = addRows(tables) >= addRows(repeated) / 2;
    const compared = hasMostRows ? afresh : repeated;
    if (compared.length === 0 || isSideCopy(schema, toSchema(first))) return [];
    const [names, rows] = [new Set(compared.map(toBareName)), addRows(compared)];
    const left = addRows(tables.filter((table) => names.has(toBareName(table))));
    // A database that already repeats these tables in several schemas has probably gained another tenant.
    const isTenant = originals.filter((one) => toDatabase(one.first) === toDatabase(tables[0]!)).length > 1;
    return {
      summary: `the update started afresh in another database or schema, beside the data in ${first.server}`,
      detail: `${schema} repeats the tables of ${toSchema(first)}, with ${left} of their ${rows} rows`,
      holdsUpdate: rows >= MIN_ROWS_FOR_FRESH_START && !isTenant,
    };
  });
}

/**
 * Whether a table that has fewer rows than `before` the update has grown from the `previous` count to the `latest`. A
 * new table is measured against those of its name in other schemas.
 */
export function isFilling(
  before: readonly ServerTable[],
  previous: readonly ServerTable[],
  latest: readonly ServerTable[],
): boolean {
  const [old, counts] = [indexRows(before), indexRows(previous)];
  return latest.some((table) => {
    const rows = counts.get(toId(table)) ?? 0;
    if (table.rows <= rows || isDisposable(table)) return false;
    if (old.has(toId(table))) return rows < old.get(toId(table))!;
    return before.some((other) => toBareName(other) === toBareName(table) && rows < other.rows);
  });
}

/** Whether a SQLite file is a cache or the like, or a backup that the application has made, as before a migration. */
export const isSideFile = (path: string): boolean =>
  /backup|snapshot|\bbak\b|cache/i.test(path) || DISPOSABLE_TABLE.test(path.replace(/.*\/|\.\w+$/g, ''));

/** Joins each database with its write-ahead log, which may hold all of its content. */
export const joinSqliteLogs = (files: readonly SqliteFile[]): readonly SqliteFile[] =>
  [...Map.groupBy(files, ({ path }) => path.replace(/-wal$/, ''))].map(([path, parts]) => ({
    path,
    sizeBytes: Math.max(...parts.map(({ sizeBytes }) => sizeBytes)),
    modifiedAtMs: Math.max(...parts.map(({ modifiedAtMs }) => modifiedAtMs)),
    tables: [...new Set(parts.flatMap(({ tables }) => tables))],
    rows: parts.find(({ rows }) => rows)?.rows,
  }));

/**
 * Finds the new SQLite files that repeat the tables of an old one. Sizes stand in for row counts, so that the
 * controller never opens a database that a container has written.
 */
export function findFreshFiles(oldPaths: ReadonlySet<string>, after: readonly SqliteFile[]): readonly DataLoss[] {
  const old = after.filter(({ path }) => oldPaths.has(path)).sort((a, b) => b.sizeBytes - a.sizeBytes);
  const describe = ({ path, sizeBytes }: SqliteFile): string => `${path} (${formatSize(sizeBytes)})`;
  return after.flatMap((file) => {
    if (oldPaths.has(file.path)) return [];
    const names = new Set(file.tables);
    const [original, sibling] = old
      .filter(({ tables }) => tables.filter((name) => names.has(name)).length > tables.length / 2)
      .filter(({ path }) => !isSideCopy(path, file.path));
    // An old file that was written after the new one is still in use.
    if (!original || original.modifiedAtMs > file.modifiedAtMs || isSideCopy(file.path, original.path)) return [];
    const isFarSmaller = original.sizeBytes >= MIN_SQLITE_BYTES && file.sizeBytes < original.sizeBytes / 2;
    return {
      summary: 'the update started afresh in another SQLite file, beside the old one',
      detail: `the new file ${describe(file)} repeats the tables of ${describe(original)}`,
      // With a sibling, the application probably keeps a file for each user or day.
      holdsUpdate: isFarSmaller && !sibling && !DISPOSABLE_TABLE.test(original.path.replace(/.*\/|\.\w+$/g, '')),
    };
  });
}
