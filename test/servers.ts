// Real servers on loopback, for test/integration. scripts/servers fetches the programs; a test fails if it cannot.
import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import ssh2 from 'ssh2';

const SCRIPT = resolve(import.meta.dirname, '../scripts/servers');
const READY_MS = 120_000;
export const NOBODY = 65_534;

export type ServerName =
  | 'age'
  | 'minio'
  | 'garage'
  | 'vault'
  | 'sops'
  | 'pass'
  | 'traefik'
  | 'caddy'
  | 'gitea'
  | 'docker-compose'
  | 'postgres'
  | 'postgres-14'
  | 'mysqld'
  | 'mongod'
  | 'sshd'
  | 'docker-registry'
  | 'systemd-analyze'
  | 'ntfy'
  | 'promtool'
  | 'aiosmtpd';

export interface Program {
  readonly path: string;
}

export function findServerProgram(name: ServerName): Program {
  const { status, stdout, stderr } = spawnSync('bash', [SCRIPT, name], { encoding: 'utf8' });
  if (status === 0) return { path: stdout.trim() };
  throw new Error(`scripts/servers ${name} exited with code ${status}: ${stderr}`);
}

export const pathOf = (program: Program): string => program.path;

export async function freePort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
  const { port } = server.address() as { port: number };
  await new Promise((done) => server.close(done));
  return port;
}

export interface RunningServer {
  readonly port: number;
  /** A scratch folder that `stop` removes. */
  readonly folder: string;
  stop(): Promise<void>;
}

interface ServerOptions {
  readonly path: string;
  readonly args: (port: number, folder: string) => readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly uid?: number;
  /** Rejects until the server is ready. */
  readonly probe: (port: number) => Promise<unknown>;
  readonly prepare?: (folder: string, port: number) => void;
}

export async function start({ path, args, env = {}, uid, probe, prepare }: ServerOptions): Promise<RunningServer> {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-server-'));
  const port = await freePort();
  prepare?.(folder, port);
  const output: string[] = [];
  const child = spawn(path, args(port, folder), {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { PATH: process.env['PATH'], HOME: folder, ...env },
    ...(uid === undefined ? {} : { uid, gid: uid }),
  });
  child.on('error', (error) => output.push(error.message));
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(String(chunk)));
  const stop = async (): Promise<void> => {
    await killAndWait(child);
    rmSync(folder, { recursive: true, force: true });
  };
  for (const untilMs = Date.now() + READY_MS; ; await sleep(50)) {
    const failure = await probe(port).then(
      () => null,
      (error: unknown) => error,
    );
    if (failure === null) return { port, folder, stop };
    if (child.exitCode === null && Date.now() < untilMs) continue;
    await stop();
    throw new Error(`${path} did not become ready: ${String(failure)}\n${output.join('').slice(-2000)}`);
  }
}

async function killAndWait(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = new Promise((done) => child.once('exit', done));
  child.kill('SIGKILL');
  await exited;
}

export const probeHttp = (path: string) => async (port: number) => {
  const response = await fetch(`http://127.0.0.1:${port}${path}`);
  if (!response.ok) throw new Error(`the server responded with ${response.status}`);
};

export const MINIO_KEYS = { accessKeyId: 'windlass-test', secretAccessKey: 'a-secret-of-the-tests' };

/** Starts MinIO with the empty buckets `archives` and `archives.example.test`. */
export const startMinio = (path: string): Promise<RunningServer> =>
  start({
    path,
    args: (port, folder) => ['server', '--quiet', '--address', `127.0.0.1:${port}`, join(folder, 'data')],
    env: {
      MINIO_ROOT_USER: MINIO_KEYS.accessKeyId,
      MINIO_ROOT_PASSWORD: MINIO_KEYS.secretAccessKey,
      MINIO_BROWSER: 'off',
      MINIO_UPDATE: 'off',
    },
    prepare: (folder) => {
      for (const bucket of ['archives', 'archives.example.test'])
        mkdirSync(join(folder, 'data', bucket), { recursive: true });
    },
    probe: probeHttp('/minio/health/ready'),
  });

export const GARAGE_KEYS = { accessKeyId: `GK${'1'.repeat(24)}`, secretAccessKey: '2'.repeat(64) };

export interface Garage extends RunningServer {
  /** Runs a command of Garage's own CLI, and returns its output. */
  run(...args: string[]): Promise<string>;
  createBucket(name: string): Promise<void>;
}

