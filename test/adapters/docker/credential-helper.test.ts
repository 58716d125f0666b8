// Runs real helper scripts, directly as for a pull and through the relay as for a build.
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { withCredentialRelay } from '../../../src/adapters/docker/compose/credential-relay.ts';
import { CREDENTIALS_NOT_FOUND } from '../../../src/adapters/docker/credential-helper.ts';
import { withRegistryAuth } from '../../../src/adapters/docker/registry-auth.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { Fault } from '../../../src/core/fault.ts';

const { signal } = new AbortController();
const PRINT_ENVIRONMENT = `printf '{"Username":"%s","Secret":"%s"}' "$AWS_PROFILE$WINDLASS_VAULT_TOKEN" "$(cat)"`;

let folder: string;
let environment: Record<string, string>;
let notes: string[];
const note = (line: string): void => void notes.push(line);

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'wlt-helper-'));
  writeFileSync(join(folder, 'config.json'), JSON.stringify({ credsStore: 'test' }));
  notes = [];
  environment = {
    PATH: `${folder}:/usr/bin:/bin`,
    DOCKER_CONFIG: folder,
    AWS_PROFILE: 'deploy',
    AWS_SECRET_ACCESS_KEY: 'hunter2-aws',
    WINDLASS_VAULT_TOKEN: 'hunter2-vault',
  };
});
afterEach(() => rmSync(folder, { recursive: true }));

const writeHelper = (script: string): void =>
  writeFileSync(join(folder, 'docker-credential-test'), `#!/bin/sh\n${script}\n`, { mode: 0o700 });

describe('for a pull', () => {
  const pull = <T>(request: (auth: string | null) => Promise<T>) =>
    withRegistryAuth('r.example.org/x', { environment, run, signal, note }, request);
  const deny = () => Promise.reject(new Fault('IMAGE_MISSING', 'denied', { data: { image: 'x' } }));

  it("a helper gets the caller's environment without Windlass's own secrets", async () => {
    writeHelper(PRINT_ENVIRONMENT);
    expect(await pull(async (auth) => JSON.parse(Buffer.from(auth ?? '', 'base64url').toString()))).toEqual({
      username: 'deploy',
      password: 'r.example.org',
      serveraddress: 'r.example.org',
    });
  });

  it('a helper without credentials has not failed', async () => {
    writeHelper(`echo '${CREDENTIALS_NOT_FOUND}'; exit 1`);
    await expect(pull(deny)).rejects.toMatchObject({ code: 'IMAGE_MISSING' });
    expect(notes).toEqual([]);
  });

  it('a refusal names the file whose login was read, and another failure does not', async () => {
    writeHelper(`echo '${CREDENTIALS_NOT_FOUND}'; exit 1`);
    await expect(pull(deny)).rejects.toThrow(`${environment['DOCKER_CONFIG']}/config.json`);
    const unreachable = new Fault('IMAGE_PULL_FAILED', 'connect: permission denied');
    await expect(pull(() => Promise.reject(unreachable))).rejects.toBe(unreachable);
  });

  it.each([
    ['is not installed', null, 'docker-credential-test'],
    ['fails on stdout', 'echo session expired; exit 1', 'session expired'],
    ['logs a secret variable', 'echo "bad key $AWS_SECRET_ACCESS_KEY" >&2; exit 1', 'bad key'],
    ['fails after printing credentials', `echo '{"Secret":"hunter2"}'; echo hunter2 expired >&2; exit 1`, 'expired'],
    ['prints a bare password', 'echo hunter2', 'docker-credential-test'],
  ])('a helper that %s is reported without secrets, and the pull is anonymous', async (_, script, shown) => {
    if (script !== null) writeHelper(script);
    expect(await pull(async (auth) => auth)).toBeNull();
    expect(notes).toEqual([expect.stringContaining(shown)]);
    expect(notes[0]).not.toContain('hunter2');
    await expect(pull(deny)).rejects.toMatchObject({
      code: 'IMAGE_PULL_FAILED',
      message: expect.stringContaining(shown),
      data: { image: 'x', credentialHelper: notes[0] },
    });
  });
});

describe('for a build', () => {
  const callStandIn = (action: string) =>
    withCredentialRelay({ environment, run, signal, onFailure: note }, async (relay) => ({
      relay,
      ...(await run({
        program: 'docker-credential-test',
        args: [action],
        cwd: '/',
        env: { PATH: `${relay}:/usr/bin:/bin`, NODE_OPTIONS: '--require=/absent' },
        input: 'r.example.org',
        deadlineMs: 15_000,
      })),
    }));

  it('a helper gets the environment that Compose lacks, and the relay is removed', async () => {
    writeHelper(PRINT_ENVIRONMENT);
    const { relay, stdout } = await callStandIn('get');
    expect(JSON.parse(stdout)).toEqual({ Username: 'deploy', Secret: 'r.example.org' });
    expect(existsSync(relay ?? folder)).toBe(false);
  });

  it('a failure is reported, and the build continues without credentials', async () => {
    writeHelper('echo session expired; exit 1');
    expect(await callStandIn('get')).toMatchObject({ exitCode: 1, stdout: CREDENTIALS_NOT_FOUND });
    expect(notes).toEqual([expect.stringContaining('session expired')]);
  });

  it('credentials cannot be changed', async () => {
    writeHelper('touch "$DOCKER_CONFIG/called"');
    expect((await callStandIn('erase')).exitCode).toBe(1);
    expect(existsSync(join(folder, 'called'))).toBe(false);
  });
});
