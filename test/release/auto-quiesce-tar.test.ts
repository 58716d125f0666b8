// Tests that each backup with `quiesce: auto` and tar shows a state that existed.

import { ALL_ORDERS, testLedgerBackups } from '../integration/sqlite-ledgers.ts';
import { PROTECTED_WITHOUT_RESTIC } from '../protect.ts';

testLedgerBackups(PROTECTED_WITHOUT_RESTIC, ALL_ORDERS);
