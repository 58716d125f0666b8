// Tests that each backup with `quiesce: auto` and restic shows a state that existed.
import { PROTECTED } from '../protect.ts';
import { bySuite } from '../sweep.ts';
import { ALL_ORDERS, FIXED_ORDERS, testLedgerBackups } from './sqlite-ledgers.ts';

testLedgerBackups(PROTECTED, bySuite({ ci: FIXED_ORDERS, release: ALL_ORDERS }), { tags: 'release-too' });
