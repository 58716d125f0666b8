import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { parseEngineAddress, resolveEngineHost } from '../../../../src/adapters/docker/api/endpoint.ts';
import { getImageRegistry, readRegistryAuth } from '../../../../src/adapters/docker/registry-auth.ts';
import type { Run } from '../../../../src/adapters/process/run.ts';

let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'windlass-host-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const configure = (config: object) => writeFileSync(join(folder, 'config.json'), JSON.stringify(config));

function addContext(name: string, host: string): void {
  const meta = join(folder, 'contexts', 'meta', createHash('sha256').update(name).digest('hex'));
  mkdirSync(meta, { recursive: true });
  writeFileSync(join(meta, 'meta.json'), JSON.stringify({ Name: name, Endpoints: { docker: { Host: host } } }));
}

describe('the engine endpoint', () => {
  test('defaults to the standard socket', () => {
    expect(resolveEngineHost({ DOCKER_CONFIG: folder })).toEqual({
      url: 'unix:///var/run/docker.sock',
      certificates: null,
    });
    writeFileSync(join(folder, 'config.json'), 'not JSON');
    expect(resolveEngineHost({ DOCKER_CONFIG: folder }).url).toBe('unix:///var/run/docker.sock');
  });

  test('comes from DOCKER_HOST, then DOCKER_CONTEXT, then the current context', () => {
    addContext('far', 'tcp://10.0.0.1:2375');
    addContext('near', 'unix:///near.sock');
    configure({ currentContext: 'far' });
    expect(resolveEngineHost({ DOCKER_CONFIG: folder }).url).toBe('tcp://10.0.0.1:2375');
    expect(resolveEngineHost({ DOCKER_CONFIG: folder, DOCKER_CONTEXT: 'near' }).url).toBe('unix:///near.sock');
    expect(resolveEngineHost({ DOCKER_CONFIG: folder, DOCKER_CONTEXT: 'default' }).url).toBe(
      'unix:///var/run/docker.sock',
    );
    expect(resolveEngineHost({ DOCKER_CONFIG: folder, DOCKER_CONTEXT: 'near', DOCKER_HOST: 'unix:///h' }).url).toBe(
      'unix:///h',
    );
  });

  test.each(['nowhere', '../../x'])('is not guessed when the context "%s" cannot be read', (name) => {
    expect(() => resolveEngineHost({ DOCKER_CONFIG: folder, DOCKER_CONTEXT: name })).toThrow(
      expect.objectContaining({ code: 'ENGINE_UNREACHABLE' }),
    );
  });

  test('is parsed as a socket or TCP address', () => {
    expect(parseEngineAddress('unix:///a/b.sock')).toEqual({ kind: 'socket', path: '/a/b.sock' });
    expect(parseEngineAddress('tcp://[::1]:99')).toEqual({ kind: 'tcp', hostname: '::1', port: 99 });
    expect(parseEngineAddress('tcp://h')).toEqual({ kind: 'tcp', hostname: 'h', port: 2375 });
    expect(() => parseEngineAddress('ssh://h')).toThrow(expect.objectContaining({ code: 'ENGINE_UNREACHABLE' }));
  });
});

describe('credentials for a registry', () => {
  const signal = new AbortController().signal;
  const helper = (output: object) =>
    (async (input: { program: string; input: string }) => ({
      exitCode: input.program === 'docker-credential-test' ? 0 : 1,
      stdout: JSON.stringify(output),
      stderr: '',
    })) as unknown as Run;
  const readAuth = async (image: string, run: Run = helper({})) => {
    const text = await readRegistryAuth(image, { DOCKER_CONFIG: folder }, run, signal);
    return text === null ? null : JSON.parse(Buffer.from(text, 'base64url').toString('utf8'));
  };

  test.each([
    ['nginx', 'https://index.docker.io/v1/'],
    ['library/nginx:1', 'https://index.docker.io/v1/'],
    ['docker.io/library/nginx', 'https://index.docker.io/v1/'],
    ['localhost/x', 'localhost'],
    ['r.example.org/x/y:1', 'r.example.org'],
    ['r:5000/x', 'r:5000'],
  ])('%s belongs to %s', (image, registry) => {
    expect(getImageRegistry(image)).toBe(registry);
  });

  test('come from config.json or a credential helper, and are optional', async () => {
    expect(await readAuth('r.example.org/x')).toBeNull();
    configure({ auths: { 'r.example.org': { auth: Buffer.from('me:se:cret').toString('base64') } } });
    expect(await readAuth('r.example.org/x')).toEqual({
      username: 'me',
      password: 'se:cret',
      serveraddress: 'r.example.org',
    });
    expect(await readAuth('other.example.org/x')).toBeNull();
    configure({ credHelpers: { 'r.example.org': 'test' } });
    expect(await readAuth('r.example.org/x', helper({ Username: '<token>', Secret: 't' }))).toEqual({
      identitytoken: 't',
      serveraddress: 'r.example.org',
    });
    configure({ credsStore: 'missing' });
    expect(await readAuth('r.example.org/x')).toBeNull();
  });
});

describe('TLS settings', () => {
  test.each([
    [{ host: 'tcp://h:1' }, {}, 'tcp://h:1', null],
    [{ host: 'http://h:80' }, {}, 'tcp://h:80', null],
    [{ host: 'https://h' }, {}, 'tcp://h:2376', '/config'],
    [{ host: 'https://[::1]:443' }, { DOCKER_CERT_PATH: '/env' }, 'tcp://[::1]:443', '/env'],
    [{}, { DOCKER_HOST: 'tcp://h:1', DOCKER_TLS_VERIFY: '1' }, 'tcp://h:1', '/config'],
    [
      { host: 'tcp://h:1', tlsDirectory: '/own' },
      { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: '/env' },
      'tcp://h:1',
      '/own',
    ],
  ])('resolves %j with %j', (settings, environment, url, certificates) => {
    expect(resolveEngineHost({ DOCKER_CONFIG: '/config', ...environment }, settings)).toEqual({ url, certificates });
  });

  test.each(['https://', 'https://h:port'])('rejects %s', (host) => {
    expect(() => resolveEngineHost({}, { host })).toThrow(expect.objectContaining({ code: 'ENGINE_UNREACHABLE' }));
  });
});
