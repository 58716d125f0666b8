// A real PostgreSQL that archives its write-ahead log goes on doing so after each kind of restore, and after an upgrade.
import { beforeAll, expect, it } from 'vitest';
import { docker, until } from '../e2e/fleet.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { openStack } from './postgres-stack.ts';

const HOME = '/var/lib/postgresql';
const ARCHIVE_COMMAND = 'test ! -f /tmp/%f && cp %p /tmp/%f';

beforeAll(ensurePostgresImages, 900_000);

/** The archive is a volume that backups exclude, so a restore keeps it. At /tmp, the server's user may write to it. */
function openArchivingStack() {
  const stack = openStack();
  return {
    ...stack,
    mount: 'other:/tmp',
    declare: (db) => stack.declare(db, { backup: { volumes: { exclude: ['other'] } } }),
    listSegments: () => docker('exec', stack.container, 'ls', '/tmp').split('\n'),
    async backUp(): Promise<string> {
      const { code, out, err } = await stack.fleet.query('backup', stack.name);
      expect(code, err).toBe(0);
      return out.trim();
    },
    async expectArchiving() {
      stack.query('create table scratch (); drop table scratch');
      const segment = stack.query('select pg_walfile_name(pg_switch_wal())');
      const readArchiver = () => stack.query('select failed_count, last_archived_wal from pg_stat_archiver');
      await until(readArchiver, (state) => state.endsWith(segment) || !state.startsWith('0|'));
      expect(readArchiver()).toBe(`0|${segment}`);
    },
  };
}

it('archives after a replay, an undo from files that are restored twice, and an upgrade', async () => {
  const stack = openArchivingStack();
  const command = ['postgres', '-c', 'archive_mode=on', '-c', `archive_command=${ARCHIVE_COMMAND}`];
  stack.declare({ image: `${POSTGRES}:15`, command, volumes: [`data:${HOME}/data`, stack.mount] });
  await stack.install();
  await stack.expectArchiving();
  const archive = await stack.backUp();

  const outcome = await stack.execute({ kind: 'Restore', archive }, (line) => {
    if (line.startsWith('replaying the dump')) stack.query('insert into orders values (501)');
  });
  expect(outcome).toMatch(/^restored [^;]*$/);
  await stack.expectVersion(15);
  await stack.expectArchiving();

  const [, safety] = /archive ([0-9a-f]{64}) holds the data/.exec((await stack.fleet.query('events')).out) ?? [];
  for (const _ of ['first', 'again']) {
    // biome-ignore lint/suspicious/noThenProperty: `then` is a field of the request format
    const request = { kind: 'Restore', archive: safety, safety: 'none', then: 'follow-git' };
    expect(await stack.execute(request)).toMatch(/^restored/);
    await stack.expectVersion(15, 501);
    await stack.expectArchiving();
  }

  expect(await stack.apply()).toMatchObject({ code: 0 });
  stack.declare({ image: `${POSTGRES}:18`, command, volumes: [`data:${HOME}`, stack.mount] });
  expect(await stack.execute(await stack.expectHold())).toMatch(/^upgraded/);
  await stack.expectVersion(18, 501);
  await stack.expectArchiving();
}, 1_200_000);

it('archives after a replay if ALTER SYSTEM has set that up', async () => {
  const stack = openArchivingStack();
  stack.declare({ image: `${POSTGRES}:15`, volumes: [`./data:${HOME}/data`, stack.mount] });
  await stack.install();
  stack.query('select pg_switch_wal()');
  stack.query('checkpoint');
  stack.query('alter system set archive_mode = on');
  stack.query(`alter system set archive_command = '${ARCHIVE_COMMAND}'`);
  docker('restart', stack.container);
  await stack.expectVersion(15);
  await stack.expectArchiving();
  const archive = await stack.backUp();

  const before = stack.listSegments();
  let afterBoot: readonly string[] = [];
  await stack.execute({ kind: 'Restore', archive, safety: 'none' }, (line) => {
    if (line.startsWith('first boot:')) afterBoot = stack.listSegments();
  });
  expect(afterBoot).toEqual(before);
  await stack.expectVersion(15);
  await stack.expectArchiving();
}, 600_000);