/** Starts a Garage of one node in the region `garage`, without a bucket. */
export async function startGarage(path: string): Promise<Garage> {
  const rpcAddress = `127.0.0.1:${await freePort()}`;
  let config = '';
  const run = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(path, ['--config', config, ...args])).stdout;
  const running = await start({
    path,
    args: () => ['--config', config, 'server'],
    prepare(folder, port) {
      config = join(folder, 'garage.toml');
      const lines = [
        `metadata_dir = "${join(folder, 'meta')}"`,
        `data_dir = "${join(folder, 'data')}"`,
        'replication_factor = 1',
        `rpc_bind_addr = "${rpcAddress}"`,
        `rpc_public_addr = "${rpcAddress}"`,
        `rpc_secret = "${'3'.repeat(64)}"`,
        '[s3_api]',
        's3_region = "garage"',
        `api_bind_addr = "127.0.0.1:${port}"`,
      ];
      writeFileSync(config, lines.join('\n'), { mode: 0o600 });
    },
    probe: (port) => fetch(`http://127.0.0.1:${port}/`).then(() => run('status')),
  });
  try {
    const [node = ''] = (await run('node', 'id', '--quiet')).split('@');
    await run('layout', 'assign', '--zone', 'tests', '--capacity', '1G', node);
    await run('layout', 'apply', '--version', '1');
    await run('key', 'import', '--yes', GARAGE_KEYS.accessKeyId, GARAGE_KEYS.secretAccessKey);
  } catch (error) {
    await running.stop();
    throw error;
  }
  async function createBucket(name: string): Promise<void> {
    await run('bucket', 'create', name);
    await run('bucket', 'allow', '--read', '--write', name, '--key', GARAGE_KEYS.accessKeyId);
  }
  return { ...running, run, createBucket };
}

export const VAULT_TOKEN = 'a-token-of-the-tests';

/** Starts an in-memory Vault with KV v2 mounted at `secret`. */
export const startVault = (path: string): Promise<RunningServer> =>
  start({
    path,
    args: (port) => ['server', '-dev', '-dev-no-store-token', `-dev-listen-address=127.0.0.1:${port}`],
    env: { VAULT_DEV_ROOT_TOKEN_ID: VAULT_TOKEN },
    probe: probeHttp('/v1/sys/health'),
  });

export const REGISTRY_PASSWORD = 'a-test-password';
const REGISTRY_BCRYPT = '$2b$04$pq4zIHgTl6fAf1SBdA6J0ugZ05xjsWoCfvZ6yxX..Y5VjwZoz/cuS';

/** Writes the files `config` and `users`. */
export function writeRegistryConfig(folder: string, port: number, users: readonly string[]): void {
  const config = {
    version: 0.1,
    http: { addr: `127.0.0.1:${port}` },
    // The driver that stores in memory needs minutes of CPU time for a large layer.
    storage: { filesystem: { rootdirectory: join(folder, 'data') } },
    ...(users.length > 0 && { auth: { htpasswd: { realm: 'tests', path: join(folder, 'users') } } }),
  };
  writeFileSync(join(folder, 'config'), JSON.stringify(config));
  writeFileSync(join(folder, 'users'), users.map((user) => `${user}:${REGISTRY_BCRYPT}\n`).join(''));
}

/** Starts an empty registry that only `users` can access, or everyone if there are none. */
export const startRegistry = (path: string, users: readonly string[]): Promise<RunningServer> =>
  start({
    path,
    args: (_port, folder) => ['serve', join(folder, 'config')],
    prepare: (folder, port) => writeRegistryConfig(folder, port, users),
    probe: probeHttp('/'),
  });

export interface Sshd extends RunningServer {
  readonly username: string;
  readonly clientKey: string;
  readonly hostKey: Buffer;
}

/** Starts OpenSSH for one user and key. Under root it runs as `nobody`, which needs no privilege separation account. */
export async function startSshd(path: string): Promise<Sshd> {
  const uid = process.getuid?.() === 0 ? NOBODY : undefined;
  const keys = mkdtempSync(join(tmpdir(), 'wlt-keys-'));
  for (const name of ['host', 'client'])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', '', '-f', join(keys, name)]);
  const readKey = (name: string): string => readFileSync(join(keys, name), 'utf8');
  const [host, hostPublic, client, clientPublic] = ['host', 'host.pub', 'client', 'client.pub'].map(readKey);
  rmSync(keys, { recursive: true });
  const running = await start({
    path,
    args: (port, folder) => ['-D', '-e', '-f', join(folder, 'config'), '-p', String(port)],
    ...(uid === undefined ? {} : { uid }),
    prepare: (folder) => {
      const config = [
        'ListenAddress 127.0.0.1',
        `HostKey ${join(folder, 'host')}`,
        `AuthorizedKeysFile ${join(folder, 'client.pub')}`,
        'Subsystem sftp internal-sftp',
        'PidFile none',
        'UsePAM yes',
        'StrictModes no',
      ];
      const files = { host, 'client.pub': clientPublic, config: `${config.join('\n')}\n` };
      for (const [name, text = ''] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 });
      if (uid !== undefined) for (const name of ['', ...Object.keys(files)]) chownSync(join(folder, name), uid, uid);
    },
    probe: probeSshBanner,
  });
  const parsed = ssh2.utils.parseKey(hostPublic ?? '');
  if (parsed instanceof Error) throw parsed;
  return {
    ...running,
    username: uid === undefined ? userInfo().username : 'nobody',
    clientKey: client ?? '',
    hostKey: parsed.getPublicSSH(),
  };
}

async function probeSshBanner(port: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  try {
    await new Promise((done, fail) => socket.once('data', done).once('error', fail).once('end', fail));
  } finally {
    socket.destroy();
  }
}
