// Rehearses updates that lose tables, on a real PostgreSQL in a host folder.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Rehearsal } from '../../src/core/status/rehearsal.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-tables';
const HEAD = 'apiVersion: windlass/v1\n';
const fleet = new Fleet({ settings: PROTECTED });
const folder = join(fleet.dir, 'srv');

const declare = ({ directory = 'main', command = 'postgres', migration = 'SELECT 1' }) => ({
  [`stacks/${STACK}/compose.yaml`]: `services:
  db:
    image: ${POSTGRES_15_IMAGE.tag}
    command: ${command}
    environment: { POSTGRES_PASSWORD: for-the-test, PGDATA: /var/lib/postgresql/data/${directory}, MIGRATION: "${migration}" }
    volumes: ["${folder}:/var/lib/postgresql/data"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 5m }
`,
  [`stacks/${STACK}/stack.yaml`]: `${HEAD}kind: Stack
backup: { hostPaths: [${folder}] }
hooks: { post_update: [{ job: migrate }] }
`,
  [`stacks/${STACK}/migrate.job.yaml`]: `${HEAD}kind: Job\ncontext: exec\nservice: db\nscript: psql -U postgres -c "$MIGRATION"\n`,
});

async function rehearse(update: Parameters<typeof declare>[0]): Promise<Rehearsal> {
  fleet.push(declare(update));
  return JSON.parse((await fleet.windlass('rehearse', STACK, '-o', 'json')).out);
}

beforeAll(async () => {
  await ensureImage(POSTGRES_15_IMAGE);
  mkdirSync(folder);
  writeFileSync(join(fleet.dir, 'windlass.yaml'), `${HEAD}kind: Controller\narchives: { hostRoots: [${folder}] }\n`);
  fleet.push(declare({}));
  fleet.owns(`${STACK}-drill`, `${STACK}-drill-boot1`);
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  const tables = ['carts', 'drafts', 'orders'].map((name) => `CREATE TABLE ${name} AS SELECT 1;`);
  docker('exec', `${STACK}-db-1`, 'psql', '-U', 'postgres', '-c', tables.join(''));
  expect(await fleet.windlass('backup', STACK)).toMatchObject({ code: 0 });
});

afterAll(() => fleet.dispose());

it('lists the tables that a migration drops or empties', async () => {
  const result = await rehearse({ migration: 'TRUNCATE carts; DROP TABLE drafts' });
  expect(result.outcome, result.message).toBe('passed');
  expect(result.lostTables).toEqual([expect.stringContaining('carts'), expect.stringContaining('drafts')]);
});

it('fails an update whose PGDATA has no files, before it starts a server there', async () => {
  expect(await rehearse({ directory: 'other' })).toMatchObject({
    outcome: 'failed',
    message: expect.stringContaining('PostgreSQL would find no files in /var/lib/postgresql/data/other'),
  });
});

it('fails an update that starts an empty server, although a migration creates a table in it', async () => {
  // Only the rehearsal can notice a directory that is chosen inside the container.
  const command = 'env PGDATA=/var/lib/postgresql/data/other docker-entrypoint.sh postgres';
  const result = await rehearse({ command, migration: 'CREATE TABLE orders ()' });
  expect(result, result.message).toMatchObject({ outcome: 'failed', step: 'tables', code: 'ROWS_DIFFER' });
});
