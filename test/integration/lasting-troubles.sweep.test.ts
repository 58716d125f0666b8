// Crosses restores and backups with troubles that last. After each, the steps that the messages print must lead to a Ready
// stack with the good data. release/lasting-troubles-*.test.ts have the other operations of lasting-troubles/table.ts.
import { it } from 'vitest';
import { named, sweep } from '../sweep.ts';
import { createBackup, RESTORE } from './lasting-troubles/operations.ts';
import { runRow } from './lasting-troubles/run-row.ts';
import { listRows } from './lasting-troubles/table.ts';

// In CI, request-effects.sweep.test.ts has the restore whose hook fails.
const RESTORE_SAMPLE = named('an archive whose data crashes the application');

it.for(sweep(listRows('restore'), RESTORE_SAMPLE))('a restore with %s', (row) => runRow(RESTORE, row));

it.for(sweep(listRows('backup'), named('a container that Docker refuses to start')))('a backup with %s', (row) =>
  runRow(createBackup(), row),
);
