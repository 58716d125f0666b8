// Reaches a fake engine through the real OpenSSH client and an sshd on loopback.
import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { parseSshAddress } from '../../../../src/core/spec/ssh-address.ts';
import { findServerProgram, type Sshd, startSshd } from '../../../servers.ts';
import { connectNode, startFakeEngine } from '../fake-node.ts';

// The path of a socket must be short, and the sshd's user must be able to reach it.
const root = mkdtempSync('/tmp/wlt-ssh-');
const socket = join(root, 'engine.sock');
const POLL = { timeout: 50_000 };
let sshd: Sshd;

function writeClientFile(name: string, text: string): string {
  const path = join(root, `100% ${name}`);
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}

const writeKnownHosts = (name: string, key: string): string =>
  writeClientFile(name, `[127.0.0.1]:${sshd.port} ${key}\n`);

const getSettings = () => ({
  host: `ssh://${sshd.username}@127.0.0.1:${sshd.port}${socket}`,
  sshKeyFile: writeClientFile('key', sshd.clientKey),
  knownHostsFile: writeKnownHosts('known hosts', `ssh-ed25519 ${sshd.hostKey.toString('base64')}`),
});

/** Finds the processes that forward this local socket. */
function findTunnels(localSocket: string): number[] {
  return readdirSync('/proc')
    .filter((pid) => {
      try {
        return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(`\0-L\0${localSocket}:`);
      } catch {
        return false;
      }
    })
    .map(Number);
}

beforeAll(async () => {
  chmodSync(root, 0o755);
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(root, 'other')]);
  sshd = await startSshd(findServerProgram('sshd').path);
});

afterAll(async () => {
  await sshd.stop();
  rmSync(root, { recursive: true, force: true });
});

describe('an ssh node', () => {
  it('uses one ssh from the first call until it is closed, and reconnects on the same socket', async () => {
    await startFakeEngine(socket);
    const { connection, call } = connectNode(getSettings());
    const localSocket = connection.host.url.slice('unix://'.length);
    expect(existsSync(dirname(localSocket))).toBe(false);

    await Promise.all([call(), call()]);
    const tunnels = findTunnels(localSocket);
    expect(tunnels).toHaveLength(1);
    expect(statSync(dirname(localSocket)).mode & 0o777).toBe(0o700);

    for (const pid of tunnels) process.kill(pid, 'SIGKILL');
    await expect.poll(async () => (await call()).status, POLL).toBe(200);

    connection.close();
    expect(existsSync(dirname(localSocket))).toBe(false);
    await expect.poll(() => findTunnels(localSocket), POLL).toEqual([]);
  });

  it('takes its address from a Docker context', async () => {
    await startFakeEngine(socket);
    const { host, ...files } = getSettings();
    const meta = join(root, 'contexts/meta', createHash('sha256').update('far').digest('hex'));
    mkdirSync(meta, { recursive: true });
    writeFileSync(join(meta, 'meta.json'), JSON.stringify({ Endpoints: { docker: { Host: host } } }));
    const { connection } = connectNode({ context: 'far', ...files }, { environment: { DOCKER_CONFIG: root } });
    expect(await connection.identify()).toMatchObject({ id: 'first', hostname: 'attic-1' });
  });

  it('leaves no ssh behind when the controller is killed', async () => {
    const source = (path: string): string =>
      JSON.stringify(join(import.meta.dirname, '../../../../src/adapters', path));
    const script = `
      import { resolveRoute } from ${source('docker/api/route.ts')};
      import { run } from ${source('process/run.ts')};
      const { tunnel } = resolveRoute('attic', ${JSON.stringify(getSettings())}, {}, run);
      await tunnel.open();
      process.stdout.write(tunnel.socketPath);
      setInterval(() => {}, 1000);`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(() => void child.kill('SIGKILL'));
    const localSocket = String((await once(child.stdout, 'data'))[0]);
    expect(findTunnels(localSocket)).toHaveLength(1);
    child.kill('SIGKILL');
    await expect.poll(() => findTunnels(localSocket), POLL).toEqual([]);
    rmSync(dirname(localSocket), { recursive: true });
  });

  it.each([
    ['host-key-unknown', () => ({ knownHostsFile: writeClientFile('empty', '') })],
    [
      'host-key-changed',
      () => ({ knownHostsFile: writeKnownHosts('old', readFileSync(join(root, 'other.pub'), 'utf8')) }),
    ],
    ['key-refused', () => ({ sshKeyFile: join(root, 'other') })],
    ['key-refused', () => ({ sshKeyFile: join(root, 'absent') })],
  ])('reports %s, and never reaches the engine', async (problem, override) => {
    const engine = await startFakeEngine(socket);
    const settings = { ...getSettings(), ...override() };
    await expect(connectNode(settings).call()).rejects.toMatchObject({
      code: 'ENGINE_UNREACHABLE',
      data: { node: 'attic', host: settings.host, problem },
    });
    expect(engine.paths).toEqual([]);
  });
});

describe('an ssh address', () => {
  it.each([
    ['ssh://attic', { user: null, host: 'attic', port: null, socket: '/var/run/docker.sock' }],
    ['ssh://me@corp@[::1]:2222/run/d.sock', { user: 'me@corp', host: '::1', port: 2222, socket: '/run/d.sock' }],
  ])('parses %s', (url, address) => {
    expect(parseSshAddress(url)).toEqual(address);
  });

  it.each(['-v', '-l@host', 'me@-v', 'me:password@host', 'host:0', 'host:65536', 'host/a:b', 'host/a;b', 'host?a', ''])(
    'rejects ssh://%s',
    (rest) => {
      expect(parseSshAddress(`ssh://${rest}`)).toBeNull();
    },
  );
});
