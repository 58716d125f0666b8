// Ends commands inside the container of a real PostgreSQL, which is that container's first process.
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { openStack } from './postgres-stack.ts';

const SLOW = 'psql -U app -c "select pg_sleep(900)"';
const NEXT = 'psql -U app -c "delete from sessions"';
const SCRIPTS = [
  'sleep 900',
  SLOW,
  `${SLOW} | cat`,
  `x=$(${SLOW})`,
  `(sleep 900; ${NEXT})`,
  'until false; do sleep 900; done',
  'sleep 900 & sleep 900 & wait',
  'trap "" INT TERM; sleep 900',
];

it('ends a hook that times out, without a crash of the server or a further command', { timeout: 600_000 }, async () => {
  await ensurePostgresImages();
  const stack = openStack();
  const test = ['sh', 'bash'].flatMap((shell) =>
    SCRIPTS.map((script) => ({
      exec: { service: 'db', command: [shell, '-c', `${script}; ${NEXT}`] },
      timeout: '2s',
      on_failure: 'continue',
    })),
  );
  stack.declare({ image: `${POSTGRES}:15`, volumes: ['data:/var/lib/postgresql/data'] }, { hooks: { test } });
  await stack.install();
  // The official Debian image has prlimit, which the test image lacks.
  const libraries =
    execFileSync('ldd', ['/usr/bin/prlimit'], { encoding: 'utf8' }).match(/\/\S+libsmartcols\S+/g) ?? [];
  for (const path of ['/usr/bin/prlimit', ...libraries]) docker('cp', '-L', path, `${stack.container}:${path}`);
  // A crash empties an unlogged table.
  stack.query('create unlogged table sessions as select 1');
  expect(docker('exec', stack.container, 'cat', '/proc/1/comm')).toBe('postgres');

  const { err } = await stack.fleet.query('hooks', 'run', stack.name, 'test');
  const [run] = JSON.parse((await stack.fleet.query('history', stack.name, '-o', 'json')).out);
  expect(run.hooks[0].actions, err).toMatchObject(test.map(() => ({ result: 'failed' })));
  expect(stack.query('select count(*) from sessions'), err).toBe('1');
  expect(docker('top', stack.container)).not.toContain('sleep');
});
