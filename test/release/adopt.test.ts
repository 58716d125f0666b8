// The installed package takes over a checkout that was started with plain `docker compose up`.
import { execFile } from 'node:child_process';
import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { sealSops } from '../adapters/secrets/sops-encoder.ts';
import { containersOf, docker, Fleet, until } from '../e2e/fleet.ts';
import { type InstalledPackage, installPackage } from '../installed-package.ts';

const PROXY = `wlt-adopt-proxy-${process.pid}`;
const SHOP = `wlt-adopt-shop-${process.pid}`;
const PROXY_FOLDER = `infra/edge/${PROXY}`;
const SHOP_FOLDER = `apps/retail/${SHOP}`;
const PASSWORD = 'only-in-the-ignored-dotenv';
const TOKEN = 'only-in-the-sops-file';

const PROXY_COMPOSE = `services:
  proxy:
    image: windlass-test/busybox:1
    command: [sleep, "3600"]
    stop_signal: SIGKILL
    volumes: ["./acme.json:/acme.json"]
    networks: [proxy]
networks:
  proxy: { name: ${PROXY} }
`;

const SHOP_COMPOSE = `services:
  db:
    image: windlass-test/postgres:15
    environment: { POSTGRES_PASSWORD: $DB_PASSWORD, TZ: UTC }
    volumes: ["./data:/var/lib/postgresql/data"]
  web:
    image: windlass-test/web:1
    user: "0"
    env_file: secrets.env
    volumes: ["./config:/config", "../media:/media", "$PWD/uploads:/uploads", /anonymous]
    networks: [default, proxy]
networks:
  proxy: { name: ${PROXY}, external: true }
`;
const WEB_FILES = ['/config/db.sqlite', '/media/photo', '/uploads/invoice', '/anonymous/session'];

const run = promisify(execFile);
const fleet = new Fleet();
const checkout = fleet.clone;
const keyFile = join(fleet.dir, 'keys.txt');
let installed: InstalledPackage;

const shell = (service: string, script: string): string => docker('exec', `${service}-1`, 'sh', '-c', script);
const sql = (query: string): string => docker('exec', `${SHOP}-db-1`, 'psql', '-U', 'postgres', '-Atc', query);
const waitForDatabase = (): Promise<string> =>
  until(
    () => shell(`${SHOP}-db`, 'pg_isready -q -h 127.0.0.1; echo $?'),
    (status) => status === '0',
  );

/** Fails unless the command succeeds without printing a secret. */
async function windlass(...args: string[]): Promise<void> {
  const env = { ...installed.env, WINDLASS_STATE: fleet.state, SOPS_AGE_KEY_FILE: keyFile };
  const { stdout, stderr } = await run(installed.command, [...args, '--settle', '1s'], { cwd: checkout, env }).catch(
    (error: Error & { stdout: string }) => expect.fail(`${error.message}\n${error.stdout}`),
  );
  for (const secret of [PASSWORD, TOKEN]) expect(stdout + stderr).not.toContain(secret);
}

async function sealEnvFile(variables: Record<string, string>, recipient: string): Promise<string> {
  const { text } = await sealSops(variables, { recipients: [recipient], format: 'json' });
  const {
    sops: { age, ...metadata },
    ...values
  } = JSON.parse(text);
  return [
    ...Object.entries(values).map(([name, value]) => `${name}=${value}\n`),
    `sops_age__list_0__map_enc=${age[0].enc.replaceAll('\n', '\\n')}\n`,
    `sops_age__list_0__map_recipient=${recipient}\n`,
    ...Object.entries(metadata).map(([name, value]) => `sops_${name}=${value}\n`),
  ].join('');
}

