// The current HTTP server answers from a release's state with the same facts. The last release's answers may only gain fields.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { openApp } from '../../src/bootstrap/open-app.ts';
import { readVersion } from '../../src/bootstrap/package-files.ts';
import { listApiFields } from './api-fields.ts';
import { Installation, LATER_RELEASES, NINTH_RELEASE, SECOND_RELEASE, SEVENTH_RELEASE } from './release.ts';
import { selectExpected } from './stored-facts.ts';

describe.each(LATER_RELEASES)('the state of release $name', (release) => {
  const cleanup = new AsyncDisposableStack();
  let get: (path: string, cookie?: string) => Promise<Response>;

  // `windlass run` would also start a controller, which would change the state that the answers come from.
  beforeAll(async () => {
    const installation = cleanup.use(await Installation.unpack(release));
    // The answers were recorded before the last commit. The server never fetches, so a command has to.
    execFileSync('git', ['reset', '-q', '--hard', 'HEAD~'], { cwd: installation.pathOf('fleet') });
    await installation.call(['requests']);
    const { now } = Date;
    const offsetMs = release.recordedAtMs - now();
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
    const cookieName = `windlass_session_${new URL(address).port}`;
    get = (path, cookie) =>
      fetch(`${address}/api/v1${path}`, { headers: cookie ? { cookie: `${cookieName}=${cookie}` } : headers });
  }, 60_000);
  afterAll(() => cleanup.disposeAsync());

  const answers: { path: string; status: number; body: object }[] = release.readJson('api.json');

  it.each(answers)('gives the recorded answer for $path', async ({ path, status, body }) => {
    // Only the seventh release listed removed stacks without being asked to.
    const response = await get(release === SEVENTH_RELEASE && path === '/stacks' ? '/stacks?removed=true' : path);
    const own = path === '/session' && { version: readVersion(), nowMs: expect.any(Number) };
    expect(response.status).toBe(status);
    expect(await response.json()).toMatchObject(selectExpected(release, own ? { ...body, ...own } : body));
  });

  if (release === NINTH_RELEASE)
    it('describes every route, parameter and field that the release described, except the internal ones', async () => {
      const released = listApiFields(JSON.parse(String(gunzipSync(readFileSync(release.pathOf('openapi.json.gz'))))));
      const current = new Set(listApiFields(await (await get('/openapi.json')).json()));
      expect(released).toContain('get /stacks 200 [].name: string');
      expect(released.filter((field) => !current.has(field) && !field.includes(' /cli/'))).toEqual([]);
    });

  // The second release had no sessions.
  const signIns: { kind: string; cookie: string; body: { name: string; role: string } }[] =
    release === SECOND_RELEASE ? [] : release.readJson('sign-ins.json');

  it.each(signIns)('keeps a browser signed in by $kind', async ({ cookie, body: { name, role } }) => {
    expect(await (await get('/session', cookie)).json()).toMatchObject({ name, role });
    expect((await get('/session', `${cookie}x`)).status).toBe(401);
  });
});
