// The hooked updates of integration/lasting-troubles/table.ts.
import { it } from 'vitest';
import { HOOKED_UPDATE } from '../integration/lasting-troubles/operations.ts';
import { runRow } from '../integration/lasting-troubles/run-row.ts';
import { listRows } from '../integration/lasting-troubles/table.ts';

it.for(listRows('hooked update'))('a hooked update with %s', (row) => runRow(HOOKED_UPDATE, row));
