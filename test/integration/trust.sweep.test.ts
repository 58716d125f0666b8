// Tests the request workflow on a real engine: personal keys, a pull request branch, a merge and a running controller.
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join, normalize } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker, until } from '../e2e/fleet.ts';
import { runInProcess } from '../e2e/in-process.ts';
import { PROGRAM } from '../program.ts';
import { sweep } from '../sweep.ts';

const PROJECT = 'wlt-trust-shop';
const VOLUME = `${PROJECT}_data`;
const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 2147483647
    network_mode: none
    init: true
    stop_grace_period: 0s
    volumes: [data:/data]
volumes: { data: {} }
`;

class Workflow {
  readonly people = new SigningFixture();
  readonly bare = this.people.file('fleet.git');
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  url = this.bare;
  #anchor = '';
  log = '';

  constructor() {
    this.people.sh('git', 'init', '-q', '--bare', '-b', 'main', this.bare);
    this.people.git('remote', 'add', 'origin', this.bare);
  }

  /** Serves the repository as static files (git's dumb HTTP protocol). */
  async serve(): Promise<void> {
    const server: Server = createServer((request, response) => {
      const file = join(this.bare, normalize(decodeURIComponent((request.url ?? '/').split('?')[0] ?? '/')));
      if (!file.startsWith(this.bare) || !existsSync(file)) return void response.writeHead(404).end();
      response.end(readFileSync(file));
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    this.#cleanups.push(() => new Promise((resolve) => server.close(resolve)));
  }

  async begin(): Promise<void> {
    const { people } = this;
    people.commitFile(`stacks/${PROJECT}/compose.yaml`, COMPOSE, 'Begin');
    const { armored } = people.gpgKey('dora');
    const admins = [
      ...['anna', 'bert', 'cleo'].map((admin) => `${admin}=${people.file(`${admin}.pub`)}`),
      `dora=${armored}`,
    ];
    people.signAs('anna');
    const result = await people.windlass([
      'trust',
      'init',
      ...admins.flatMap((admin) => ['--admin', admin]),
      '--threshold',
      '2',
    ]);
    if (result.code !== 0) throw new Error(result.err);
    this.#anchor = result.out;
    this.push();
    writeFileSync(
      people.file('windlass.yaml'),
      `apiVersion: windlass/v1\nkind: Controller\nstate: ${people.file('state')}\nsources: [{ url: "${this.url}", poll: 1s }]\n${this.#anchor}\n`,
    );
  }

  push(): void {
    this.people.git('push', '-q', 'origin', 'main');
    execFileSync('git', ['update-server-info'], { cwd: this.bare });
  }

  /** Signs with an OpenPGP key from now on. */
  beDora(): void {
    const { fingerprint } = {
      fingerprint:
        this.people.sh('gpg', '--batch', '--with-colons', '--list-keys').match(/^fpr:+([0-9A-F]{40}):/m)?.[1] ?? '',
    };
    this.people.git('config', 'gpg.format', 'openpgp');
    this.people.git('config', 'user.signingkey', fingerprint);
  }

  windlass(...args: string[]): Promise<{ code: number; out: string; err: string }> {
    return new Promise((done) => {
      execFile(
        process.execPath,
        [PROGRAM, ...args],
        { cwd: this.people.folder, encoding: 'utf8', timeout: 480_000 },
        (error, out, err) => done({ code: error ? Number(error.code ?? -1) : 0, out, err }),
      );
    });
  }

  /** Runs a read-only command in this process, for polls. */
  query(...args: string[]): Promise<{ code: number; out: string; err: string }> {
    return runInProcess([...args, '--config', this.people.file('windlass.yaml')]);
  }

  async run(): Promise<() => Promise<void>> {
    const child = spawn(process.execPath, [PROGRAM, 'run', '--settle', '1s'], {
      cwd: this.people.folder,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const take = (chunk: Buffer): void => {
      this.log += chunk.toString();
    };
    child.stdout.on('data', take);
    child.stderr.on('data', take);
    const end = async (): Promise<void> => {
      if (child.exitCode === null && child.signalCode === null) {
        child.kill('SIGTERM');
        await once(child, 'close');
      }
    };
    this.#cleanups.unshift(end);
    await until(
      () => this.log,
      (log) => log.includes('Deployed') || / ready$/m.test(log),
    );
    return end;
  }

  async close(): Promise<void> {
    for (const end of this.#cleanups) await end();
    const ids = docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${PROJECT}`)
      .split('\n')
      .filter(Boolean);
    if (ids.length > 0) docker('rm', '-f', ...ids);
    const volumes = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${PROJECT}`)
      .split('\n')
      .filter(Boolean);
    if (volumes.length > 0) docker('volume', 'rm', ...volumes);
    this.people.close();
  }
}

const workflows: Workflow[] = [];
afterEach(async () => {
  for (const workflow of workflows.splice(0)) await workflow.close();
});
const open = (): Workflow => {
  const workflow = new Workflow();
  workflows.push(workflow);
  return workflow;
};
/** Returns '' while the container is being recreated. */
const image = (): string => docker('ps', '-a', '--filter', `name=^/${PROJECT}-web-1$`, '--format', '{{.Image}}');
const volumeExists = (): boolean => docker('volume', 'ls', '-q').split('\n').includes(VOLUME);

describe('the purge workflow', () => {
  it('runs in single passes, and is pending while a container uses the volume', { tags: 'release-only' }, async () => {
    const workflow = open();
    const { people } = workflow;
    const runPass = async (): Promise<number> => (await workflow.windlass('run', '--once', '--settle', '1s')).code;
    await workflow.begin();
    expect([await runPass(), volumeExists()]).toEqual([0, true]);
    const user = docker('create', '--network', 'none', '-v', `${VOLUME}:/data`, 'windlass-test/busybox:1', 'true');
    try {
      people.git('rm', '-q', '-r', `stacks/${PROJECT}`);
      people.git('commit', '-q', '--no-gpg-sign', '-m', 'Retire the shop');
      await people.runAs('anna', 'request', 'purge', PROJECT, '--volumes', 'all', '--reason', 'retired', '--id', 'one');
      for (const admin of ['bert', 'cleo'] as const) await people.runAs(admin, 'approve', 'one');
      workflow.push();
      expect([await runPass(), image(), volumeExists()]).toEqual([2, '', true]);
    } finally {
      docker('rm', user);
    }
    expect([await runPass(), volumeExists()]).toEqual([0, false]);
  });

  it.each(sweep(['a local path', 'http on loopback'], ['http on loopback']))(
    'over %s: runs exactly once after two approvals and a merge',
    async (transport) => {
      const workflow = open();
      const { people } = workflow;
      if (transport !== 'a local path') await workflow.serve();
      await workflow.begin();
      await workflow.run();
      await until(volumeExists, Boolean);
      people.git('rm', '-q', '-r', `stacks/${PROJECT}`);
      people.git('commit', '-q', '--no-gpg-sign', '-m', 'Retire the shop');
      workflow.push();
      await until(
        () => workflow.log,
        (log) => log.includes('Uninstalled'),
      );
      expect(volumeExists()).toBe(true);

      people.git('switch', '-q', '-c', 'pr');
      expect(
        (
          await people.runAs(
            'anna',
            'request',
            'purge',
            PROJECT,
            '--volumes',
            'all',
            '--reason',
            'retired',
            '--id',
            'one',
          )
        ).code,
      ).toBe(0);
      expect((await people.runAs('bert', 'approve', 'one')).code).toBe(0);
      people.git('switch', '-q', 'main');
      people.git('merge', '-q', '--no-ff', '--no-gpg-sign', '-m', 'Merge pull request #1', 'pr');
      workflow.push();
      await until(
        async () => (await workflow.query('requests', 'one')).out,
        (out) => /awaitingApprovals/.test(out),
      );
      expect(volumeExists()).toBe(true);

      workflow.beDora();
      const result = await people.windlass(['approve', 'one', '--yes', '-o', 'json']);
      expect([result.code, result.err]).toEqual([0, expect.any(String)]);
      workflow.push();
      await until(volumeExists, (exists) => !exists);
      await until(
        async () => (await workflow.query('requests', 'one')).out,
        (out) => /state {6}succeeded/.test(out),
      );
      const receipt = JSON.parse((await workflow.windlass('requests', 'one', '--receipt')).out) as {
        statements: unknown[];
      };
      expect(receipt.statements).toHaveLength(3);

      docker('volume', 'create', '--label', `com.docker.compose.project=${PROJECT}`, VOLUME);
      people.commitFile('requests/two.yaml', people.read('requests/one.yaml'));
      people.git('commit', '-q', '--allow-empty', '--no-gpg-sign', '-m', 'Again');
      workflow.push();
      await until(
        async () => (await workflow.query('requests')).out,
        (out) => /two +\S+ +refused/.test(out),
      );
      expect(volumeExists()).toBe(true);
    },
  );

  it('refuses a squashed request until it is signed again with tags', { tags: 'release-only' }, async () => {
    const workflow = open();
    const { people } = workflow;
    await workflow.begin();
    await workflow.run();
    await until(volumeExists, Boolean);
    people.git('rm', '-q', '-r', `stacks/${PROJECT}`);
    people.git('commit', '-q', '--no-gpg-sign', '-m', 'Retire the shop');
    people.git('switch', '-q', '-c', 'pr');
    await people.runAs('anna', 'request', 'purge', PROJECT, '--volumes', 'all', '--reason', 'retired', '--id', 'one');
    await people.runAs('bert', 'approve', 'one');
    people.git('switch', '-q', 'main');
    people.git('merge', '-q', '--squash', 'pr');
    people.git('commit', '-q', '--no-gpg-sign', '-m', 'Purge (#1)');
    workflow.push();
    const output = await until(
      async () => (await workflow.query('requests', 'one')).out,
      (out) => /request-unsigned/.test(out),
    );
    expect(output).toContain('windlass request sign one --tag');
    expect(volumeExists()).toBe(true);
    for (const [name, verb] of [
      ['anna', 'request'],
      ['bert', 'approve'],
      ['cleo', 'approve'],
    ] as const) {
      const result = await people.runAs(
        name,
        ...(verb === 'request' ? ['request', 'sign', 'one', '--tag'] : ['approve', 'one', '--tag']),
      );
      expect([name, result.code, result.err]).toEqual([name, 0, expect.any(String)]);
    }
    workflow.push();
    people.git('push', '-q', 'origin', '--tags');
    await until(volumeExists, (exists) => !exists);
  });

  it('with trust.deploy: head, refuses an unsigned tip and deploys a signed one', async () => {
    const workflow = open();
    const { people } = workflow;
    await workflow.begin();
    const config = people.file('windlass.yaml');
    writeFileSync(config, readFileSync(config, 'utf8').replace('deploy: none', 'deploy: head'));
    await workflow.run();
    await until(volumeExists, Boolean);
    people.commitFile(`stacks/${PROJECT}/compose.yaml`, COMPOSE.replace('busybox:1', 'busybox:2'));
    people.git('commit', '-q', '--amend', '--no-gpg-sign', '--no-edit');
    workflow.push();
    await until(
      async () => (await workflow.query('get', PROJECT)).out,
      (out) => /Verified +False +NotVerified/.test(out),
    );
    expect(image()).toBe('windlass-test/busybox:1');
    const applied = await workflow.windlass('apply', '--yes');
    expect([applied.code, applied.out]).toEqual([5, expect.stringMatching(/NOT_VERIFIED/)]);
    people.signAs('anna');
    people.git('commit', '-q', '--allow-empty', '-S', '-m', 'Vouch for it');
    workflow.push();
    await until(image, (found) => found === 'windlass-test/busybox:2');
    await until(
      async () => (await workflow.query('get', PROJECT)).out,
      (out) => /Verified +True +Verified.*anna/.test(out),
    );
  });
});
