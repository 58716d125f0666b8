import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type ApiClient, openApiClient } from '../../../../src/adapters/docker/api/client.ts';
import { type FakeEngine, type Handler, openFakeEngine } from '../fake-engine.ts';

let engine: FakeEngine;
let client: ApiClient;

const connect = () =>
  openApiClient({ url: engine.host, certificates: null }, { deadlineMs: 2_000, maxBytes: 1_000, maxSockets: 4 });
const get = (path: string, extra = {}) => client.json({ method: 'GET', path, ...extra });

async function start(version: Record<string, string> = {}): Promise<void> {
  engine = await openFakeEngine(version);
  client = connect();
}

beforeEach(() => start());
afterEach(async () => {
  client.close();
  await engine.stop();
});

describe('a read of images', () => {
  const REMOVED = 'NotFound: content digest sha256:0a: not found';
  const fail =
    (times: number, status: number, message: string): Handler =>
    (_request, response) =>
      times-- > 0 ? response.writeHead(status).end(JSON.stringify({ message })) : response.end('[]');

  test.each([
    ['/images/json', 500, 'layer does not exist'],
    ['/images/json', 404, 'No such image: sha256:0a'],
    ['/images/app/json', 404, REMOVED],
  ])('from %s is repeated after %d %s', async (path, status, message) => {
    engine.on(`GET ${path}`, fail(1, status, message));
    expect(await get(path)).toEqual([]);
  });

  test('tells an absent image from one that stays unreadable', async () => {
    engine.on('GET /images/app/json', fail(1, 404, 'No such image: app'));
    await expect(get('/images/app/json')).rejects.toMatchObject({ code: 'IMAGE_MISSING' });
    engine.on('GET /images/app/json', fail(100, 404, REMOVED));
    await expect(get('/images/app/json', { accept: [404] })).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
  });
});

describe('API version negotiation', () => {
  test('happens once and uses the engine’s version', async () => {
    engine.on('GET /things', []);
    await Promise.all([get('/things'), get('/things')]);
    await get('/things');
    expect(engine.requests.filter((line) => line.includes('/version'))).toHaveLength(1);
    expect(engine.requests.at(-1)).toBe('GET /v1.45/things');
  });

  test.each([
    ['uses the client maximum for a newer engine', { ApiVersion: '1.99', MinAPIVersion: '1.44' }, 'GET /v1.51/things'],
    ['supports the minimum version', { ApiVersion: '1.41', MinAPIVersion: '1.12' }, 'GET /v1.41/things'],
  ])('%s', async (_what, version, expectedRequest) => {
    await engine.stop();
    await start(version);
    engine.on('GET /things', []);
    await get('/things');
    expect(engine.requests.at(-1)).toBe(expectedRequest);
  });

  test.each([
    ['too old', { ApiVersion: '1.40', MinAPIVersion: '1.12' }, 'ENGINE_TOO_OLD'],
    ['too new', { ApiVersion: '2.10', MinAPIVersion: '2.0' }, 'ENGINE_REFUSED'],
  ])('an engine that is %s is refused', async (_what, version, code) => {
    await engine.stop();
    await start(version);
    await expect(get('/things')).rejects.toMatchObject({ code });
  });

  test('is repeated after a lost connection', async () => {
    engine.on('GET /things', []);
    await get('/things');
    engine.on('GET /things', (request: { socket: { destroy(): void } }) => request.socket.destroy());
    await expect(get('/things')).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    engine.on('GET /things', []);
    await get('/things');
    expect(engine.requests.filter((line) => line.includes('/version'))).toHaveLength(2);
  });
});

describe('API responses', () => {
  test('an error keeps the engine’s message and status', async () => {
    engine.on('POST /x', (_request: unknown, response: { writeHead(n: number): { end(text: string): void } }) =>
      response.writeHead(409).end('{"message":"No such image: a:1"}'),
    );
    await expect(client.send({ method: 'POST', path: '/x' })).rejects.toMatchObject({
      code: 'IMAGE_MISSING',
      message: 'No such image: a:1',
      data: { status: 409, image: 'a:1' },
    });
    expect((await client.send({ method: 'POST', path: '/x', accept: [409] })).status).toBe(409);
    await expect(get('/nowhere')).rejects.toMatchObject({ code: 'ENGINE_REFUSED', data: { status: 404 } });
  });

  test('no response is ENGINE_TIMEOUT', async () => {
    engine.on('GET /slow', () => {});
    await expect(get('/slow', { deadlineMs: 50 })).rejects.toMatchObject({ code: 'ENGINE_TIMEOUT' });
  });

  test('an abort is CANCELLED, or ENGINE_TIMEOUT if a deadline caused it', async () => {
    engine.on('GET /slow', () => {});
    await expect(get('/slow', { signal: AbortSignal.abort(new Error('enough')) })).rejects.toMatchObject({
      code: 'CANCELLED',
    });
    await expect(get('/slow', { signal: AbortSignal.timeout(50) })).rejects.toMatchObject({ code: 'ENGINE_TIMEOUT' });
  });

  test('an oversized response is rejected', async () => {
    engine.on('GET /big', (_request: unknown, response: { end(text: string): void }) =>
      response.end('x'.repeat(5_000)),
    );
    await expect(get('/big')).rejects.toMatchObject({
      code: 'ENGINE_REFUSED',
      message: expect.stringMatching(/larger than 1000/),
    });
  });

  test('a truncated response is ENGINE_UNREACHABLE', async () => {
    engine.on('GET /cut', (_request: unknown, response: { write(text: string): void; destroy(): void }) => {
      response.write('[1,2]');
      setTimeout(() => response.destroy(), 20);
    });
    await expect(get('/cut')).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  });

  test('invalid JSON is rejected', async () => {
    engine.on('GET /html', (_request: unknown, response: { end(text: string): void }) => response.end('<html>'));
    await expect(get('/html')).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
  });
});

test('a stopped engine is ENGINE_UNREACHABLE', async () => {
  await engine.stop();
  await expect(get('/things')).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE', data: { host: engine.host } });
  await expect(client.stream({ method: 'GET', path: '/events' })).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  await start();
});
