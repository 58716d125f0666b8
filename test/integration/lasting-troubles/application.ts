// The application of the table of lasting troubles. It keeps each record as a file, and crashes on a file named `poison`.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { docker } from '../../e2e/fleet.ts';
import type { Host } from '../../hosts/host.ts';

export const BUSYBOX = 'windlass-test/busybox:1';
export const POISON = 'poison';
/** The failing hook writes this record first, as a client could while the hook runs. */
export const HOOK_RECORD = 'record-of-the-hook';

/** What git declares. */
export interface Declaration {
  release: number;
  image: string;
  /** Whether the release runs on data with poison. */
  isTolerant?: boolean;
  /** The path of a device on the host. */
  device?: string;
  /** The phases whose action always fails. */
  failingPhases?: readonly string[];
  hooks?: Record<string, object[]>;
  backup?: object;
  node?: string;
  database?: { image: string; mount: string };
}

const QUICK_CHECK = { interval: '1h', start_period: '9m', start_interval: '300ms' };
const FAILING_ACTION = { exec: { service: 'app', command: ['sh', '-c', `touch /data/${HOOK_RECORD}; exit 1`] } };

export function renderStack(name: string, declared: Declaration): Record<string, string> {
  const { release, image, isTolerant, device, failingPhases = [], hooks, backup, node, database } = declared;
  const app = {
    image,
    command: ['sh', '-c', `${isTolerant ? '' : `test ! -e /data/${POISON} && `}touch /run/up && exec sleep 1d`],
    environment: { RELEASE: String(release) },
    restart: 'unless-stopped',
    stop_signal: 'SIGKILL',
    network_mode: 'none',
    tmpfs: ['/run'],
    healthcheck: { test: ['CMD', 'test', '-e', '/run/up'], ...QUICK_CHECK },
    volumes: ['data:/data', 'uploads:/uploads'],
    devices: device && [`${device}:/dev/stick`],
  };
  const db = database && {
    image: database.image,
    environment: { POSTGRES_USER: 'app', POSTGRES_PASSWORD: 'only-for-the-test' },
    healthcheck: { test: 'pg_isready -h localhost', ...QUICK_CHECK, start_interval: '1s' },
    volumes: [`rows:${database.mount}`],
  };
  const compose = { services: { app, db }, volumes: { data: {}, uploads: {}, rows: database && {} } };
  const allHooks = { ...hooks, ...Object.fromEntries(failingPhases.map((phase) => [phase, [FAILING_ACTION]])) };
  const stack = {
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    timeout: database ? '90s' : '30s',
    hooks: allHooks,
    backup,
    node,
  };
  return {
    [`stacks/${name}/compose.yaml`]: stringify(compose),
    [`stacks/${name}/stack.yaml`]: stringify(stack, { aliasDuplicateObjects: false }),
  };
}

/** One copy of the application, which is read and written without Windlass. */
export class Application {
  readonly project: string;
  /** The name that commands take. */
  readonly address: string;
  readonly #host: Host | undefined;

  /** Without a host, the copy is on the machine's own engine. */
  constructor(project: string, host?: Host) {
    this.project = project;
    this.address = host ? `${project}@${host.name}` : project;
    this.#host = host;
  }

  docker(...args: string[]): string {
    return docker(...this.#engineFlags, ...args);
  }

  /** Returns null if the service does not run, or the command fails. */
  exec(service: string, ...command: string[]): string | null {
    const args = [...this.#engineFlags, 'exec', `${this.project}-${service}-1`, ...command];
    const { status, stdout } = spawnSync('docker', args, { encoding: 'utf8' });
    return status === 0 ? stdout.trim() : null;
  }

  /** Returns whether the running application has acknowledged the record. */
  write(record: string): boolean {
    return this.exec('app', 'sh', '-c', `test -e /run/up && echo ${record} >/data/${record}`) !== null;
  }

  /** Returns the files that the running application sees. */
  listServed(): readonly string[] {
    return this.exec('app', 'sh', '-c', 'test -e /run/up && ls /data')?.split('\n') ?? [];
  }

  sql(statement: string): string | null {
    return this.exec('db', 'psql', '-qtAX', '-U', 'app', '-c', statement);
  }

  /** Returns the folder of each volume that is named after the project, also of those that Windlass has set aside. */
  listVolumes(): ReadonlyMap<string, string> {
    const listing = this.docker(
      'volume',
      'ls',
      '--filter',
      `name=^${this.project}_`,
      '--format',
      '{{.Name}} {{.Mountpoint}}',
    );
    const rows = listing
      .split('\n')
      .filter(Boolean)
      .map((line) => line.split(' '));
    return new Map(rows.map(([name, folder]) => [name!, join(this.#host?.disk ?? '', folder!)]));
  }

  /** Returns the files of the live volume, also while the application is down. */
  listStored(): readonly string[] {
    const folder = this.#findDataFolder();
    return folder !== undefined && existsSync(folder) ? readdirSync(folder) : [];
  }

  addFile(name: string): void {
    writeFileSync(join(this.#findDataFolder()!, name), '');
  }

  removeFile(name: string): void {
    rmSync(join(this.#findDataFolder()!, name));
  }

  #findDataFolder(): string | undefined {
    return this.listVolumes().get(`${this.project}_data`);
  }

  get #engineFlags(): readonly string[] {
    return this.#host ? ['--host', this.#host.directAddress] : [];
  }
}
