// Restores either half of a stack whose PostgreSQL lies inside the application's folder, after an update that has
// changed the schema, a mounted file and the database's password.

import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { docker, inspect, until } from '../e2e/fleet.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PROTECTED } from '../protect.ts';
import { backUp, restoreOnly, undoRestore } from './partial-requests.ts';

const IDLE = 'image: windlass-test/busybox:1, command: [sleep, 1d], stop_signal: SIGKILL, restart: always';
const formatCompose = (migration: string): string => `services:
  db:
    image: ${POSTGRES_15_IMAGE.tag}
    environment: { POSTGRES_PASSWORD: $PASSWORD }
    volumes: [./app/db:/var/lib/postgresql/data]
  migrate:
    image: ${POSTGRES_15_IMAGE.tag}
    depends_on: [db]
    environment: { PGPASSWORD: $PASSWORD, PGHOST: db, PGUSER: postgres }
    entrypoint: [sh, -c, "until pg_isready; do sleep 1; done; psql -c '${migration}'"]
  web: { ${IDLE}, volumes: [./app:/app], depends_on: { migrate: { condition: service_completed_successfully } } }
  radio: { ${IDLE}, volumes: [songs:/songs] }
volumes: { songs: {} }
`;

it.each([
  { format: 'restic', backup: '{}', isInOverlay: false },
  { format: 'tar', backup: '{ restic: [] }', isInOverlay: true },
])(
  'restores the database or the folder around it from $format',
  { timeout: 1_800_000 },
  async ({ backup, isInOverlay }) => {
    await ensureImage(POSTGRES_15_IMAGE);
    const stack = `wlt-part${randomBytes(3).toString('hex')}`;
    const overlay = mkdtempSync(join(tmpdir(), 'wlt-overlay-'));
    const fleet = new RemoteFleet({}, { settings: PROTECTED, overlay });
    onTestFinished(async () => {
      await fleet.killController();
      docker('compose', '--project-name', stack, 'down', '--volumes', '--timeout', '0');
      await fleet.dispose();
      rmSync(overlay, { recursive: true });
    });
    mkdirSync(join(overlay, stack, isInOverlay ? 'app/db' : ''), { recursive: true });
    if (isInOverlay) writeFileSync(join(overlay, stack, 'app/upload'), '');
    const setPassword = (value: string) => writeFileSync(join(overlay, stack, '.env'), `PASSWORD=${value}\n`);
    const run = (service: string, script: string) => docker('exec', `${stack}-${service}-1`, 'sh', '-c', script);
    // Over the network, the server asks for the password.
    const query = (sql: string) => run('db', `PGPASSWORD=$POSTGRES_PASSWORD psql -h db -U postgres -qtAXc "${sql}"`);
    const read = async () => {
      await until(
        () => run('db', 'pg_isready -qh db; echo $?'),
        (code) => code === '0',
      );
      return { rows: query('TABLE pages'), upload: run('web', 'cat /app/upload'), theme: run('web', 'cat /app/theme') };
    };
    setPassword('the-first-one');
    fleet.push({
      [`${stack}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nsafeUpdates: false\nbackup: ${backup}\n`,
      [`${stack}/compose.yaml`]: formatCompose('CREATE TABLE IF NOT EXISTS pages (title text)'),
      [`${stack}/app/theme`]: 'one',
    });
    await fleet.initTrust();
    fleet.startController();
    await fleet.waitForReady(fleet.push(), stack);
    query("INSERT INTO pages VALUES ('archived')");
    run('web', 'echo archived >/app/upload');
    const archive = await backUp(fleet, stack);
    const { manifest } = await fleet.readJson<{ manifest: object }>('backups', 'show', archive);
    expect(manifest).toMatchObject({ databases: [{ service: 'db' }] });

    await fleet.stopController();
    query("UPDATE pages SET title = 'today'; ALTER USER postgres PASSWORD 'the-second-one'");
    run('web', 'echo today >/app/upload');
    setPassword('the-second-one');
    const update = fleet.push({
      [`${stack}/compose.yaml`]: formatCompose('ALTER TABLE pages ADD IF NOT EXISTS version int DEFAULT 2'),
      [`${stack}/app/theme`]: 'two',
    });
    fleet.startController();
    await fleet.waitForReady(update, stack);
    const today = { rows: 'today|2', upload: 'today', theme: 'two' };
    const { StartedAt } = inspect(`${stack}-radio-1`).State;

    const ofRows = await restoreOnly(fleet, stack, archive, 'db');
    expect(await read()).toEqual({ ...today, rows: 'archived|2' });
    await undoRestore(fleet, stack, ofRows);
    expect(await read()).toEqual(today);
    const ofFiles = await restoreOnly(fleet, stack, archive, './app');
    expect(await read()).toEqual({ ...today, upload: 'archived' });
    await undoRestore(fleet, stack, ofFiles);
    expect(await read()).toEqual(today);
    await fleet.waitForReady(fleet.push(), stack);
    expect(inspect(`${stack}-radio-1`).State.StartedAt).toBe(StartedAt);
  },
);