async function startWithCompose(): Promise<void> {
  const key = await generateIdentity();
  writeFileSync(keyFile, key, { mode: 0o600 });
  fleet.owns(SHOP, PROXY);
  fleet.push({
    '.gitignore': '.env\ndata/\nmedia/\nuploads/\n*.sqlite\n',
    [`${PROXY_FOLDER}/compose.yaml`]: PROXY_COMPOSE,
    [`${PROXY_FOLDER}/acme.json`]: '',
    [`${SHOP_FOLDER}/compose.yaml`]: SHOP_COMPOSE,
    [`${SHOP_FOLDER}/.env`]: `DB_PASSWORD=${PASSWORD}\n`,
    [`${SHOP_FOLDER}/secrets.env`]: await sealEnvFile({ API_TOKEN: TOKEN }, await identityToRecipient(key)),
    [`${SHOP_FOLDER}/config/config.yml`]: 'version: 1',
  });
  chmodSync(join(checkout, PROXY_FOLDER, 'acme.json'), 0o600);
  // Compose cannot read SOPS, so its users decrypt the file while `up` runs.
  writeFileSync(join(checkout, SHOP_FOLDER, 'secrets.env'), `API_TOKEN=${TOKEN}\n`);
  for (const cwd of [join(checkout, PROXY_FOLDER), join(checkout, SHOP_FOLDER)])
    await run('docker', ['compose', 'up', '-d'], { cwd, env: { ...process.env, PWD: cwd } });
  fleet.git(checkout, 'checkout', `${SHOP_FOLDER}/secrets.env`);

  await waitForDatabase();
  sql('create table orders as select generate_series(1, 1000) as id');
  shell(`${PROXY}-proxy`, 'printf certificates > /acme.json');
  for (const file of WEB_FILES) shell(`${SHOP}-web`, `echo ${file} > ${file}`);
}

async function expectDataIntact(): Promise<void> {
  await waitForDatabase();
  expect(sql('select count(*), sum(id) from orders')).toBe('1000|500500');
  expect(shell(`${SHOP}-db`, 'echo $POSTGRES_PASSWORD')).toBe(PASSWORD);
  expect(shell(`${SHOP}-web`, 'echo $API_TOKEN')).toBe(TOKEN);
  expect(shell(`${SHOP}-web`, `cat ${WEB_FILES.join(' ')}`).split('\n')).toEqual(WEB_FILES);
  expect(shell(`${PROXY}-proxy`, 'cat /acme.json')).toBe('certificates');
  expect(statSync(join(checkout, PROXY_FOLDER, 'acme.json')).mode & 0o777).toBe(0o600);
}

beforeAll(async () => {
  installed = await installPackage();
  await startWithCompose();
});

afterAll(async () => {
  installed?.remove();
  // The containers wrote files that a user other than root cannot delete.
  const containers = Object.values(containersOf(SHOP));
  if (containers.length > 0) docker('rm', '-fv', ...containers);
  docker(
    'run',
    '--rm',
    '--network=none',
    '-v',
    `${checkout}:/checkout`,
    'windlass-test/busybox:1',
    'rm',
    '-rf',
    '/checkout/apps',
  );
  await fleet.dispose();
});

it('adopts a running checkout in four commands and follows a push', async () => {
  const database = (): string | undefined => containersOf(SHOP)[`${SHOP}-db-1`];
  const originalDatabase = database();

  await windlass('init');
  fleet.git(checkout, 'add', 'fleet.yaml');
  fleet.git(checkout, 'commit', '-m', 'Declare the stacks');
  await windlass('apply', '--source', '.', '--overlay', '.', '--yes');

  expect(readFileSync(join(checkout, SHOP_FOLDER, 'compose.yaml'), 'utf8')).toBe(SHOP_COMPOSE);
  expect(fleet.git(checkout, 'status', '--porcelain')).toBe(`M ${PROXY_FOLDER}/acme.json`);
  expect(database()).toBe(originalDatabase);
  await expectDataIntact();

  const laptop = join(fleet.dir, 'laptop');
  fleet.git(checkout, 'push', 'origin', 'main');
  fleet.git(fleet.dir, 'clone', fleet.bare, laptop);
  writeFileSync(
    join(laptop, SHOP_FOLDER, 'compose.yaml'),
    SHOP_COMPOSE.replace('web:1', 'web:2').replace('UTC', 'CET'),
  );
  writeFileSync(join(laptop, SHOP_FOLDER, 'config/config.yml'), 'version: 2');
  fleet.git(laptop, 'commit', '-am', 'Update the shop');
  fleet.git(laptop, 'push');
  // The state remembers the overlay.
  await windlass('apply', '--source', fleet.bare, '--yes');
  await windlass('plan', '--source', fleet.bare, '--detailed-exitcode');

  expect(database()).not.toBe(originalDatabase);
  expect(shell(`${SHOP}-web`, 'cat /config/config.yml')).toBe('version: 2');
  expect(shell(`${PROXY}-proxy`, 'wget -qO- http://web:8080').split(' ')[1]).toBe('2');
  await expectDataIntact();
});
