// Follows the image of a built application's first release, from the takeover until retention removes its backup.
// Only the full sweep rehearses the releases and goes on to the retention.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';
import { bySuite } from '../sweep.ts';
import { createAppContext } from './app-context.ts';

const STACK = 'wlt-built-app';
const FOLDER = `stacks/${STACK}`;
const LABEL = `label=${STACK}`;
const DECLARATION = 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n';
const UNREHEARSED = `${DECLARATION}safeUpdates: false\n`;
const COMPOSE = `services:
  app: { build: app, command: sleep 1d, stop_grace_period: 0s, depends_on: [db] }
  db:
    image: windlass-test/postgres:15
    environment: { POSTGRES_PASSWORD: secret }
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1m, start_interval: 500ms, start_period: 5m }
volumes: { data: {} }
`;

const fleet = new Fleet({ settle: '100ms' });
afterAll(async () => {
  await fleet.dispose();
  for (const id of listImages()) docker('rmi', '-f', id);
});

const listImages = () => new Set(docker('images', '-q', '--no-trunc', '-f', LABEL).split('\n').filter(Boolean));
const readImage = (): string => docker('inspect', '-f', '{{.Image}}', `${STACK}-app-1`);
const sql = (statement: string): string =>
  docker('exec', `${STACK}-db-1`, 'psql', '-U', 'postgres', '-qtAc', statement);

async function run(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return out.trim();
}

async function listArchives(): Promise<readonly string[]> {
  const { out } = await fleet.query('backups', 'list', STACK, '-o', 'json');
  return JSON.parse(out).map(({ id }: { id: string }) => id);
}

async function release(version: string): Promise<string> {
  PROTECTED.write(fleet.clone);
  fleet.push({ [`${FOLDER}/app/version`]: version });
  await run('run', '--once');
  expect(docker('exec', `${STACK}-app-1`, 'cat', '/version')).toBe(version);
  return readImage();
}

async function restoreArchive(archive: string): Promise<void> {
  const source = { name: 'main', url: fleet.bare, ref: 'main' };
  const deps = await openDependencies({ stateDir: fleet.state, source, settleMs: 100, settleSamples: 2 });
  try {
    const ctx = createAppContext(deps);
    const { signal } = new AbortController();
    const planned = await planRestore(ctx, { stack: STACK, archive, safety: 'none' }, signal);
    if (planned.kind === 'wait') throw new Error(planned.why);
    await restore(ctx, planned.plan, { signal, backup: () => Promise.reject(new Error('no safety archive is due')) });
  } finally {
    await deps.close();
  }
}

/** The image of the first release, and the backup that needs it. */
let first: string;
let archive: string;

// The release suite also rehearses the three releases.
it('keeps the image of a release while a rollback or a backup needs it', {
  tags: 'release-too',
  timeout: 1_800_000,
}, async () => {
  const isRehearsed = bySuite({ ci: false, release: true });
  fleet.owns(STACK, `${STACK}-boot1`, `${STACK}-drill`, `${STACK}-drill-boot1`);
  fleet.removeLeftovers();
  fleet.push({
    [`${FOLDER}/compose.yaml`]: COMPOSE,
    [`${FOLDER}/stack.yaml`]: isRehearsed ? DECLARATION : UNREHEARSED,
    [`${FOLDER}/app/Dockerfile`]: `FROM windlass-test/busybox:1\nLABEL ${STACK}=1\nCOPY version /\n`,
    [`${FOLDER}/app/version`]: '0',
  });
  execFileSync('docker', ['compose', 'up', '--wait', '--build'], { cwd: join(fleet.clone, FOLDER), stdio: 'pipe' });
  sql("create table orders as select 'tea' as item");
  await run('apply', '--yes');

  // The first release brings the settings of `protect`.
  first = await release('1');
  // A rehearsed update backs up the first release by itself.
  if (!isRehearsed) await run('backup', STACK);
  const second = await release('2');
  [archive = ''] = await listArchives();
  sql("update orders set item = 'coffee'");
  await release('3');
  docker('image', 'prune', '--force', '--filter', LABEL);

  const rollback = await fleet.windlass('rollback', STACK, '--yes');
  expect(rollback.code, rollback.err).toBe(0);
  expect(rollback.out + rollback.err).not.toContain('building');
  expect(readImage()).toBe(second);

  // A drill takes the newest backup.
  const others = (await listArchives()).filter((id) => id !== archive);
  if (others.length > 0) await run('backups', 'remove', ...others, '--yes');
  const drilled = JSON.parse(await run('backups', 'drill', STACK, '-o', 'json'));
  expect(drilled).toMatchObject({ archive, outcome: 'verified' });
  expect(drilled.message).not.toContain('new build');
  await restoreArchive(archive);
  expect(readImage()).toBe(first);
  expect(sql('select item from orders')).toBe('tea');
});

it('removes that image with the last backup that needs it', { tags: 'release-only', timeout: 1_800_000 }, async () => {
  // After two more releases, only the backup needs the image. They skip their rehearsals to save time.
  fleet.push({ [`${FOLDER}/stack.yaml`]: `${UNREHEARSED}backup: { keep: { last: 1 } }\n` });
  await run('resume', STACK);
  const latest = [await release('4'), await release('5')];
  expect(listImages()).toEqual(new Set([first, ...latest]));
  await run('backup', STACK);
  // Retention spares the newest backup that has passed a drill.
  await run('backups', 'drill', STACK);
  await run('backups', 'prune', STACK, '--yes');
  // A backup before an update stays for seven days, whatever `keep` says.
  expect(await listArchives()).toContain(archive);
  await run('run', '--once');
  expect(listImages()).toContain(first);
  await run('backups', 'remove', archive, '--yes');
  await run('run', '--once');
  expect(listImages()).toEqual(new Set(latest));
});
