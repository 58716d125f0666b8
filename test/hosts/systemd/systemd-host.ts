// A Debian host that boots systemd in its own namespaces, with Docker, sshd and Windlass. It has no route out.
import { type ChildProcess, execFile } from 'node:child_process';
import fs from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { PROGRAM } from '../../program.ts';
import { killHostProcesses, saveImages } from '../host.ts';
import { readIfExists, readPidFile, run, startProcess, waitUntil, writePidFile } from '../processes.ts';
import { findRootFileSystem, type Suite } from './root-file-system.ts';

const PROJECT = resolve(import.meta.dirname, '../../..');
const PATH = '/usr/local/bin:/usr/sbin:/usr/bin:/usr/share/docker.io/contrib';
const FOLDER_PREFIX = '/var/tmp/wlt-systemd-';
const COMMAND_MS = 600_000;
const IN_CGROUP = ['sh', '-c', 'mkdir -p "$0" && echo $$ >"$0/cgroup.procs" && exec "$@"'];

export interface SystemdHostOptions {
  /** Files to write before the first boot, such as /etc/docker/daemon.json. They cannot be in /var/lib, /home or /srv. */
  readonly files?: Readonly<Record<string, string>>;
  /** Default: Debian unstable. Debian 12 has neither Node.js nor Compose. */
  readonly suite?: Suite;
  /** Whether the host starts with the program of the other tests. Default: true. */
  readonly hasWindlass?: boolean;
}

export interface ShellOptions {
  /** Default: root. */
  readonly user?: string;
  /** Default: the user's home. */
  readonly cwd?: string;
  /** Runs the script on a terminal, and types each reply once the output has its question. */
  readonly replies?: readonly (readonly [question: string, reply: string])[];
}

export async function startSystemdHost(options: SystemdHostOptions = {}): Promise<SystemdHost> {
  // The host of a killed test has ended with it, but left its files. Another test may be removing them too.
  for (const owner of fs.globSync(`${FOLDER_PREFIX}*/owner.pid`))
    if (readIfExists(owner) !== '' && readPidFile(owner) === null) await removeHost(dirname(owner)).catch(() => {});
  const host = new SystemdHost(options);
  await host.boot().catch(async (error: unknown) => {
    await host.remove();
    throw error;
  });
  return host;
}

export class SystemdHost {
  readonly #base: string;
  readonly #folder = fs.mkdtempSync(FOLDER_PREFIX);
  readonly #cgroup = getCgroup(this.#folder);
  readonly #mounts: readonly string[];

