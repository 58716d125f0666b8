import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { DEFAULT_SOURCE_LIMITS } from '../../../../src/adapters/git/git-source.ts';
import { redactor } from '../../../../src/adapters/process/redact.ts';
import { type Programs, type RunInput, run, spawnStream } from '../../../../src/adapters/process/run.ts';
import type { Source } from '../../../../src/ports/source.ts';
import { catchFault, createGitFixture, type GitServer, serve, type TestRepository } from '../fixture.ts';

const ctx = createGitFixture();
const { openTestSource: openHere } = ctx;
let folder = '';
let mirror = '';
let repository: TestRepository;
beforeEach(() => {
  ({ folder, mirror, repository } = ctx);
});

const listPaths = async (source: Source, commit: string): Promise<readonly string[]> =>
  (await source.list(commit)).entries.map(({ path }) => path);

/** Records every command that is run. */
function recordRuns(): { readonly programs: Programs; readonly runs: RunInput[] } {
  const runs: RunInput[] = [];
  const watchedRun = ((input: RunInput) => {
    runs.push(input);
    return run(input);
  }) as Programs['run'];
  return { runs, programs: { run: watchedRun, spawnStream } };
}

test('only a git that has fetch --atomic is used', async () => {
  const openWithGit = (version: string) => {
    const runAsVersion = (input: RunInput) =>
      run(input.args[0] === '--version' ? { ...input, program: 'echo', args: [`git version ${version}`] } : input);
    return openHere({ programs: { run: runAsVersion as Programs['run'], spawnStream } });
  };
  const commit = repository.commit('one');
  expect((await catchFault(openWithGit('2.30.2').fetch())).message).toContain('install git (2.31 or newer)');
  expect(await openWithGit('2.31.0').fetch()).toBe(commit);
});

describe('over http', () => {
  let server: GitServer;
  beforeEach(async () => {
    server = await serve(folder);
  });
  afterEach(() => server.close());

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s": fetches, sees changes, and knows when there are none',
    async (client) => {
      const first = repository.commit('one', { a: '1' });
      const source = openHere({ url: `${server.url}/fleet`, client });
      expect(await source.fetch()).toBe(first);
      expect(await source.fetch()).toBe(first);
      repository.commit('two', { a: '2' });
      const third = repository.commit('three', { b: '3' });
      expect(await source.fetch()).toBe(third);
      expect(await listPaths(source, third)).toEqual(['a', 'b']);
      expect(await source.descends(third, first)).toBe(true);
      repository.git('branch', '-m', 'main', 'trunk');
      expect((await catchFault(source.fetch())).code).toBe('GIT_REF_MISSING');
      expect(
        (await catchFault(openHere({ url: `${server.url}/gone`, client, mirror: join(folder, 'g.git') }).fetch())).code,
      ).toBe('GIT_UNREACHABLE');
      expect(await source.tip()).toBe(third);
    },
  );

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s" a token authenticates and appears in no argument or file',
    async (client) => {
      const token = `tok-${randomBytes(12).toString('hex')}`;
      const header = `Basic ${Buffer.from(`x-access-token:${token}`).toString('base64')}`;
      server.options = { authorization: header };
      const tip = repository.commit('one');
      const url = `${server.url}/fleet`;
      const { programs, runs } = recordRuns();
      const source = openHere({ url, client, programs, credentials: async () => ({ password: token }) });
      expect(await source.fetch()).toBe(tip);
      expect(server.requests.every(({ authorization }) => authorization === header)).toBe(true);
      expect(JSON.stringify(runs.map(({ args }) => args))).not.toContain(token);
      const leaks = spawnSync('grep', ['-rlaF', '-e', token, '-e', header, mirror], { encoding: 'utf8' }).stdout;
      expect(leaks).toBe('');
    },
  );

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s" a wrong token is GIT_AUTH and is not shown',
    async (client) => {
      server.options = { authorization: 'Basic other' };
      repository.commit('one');
      const token = `tok-${randomBytes(12).toString('hex')}`;
      for (const credentials of [{}, { password: token }]) {
        const fault = await catchFault(
          openHere({ url: `${server.url}/fleet`, client, credentials: async () => credentials }).fetch(),
        );
        expect(fault.code).toBe('GIT_AUTH');
        expect(JSON.stringify([fault.message, fault.data, String(fault.cause)])).not.toContain(token);
      }
      expect(redactor.redact(token)).toBe('[redacted]');
    },
  );

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s" a token is not sent to a redirect target on another origin',
    async (client) => {
      repository.commit('one');
      const other = await serve(folder);
      server.options = { redirectTo: other.url };
      const source = openHere({
        url: `${server.url}/fleet`,
        client,
        credentials: async () => ({ password: 'a-secret-token' }),
      });
      const fault = await catchFault(source.fetch());
      expect(fault.code).toBe('GIT_REFUSED');
      expect(other.requests).toEqual([]);
      await other.close();
    },
  );

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s" an unresponsive source times out',
    async (client) => {
      repository.commit('one');
      server.options = { hold: new Promise(() => {}) };
      const limits = { ...DEFAULT_SOURCE_LIMITS, fetchMs: 400 };
      const fault = await catchFault(openHere({ url: `${server.url}/fleet`, client, limits }).fetch());
      expect([fault.code, fault.message]).toEqual(['GIT_UNREACHABLE', expect.stringContaining('did not respond')]);
    },
  );

  test.each([['detect' as const], ['none' as const]])('with the client "%s" a fetch can be aborted', async (client) => {
    repository.commit('one');
    server.options = { hold: new Promise(() => {}) };
    const controller = new AbortController();
    const source = openHere({ url: `${server.url}/fleet`, client });
    setTimeout(() => controller.abort(new Error('enough')), 200);
    expect((await catchFault(source.fetch(controller.signal))).code).toBe('CANCELLED');
    // The server never answers, so this would hang if it waited for the fetch.
    await source.close();
  });

  test.each([['detect' as const], ['none' as const]])(
    'with the client "%s" an oversized fetch is rejected',
    async (client) => {
      repository.commit('one', { big: randomBytes(2_000_000) });
      const limits = { ...DEFAULT_SOURCE_LIMITS, fetchBytes: 500_000 };
      const source = openHere({ url: `${server.url}/fleet`, client, limits });
      expect((await catchFault(source.fetch())).code).toBe('GIT_TOO_LARGE');
      expect(await source.tip()).toBeNull();
    },
  );

  test('a stopped server is unreachable', async () => {
    await server.close();
    const fault = await catchFault(openHere({ url: `${server.url}/fleet` }).fetch());
    expect(fault.code).toBe('GIT_UNREACHABLE');
  });
});

