// The partial restores and recoveries of integration/lasting-troubles/table.ts.
import { it } from 'vitest';
import { createRecovery, PARTIAL_RESTORE } from '../integration/lasting-troubles/operations.ts';
import { runRow } from '../integration/lasting-troubles/run-row.ts';
import { listRows } from '../integration/lasting-troubles/table.ts';

it.for(listRows('partial restore'))('a partial restore with %s', (row) => runRow(PARTIAL_RESTORE, row));

it.for(listRows('recovery'))('a recovery with %s', (row) => runRow(createRecovery(), row));
