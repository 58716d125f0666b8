// A protected stack of real applications without healthchecks or hooks, and the updates that a test pushes to it.
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import type { Rehearsal } from '../../src/core/status/rehearsal.ts';
import { containersOf, docker, Fleet, inspect, until } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

export interface Service {
  readonly image: string;
  readonly volumes?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly [key: string]: unknown;
}

/** By service, the keys that an update replaces. `environment` is merged. */
export type Change = Readonly<Record<string, Partial<Service>>>;

export const PASSWORD = 'only-for-this-test';
export const NEW_VERSION = 'RUN echo next >/etc/version';

/** Returns the body, or an empty string if the request fails. */
export const curl = (port: number, path: string, ...options: readonly string[]): Promise<string> =>
  promisify(execFile)('curl', [
    '-fs',
    '--noproxy',
    '*',
    '-m',
    '60',
    ...options,
    `http://127.0.0.1:${port}${path}`,
  ]).then(
    ({ stdout }) => stdout,
    () => '',
  );

export const waitForText = (read: () => Promise<string>, text: string): Promise<string> =>
  until(read, (body) => body.includes(text));

export function expectAnswer({ evidence }: Rehearsal, answer: object): void {
  expect(evidence?.hasTests).toBe(false);
  expect(evidence?.healthchecks).toEqual([]);
  expect(evidence?.answers).toMatchObject([answer]);
}

export class AskedStack {
  readonly fleet = new Fleet({ settings: PROTECTED });
  readonly name: string;
  readonly #networks: object;
  readonly #images: string[] = [];
  #services: Readonly<Record<string, Service>>;

  constructor(name: string, services: Readonly<Record<string, Service>>, networks: object = {}) {
    this.name = name;
    this.#services = services;
    this.#networks = networks;
    this.fleet.owns(name, `${name}-drill`);
    this.fleet.removeLeftovers();
  }

  getContainer = (service: string): string => `${this.name}-${service}-1`;

  /** Builds the next version of a service's image. The instruction runs as root. */
  buildImage(service: string, instruction: string): string {
    const { image } = this.#services[service]!;
    const tag = `${this.name}/${service}:${this.#images.length + 2}`;
    const user = docker('image', 'inspect', '--format', '{{.Config.User}}', image) || '0';
    const input = `FROM ${image}\nUSER 0\n${instruction}\nUSER ${user}\n`;
    execFileSync('docker', ['build', '--quiet', '--network', 'none', '--tag', tag, '-'], { input, stdio: 'pipe' });
    this.#images.push(tag);
    return tag;
  }

  /** Pushes a change to the last good version. `settings` go into stack.yaml. */
  push(change: Change = {}, settings: object = {}): Readonly<Record<string, Service>> {
    const services = Object.entries(this.#services).map(([name, service]): [string, Service] => {
      const environment = { ...service.environment, ...change[name]?.environment };
      return [name, { init: true, pull_policy: 'never', ...service, ...change[name], environment }];
    });
    const volumes = services.flatMap(([, { volumes = [] }]) => volumes.flatMap((mount) => /^\w+/.exec(mount) ?? []));
    this.fleet.push({
      [`stacks/${this.name}/compose.yaml`]: JSON.stringify({
        services: Object.fromEntries(services),
        volumes: Object.fromEntries(volumes.map((volume) => [volume, {}])),
        networks: this.#networks,
      }),
      [`stacks/${this.name}/stack.yaml`]: JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...settings }),
    });
    return Object.fromEntries(services);
  }

  async run(exitCode: number, ...args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.fleet.windlass(...args);
    expect(code, out + err).toBe(exitCode);
    return out + err;
  }

  async deploy(): Promise<void> {
    this.push();
    await this.run(0, 'apply', '--yes');
  }

  /** Expects that the update passes its rehearsal and is deployed. */
  async expectPassed(change: Change): Promise<Rehearsal> {
    const before = containersOf(this.name);
    const services = this.push(change);
    const output = await this.run(0, 'apply', '--yes');
    this.#services = services;
    const rehearsal = await this.readRehearsal();
    expect(rehearsal.outcome, output).toBe('passed');
    expect(containersOf(this.name)).not.toEqual(before);
    return rehearsal;
  }

  /** Expects that the update fails its rehearsal, and that no live container is replaced. */
  async expectHeld(change: Change, settings?: object): Promise<Rehearsal> {
    const before = containersOf(this.name);
    this.push(change, settings);
    expect(await this.run(1, 'apply', '--yes')).toContain('REHEARSAL_FAILED');
    expect(containersOf(this.name)).toEqual(before);
    return this.readRehearsal();
  }

  /** Returns the rehearsal of the last commit. */
  async readRehearsal(): Promise<Rehearsal> {
    const runs: readonly { rehearsal?: Rehearsal }[] = JSON.parse(
      await this.run(0, 'history', this.name, '-o', 'json'),
    );
    const rehearsal = runs.find((run) => run.rehearsal)?.rehearsal;
    expect(rehearsal?.revision).toBe(this.fleet.git(this.fleet.clone, 'rev-parse', 'HEAD'));
    return rehearsal!;
  }

  /** Returns what a live service has logged by the end of `work`, also in a container that `work` replaces. */
  async readLogAfter(service: string, work: () => Promise<unknown>): Promise<string> {
    const container = this.getContainer(service);
    const { Id } = inspect(container);
    const follower = spawn('docker', ['logs', '--follow', Id]);
    const followed = Promise.all([text(follower.stdout), text(follower.stderr), once(follower, 'close')]);
    await work().finally(() => follower.kill());
    const [out, err] = await followed;
    return out + err + (await this.readLog(service));
  }

  async readLog(service: string): Promise<string> {
    const { stdout, stderr } = spawn('docker', ['logs', this.getContainer(service)]);
    return (await Promise.all([text(stdout), text(stderr)])).join('');
  }

  /** Sends the live service a request, to show that its log would have told of one. */
  sendRequest(service: string, port: number): void {
    const request = `(printf 'GET / HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n'; sleep 1) | timeout 5 nc 127.0.0.1 ${port}; true`;
    const network = `container:${this.getContainer(service)}`;
    docker('run', '--rm', '--pull', 'never', '--network', network, 'windlass-test/busybox:1', 'sh', '-c', request);
  }

  async dispose(): Promise<void> {
    await this.fleet.dispose();
    if (this.#images.length > 0) docker('image', 'rm', ...this.#images);
  }
}
