// The PostgreSQL upgrades of integration/lasting-troubles/table.ts.
import { beforeAll, it } from 'vitest';
import { ensurePostgresImages } from '../integration/app-images/postgres-images.ts';
import { UPGRADE } from '../integration/lasting-troubles/operations.ts';
import { runRow } from '../integration/lasting-troubles/run-row.ts';
import { listRows } from '../integration/lasting-troubles/table.ts';

beforeAll(() => ensurePostgresImages(), 900_000);

// The gate rehearses each upgrade, and a row may also restore the database.
it.for(listRows('upgrade'))('an upgrade with %s', { timeout: 1_200_000 }, (row) => runRow(UPGRADE, row));
