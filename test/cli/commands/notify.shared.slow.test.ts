// `windlass notify test` as a program, without a controller, a source or an engine.
import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { serve } from '../../adapters/forge/loopback-server.ts';
import { writeTemporary } from '../../adapters/notify/fixture.ts';
import { PROGRAM } from '../../program.ts';

it('tests all receivers or one, and fails if one does', async () => {
  const server = await serve(({ url }) => (url.pathname === '/good' ? {} : { status: 404, text: 'no_service' }));
  onTestFinished(server.stop);
  const notify = [
    { name: 'ops', url: `${server.url}/good`, levels: ['error'] },
    { kind: 'slack', url: `${server.url}/sEcReT` },
  ];
  const config = writeTemporary(JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', notify }));
  const flags = ['--config', config, '--state', join(dirname(config), 'state')];
  const run = (...args: string[]) =>
    new Promise<{ code: unknown; out: string; err: string }>((done) =>
      execFile(process.execPath, [PROGRAM, 'notify', 'test', ...args, ...flags], { env: {} }, (error, out, err) =>
        done({ code: error?.code ?? 0, out, err }),
      ),
    );

  const all = await run('-o', 'json');
  expect(all).toMatchObject({ code: 1, err: '' });
  expect(JSON.parse(all.out)).toEqual([
    { name: 'ops', kind: 'webhook', ok: true, error: null },
    { name: 'slack', kind: 'slack', ok: false, error: 'HTTP 404: no_service' },
  ]);
  expect(await run('ops')).toMatchObject({ code: 0 });
  expect(await run('nobody')).toMatchObject({ code: 3 });
  expect(server.requests.map(({ url }) => url.pathname).sort()).toEqual(['/good', '/good', '/sEcReT']);
}, 60_000);
