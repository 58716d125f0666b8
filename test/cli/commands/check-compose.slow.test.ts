// Tests what `windlass check` finds with the real Compose, without an engine, an overlay or a key.
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Diagnostic } from '../../../src/core/spec/diagnostic.ts';
import { PROGRAM } from '../../program.ts';
import { SigningFixture } from '../signing-fixture.ts';

const people = new SigningFixture();
afterAll(() => people.close());

const compose = (fields: string, rest = ''): string =>
  `services:\n  app:\n    image: nginx\n${fields.replace(/^/gm, '    ')}\n${rest}\n`;
const stack = (fields: string): string => `apiVersion: windlass/v1\nkind: Stack\n${fields}\n`;

/** Each of these is valid on a controller that has the files and variables. */
const NEEDS_HOST: Record<string, Record<string, string>> = {
  'env-file': { 'compose.yaml': compose('env_file: [app.env, /etc/shop/app.env]') },
  'env-files': {
    'compose.yaml': compose('user: $WHO'),
    'stack.yaml': stack('envFiles: [prod.env, /etc/shop/prod.env]'),
  },
  variables: {
    'compose.yaml': compose(`environment: { A: "\${A:?}" }\nports: ["$ONE:80", "$TWO:81"]\nvolumes: ["$DATA:/data"]`),
  },
  shaped: { 'compose.yaml': compose('ports: ["$BIND_IP:$ONE:80"]\nstop_grace_period: $STOP_TIMEOUT') },
  secret: { 'compose.yaml': compose('secrets: [key]', 'secrets: { key: { file: ./key.txt } }') },
  outside: { 'compose.yaml': compose('volumes: ["../../../shared:/shared"]') },
  swarm: { 'compose.yaml': compose('volumes: ["./app.conf:/app.conf:ro"]'), 'stack.yaml': stack('runtime: swarm') },
};
/** No stand-in fits these, so Compose stops early. */
const NOT_CHECKABLE: Record<string, Record<string, string>> = {
  typed: { 'compose.yaml': compose('read_only: $LOCKED') },
  address: { 'compose.yaml': compose('ports: ["$ADDRESS:8080:80"]') },
  profile: { 'compose.yaml': compose('profiles: [production]') },
};
const MISTAKES = { key: 'restrat: always', dependency: 'depends_on: [databse]' };

function commitStacks(stacks: Record<string, Record<string, string>>): void {
  for (const [name, files] of Object.entries(stacks))
    for (const [file, text] of Object.entries(files)) {
      const path = people.pathInClone(`stacks/${name}/${file}`);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
  people.git('add', '-A');
  people.git('commit', '-q', '-m', 'Change');
}

function check(env: Record<string, string> = {}) {
  const { status, stdout } = spawnSync(process.execPath, [PROGRAM, 'check', '-o', 'json'], {
    cwd: people.fleet,
    env: { ...people.env, DOCKER_HOST: `unix://${people.file('no-engine.sock')}`, ...env },
    encoding: 'utf8',
  });
  const diagnostics: Diagnostic[] = JSON.parse(stdout).diagnostics;
  return { status, diagnostics, errors: diagnostics.filter(({ severity }) => severity === 'error') };
}

beforeAll(() => commitStacks({ ...NEEDS_HOST, ...NOT_CHECKABLE }));

it('only warns about what the controller alone has', () => {
  const { status, errors, diagnostics } = check();
  expect([errors, status]).toEqual([[], 0]);
  expect(new Set(diagnostics.map(({ stack }) => stack))).toEqual(
    new Set(Object.keys({ ...NEEDS_HOST, ...NOT_CHECKABLE })),
  );
}, 120_000);

it('finds mistakes behind the missing files and variables', () => {
  const broken = Object.entries(NEEDS_HOST).flatMap(([name, files]) =>
    Object.entries(MISTAKES)
      .filter(([kind]) => name !== 'swarm' || kind === 'key')
      .map(([kind, line]) => {
        const text = files['compose.yaml']!.replace('image: nginx', `$&\n    ${line}`);
        return [`${name}-${kind}`, { ...files, 'compose.yaml': text }] as const;
      }),
  );
  commitStacks(Object.fromEntries(broken));
  const { status, errors } = check();
  expect(errors.map(({ stack, code, place }) => [stack, code, place?.line]).sort()).toEqual(
    broken.map(([name]) => [name, 'COMPOSE_INVALID', 4]).sort(),
  );
  expect(status).toBe(3);
}, 120_000);

it('says that it has not checked the Compose files without a usable Compose', () => {
  mkdirSync(people.file('docker/cli-plugins'), { recursive: true });
  writeFileSync(people.file('docker/cli-plugins/docker-compose'), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
  const { status, diagnostics } = check({ DOCKER_CONFIG: people.file('docker') });
  expect(diagnostics.filter(({ code }) => code === 'COMPOSE_MISSING')).toMatchObject([{ severity: 'warning' }]);
  expect(status).toBe(0);
}, 120_000);
