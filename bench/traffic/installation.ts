// A controller with one protected stack, whose main store or replica is encrypted and on a counted server.
import { execFile } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { loadSettings } from '../../src/bootstrap/settings/load.ts';
import { SigningFixture } from '../../test/cli/signing-fixture.ts';
import { docker } from '../fleet.ts';
import { getProgram } from '../program.ts';
import { COMPOSE_FILE } from '../volume-data.ts';
import { type CountedServer, SERVERS, type ServerKind, type Traffic } from './counted-servers.ts';

export const STACK = `wlt-bench-traffic-${process.pid}`;
export const REPLICA = 'offsite';
export type Role = 'main' | 'replica';

export class Installation {
  readonly people = new SigningFixture();
  readonly server: CountedServer;
  readonly #disk = this.people.file('disk');
  readonly #config = join(this.#disk, 'windlass.yaml');

  /** `kept` is how many archives the replica keeps. */
  static async use<T>(
    kind: ServerKind,
    role: Role,
    work: (host: Installation) => Promise<T>,
    kept = 1_000,
  ): Promise<T> {
    const host = new Installation(await SERVERS[kind]());
    try {
      await host.#setUp(role, kept);
      return await work(host);
    } finally {
      await host.server.stop();
      host.lose();
      host.people.close();
    }
  }

  private constructor(server: CountedServer) {
    this.server = server;
  }

  get volume(): string {
    return docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${STACK}_data`);
  }

  run(...args: readonly string[]): Promise<string> {
    return this.runInClone(...args, '--config', this.#config);
  }

  /** The program runs in the background, because this process relays its requests. */
  async runInClone(...args: readonly string[]): Promise<string> {
    const env = {
      DOCKER_CONFIG: join(homedir(), '.docker'),
      ...process.env,
      ...this.people.env,
      WINDLASS_KIT_PASSPHRASE: 'seven blue anchors',
    };
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [getProgram(), ...args], {
      cwd: this.people.fleet,
      env,
    });
    return stdout + stderr;
  }

  async backUp(): Promise<void> {
    await this.run('backup', STACK);
    await this.run('run', '--once');
  }

  async count(work: () => Promise<unknown>): Promise<Traffic> {
    Object.assign(this.server.traffic, { requests: 0, downloadedBytes: 0 });
    await work();
    return { ...this.server.traffic };
  }

  async withDependencies<T>(use: (deps: OpenDependencies) => Promise<T>): Promise<T> {
    const { source, ...options } = await loadSettings({ config: this.#config });
    const deps = await openDependencies({ ...options, source: source! });
    return await use(deps).finally(() => deps.close());
  }

  /** Removes the stack with its data, and the controller's settings and state. */
  lose(): void {
    docker('rm', '-f', `${STACK}-web-1`);
    docker('volume', 'rm', '-f', `${STACK}_data`);
    rmSync(this.#disk, { recursive: true, force: true });
  }

  async #setUp(role: Role, kept: number): Promise<void> {
    const { people } = this;
    const [origin, credentials] = [people.file('origin.git'), join(this.#disk, 'credentials')];
    people.sh('git', 'init', '-q', '--bare', '-b', 'main', origin);
    people.git('remote', 'add', 'origin', origin);
    people.commitFile(`${STACK}/compose.yaml`, COMPOSE_FILE);
    // These are the settings of `protect` without its schedules, which would start work in the middle of a count.
    people.commitFile(
      `${STACK}/stack.yaml`,
      'apiVersion: windlass/v1\nkind: Stack\nbackup: { restic: ["**"], quiesce: auto }\n',
    );
    people.signAs('anna');
    const anchor = await people.windlass(['trust', 'init', '--admin', `anna=${people.file('anna.pub')}`]);
    people.git('push', '-q', 'origin', 'main');
    mkdirSync(this.#disk);
    writeFileSync(credentials, this.server.credentials, { mode: 0o600 });
    const store = { ...this.server.describe(credentials), encrypt: true };
    const stores = role === 'main' ? store : { replicas: [{ name: REPLICA, ...store, keep: { last: kept } }] };
    writeFileSync(
      this.#config,
      `apiVersion: windlass/v1
kind: Controller
state: ${join(this.#disk, 'state')}
sources: [{ url: "${origin}", status: {} }]
reconcile: { settle: 100ms }
archives: ${JSON.stringify({ ...stores, check: { budget: 0 } })}
${anchor.out}
`,
    );
    await this.run('run', '--once');
  }
}
