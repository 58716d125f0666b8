// One test host: a real engine behind sshd and TLS, with its own network, processes and root file system.
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { findServerProgram } from '../servers.ts';
import { findEngineRoot, isNewestDocker } from '../versions/engine-packages.ts';
import { DIRECT_SOCKET } from './host-config.ts';
import { type Link, Network } from './network.ts';
import {
  killRecordedProcess,
  readIfExists,
  readPidFile,
  run,
  SEARCH_PATH,
  startProcess,
  waitUntil,
  writePidFile,
} from './processes.ts';

export type Transport = 'ssh' | 'tls' | 'unix';

export interface NodeSettings {
  readonly host: string;
  readonly sshKeyFile?: string;
  readonly knownHostsFile?: string;
  readonly tlsDirectory?: string;
}

export class Host {
  readonly name: string;
  readonly link: Link;
  /** Holds the SSH key, known_hosts and the TLS files with which the controller connects. */
  readonly clientFolder: string;
  /** The host's root file system as the machine sees it, without /run. It survives a restart. */
  readonly disk: string;
  /** A value for DOCKER_HOST that works while the link is down. */
  readonly directAddress: string;
  readonly #setFolder: string;
  readonly #folder: string;
  readonly #network: Network;
  readonly #detached: boolean;

  constructor(setFolder: string, name: string, link: Link, detached: boolean) {
    this.name = name;
    this.link = link;
    this.#setFolder = setFolder;
    this.#folder = join(setFolder, name);
    this.#network = new Network(setFolder);
    this.#detached = detached;
    this.clientFolder = join(this.#folder, 'client');
    this.disk = join(this.#folder, 'disk');
    this.directAddress = `unix://${this.disk}${DIRECT_SOCKET}`;
  }

  /** Returns the host's entry under `nodes:` in windlass.yaml. Link failures do not affect `unix`. */
  getSettings(transport: Transport = 'ssh'): NodeSettings {
    if (transport === 'unix') return { host: this.directAddress };
    if (transport === 'tls') return { host: `tcp://127.0.0.1:${this.link.tlsPort}`, tlsDirectory: this.clientFolder };
    return {
      host: `ssh://root@127.0.0.1:${this.link.sshPort}`,
      sshKeyFile: join(this.clientFolder, 'id_ed25519'),
      knownHostsFile: join(this.clientFolder, 'known_hosts'),
    };
  }

  /** Runs the Docker CLI against the host's engine, also while the link is down. Returns the trimmed output. */
  async docker(...args: readonly string[]): Promise<string> {
    return (await run('docker', '--host', this.directAddress, ...args)).trim();
  }

  /** Runs a program from the machine's /usr on the host, for example curl against a published port. */
  exec(...command: readonly string[]): Promise<string> {
    return run('nsenter', '--target', String(this.#initPid), '--net', '--mount', '--pid', '--uts', ...command);
  }

  /** Reads a file by its absolute path on the running host. */
  readFile(path: string): string {
    return readFileSync(`/proc/${this.#initPid}/root${path}`, 'utf8');
  }

  hasFile(path: string): boolean {
    return existsSync(`/proc/${this.#initPid}/root${path}`);
  }

  /** Copies images from the machine's engine. */
  async loadImages(...images: readonly string[]): Promise<void> {
    const archive = join(this.#folder, 'images.tar');
    await saveImages(archive, images);
    await this.docker('load', '--quiet', '--input', archive);
    rmSync(archive);
  }

  /** Closes the controller's connections and resets new ones. The other hosts lose contact too. */
  async cutLink(): Promise<void> {
    await this.#network.dropPackets(this.link.address);
    await this.#network.closeConnections(this.link.address);
  }

  /** Drops all packets silently. A new connection reaches the relay and then receives nothing. */
  dropPackets(): Promise<void> {
    return this.#network.dropPackets(this.link.address);
  }

  restoreLink(): Promise<void> {
    return this.#network.connect(this.link.address);
  }

  /** Kills every process of the host at once, containers included. */
  async kill(): Promise<void> {
    await this.#network.closeConnections(this.link.address);
    await killHostProcesses(this.#folder);
  }

  /** Boots the host from its disk, after killing it if it is running. */
  async restart(): Promise<void> {
    await this.kill();
    await this.#boot();
    await this.restoreLink();
  }

  /** Boots from an empty disk: the same address, keys and initial images, but a new engine ID and no data. */
  async replaceEngine(): Promise<void> {
    await this.kill();
    rmSync(this.disk, { recursive: true, force: true, maxRetries: 5 });
    await this.#boot();
    const archive = getImageArchive(this.#setFolder);
    if (existsSync(archive)) await this.docker('load', '--quiet', '--input', archive);
    await this.restoreLink();
  }

  /** For `nsenter --net`, to run a server from the machine's file system on the host's loopback. */
  get networkNamespace(): string {
    return `/proc/${this.#initPid}/ns/net`;
  }

  get #initPid(): number {
    const pid = readPidFile(join(this.#folder, 'init.pid'));
    if (pid === null)
      throw new Error(`${this.name} is not running:\n${readIfExists(join(this.#folder, 'host.log')).slice(-3_000)}`);
    return pid;
  }

  async #boot(): Promise<void> {
    mkdirSync(this.disk, { recursive: true });
    const namespaces = 'unshare --net --uts --ipc --pid --mount --propagation private --kill-child'.split(' ');
    const script = join(import.meta.dirname, 'boot.sh');
    const args = [this.disk, join(this.#folder, 'config'), this.name, findServerProgram('sshd').path];
    if (isNewestDocker()) args.push(findEngineRoot());
    const child = startProcess(join(this.#folder, 'host'), [...namespaces, 'bash', script, ...args], {
      detached: this.#detached,
    });
    const findInit = (): number => Number(readIfExists(`/proc/${child.pid}/task/${child.pid}/children`));
    await waitUntil(`${this.name} to boot`, () => findInit() > 0 || child.exitCode !== null);
    writePidFile(join(this.#folder, 'init.pid'), findInit());
    await this.#network.addInterface(this.link.address, this.#initPid);
    await waitUntil(`the engine and sshd of ${this.name}`, async () => this.#isSshdListening() && this.#isEngineUp());
  }

  #isSshdListening(): boolean {
    return readIfExists(`/proc/${this.#initPid}/net/tcp`).includes('00000000:0016 00000000:0000 0A');
  }

  #isEngineUp(): Promise<boolean> {
    return new Promise((resolve) => {
      const options = { socketPath: this.disk + DIRECT_SOCKET, path: '/_ping', agent: false, timeout: 5_000 };
      const request = get(options, (response) => resolve(response.resume().statusCode === 200));
      request.on('timeout', () => request.destroy()).on('error', () => resolve(false));
    });
  }
}

export const getImageArchive = (setFolder: string): string => join(setFolder, 'images.tar');

export async function saveImages(archive: string, images: readonly string[]): Promise<void> {
  const source = process.env['DOCKER_HOST'];
  const args = [...(source ? ['--host', source] : []), 'save', '--output', archive, ...images];
  // The images of real applications have hundreds of megabytes, which take minutes on a busy disk.
  await promisify(execFile)('docker', args, { timeout: 600_000, env: { PATH: SEARCH_PATH } });
}

/** When process 1 of a PID namespace dies, the kernel kills all others in it. */
export async function killHostProcesses(folder: string): Promise<void> {
  await killRecordedProcess(join(folder, 'init.pid'));
  await killRecordedProcess(join(folder, 'host.pid'));
}
