// Tests which proxy an S3 store uses, and requests through a proxy on loopback.
import { once } from 'node:events';
import { createServer, request as sendRequest } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { createS3ProxyOptions, type S3Config } from '../../../../src/adapters/archive/s3/s3-client.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { catchFault, createS3Config, useServerDouble } from '../store-fixture.ts';
import { S3Double } from './s3-double.ts';
import { startTlsServer } from './tls-server.ts';

const PROXY = 'http://proxy.test:3128/';
const LOGIN = `Basic ${btoa('me:p@ss')}`;
const server = useServerDouble(() => S3Double.start());

it.each<[string, Record<string, string>, string | null]>([
  ['https://s3.test', { HTTPS_PROXY: PROXY }, PROXY],
  ['https://s3.test', { https_proxy: 'proxy.test:3128', HTTPS_PROXY: 'http://other.test' }, PROXY],
  ['https://s3.test', { http_proxy: PROXY }, null],
  ['http://s3.test', { http_proxy: PROXY, no_proxy: '' }, PROXY],
  ['http://s3.test', { http_proxy: PROXY, NO_PROXY: '*' }, null],
  ['http://b.s3.test', { http_proxy: PROXY, no_proxy: 'a.test, S3.test' }, null],
  ['http://b.s3.test', { http_proxy: PROXY, no_proxy: '.s3.test' }, null],
  ['http://nots3.test', { http_proxy: PROXY, no_proxy: 's3.test' }, PROXY],
  ['https://s3.test', { https_proxy: PROXY, no_proxy: 's3.test:443' }, null],
  ['https://s3.test:9000', { https_proxy: PROXY, no_proxy: 's3.test:443' }, PROXY],
  ['http://10.1.2.3:9000', { http_proxy: PROXY, no_proxy: '10.0.0.0/8' }, null],
  ['http://11.1.2.3:9000', { http_proxy: PROXY, no_proxy: '10.0.0.0/8,10.0.0.0/99,2.3' }, PROXY],
  ['http://[::1]:9000', { http_proxy: PROXY, no_proxy: '::1' }, null],
])('reaches %s with %j through %s', (target, env, proxy) => {
  expect(createS3ProxyOptions(new URL(target), env).proxyEnv?.https_proxy ?? null).toBe(proxy);
});

/** Forwards only to `origin`, and only with the right login. */
async function startProxy(origin: string): Promise<{ readonly host: string; readonly requests: string[] }> {
  const { hostname, port } = new URL(origin);
  const requests: string[] = [];
  const proxy = createServer((request, response) => {
    requests.push(`${request.method} ${request.url}`);
    if (request.headers['proxy-authorization'] !== LOGIN) return void response.writeHead(407).end();
    const { method, headers, url = '' } = request;
    request.pipe(
      sendRequest({ hostname, port, method, headers, path: url.slice(origin.length) }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      ),
    );
  });
  proxy.on('connect', (request, socket) => {
    requests.push(`CONNECT ${request.url}`);
    socket.on('error', () => {});
    if (request.headers['proxy-authorization'] !== LOGIN) return void socket.end('HTTP/1.1 407 Login\r\n\r\n');
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    socket.pipe(connect(Number(port), hostname).on('error', () => {})).pipe(socket);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  return { host: `127.0.0.1:${(proxy.address() as AddressInfo).port}`, requests };
}

function open(change: Partial<S3Config>): S3Objects {
  const objects = new S3Objects({ config: createS3Config(server.double, change) });
  onTestFinished(() => objects.close());
  return objects;
}

it('sends signed HTTP requests through the proxy, unless no_proxy matches', async () => {
  const { endpoint } = server.double;
  const { host, requests } = await startProxy(endpoint);
  const env = { http_proxy: `http://me:p%40ss@${host}` };
  await open({ env }).write('a/key', Buffer.from('content'));
  expect(await open({ env }).list('a/')).toMatchObject([{ key: 'a/key' }]);
  expect(String(await open({ env: { ...env, no_proxy: '127.0.0.1' } }).read('a/key', 100))).toBe('content');
  expect(requests.map((line) => line.split('?')[0])).toEqual([
    `PUT ${endpoint}/archives/a/key`,
    `GET ${endpoint}/archives/`,
  ]);
});

it('tunnels HTTPS with CONNECT and still verifies the certificate', async () => {
  const { endpoint, cert } = await startTlsServer();
  const { host, requests } = await startProxy(endpoint);
  const env = { https_proxy: `me:p%40ss@${host}` };
  const objects = open({ endpoint, env, ca: async () => cert });
  for (const key of ['first', 'second']) expect(String(await objects.read(key, 100))).toBe('content');
  expect(new Set(requests)).toEqual(new Set([`CONNECT ${new URL(endpoint).host}`]));
  expect((await catchFault(open({ endpoint, env }).read('key', 100))).code).toBe('ARCHIVE_DENIED');
});

it.each(['http', 'https'])('reports a refusing or unsupported %s_proxy without its password', async (scheme) => {
  const endpoint = server.double.endpoint.replace('http', scheme);
  const { host } = await startProxy(endpoint);
  for (const proxy of [`http://me:hush@${host}`, `socks5://me:hush@${host}`]) {
    const fault = await catchFault(open({ endpoint, env: { [`${scheme}_proxy`]: proxy } }).read('key', 100));
    expect([fault.code, fault.message.includes('hush')]).toEqual(['ARCHIVE_DENIED', false]);
  }
  expect(server.double.calls).toEqual([]);
});
