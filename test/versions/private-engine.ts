// Runs a Docker engine beside the machine's own. It has its own socket, data, containerd and network namespace, so it
// shares no bridge and no firewall rule with the host.
import { execFile, spawn } from 'node:child_process';
import {
  closeSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { findEnginePrograms } from './engine-packages.ts';

const START_MS = 90_000;
const STOP_MS = 30_000;
const FOLDER_PREFIX = 'wlt-engine-';

// A separate /run hides the host's containerd and its shim sockets.
const ENTER_NAMESPACES = 'ip link set lo up; mount -t tmpfs tmpfs /run; exec dockerd --config-file "$1"';

export interface PrivateEngine {
  /** The value for DOCKER_HOST. */
  readonly host: string;
  readonly folder: string;
  /** A command prefix that runs a program in the engine's network namespace, where its ports are published. */
  readonly inNetwork: readonly string[];
  stop(): Promise<void>;
  /** Keeps the data but gets a new /run, as after a reboot. */
  restart(whileDown?: () => Promise<void>): Promise<void>;
}

export interface PrivateEngineOptions {
  /** `classic` is the distribution's engine. The default is Engine 28 or newer with the containerd image store. */
  readonly pair?: 'classic' | 'newest';
  /** Settings of daemon.json that replace the defaults, such as `features` for the other image store. */
  readonly config?: Readonly<Record<string, unknown>>;
  /** The images to copy from the machine's own engine. The default is all test images. */
  readonly images?: readonly string[];
  /** Keeps the engine running after this process exits. */
  readonly detached?: boolean;
}

async function docker(...args: readonly string[]): Promise<string[]> {
  const { stdout } = await promisify(execFile)('docker', args, { timeout: 120_000 });
  return stdout.split('\n').filter((line) => line !== '');
}

const getHost = (folder: string): string => `unix://${join(folder, 'docker.sock')}`;
const getConfigPath = (folder: string): string => join(folder, 'daemon.json');

/** Needs root on Debian. Call it before pointing DOCKER_HOST at the result, because it copies images from there. */
export async function startPrivateEngine(options: PrivateEngineOptions = {}): Promise<PrivateEngine> {
  if (process.getuid?.() !== 0) throw new Error('only root can start a private Docker engine');
  const folder = mkdtempSync(join(tmpdir(), FOLDER_PREFIX));
  writeConfig(folder, options);
  const stop = (): Promise<void> => stopPrivateEngine(folder);
  let pid: number | undefined;
  try {
    pid = await startDaemon(folder, options);
    await copyImages(folder, options.images);
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    host: getHost(folder),
    folder,
    get inNetwork() {
      return ['nsenter', `--net=/proc/${pid}/ns/net`];
    },
    stop,
    async restart(whileDown) {
      await stopDaemon(folder);
      try {
        await whileDown?.();
      } finally {
        pid = await startDaemon(folder, options);
      }
    },
  };
}

async function startDaemon(folder: string, options: PrivateEngineOptions): Promise<number | undefined> {
  const unpacked = options.pair === 'classic' ? [] : findEnginePrograms();
  const searchPath = [...unpacked, process.env['PATH'], '/usr/sbin', '/sbin'].join(delimiter);
  const logPath = join(folder, 'dockerd.log');
  const log = openSync(logPath, 'a');
  const namespaces = ['unshare', '--net', '--uts', '--mount', '--propagation', 'slave'];
  const child = spawn(
    'setpriv',
    [
      ...['--pdeathsig', options.detached ? 'clear' : 'TERM'],
      ...[...namespaces, 'sh', '-ec', ENTER_NAMESPACES, 'sh', getConfigPath(folder)],
    ],
    { stdio: ['ignore', log, log], env: { PATH: searchPath }, detached: true },
  );
  closeSync(log);
  child.unref();
  for (const untilMs = Date.now() + START_MS; !(await isAnswering(getHost(folder))); await sleep(100))
    if (child.exitCode !== null || Date.now() > untilMs)
      throw new Error(`the private engine did not start:\n${readFileSync(logPath, 'utf8').slice(-3_000)}`);
  return child.pid;
}

async function stopDaemon(folder: string): Promise<void> {
  const pid = findRunningPid(folder);
  if (pid !== null) process.kill(pid, 'SIGTERM');
  for (const untilMs = Date.now() + STOP_MS; pid !== null && isEngineProcess(pid, folder); await sleep(100))
    if (Date.now() > untilMs) throw new Error(`the private engine with pid ${pid} did not stop`);
}

/** Removes the engine's containers, stops it and deletes its data. */
export async function stopPrivateEngine(folder: string): Promise<void> {
  if (!basename(folder).startsWith(FOLDER_PREFIX) || !existsSync(getConfigPath(folder)))
    throw new Error(`${folder} is not the folder of a private engine`);
  const host = getHost(folder);
  if (await isAnswering(host)) {
    const containers = await docker('--host', host, 'ps', '--all', '--quiet');
    if (containers.length > 0) await docker('--host', host, 'rm', '--force', ...containers);
  }
  await stopDaemon(folder);
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  removeCgroups(basename(folder));
}

function writeConfig(folder: string, { pair, config: settings }: PrivateEngineOptions): void {
  mkdirSync(join(folder, 'data'));
  const config = {
    hosts: [getHost(folder)],
    pidfile: join(folder, 'dockerd.pid'),
    'data-root': join(folder, 'data'),
    'exec-root': '/run/docker',
    'cgroup-parent': `/${basename(folder)}`,
    'exec-opts': ['native.cgroupdriver=cgroupfs'],
    'default-address-pools': [{ base: '10.221.0.0/16', size: 28 }],
    'shutdown-timeout': 5,
    features: { 'containerd-snapshotter': pair !== 'classic' },
    ...settings,
  };
  writeFileSync(getConfigPath(folder), JSON.stringify(config));
}

const isAnswering = (host: string): Promise<boolean> =>
  docker('--host', host, 'version').then(
    () => true,
    () => false,
  );

async function copyImages(folder: string, selected: readonly string[] | undefined): Promise<void> {
  const images = selected ?? (await docker('images', '--format', '{{.Repository}}:{{.Tag}}', 'windlass-test/*'));
  if (images.length === 0) return;
  const archive = join(folder, 'images.tar');
  await docker('save', '--output', archive, ...images);
  await docker('--host', getHost(folder), 'load', '--quiet', '--input', archive);
  rmSync(archive);
}

function findRunningPid(folder: string): number | null {
  const pid = Number(readIfExists(join(folder, 'dockerd.pid')));
  return pid > 0 && isEngineProcess(pid, folder) ? pid : null;
}

/** Checks the command line, because another process may have reused the PID. */
const isEngineProcess = (pid: number, folder: string): boolean =>
  readIfExists(`/proc/${pid}/cmdline`).includes(getConfigPath(folder));

function readIfExists(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

function removeCgroups(name: string): void {
  for (const path of globSync([`/sys/fs/cgroup/{,*/}${name}/*/`, `/sys/fs/cgroup/{,*/}${name}`])
    .sort()
    .reverse())
    try {
      rmdirSync(path);
    } catch {
      // Several controllers share one hierarchy, and an empty group that stays behind does no harm.
    }
}
