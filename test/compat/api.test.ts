// The current HTTP server answers from a release's state as that release did. Its answers may only gain fields.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { openApp } from '../../src/bootstrap/open-app.ts';
import { readVersion } from '../../src/bootstrap/package-files.ts';
import { listApiFields } from './api-fields.ts';
import { Installation, SECOND_RELEASE } from './release.ts';

const cleanup = new AsyncDisposableStack();
let get: (path: string) => Promise<Response>;

// `windlass run` would also start a controller, which would change the state that the answers come from.
beforeAll(async () => {
  const installation = cleanup.use(await Installation.unpack(SECOND_RELEASE));
  // The answers were recorded before the last commit. The server never fetches, so a command has to.
  execFileSync('git', ['reset', '-q', '--hard', 'HEAD~'], { cwd: installation.pathOf('fleet') });
  await installation.run(['requests']);
  const { now } = Date;
  const offsetMs = SECOND_RELEASE.recordedAtMs - now();
  cleanup.adopt(
    vi.spyOn(Date, 'now').mockImplementation(() => now() + offsetMs),
    (spy) => spy.mockRestore(),
  );
  const flags = {
    config: installation.pathOf('windlass.yaml'),
    host: `unix://${installation.pathOf('no-engine.sock')}`,
  };
  const opened = cleanup.adopt(await openApp(flags, 'source', false, () => {}), (app) => app.close());
  const lines: string[] = [];
  const { signal } = new AbortController();
  const server = await opened.startServer!({
    log: ({ message }) => lines.push(message),
    stop: signal,
    forceStop: signal,
  });
  cleanup.defer(() => server!.close());
  const [address] = /http:\S+/.exec(lines.join('\n'))!;
  const headers = { authorization: `Bearer ${readFileSync(installation.pathOf('api-token'), 'utf8')}` };
  get = (path) => fetch(`${address}/api/v1${path}`, { headers });
}, 60_000);
afterAll(() => cleanup.disposeAsync());

const answers: { path: string; status: number; body: object }[] = SECOND_RELEASE.readJson('api.json');

it.each(answers)('gives the answer of release 1b478c4c for $path', async ({ path, status, body }) => {
  const response = await get(path);
  const own = path === '/session' && { version: readVersion(), nowMs: expect.any(Number) };
  expect(response.status).toBe(status);
  expect(await response.json()).toMatchObject(own ? { ...body, ...own } : body);
});

it('describes every route, parameter and field that release 1b478c4c described', async () => {
  const released = listApiFields(
    JSON.parse(String(gunzipSync(readFileSync(SECOND_RELEASE.pathOf('openapi.json.gz'))))),
  );
  const current = new Set(listApiFields(await (await get('/openapi.json')).json()));
  expect(released).toContain('get /stacks 200 [].name: string');
  expect(released.filter((field) => !current.has(field))).toEqual([]);
});
