// Compares the tables and row counts of dumps and servers.
import { plural } from '../plural.ts';

export interface TableRows {
  /** `DATABASE.TABLE`, or `DATABASE.SCHEMA.TABLE`. */
  readonly name: string;
  readonly rows: number;
}

export interface TableSize extends TableRows {
  /** Grows with each added column, but need not be their exact number. */
  readonly columns?: number | undefined;
}

export interface CatalogTable extends TableRows {
  /**
   * The table under which the rows are counted: the table itself, or for a partition its root table. Null for an
   * extension's table, which the extension fills.
   */
  readonly countedAs: string | null;
}

/** A name that is not UTF-8 is read as Latin-1, which keeps different names apart. */
export function decodeTableName(bytes: Buffer): string {
  const text = bytes.toString('utf8');
  return text.includes('\ufffd') ? bytes.toString('latin1') : text;
}

/** Parses the output of a recipe's `tables` script. Returns null if a line is malformed. */
export function parseCatalog(output: string): readonly CatalogTable[] | null {
  const decode = (hex: string): string => decodeTableName(Buffer.from(hex, 'hex'));
  const tables: CatalogTable[] = [];
  for (const line of output.split('\n').filter(Boolean)) {
    const [, name, countedAs, rows] = /^([0-9a-f]+)\s([0-9a-f]+|-)\s(\d+)$/i.exec(line) ?? [];
    if (!name || !countedAs) return null;
    tables.push({ name: decode(name), countedAs: countedAs === '-' ? null : decode(countedAs), rows: Number(rows) });
  }
  return tables;
}

export function sumRows(tables: readonly CatalogTable[]): readonly TableRows[] {
  const sums = new Map<string, number>();
  for (const { countedAs, rows } of tables)
    if (countedAs !== null) sums.set(countedAs, (sums.get(countedAs) ?? 0) + rows);
  return [...sums].map(([name, rows]) => ({ name, rows })).sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Compares the tables in a dump with the server's tables `before` and `after` the dump. A table that was created or
 * dropped during the dump may be absent, so only one that is in both lists can be `missing`.
 */
export function matchCatalog(
  dumped: ReadonlyMap<string, number>,
  before: readonly CatalogTable[],
  after: readonly CatalogTable[],
): { readonly tables: readonly TableRows[]; readonly missing: readonly string[] } {
  const known = new Map([...before, ...after].map((table) => [table.name, table]));
  const remaining = new Set(after.map(({ name }) => name));
  return {
    tables: sumRows([...dumped].map(([name, rows]) => ({ name, countedAs: name, ...known.get(name), rows }))),
    missing: before.flatMap(({ name, countedAs }) =>
      countedAs === null || !remaining.has(name) || dumped.has(name) || dumped.has(countedAs) ? [] : name,
    ),
  };
}

const indexRows = (tables: readonly TableRows[]) => new Map(tables.map(({ name, rows }) => [name, rows]));

/** Describes each table of a dump that the server lacks, or has with another number of rows. */
export function describeRowDifferences(dumped: readonly TableRows[], found: readonly TableRows[]): readonly string[] {
  const counts = indexRows(found);
  return dumped.flatMap(({ name, rows }) => {
    const count = counts.get(name);
    if (count === undefined) return `${name} is missing`;
    return count === rows ? [] : `${name} has ${plural(count, 'row')} instead of ${rows}`;
  });
}

export const describeTables = (tables: readonly TableRows[]): string =>
  `${plural(
    tables.reduce((sum, { rows }) => sum + rows, 0),
    'row',
  )} in ${plural(tables.length, 'table')}`;

/**
 * Compares a database's tables before and after an update. `isEmpty` means that the server seems to have started
 * without its data. If it runs on the same files, lost tables are put down to a migration unless none is left. On other
 * files, any missing row counts, even if a migration has created the tables again. `hasSameFiles` is null if that is
 * unknown.
 */
export function judgeUpdate(
  before: readonly TableRows[],
  after: readonly TableRows[],
  hasSameFiles: boolean | null,
): { readonly lost: readonly string[]; readonly isEmpty: boolean } {
  const counts = indexRows(after);
  const countLost = ({ name, rows }: TableRows): number => rows - (counts.get(name) ?? 0);
  const known = indexRows(before);
  const addedByRows = new Map(after.flatMap(({ name, rows }) => (known.has(name) || rows === 0 ? [] : [[rows, name]])));
  const shrunken = before.filter((table) => !counts.has(table.name) || countLost(table) > 0);
  const lost = shrunken
    .toSorted((a, b) => countLost(b) - countLost(a))
    .map(({ name, rows }) => {
      const [left, successor] = [counts.get(name), addedByRows.get(rows)];
      if (left === 0) return `${name} was emptied of ${plural(rows, 'row')}`;
      if (left) return `${name} shrank from ${rows} to ${plural(left, 'row')}`;
      return `${name} was dropped${successor ? `, or renamed to ${successor},` : ''} with ${plural(rows, 'row')}`;
    });
  if (hasSameFiles === false) return { lost, isEmpty: lost.length > 0 };
  const gone = shrunken.filter(({ name }) => !counts.get(name));
  return { lost, isEmpty: gone.length > 0 && (hasSameFiles ? after.length === 0 : gone.length === before.length) };
}
