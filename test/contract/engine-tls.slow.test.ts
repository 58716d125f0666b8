// Connects the adapters and the real Compose to a TLS listener that requires a client certificate and mimics an empty engine.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { openNodes } from '../../src/bootstrap/nodes.ts';
import { loadSettings } from '../../src/bootstrap/settings/load.ts';
import { UsageError } from '../../src/core/usage-error.ts';
import type { NodePorts } from '../../src/ports/node.ts';

const root = mkdtempSync(join(tmpdir(), 'wlt-tls-'));
const { signal } = new AbortController();
const RESPONSES: Record<string, unknown> = {
  '/version': { ApiVersion: '1.45', Version: '26.1.0' },
  '/info': { ID: 'tls-engine' },
  '/volumes': { Volumes: [] },
};
let requests: { path: string; agent: string }[];
let responses: typeof RESPONSES;
let server: Server;
let address: string;

function createCertificates(name: string): void {
  const cwd = join(root, name);
  mkdirSync(cwd);
  const args = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem`;
  execFileSync('openssl', args.split(' '), { cwd, stdio: 'pipe' });
  cpSync(join(cwd, 'cert.pem'), join(cwd, 'ca.pem'));
}

beforeAll(async () => {
  createCertificates('valid');
  createCertificates('untrusted-server');
  for (const name of ['cert.pem', 'key.pem']) cpSync(join(root, 'valid', name), join(root, 'untrusted-server', name));
  cpSync(join(root, 'valid/ca.pem'), join(root, 'no-client-certificate/ca.pem'));
  const cert = readFileSync(join(root, 'valid/cert.pem'));
  const key = readFileSync(join(root, 'valid/key.pem'));
  server = createServer({ ca: cert, cert, key, requestCert: true }, (request, response) => {
    const path = (request.url ?? '').replace(/^\/v[\d.]+|\?.*/g, '');
    requests.push({ path, agent: request.headers['user-agent'] ?? '' });
    response.writeHead(path.includes('/absent') ? 404 : 200, {
      'api-version': '1.45',
      'content-type': 'application/json',
    });
    response.end(JSON.stringify(responses[path] ?? []));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
});

beforeEach(() => {
  requests = [];
  responses = RESPONSES;
});

afterAll(() => {
  server.close();
  rmSync(root, { recursive: true, force: true });
});

function load(host: string, certificates: string, flags: Record<string, string> = {}) {
  const config = join(root, 'windlass.yaml');
  const nodes = { local: { host, tlsDirectory: join(root, certificates) } };
  writeFileSync(config, JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', nodes }));
  return loadSettings({ config, state: root, ...flags });
}

async function connect(scheme: string, certificates: string): Promise<NodePorts> {
  const settings = await load(`${scheme}://${address}`, certificates);
  const source = { name: 'main', url: root, ref: 'main' };
  const nodes = openNodes(
    { ...settings, source },
    { state: root, overlay: null },
    new RealClock(),
    async () => {},
    () => ({ isKnown: () => false, verify: () => {} }),
  );
  onTestFinished(nodes.close);
  return nodes.local.ports;
}

it.each(['tcp', 'https'])('uses tlsDirectory for API calls and Compose with a %s:// address', async (scheme) => {
  const { engine, jobs, payloads } = await connect(scheme, 'valid');
  expect((await engine.observe({ inspect: 'all' })).containers).toEqual([]);
  expect(await payloads?.inspectVolume('absent', signal)).toBeNull();
  await jobs.find('absent', signal);
  const text = 'services: { web: { image: web } }';
  const model = await engine.resolve({
    project: 'shop',
    directory: root,
    files: [],
    text,
    profiles: [],
    environment: {},
    signal,
  });
  expect(JSON.parse(model).services.web.image).toBe('web');
  // Compose is run only for a project that has a running container.
  responses = { ...RESPONSES, '/containers/json': [{ Id: 'web', Names: ['/web'], State: 'running', Labels: {} }] };
  await engine.down('shop', signal);
  expect(requests).toEqual(
    expect.arrayContaining([
      { path: '/volumes/absent', agent: '' },
      { path: '/containers/absent/json', agent: '' },
      { path: '/containers/json', agent: expect.stringMatching(/compose|docker/i) },
    ]),
  );
});

it.each(['untrusted-server', 'no-client-certificate', 'missing-directory'])(
  'sends no request with %s',
  async (certificates) => {
    const { engine } = await connect('tcp', certificates);
    await expect(engine.observe({ inspect: 'all' })).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    await expect(engine.down('shop', signal)).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    expect(requests).toEqual([]);
  },
);

it('picks up corrected certificates without a restart', async () => {
  cpSync(join(root, 'untrusted-server'), join(root, 'renewed'), { recursive: true });
  const { payloads } = await connect('tcp', 'renewed');
  await expect(payloads?.inspectVolume('absent', signal)).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  cpSync(join(root, 'valid/ca.pem'), join(root, 'renewed/ca.pem'));
  expect(await payloads?.inspectVolume('absent', signal)).toBeNull();
});

it('rejects tlsDirectory for an address that cannot use TLS', async () => {
  for (const host of [`http://${address}`, `unix://${root}/engine.sock`])
    await expect(load(host, 'valid')).rejects.toThrow(UsageError);
});

it('keeps TLS for a TCP address in --host, but not for a socket', async () => {
  const override = (host: string) => load(`https://${address}`, 'valid', { host });
  expect((await override(`tcp://${address}`)).tlsDirectory).toBe(join(root, 'valid'));
  expect((await override(`unix://${root}/engine.sock`)).tlsDirectory).toBeUndefined();
});
