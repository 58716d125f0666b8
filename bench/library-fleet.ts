// A deployed stack with a library of files under `backup.restic`, here or on a test host, for the benchmarks of large
// data.
import { execFileSync } from 'node:child_process';
import { createCipheriv } from 'node:crypto';
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import type { Host } from '../test/hosts/host.ts';
import { BenchFleet, docker } from './fleet.ts';
import { measureWindlass, runWindlass } from './program.ts';
import { runInClone, setUpTrust } from './trust.ts';
import { IMAGE } from './volume-data.ts';

export interface Library {
  readonly files: number;
  readonly fileBytes: number;
}

export function readCount(variable: string, fallback: number): number {
  const count = Number(process.env[variable] ?? fallback);
  if (!Number.isInteger(count) || count < 1) throw new Error(`${variable} must be a positive integer`);
  return count;
}

const FILES_PER_FOLDER = 500;
/** The first file, which every change rewrites. */
export const FIRST_FILE = '0/0.jpg';

/**
 * Version 0 writes every file, and each later one rewrites every hundredth. The content does not compress, and is the
 * same in every run, so that plain restic and Windlass get the same files.
 */
export function writeLibrary(root: string, { files, fileBytes }: Library, version: number): void {
  const random = createCipheriv('aes-128-ctr', Buffer.alloc(16, version), Buffer.alloc(16));
  const zeros = Buffer.alloc(fileBytes);
  for (let index = 0; index < files; index += version === 0 ? 1 : 100) {
    const folder = join(root, String(Math.floor(index / FILES_PER_FOLDER)));
    if (index % FILES_PER_FOLDER === 0) mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `${index}.jpg`), random.update(zeros));
  }
}

/** While the file `busy` exists, the service rewrites a page of its database about fifty times a second. */
const WRITER = `while :; do
  if [ -e /db/busy ]; then
    dd if=/dev/urandom of=/db/pages bs=4096 count=1 seek=$$((RANDOM % 4096)) conv=notrunc 2>/dev/null; sleep 0.02
  else sleep 0.5; fi
done`;

export class LibraryFleet {
  readonly fleet = new BenchFleet(1);
  readonly name = this.fleet.names[0]!;
  readonly store = join(this.fleet.dir, 'archives');
  readonly #host: Host | undefined;

  constructor(host?: Host) {
    this.#host = host;
  }

  deploy(): void {
    const { fleet, name } = this;
    fleet.commit({
      ...this.#describeService(['photos']),
      [`stacks/${name}/stack.yaml`]: stringify({
        apiVersion: 'windlass/v1',
        kind: 'Stack',
        node: this.#host?.name,
        backup: { restic: ['**'], quiesce: 'auto', bulk: ['photos'] },
      }),
    });
    setUpTrust(fleet);
    const nodes = this.#host ? `nodes: ${JSON.stringify({ [this.#host.name]: this.#host.getSettings('ssh') })}\n` : '';
    appendFileSync(
      join(fleet.dir, 'windlass.yaml'),
      `\narchives: ${JSON.stringify({ directory: this.store })}\n${nodes}`,
    );
    runWindlass(fleet, 'run', '--once');
  }

  /** Commits a version that recreates the service. */
  commitUpdate(version: number): void {
    this.fleet.commit(this.#describeService(['photos'], { VERSION: `${version}` }));
  }

  /** Returns the Compose file of a service that mounts each of these volumes under its name. */
  #describeService(volumes: readonly string[], environment: Record<string, string> = {}): Record<string, string> {
    const mounts = volumes.map((volume) => `${volume}:/${volume}`);
    const app = { image: IMAGE, command: ['sh', '-c', WRITER], init: true, network_mode: 'none', volumes: mounts };
    const declared = Object.fromEntries(volumes.map((volume) => [volume, {}]));
    const compose = { services: { app: { ...app, environment } }, volumes: declared };
    return { [`stacks/${this.name}/compose.yaml`]: JSON.stringify(compose) };
  }

  docker(...args: readonly string[]): string {
    return docker(...(this.#host ? ['--host', this.#host.directAddress] : []), ...args);
  }

  /** The path on this machine of what the service has mounted. */
  locate(target: '/photos' | '/db'): string {
    const format = `{{range .Mounts}}{{if eq .Destination "${target}"}}{{.Source}}{{end}}{{end}}`;
    return (this.#host?.disk ?? '') + this.docker('inspect', '-f', format, `${this.name}-app-1`);
  }

  /**
   * Gives the service a database in a second volume. Returns how long the service was down for a backup while it wrote
   * there, or 0 if it was not stopped.
   */
  measureBusyStop(): number {
    this.fleet.commit(this.#describeService(['photos', 'db']));
    runWindlass(this.fleet, 'run', '--once');
    const [flag, pages] = [join(this.locate('/db'), 'busy'), join(this.locate('/db'), 'pages')];
    const readTimes = (): readonly number[] =>
      this.docker('inspect', '-f', '{{.State.FinishedAt}} {{.State.StartedAt}}', `${this.name}-app-1`)
        .split(' ')
        .map(Date.parse);
    const [, startedBeforeMs] = readTimes();
    writeFileSync(flag, '');
    while (!existsSync(pages)) this.docker('exec', `${this.name}-app-1`, 'sleep', '0.2');
    measureWindlass(this.fleet, 'backup', this.name);
    rmSync(flag);
    const [stoppedAtMs = 0, startedAtMs = 0] = readTimes();
    return startedAtMs === startedBeforeMs ? 0 : startedAtMs - stoppedAtMs;
  }

  /** Carries out a signed request for an archive of the library as it is now, and checks that the files are back. */
  measureRestore(archive: string, { files }: Library): ReturnType<typeof measureWindlass> {
    const { fleet, name } = this;
    const first = join(this.locate('/photos'), FIRST_FILE);
    const content = readFileSync(first);
    rmSync(first);
    const request = ['--archive', archive, '--safety', 'none', '--reason', 'bench', '--approve', '--yes'];
    runInClone(fleet, 'request', 'restore', this.#host ? `${name}@${this.#host.name}` : name, ...request);
    const measured = measureWindlass(fleet, 'run', '--once');
    const root = this.locate('/photos');
    const count = execFileSync('find', [root, '-type', 'f', '-printf', '.'], { maxBuffer: 2 * files }).length;
    if (count !== files || !readFileSync(join(root, FIRST_FILE)).equals(content))
      throw new Error(`the restore brought back ${count} of ${files} files: ${runWindlass(fleet, 'requests')}`);
    return measured;
  }

  /** The volumes of a test host end with that host. */
  async dispose(): Promise<void> {
    await this.fleet.dispose();
    // A restore retains the previous contents in a volume of its own.
    const volumes = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${this.name}`);
    if (volumes !== '') docker('volume', 'rm', '-f', ...volumes.split('\n'));
  }
}
