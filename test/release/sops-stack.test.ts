// Deploys, updates and restores a stack with SOPS files, using the real sops program and a real engine.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, expect, it, vi } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';
import { findServerProgram, pathOf } from '../servers.ts';

const STACK = 'wlt-sops';
const sops = pathOf(findServerProgram('sops'));
const key = await generateX25519Identity();
const recipient = await identityToRecipient(key);
const fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
fleet.owns(`${STACK}-drill`);
const overlay = join(fleet.dir, 'overlay');
const COMMON = 'image: "windlass-test/busybox:1", command: sleep 1d, stop_grace_period: 0s, network_mode: none';
const COMPOSE = `x-common: &common { ${COMMON}, user: "1234" }
services:
  web:
    <<: *common
    env_file: web.env
    environment: { FROM_DOTENV: "\${WORD:?}" }
    volumes: ["./conf:/conf", "./token:/token", "./host:/host:ro", "./host-token:/host-token"]
    secrets: [token]
  live:
    <<: *common
    volumes: ["./conf:/conf:ro"]
    x-windlass: { onFileChange: "signal:SIGCONT" }
secrets: { token: { file: token } }
`;
const STACK_DOCUMENT = `apiVersion: windlass/v1
kind: Stack
hooks:
  pre_install: [{ job: inherited }, { job: own }]
`;
const JOB = `apiVersion: windlass/v1
kind: Job
context: container
service: web
`;

const encrypted = (name: string, input: string): Record<string, string> => ({
  [`stacks/${STACK}/${name}`]: String(
    execFileSync(sops, ['encrypt', '--age', recipient, '--filename-override', name], { input }),
  ),
});
const shell = (service: string, script: string): string => docker('exec', `${STACK}-${service}-1`, 'sh', '-c', script);

async function windlass(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
  expect(out + err).not.toContain('hush-');
  return out;
}

afterAll(async () => {
  vi.unstubAllEnvs();
  await fleet.dispose();
});

it('validates without the key, but does not deploy', async () => {
  fleet.push({
    [`stacks/${STACK}/compose.yaml`]: COMPOSE,
    [`stacks/${STACK}/stack.yaml`]: STACK_DOCUMENT,
    [`stacks/${STACK}/inherited.job.yaml`]: `${JOB}script: grep -q ^hush /run/secrets/token && grep -q hush /conf/app.yaml\n`,
    [`stacks/${STACK}/own.job.yaml`]: `${JOB}volumes: ["./job:/job:ro"]\nscript: grep -q ^hush /job/key\n`,
    ...encrypted('.env', 'WORD=hush-a\n'),
    ...encrypted('web.env', 'FROM_FILE=hush-b\n'),
    ...encrypted('token', 'hush-c\n'),
    ...encrypted('job/key', 'hush-d\n'),
    ...encrypted('conf/app.yaml', 'a: hush-1\n'),
  });
  expect(JSON.parse(await windlass('validate', '-o', 'json')).diagnostics).toContainEqual(
    expect.objectContaining({ code: 'SOPS_KEY_MISSING', severity: 'warning' }),
  );
  expect((await fleet.windlass('apply', '--yes')).code).not.toBe(0);
});

it('gives plaintext to a non-root container and its job, and to no output', async () => {
  vi.stubEnv('SOPS_AGE_KEY', key);
  vi.stubEnv('WINDLASS_OVERLAY', overlay);
  mkdirSync(join(overlay, `stacks/${STACK}/host`), { recursive: true });
  for (const [path, text] of Object.entries({
    ...encrypted('host/key', 'hush-f\n'),
    ...encrypted('host-token', 'hush-g\n'),
  }))
    writeFileSync(join(overlay, path), text);
  await windlass('apply', '--yes');
  expect(shell('web', 'echo $FROM_DOTENV $FROM_FILE $(cat /token /run/secrets/token /conf/app.yaml)')).toBe(
    'hush-a hush-b hush-c hush-c a: hush-1',
  );
  const { Id } = inspect(`${STACK}-web-1`);
  await windlass('render', STACK);
  await windlass('diff', STACK);
  expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
  expect(inspect(`${STACK}-web-1`).Id).toBe(Id);
});

it('updates the file inside a running container, and rolls back', async () => {
  const { Id } = inspect(`${STACK}-live-1`);
  fleet.push({ ...encrypted('conf/app.yaml', 'a: hush-2\n'), ...encrypted('web.env', 'FROM_FILE=hush-e\n') });
  await windlass('apply', '--yes');
  expect([inspect(`${STACK}-live-1`).Id, shell('live', 'cat /conf/app.yaml')]).toEqual([Id, 'a: hush-2']);
  await windlass('rollback', STACK, '--yes');
  expect(shell('web', 'echo $FROM_FILE $(cat /conf/app.yaml)')).toBe('hush-b a: hush-1');
});

it('restores from an archive that holds only ciphertext', async () => {
  const source = { name: 'main', url: fleet.bare, ref: 'main' };
  const deps = await openDependencies({ stateDir: fleet.state, source, overlay, settleMs: 100, settleSamples: 2 });
  const { signal } = new AbortController();
  const target = `${STACK}-copy`;
  fleet.owns(target);
  try {
    const ctx = createAppContext(deps);
    await deps.source.fetch();
    const { archive } = await backup(ctx, STACK, { signal });
    const result = await planRestore(ctx, { stack: STACK, archive, target }, signal);
    if (result.kind === 'wait') throw new Error(result.why);
    await restore(ctx, result.plan, { signal, backup: async () => archive, id: 'copy' });
  } finally {
    await deps.close();
  }
  expect(shell('copy-web', 'echo $FROM_FILE $(cat /token /conf/app.yaml)')).toBe('hush-b hush-c a: hush-1');
  for (const service of ['web', 'copy-web']) expect(shell(service, 'cat /host/key /host-token')).toBe('hush-f\nhush-g');
  const leaks = readdirSync(fleet.state, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes('hush-'))
    .map((entry) => relative(fleet.state, join(entry.parentPath, entry.name)))
    .filter((path) => !/^stacks\/[^/]+\/decrypted\//.test(path));
  expect(leaks).toEqual([]);
});
