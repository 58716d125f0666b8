// Crosses the kinds of requests with a plug, a migration hook, a restore hook and a wait. Every volume and database is
// compared before and after each request, and nothing may change that its review did not name.
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { docker, inspect, until } from '../e2e/fleet.ts';
import { SigningFleet } from '../e2e/signing-fleet.ts';
import { sweep } from '../sweep.ts';
import { expectAnnounced, listChanged, ROWS, readContents, sql } from './request-effects/contents.ts';
import {
  type Application,
  BUSYBOX,
  DATABASE,
  DATABASE_FILES,
  declareApplication,
  PREFIX,
} from './request-effects/stacks.ts';

const KINDS = ['restore', 'partial restore', 'restore to a new name', 'recover', 'clone'] as const;
type Kind = (typeof KINDS)[number];

const AFTER_DATA = ['post_restore', 'post_recover', 'post_clone'];
const APPLICATIONS: Record<string, Application> = {
  plug: { isPlugged: true, hook: { phases: AFTER_DATA, script: 'psql -c "insert into visits default values"' } },
  migration: { hook: { phases: ['pre_update'], script: 'echo migrated >>/notes/log' } },
  restore: { hook: { phases: AFTER_DATA, script: 'echo restored >>/notes/log; test ! -e /uploads/poison' } },
  wait: {},
};
const TAKEN_PORT = '127.0.0.1:18561:80';

const fleet = new SigningFleet();
const archives = new Map<string, string>();
let serial = 0;

const write = (stack: string, text: string) =>
  docker('exec', `${stack}-web-1`, 'sh', '-c', 'echo "$0" | tee /uploads/file >/notes/file', text);
const read = (stack: string, path: string) => docker('exec', `${stack}-web-1`, 'cat', path);

async function deploy(files: Record<string, string | null>): Promise<void> {
  fleet.push(files);
  await fleet.succeed('apply', '--yes');
}

/** The rows of one application share its stack and its archive. Each finds data that is newer than that archive. */
async function prepare(application: string) {
  const stack = `${PREFIX}-${application}`;
  if (!archives.has(stack)) {
    await deploy(declareApplication(stack, APPLICATIONS[application]));
    write(stack, 'archived');
    archives.set(stack, await fleet.backUp(stack));
    if (application === 'migration') await deploy(declareApplication(stack, APPLICATIONS[application], 2));
  }
  write(stack, 'today');
  return { stack, archive: archives.get(stack)! };
}

function buildRequest(kind: Kind, stack: string, archive: string) {
  const target = kind === 'clone' || kind === 'restore to a new name' ? `${stack}${++serial}` : stack;
  fleet.owns(target);
  const args = {
    restore: ['restore', stack, '--then', 'follow-git'],
    'partial restore': ['restore', stack, '--only', 'uploads'],
    'restore to a new name': ['restore', stack, '--target', target],
    recover: ['recover', '--stacks', stack, '--then', 'follow-git'],
    clone: ['clone', stack, '--target', target],
  }[kind];
  return { target, args: [...args, '--archive', archive] };
}

/** Signs and runs a request, and returns the volumes that it has changed. */
async function runAsReviewed(args: readonly string[], beforeLastPass = async () => {}) {
  const id = `request-${++serial}`;
  const before = readContents();
  const account = await fleet.sign(id, ...args);
  await beforeLastPass();
  await fleet.complete(id);
  const changed = listChanged(before, readContents());
  expectAnnounced(changed, account);
  expect((await fleet.readJson('requests', id)).account.stacks).toEqual(account.stacks);
  return { changed, text: account.lines.join('\n') };
}

beforeAll(async () => {
  fleet.owns(DATABASE, `${DATABASE}-boot1`);
  fleet.removeLeftovers();
  await fleet.initTrust();
  await deploy(DATABASE_FILES);
  sql("create table visits (id serial); create table note as select 'good'::text as body");
});
afterAll(() => fleet.dispose());