describe('over ssh', () => {
  const path = process.env['PATH'];
  beforeEach(() => {
    // This fake ssh records its arguments and environment, and runs the remote command locally.
    const bin = join(folder, 'bin');
    mkdirSync(bin);
    writeFileSync(
      join(bin, 'ssh'),
      `#!/bin/sh
printf '%s\\n' "$@" > "${folder}/ssh-arguments"
env > "${folder}/ssh-environment"
if [ -e "${folder}/ssh-says" ]; then cat "${folder}/ssh-says" >&2; exit 255; fi
for last; do :; done
eval "exec $last"
`,
    );
    chmodSync(join(bin, 'ssh'), 0o755);
    process.env['PATH'] = `${bin}:${path}`;
    process.env['WINDLASS_TEST_SECRET'] = 'not-for-git';
  });
  afterEach(() => {
    process.env['PATH'] = path;
    delete process.env['WINDLASS_TEST_SECRET'];
  });

  test.each([
    ['git@example.org:{}', 'git@example.org'],
    ['ssh://git@example.org:2222{}', 'git@example.org'],
  ])(
    '%s is fetched with strict host keys and without user configuration, prompts or inherited variables',
    async (url, host) => {
      const tip = repository.commit('one');
      const known = join(folder, 'my known_hosts');
      const source = openHere({
        url: url.replace('{}', repository.path),
        credentials: async () => ({ sshKeyFile: '/keys/deploy key', knownHostsFile: known }),
      });
      expect(await source.fetch()).toBe(tip);
      const args = readFileSync(join(folder, 'ssh-arguments'), 'utf8').split('\n');
      for (const arg of [
        '/dev/null',
        'BatchMode=yes',
        'StrictHostKeyChecking=yes',
        `UserKnownHostsFile="${known}"`,
        '/keys/deploy key',
        'IdentitiesOnly=yes',
        host,
      ]) {
        expect(args).toContain(arg);
      }
      const environment = readFileSync(join(folder, 'ssh-environment'), 'utf8');
      expect(environment).not.toContain('not-for-git');
      expect(environment).toContain(`HOME=${mirror}`);
    },
  );

  test.each([
    ['Host key verification failed.', 'GIT_AUTH', '`knownHostsFile`'],
    ['git@example.org: Permission denied (publickey).', 'GIT_AUTH', 'authentication'],
    ['ssh: connect to host example.org port 22: Connection refused', 'GIT_UNREACHABLE', 'Connection refused'],
    ['ssh: Could not resolve hostname example.org: Name or service not known', 'GIT_UNREACHABLE', 'resolve'],
  ])('%j is %s', async (stderr, code, phrase) => {
    repository.commit('one');
    writeFileSync(join(folder, 'ssh-says'), `${stderr}\n`);
    const fault = await catchFault(openHere({ url: 'git@example.org:fleet' }).fetch());
    expect([fault.code, fault.message]).toEqual([code, expect.stringContaining(phrase)]);
  });

  test('a key file with a name that ssh could misread is refused', async () => {
    const credentials = async () => ({ sshKeyFile: '/keys/%h$(id)' });
    expect((await catchFault(openHere({ url: 'git@example.org:fleet', credentials }).fetch())).code).toBe('USAGE');
  });

  test('the error asks to install git if it is missing', async () => {
    const fault = await catchFault(openHere({ url: 'git@example.org:fleet', client: 'none' }).fetch());
    expect(fault.message).toContain('install git');
  });
});
