// The hooked updates and PostgreSQL upgrades of integration/lasting-troubles/table.ts.
import { beforeAll, describe, it } from 'vitest';
import { ensurePostgresImages } from '../integration/app-images/postgres-images.ts';
import { HOOKED_UPDATE, UPGRADE } from '../integration/lasting-troubles/operations.ts';
import { runRow } from '../integration/lasting-troubles/run-row.ts';
import { listRows } from '../integration/lasting-troubles/table.ts';

it.for(listRows('hooked update'))('a hooked update with %s', (row) => runRow(HOOKED_UPDATE, row));

describe('from PostgreSQL 15 to 18', () => {
  beforeAll(() => ensurePostgresImages(), 900_000);

  it.for(listRows('upgrade'))('an upgrade with %s', (row) => runRow(UPGRADE, row));
});
