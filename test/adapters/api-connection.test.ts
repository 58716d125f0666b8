// The CLI's connection against servers that are slow, broken or not Windlass.
import { once } from 'node:events';
import { createServer, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, it } from 'vitest';
import { type ApiLimits, createApiConnection } from '../../src/adapters/http/api-connection.ts';
import type { ApiRequest } from '../../src/ports/api-connection.ts';

const LIMITS: ApiLimits = { connectMs: 60_000, responseMs: 60_000, silenceMs: 60_000, maxBytes: 1_000 };
const STREAM = { 'content-type': 'text/event-stream' };
let server: Server;

async function send(listener: RequestListener, limits: Partial<ApiLimits> = {}, request: Partial<ApiRequest> = {}) {
  server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}/windlass/`;
  const connection = createApiConnection({ address, url: new URL(address), token: 'secret' }, { ...LIMITS, ...limits });
  const messages = [];
  for await (const message of connection.send({ method: 'GET', path: ['x'], ...request }, new AbortController().signal))
    messages.push(message);
  return messages;
}

afterEach(() => {
  server.closeAllConnections();
  server.close();
});

it('sends the token, and escapes the path below the prefix', async () => {
  const echo: RequestListener = ({ url, headers }, response) =>
    response.end(JSON.stringify([url, headers.authorization]));
  expect(await send(echo, {}, { path: ['stacks', 'a/b?c'], query: { stack: ['a', 'b&'], node: undefined } })).toEqual([
    { event: 'result', data: ['/windlass/api/v1/stacks/a%2Fb%3Fc?stack=a&stack=b%26', 'Bearer secret'] },
  ]);
});

it('refuses a name that would select another route', async () => {
  await expect(send((_, response) => response.end('1'), {}, { path: ['stacks', '..'] })).rejects.toMatchObject({
    code: 'USAGE',
  });
});

it('does not follow a redirect', async () => {
  let requests = 0;
  const redirect: RequestListener = (_, response) => {
    requests++;
    response.writeHead(307, { location: '/elsewhere' }).end();
  };
  await expect(send(redirect)).rejects.toMatchObject({ code: 'API_BAD_RESPONSE' });
  expect(requests).toBe(1);
});

it.each<[string, string, RequestListener, Partial<ApiLimits>?]>([
  ['a web page', 'API_BAD_RESPONSE', (_, response) => response.end('<html>')],
  ['a large response', 'API_BAD_RESPONSE', (_, response) => response.end(JSON.stringify('x'.repeat(2_000)))],
  [
    'an endless event',
    'API_BAD_RESPONSE',
    (_, response) => response.writeHead(200, STREAM).write(`data: ${'x'.repeat(2_000)}`),
  ],
  ['a proxy without its backend', 'API_UNREACHABLE', (_, response) => response.writeHead(502).end('Bad Gateway')],
  ['a closed connection', 'API_UNREACHABLE', ({ socket }) => socket.destroy()],
  ['no response', 'API_UNREACHABLE', () => {}, { responseMs: 50 }],
  ['half a response', 'API_UNREACHABLE', (_, response) => response.write('['), { responseMs: 50 }],
  [
    'a silent stream',
    'API_UNREACHABLE',
    (_, response) => response.writeHead(200, STREAM).write(':\n\n'),
    { silenceMs: 50 },
  ],
])('reports %s as %s', async (_name, code, listener, limits) => {
  await expect(send(listener, limits)).rejects.toMatchObject({ code });
});