  constructor({ files, suite = 'sid', hasWindlass = true }: SystemdHostOptions) {
    writePidFile(join(this.#folder, 'owner.pid'), process.pid);
    this.#base = findRootFileSystem(suite);
    const upper = join(this.#folder, 'upper');
    const defaults = {
      '/etc/machine-id': '',
      '/etc/hostname': 'server\n',
      '/etc/hosts': '127.0.0.1 localhost server\n',
      '/etc/resolv.conf': 'nameserver 127.0.0.1\n',
    };
    for (const [path, text] of Object.entries({ ...defaults, ...files })) saveFile(upper + path, text);
    // It provides a terminal, and needs only the C library.
    fs.cpSync('/usr/bin/script', join(upper, 'usr/local/bin/script'));
    this.#mounts = hasWindlass ? copyProgram(upper) : [];
  }

  /** Runs a bash script that stops at its first failure. `output` has both streams. */
  attempt(
    script: string,
    { user = 'root', cwd, replies }: ShellOptions = {},
  ): Promise<{ readonly exitCode: number; readonly stdout: string; readonly output: string }> {
    const home = user === 'root' ? '/root' : `/home/${user}`;
    const [program = '', ...args] = [
      ...[...IN_CGROUP, join(this.#cgroup, 'terminal')],
      ...['nsenter', '--target', String(this.#initPid), '-m', '-u', '-i', '-n', '-p', '-C', '-r', '-w'],
      ...['/usr/bin/setpriv', '--reuid', user, '--regid', user, '--init-groups'],
      ...['/usr/bin/env', '-i', `--chdir=${cwd ?? home}`, `HOME=${home}`, `USER=${user}`, `PATH=${PATH}`],
      ...(replies ? ['SHELL=/bin/bash', 'TERM=xterm', 'script', '/dev/null', '-qec'] : ['bash', '-c']),
      `set -e; export XDG_RUNTIME_DIR=/run/user/$UID; ${replies ? 'stty cols 200 rows 50' : ''}\n${script}`,
    ];
    return new Promise((done) => {
      const child = execFile(
        program,
        args,
        { timeout: COMMAND_MS, maxBuffer: 64 * 1024 * 1024 },
        (error, stdout, stderr) =>
          done({ exitCode: error ? Number(error.code) || 1 : 0, stdout, output: stdout + stderr }),
      );
      if (replies) typeReplies(child, [...replies]);
      else child.stdin?.end();
    });
  }

  /** Like `attempt`, but returns the trimmed standard output, and rejects after a failure. */
  async run(script: string, options?: ShellOptions): Promise<string> {
    const { exitCode, stdout, output } = await this.attempt(script, options);
    if (exitCode !== 0) throw new Error(`exit code ${exitCode} from: ${script}\n${output}`);
    return stdout.trim();
  }

  /** Returns the path by which the machine reaches a file of the running host. Absolute links lead out of it. */
  locate(path: string): string {
    return `/proc/${this.#initPid}/root${path}`;
  }

  writeFile(path: string, text: string, mode?: number): void {
    saveFile(this.locate(path), text, mode);
  }

  /** For `nsenter --net`, to run a server of the machine on the host's loopback. It changes with each boot. */
  get networkNamespace(): string {
    return `/proc/${this.#initPid}/ns/net`;
  }

  /** Copies images from the machine's engine to the one that the user's Docker client selects. */
  async loadImages(images: readonly string[], options?: ShellOptions): Promise<void> {
    const archive = join(this.#folder, 'srv/images.tar');
    await saveImages(archive, images);
    fs.chmodSync(archive, 0o644);
    await this.run('docker load --quiet --input /srv/images.tar', options);
    fs.rmSync(archive);
  }

  async boot(): Promise<void> {
    await killHost(this.#folder);
    const namespaces = 'unshare --net --uts --ipc --pid --mount --cgroup --propagation private --kill-child'.split(' ');
    const script = ['bash', join(import.meta.dirname, 'boot.sh'), this.#base, this.#folder, ...this.#mounts];
    const child = startProcess(join(this.#folder, 'host'), [...IN_CGROUP, this.#cgroup, ...namespaces, ...script], {
      detached: false,
    });
    const findInit = (): number => Number(readIfExists(`/proc/${child.pid}/task/${child.pid}/children`));
    // Until process 1 is systemd, its root may still be that of the machine.
    const hasBooted = (): boolean => readIfExists(`/proc/${findInit()}/comm`) === 'systemd\n';
    await waitUntil('systemd to start', () => hasBooted() || child.exitCode !== null);
    writePidFile(join(this.#folder, 'init.pid'), findInit());
    const isUp = async (): Promise<boolean> =>
      /^(?:running|degraded)/.test((await this.attempt('systemctl is-system-running --wait')).stdout);
    await waitUntil('the units to start', isUp, 250);
  }

  async reboot(): Promise<void> {
    // The shutdown may end the command that asked for it.
    await this.attempt('systemctl poweroff');
    await waitUntil('the host to power off', () => readPidFile(join(this.#folder, 'init.pid')) === null, 250);
    await this.boot();
  }

  remove(): Promise<void> {
    return removeHost(this.#folder);
  }

  get #initPid(): number {
    const pid = readPidFile(join(this.#folder, 'init.pid'));
    if (pid === null) throw new Error(`the host is not running:\n${readIfExists(join(this.#folder, 'host.log'))}`);
    return pid;
  }
}

function typeReplies({ stdin, stdout }: ChildProcess, replies: (readonly [string, string])[]): void {
  let screen = '';
  stdout?.on('data', (text: string) => {
    screen += text;
    if (replies[0] === undefined || !screen.includes(replies[0][0])) return;
    screen = '';
    stdin?.write(`${replies.shift()?.[1]}\r`);
  });
}

async function killHost(folder: string): Promise<void> {
  await killHostProcesses(folder);
  const cgroup = getCgroup(folder);
  if (!fs.existsSync(cgroup)) return;
  await waitUntil(
    "the host's processes to end",
    () => !readIfExists(join(cgroup, 'cgroup.events')).includes('populated 1'),
  );
  await run('find', cgroup, '-depth', '-type', 'd', '-delete');
}

async function removeHost(folder: string): Promise<void> {
  await killHost(folder);
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}

function getCgroup(folder: string): string {
  const path = /^\S+ (\S+) cgroup2 /m.exec(readIfExists('/proc/self/mounts'))?.[1];
  if (path === undefined) throw new Error('systemd needs cgroup2, which this machine has not mounted');
  return join(path, basename(folder));
}

function saveFile(path: string, text: string, mode = 0o644): void {
  fs.mkdirSync(dirname(path), { recursive: true });
  fs.writeFileSync(path, text, { mode });
}

/** Installs the bundle or the sources. Returns the source and target of the mount that completes the install. */
function copyProgram(upper: string): readonly string[] {
  const target = '/opt/windlass';
  fs.cpSync(dirname(PROGRAM), join(upper, target, 'program'), { recursive: true });
  for (const name of ['package.json', 'apps', 'schemas', 'deploy'])
    fs.cpSync(join(PROJECT, name), join(upper, target, name), { recursive: true });
  fs.cpSync(process.execPath, join(upper, 'usr/local/bin/node'));
  const command = `/usr/local/bin/node ${target}/program/${basename(PROGRAM)}`;
  const launcher = `#!/bin/sh\nNODE_COMPILE_CACHE=/var/tmp/compiled-$USER exec ${command} "$@"\n`;
  saveFile(join(upper, 'usr/local/bin/windlass'), launcher, 0o755);
  return [join(PROJECT, 'node_modules'), `${target}/node_modules`];
}
