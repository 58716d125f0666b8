// The table of lasting troubles: what becomes of the first try of each operation under each trouble.
import type { FirstTry, Row } from './run-row.ts';
import { TROUBLES, type TroubleName } from './troubles.ts';

/** A cell that cannot apply has the reason instead. */
type Cell = FirstTry | { readonly because: string };

const READS_NO_DATA = { because: "a backup starts nothing on an archive's data" };

// The columns follow the order of `TROUBLES`:
// a crash, a refused start, an archive that crashes, damaged bytes, a failing hook, a lost image.
const TABLE = {
  restore: ['works', 'stops', 'stops', 'stops', 'stops', 'stops'],
  'partial restore': ['works', 'stops', 'stops', 'stops', 'stops', 'stops'],
  recovery: ['works', 'stops', 'stops', 'stops', 'stops', 'stops'],
  clone: ['stops', 'stops', 'stops', 'stops', 'stops', 'stops'],
  move: ['stops', 'stops', 'stops', 'stops', 'stops', 'stops'],
  upgrade: ['stops', 'stops', 'works', 'works', 'stops', 'stops'],
  backup: ['works', 'stops', READS_NO_DATA, 'stops', 'stops', 'works'],
  'hooked update': ['stops', 'stops', 'works', 'works', 'stops', 'works'],
} as const satisfies Record<string, readonly [Cell, Cell, Cell, Cell, Cell, Cell]>;

export function listRows(operation: keyof typeof TABLE): readonly Row[] {
  return (Object.keys(TROUBLES) as TroubleName[]).flatMap((trouble, column): Row[] => {
    const cell: Cell = TABLE[operation][column]!;
    return typeof cell === 'string' ? [[trouble, cell]] : [];
  });
}
