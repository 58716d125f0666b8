// Finds the rows that several tables repeat, so that a page can state them once.
import { isDeepStrictEqual } from 'node:util';

/** The first cell is the name of a key or flag. */
export type Row = readonly [name: string, ...cells: string[]];

export const hasRow = (rows: readonly Row[], row: Row): boolean => rows.some((other) => isDeepStrictEqual(other, row));

/** Returns the rows that at least `minimum` tables have. A name occurs once, so that it identifies its row. */
export function findSharedRows(tables: readonly (readonly Row[])[], minimum = 3): Row[] {
  const repeated = tables.flat().filter((row) => tables.filter((rows) => hasRow(rows, row)).length >= minimum);
  return [...new Map(repeated.map((row) => [row[0], row])).values()];
}
