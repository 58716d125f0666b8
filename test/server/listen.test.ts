// Tests the server's settings, its addresses and TLS.
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { get as getHttp } from 'node:http';
import { get as getHttps } from 'node:https';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { parseApi } from '../../src/bootstrap/settings/api.ts';
import { UsageError } from '../../src/core/usage-error.ts';
import type { ServerSettings } from '../../src/server/settings.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { startTestServer, type TestServer } from './test-server.ts';

const FAILED = { code: 'LISTEN_FAILED' };
let sim: SimEnvironment;
const servers: TestServer[] = [];
async function start(settings: Partial<ServerSettings> = {}): Promise<TestServer> {
  const server = await startTestServer(sim, { settings });
  servers.push(server);
  return server;
}

beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(async () => {
  vi.unstubAllEnvs();
  for (const server of servers.splice(0)) await server.close();
  sim.dispose();
});

describe('the settings', () => {
  it.each([
    ['8470', { host: '127.0.0.1', port: 8470 }],
    [':8470', { host: '', port: 8470 }],
    ['[::1]:0', { host: '::1', port: 0 }],
    ['unix:/run/a.sock', { path: '/run/a.sock' }],
  ])('take the address %s, and prefer the flag', (text, listen) => {
    expect(parseApi({ listen: '1' }, text)?.listen).toEqual(listen);
  });

  it.each(['', 'host', '65536', '::1:80', 'unix:a.sock', 'http://host:80'])('refuse the address "%s"', (text) => {
    expect(() => parseApi(undefined, text)).toThrow(UsageError);
  });

  it('leave the server off without an address, and refuse --listen with --once', async () => {
    expect(parseApi({ tokenFile: '/token' }, undefined)).toBeNull();
    expect((await windlass(sim, ['run', '--once', '--listen', '0'])).err).toContain('error[USAGE]');
  });

  it('take tokens from the file, else from the environment', () => {
    vi.stubEnv('WINDLASS_API_TOKEN', 'overridden');
    vi.stubEnv('WINDLASS_API_READ_ONLY_TOKEN', 'value');
    vi.stubEnv('WINDLASS_WEBHOOK_SECRET_FILE', '/secret');
    expect(parseApi({ tokenFile: '/token', tokens: [{ name: 'ci', file: '/ci' }] }, '0')).toMatchObject({
      tokens: [
        { name: 'operator', role: 'operator', source: { file: '/token' } },
        { name: 'read-only', role: 'read-only', source: { value: 'value' } },
        { name: 'ci', role: 'read-only', source: { file: '/ci' } },
      ],
      webhookSecret: { file: '/secret' },
    });
    expect(() => parseApi({ tokens: [{ name: 'operator', file: '/other' }] }, '0')).toThrow(UsageError);
  });
});

describe('listening', () => {
  it('logs the address, and fails on a port in use', async () => {
    const { url, log } = await start();
    expect(log).toEqual([{ level: 'info', message: `listening on ${url}` }]);
    const listen = { host: '127.0.0.1', port: Number(new URL(url).port) };
    await expect(start({ listen })).rejects.toMatchObject(FAILED);
  });

  it('replaces the socket of a killed process, but neither a live socket nor a file', async () => {
    const path = join(sim.dir, 'api.sock');
    const killed = "require('node:net').createServer().listen(process.argv[1], () => process.kill(process.pid, 9))";
    spawnSync(process.execPath, ['-e', killed, path]);
    expect(existsSync(path)).toBe(true);
    await start({ listen: { path } });
    await expect(start({ listen: { path } })).rejects.toMatchObject(FAILED);
    const [response] = await once(getHttp({ socketPath: path, path: '/healthz', agent: false }), 'response');
    expect([response.resume().statusCode, statSync(path).mode & 0o777]).toEqual([200, 0o660]);
    const file = join(sim.dir, 'file');
    writeFileSync(file, 'data');
    await expect(start({ listen: { path: file } })).rejects.toMatchObject(FAILED);
    expect(readFileSync(file, 'utf8')).toBe('data');
  });

  it('serves HTTPS, takes a renewed certificate, and survives a broken one', async () => {
    const tls = { certFile: join(sim.dir, 'cert.pem'), keyFile: join(sim.dir, 'key.pem') };
    const issue = (): string => {
      const args = 'req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1'.split(' ');
      execFileSync('openssl', [...args, '-keyout', tls.keyFile, '-out', tls.certFile], { stdio: 'ignore' });
      return readFileSync(tls.certFile, 'utf8');
    };
    await expect(start({ tls })).rejects.toMatchObject(FAILED);
    const first = issue();
    const { url, log } = await start({ tls });
    const probe = async (ca: string): Promise<void> => {
      const [response] = await once(getHttps(`${url}/healthz`, { ca, agent: false }), 'response');
      expect(response.resume().statusCode).toBe(200);
    };
    const wait = { timeout: 20_000, interval: 200 };
    writeFileSync(tls.keyFile, 'broken');
    await vi.waitFor(() => probe(first).then(() => expect(log.at(-1)?.level).toBe('warning')), wait);
    const renewed = issue();
    await vi.waitFor(() => probe(renewed), wait);
  });
});
