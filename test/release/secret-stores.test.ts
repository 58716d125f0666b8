// Deploys secrets from the real `pass` program to the real engine.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { findServerProgram, pathOf } from '../servers.ts';

const NAME = 'wlt-stores';
const fleet = new Fleet({ settle: '0s' });
const pass = pathOf(findServerProgram('pass'));
const store = join(fleet.dir, 'store');
const variables = { GNUPGHOME: join(fleet.dir, 'gnupg'), PASSWORD_STORE_DIR: store };
const env = { ...process.env, ...variables };
const insert = (path: string, value: string) =>
  execFileSync(pass, ['insert', '--multiline', '--force', path], { env, input: `${value}\n` });
const print = (script: string): string => docker('exec', `${NAME}-app-1`, 'sh', '-c', script);
const COMPOSE = `services:
  app:
    image: windlass-test/busybox:1
    command: [sh, -c, 'echo "$$URL $$SMTP $$TOKEN"; sleep 1d']
    network_mode: none
    stop_signal: SIGKILL
    env_file: app.env
    environment: { URL: "db://shop:\${DB_PASSWORD}@db", TOKEN: "\${TOKEN}" }
    secrets: [key]
secrets: { key: { environment: KEY } }
`;

afterAll(async () => {
  execFileSync('gpgconf', ['--kill', 'all'], { env });
  await fleet.dispose();
});

it('resolves, hides, caches and refreshes the references in vars and env files', async () => {
  mkdirSync(variables.GNUPGHOME, { mode: 0o700 });
  const generate = ['--batch', '--passphrase', '', '--quick-generate-key', 'ops@example.invalid', 'future-default'];
  execFileSync('gpg', generate, { env, stdio: 'ignore' });
  execFileSync(pass, ['init', 'ops@example.invalid'], { env });
  const secrets = { 'shop/db': 'pa$$ "word"-1', 'shop/mail server': 'mail-4711', token: 'token-0815', key: 'key-2342' };
  for (const [path, value] of Object.entries(secrets)) insert(path, value);
  const command = ['env', ...Object.entries(variables).map((pair) => pair.join('=')), pass, 'show', '{path}'];
  const config = { apiVersion: 'windlass/v1', kind: 'Controller', sources: [{ url: fleet.bare }] };
  writeFileSync(
    join(fleet.dir, 'windlass.yaml'),
    JSON.stringify({ ...config, secrets: { stores: { pass: { command } } } }),
  );
  const push = (files: Record<string, string>): string =>
    fleet.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/${NAME}/${path}`, text])));
  push({
    'compose.yaml': COMPOSE,
    'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nvars: { TOKEN: "pass://token" }\n',
    '.env': 'APP=shop\nexport DB_PASSWORD="pass://$APP/db" # from the store\nKEY=pass://key\n',
    'app.env': 'SMTP=pass://shop/mail server\nLEFT=op://vault/item/field\n',
  });
  fleet.removeLeftovers();

  const plan = await fleet.windlass('plan');
  expect(plan.out + plan.err).toContain('environment.LEFT contains an unresolved op:// reference');
  const apply = await fleet.windlass('apply', '--yes');
  expect(apply).toMatchObject({ code: 0 });
  expect((await fleet.query('events', NAME)).out).toContain('SecretNotRead');
  const expected = 'db://shop:pa$$ "word"-1@db mail-4711 token-0815 key-2342';
  expect(print('echo "$URL $SMTP $TOKEN" $(cat /run/secrets/key)')).toBe(expected);
  const outputs = [plan, apply, await fleet.windlass('logs', NAME), await fleet.windlass('render', NAME)];
  expect(outputs[2].out).toContain('db://shop:');
  const stored = readdirSync(fleet.state).filter((name) => name.startsWith('windlass.db'));
  const texts = [
    ...outputs.map(({ out, err }) => out + err),
    ...stored.map((name) => readFileSync(join(fleet.state, name), 'latin1')),
  ];
  for (const text of texts) expect(text).not.toMatch(/word"-1|mail-4711|token-0815|key-2342/);

  renameSync(store, `${store}.away`);
  docker('rm', '-f', `${NAME}-app-1`);
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  expect(print('echo "$URL $SMTP $TOKEN" $(cat /run/secrets/key)')).toBe(expected);
  push({ 'app.env': 'SMTP=pass://shop/mail server\n' });
  const offline = await fleet.windlass('plan');
  expect(offline.out + offline.err).toContain('using cached secrets');
  expect(await fleet.windlass('vault', 'refresh')).toMatchObject({ code: 1 });

  renameSync(`${store}.away`, store);
  insert('token', 'token-rotated');
  const refreshed = JSON.parse((await fleet.windlass('vault', 'refresh', '-o', 'json')).out);
  expect(refreshed.filter(({ result }) => result !== 'unchanged')).toEqual([
    { reference: 'pass://token', result: 'changed' },
  ]);
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  expect(print('echo $TOKEN')).toBe('token-rotated');

  push({ 'app.env': 'SMTP=pass://shop/missing\n' });
  const missing = await fleet.windlass('apply', '--yes');
  expect([missing.code === 0, missing.out + missing.err]).toEqual([
    false,
    expect.stringContaining('cannot read pass://shop/missing'),
  ]);
  expect(print('echo $SMTP')).toBe('mail-4711');
});