describe('a database with a client that caches and one that migrates at its start', () => {
  const [CACHING, MIGRATING] = [`${PREFIX}-caching`, `${PREFIX}-migrating`];
  const caching = { isPlugged: true, start: "psql -qtAc 'table note' >/tmp/note && mv /tmp/note /cache && sleep 1d" };
  // Like many applications, this one exits when it loses its connection, and Docker starts it again.
  const migrating = {
    isPlugged: true,
    start: `test $$RELEASE = 1 || until psql -c 'update note set body = upper(body)'; do sleep 1; done
exec psql -c 'select pg_sleep(86400)'`,
  };
  const readCache = () =>
    until(() => docker('exec', `${CACHING}-web-1`, 'sh', '-c', 'cat /cache/note || true'), Boolean);
  const isRunning = (stack: string) => inspect(`${stack}-web-1`).State.Status === 'running';
  const damageCache = () => docker('exec', `${CACHING}-web-1`, 'sh', '-c', 'echo damaged >/cache/note');
  let archive: string;

  beforeAll(async () => {
    await deploy({ ...declareApplication(CACHING, caching), ...declareApplication(MIGRATING, migrating) });
    archive = await fleet.backUp(DATABASE);
  });

  it.each(
    sweep(
      [
        { kind: 'restore', flags: ['--then', 'follow-git'] },
        { kind: 'partial restore', flags: ['--only', 'postgres'] },
      ],
      ({ kind }) => kind === 'restore',
    ),
  )('leaves none down if the controller is killed while its $kind has stopped them', async ({ flags }) => {
    sql("update note set body = 'damaged'");
    damageCache();
    const kill = () => fleet.killed(['run', '--once'], () => !isRunning(CACHING) && !isRunning(MIGRATING));
    const { changed, text } = await runAsReviewed(['restore', DATABASE, '--archive', archive, ...flags], kill);

    expect(changed).toEqual([ROWS]);
    expect(text).toContain(CACHING);
    expect(text).toContain(MIGRATING);
    expect(isRunning(MIGRATING)).toBe(true);
    expect(await readCache()).toBe('good');
  });

  it('recovers the old rows with the old version, which the new one never sees', { tags: 'release-only' }, async () => {
    const both = `${archive},${await fleet.backUp(MIGRATING)}`;
    await deploy(declareApplication(MIGRATING, migrating, 2));
    await until(() => sql('table note') === 'GOOD', Boolean);
    damageCache();
    await runAsReviewed(['recover', '--stacks', `${DATABASE},${MIGRATING}`, '--archive', both]);

    expect(inspect(`${MIGRATING}-web-1`).Config.Env).toContain('RELEASE=1');
    expect(sql('table note')).toBe('good');
    expect(await readCache()).toBe('good');
    for (const stack of [DATABASE, MIGRATING]) await fleet.succeed('resume', stack);
  });
});

it.each(KINDS)('a %s with a plug names the database that it writes', { tags: 'release-only' }, async (kind) => {
  const { stack, archive } = await prepare('plug');
  const { target, args } = buildRequest(kind, stack, archive);
  // A copy must be told to use the provider of its original.
  const { changed } = await runAsReviewed(target !== stack ? [...args, '--integrate', `db=${DATABASE}`] : args);
  expect(read(target, '/uploads/file')).toBe('archived');
  // A partial restore skips the hook, because its database stays.
  expect(changed.includes(ROWS)).toBe(kind !== 'partial restore');
});

const HOOK_ROWS = ['migration', 'restore'].flatMap((hook) => KINDS.map((kind) => [kind, hook] as const));

it.each(sweep(HOOK_ROWS, ([kind, hook]) => hook === 'restore' && (kind === 'clone' || kind === 'partial restore')))(
  'a %s with a %s hook changes only what its review names',
  async (kind, hook) => {
    const { stack, archive } = await prepare(hook);
    const { target, args } = buildRequest(kind, stack, archive);
    const { changed } = await runAsReviewed(args);
    expect(changed.sort()).toEqual([`${target}_notes`, `${target}_uploads`]);
    expect(read(target, '/uploads/file')).toBe('archived');
    expect(read(target, '/notes/file')).toBe(kind === 'partial restore' ? 'today' : 'archived');
  },
);

it('a restore whose hook fails is put back, and changes nothing', async () => {
  const { stack } = await prepare('restore');
  docker('exec', `${stack}-web-1`, 'touch', '/uploads/poison');
  const poisoned = await fleet.backUp(stack);
  docker('exec', `${stack}-web-1`, 'rm', '/uploads/poison');
  write(stack, 'after the backup');
  const before = readContents();
  await fleet.sign('failing', 'restore', stack, '--archive', poisoned);

  const { state, log } = await fleet.runRequest('failing');
  expect(state, log).toBe('failed');
  expect(log).toContain('post_restore');
  expect(listChanged(before, readContents())).toEqual([]);
  expect(read(stack, '/uploads/file')).toBe('after the backup');
});

describe('a request that waits', { tags: 'release-only' }, () => {
  it.each(KINDS)('a %s that another has overtaken changes nothing once its obstacle is gone', async (kind) => {
    const { stack, archive } = await prepare('wait');
    const { target, args } = buildRequest(kind, stack, archive);
    const isPartial = kind === 'partial restore';
    const id = `waiting-${++serial}`;
    const port = ['--port', `${kind === 'recover' ? `${stack}.` : ''}web=${TAKEN_PORT}`];
    await fleet.sign(id, ...(isPartial ? args.with(args.indexOf('uploads'), 'uploads,notes') : [...args, ...port]));
    // A restore also waits for a user of its volume that a stop would remove.
    const taken = isPartial ? ['--rm', '-v', `${stack}_notes:/notes`] : ['-p', TAKEN_PORT];
    const obstacle = docker('run', '-d', '--pull=never', ...taken, BUSYBOX, 'sleep', '1d');
    onTestFinished(() => void docker('rm', '-f', obstacle));
    expect(await fleet.runRequest(id)).toMatchObject({ state: 'scheduled' });

    await runAsReviewed(args);
    write(target, 'new work');
    const before = readContents();
    docker('rm', '-f', obstacle);
    expect(await fleet.runRequest(id)).toMatchObject({ state: 'refused' });
    expect(listChanged(before, readContents())).toEqual([]);
  });
});
