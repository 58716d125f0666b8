// A deploy takes no value from a service and gives it no secret that anyone can guess. Harmless changes are not held.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of Compose
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createAgeEnvelope } from '../../../src/adapters/vault/age.ts';
import { openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { isOutgoingSecret, isSecretName } from '../../../src/core/render/secrets/secret-names.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const PASSWORD = 'first-Horse-41';
const SET = `PW=${PASSWORD}\nZONE=Europe/Berlin\n`;

let sim: SimEnvironment;
let controller: Controller | undefined;

const hostPath = (name = '.env'): string => join(sim.dir, 'host/shop', name);
const cli = (...args: string[]) => windlass(sim, args);

/** One state of the stack: its service, the `.env` on the host (null for none), and further keys of both files. */
interface Version {
  readonly web?: string;
  readonly env?: string | null;
  readonly top?: string;
  readonly stack?: string;
  readonly tracked?: string;
}

function declare({ web = '', env = null, top = '', stack = '', tracked }: Version): void {
  if (env === null) rmSync(hostPath(), { force: true });
  else writeFileSync(hostPath(), env);
  const service = web.replace('ABSOLUTE', hostPath());
  sim.source.push({
    'shop/compose.yaml': `services: { web: { image: "windlass-test/busybox:1", ${service} } }\n${top}`,
    'shop/stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, ${stack} }`,
    'shop/.env': tracked ?? null,
  });
}

async function deploy(version: Version): Promise<void> {
  declare(version);
  expect(await cli('apply', 'shop', '--yes', '--accept-loss')).toMatchObject({ code: 0 });
}

async function readHold() {
  const [evaluation] = await sim.evaluate();
  expect(evaluation?.kind).not.toBe('invalid');
  return evaluation?.kind === 'refused' ? evaluation.fault : null;
}

function useVault() {
  const redactor = { add: sim.deps.hide };
  const identity = openAgeIdentity({ directory: sim.dir, redactor });
  const vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
  onTestFinished(() => vault.close());
  sim.deps = { ...sim.deps, vault };
  sim.ctx = new OperationContext(sim.deps);
  return vault;
}

/** Leaves the record of the last deploy as the release 0.8.0 wrote it. */
function forgetTracedValues(): void {
  const applied = sim.deps.store.applied('shop')!;
  const { values: _values, ...desired } = applied.desired;
  sim.deps.store.putApplied({ ...applied, desired });
}

beforeEach(() => {
  sim = new SimEnvironment();
  mkdirSync(hostPath(''), { recursive: true });
  sim.useOverlay(join(sim.dir, 'host'));
  const identity = openAgeIdentity({ directory: sim.dir, redactor: { add: sim.deps.hide } });
  sim.deps = { ...sim.deps, envelope: createAgeEnvelope(identity) };
  sim.ctx = new OperationContext(sim.deps);
});

afterEach(async () => {
  if (controller) await sim.run(controller.stop());
  controller = undefined;
  sim.dispose();
});

const USES: readonly [string, Version][] = [
  ['environment', { web: 'environment: { A: "${PW}" }' }],
  ['a variable that is passed through', { web: 'environment: [PW]' }],
  ['a command', { web: 'command: "redis-server --requirepass ${PW}"' }],
  ['a label', { web: 'labels: ["rule=Host(${ZONE})"]' }],
  ['the name of a label', { web: 'labels: ["routers.${ZONE}.rule=a"]' }],
  ['the target of a mount', { web: 'tmpfs: ["/cache/${ZONE}"]' }],
  ['an inline config', { web: 'configs: [c]', top: 'configs: { c: { content: "zone ${ZONE}" } }' }],
  ['a Swarm service', { web: 'environment: { A: "x${PW}" }', stack: 'runtime: swarm' }],
];
const FALLBACKS: readonly [string, Version][] = [
  ['a default', { web: 'environment: { A: "${PW:-changeme}" }' }],
  ['an option that only a set variable adds', { web: 'command: "redis-server ${PW:+--protected}"' }],
  ['an env_file', { web: 'env_file: .env' }],
  ['an env_file with an absolute path', { web: 'env_file: ABSOLUTE' }],
];

describe.each([
  ['this release', () => {}],
  ['an earlier release', forgetTracedValues],
])('after a deploy by %s', (_release, prepare) => {
  it.each([...USES, ...FALLBACKS])('holds an emptied .env that takes the value of %s', async (_name, version) => {
    await deploy({ ...version, env: SET });
    prepare();
    expect(await readHold()).toBeNull();
    writeFileSync(hostPath(), '# nothing\n');
    expect(await readHold()).toMatchObject({ code: 'VALUE_LOST', data: { flags: ['accept-loss'], editable: [] } });
  });

  it.each<[string, Version, Version]>([
    [
      'a blank secret',
      { web: 'environment: { DB_PASSWORD: "${PW}" }' },
      { web: 'environment: { DB_PASSWORD: "${PW}", B: b }' },
    ],
    ['a reference', { web: 'environment: { TOKEN: "@secret!" }' }, { web: 'environment: { TOKEN: "@secret!", B: b }' }],
  ])('does not hold an unrelated update of a stack that runs with %s', async (_name, before, after) => {
    await deploy(before);
    prepare();
    declare(after);
    expect(await readHold()).toBeNull();
  });
});

it.each(FALLBACKS)('holds a .env that has lost only the line of a secret, for %s', async (_name, version) => {
  await deploy({ ...version, env: SET });
  writeFileSync(hostPath(), 'ZONE=Europe/Berlin\n');
  expect(await readHold()).toMatchObject({ code: 'VALUE_LOST', data: { stakes: [expect.any(String)] } });
  writeFileSync(hostPath(), 'ZONE=Europe/Berlin\nPW=\n');
  expect(await readHold()).toBeNull();
});

it('goes on holding the lost line of a secret after a commit that does not explain it', async () => {
  await deploy({ web: 'env_file: .env', env: SET });
  declare({ web: 'env_file: .env, labels: { release: two }', env: 'ZONE=Europe/Berlin\n' });
  expect(await readHold()).toMatchObject({ code: 'VALUE_LOST' });
});

it.each(USES)(
  'holds a misspelt variable that takes the value of %s, whatever `onDataLeft` says',
  async (_name, version) => {
    await deploy({ ...version, env: SET, stack: `onDataLeft: allow, ${version.stack ?? ''}` });
    writeFileSync(hostPath(), 'PWW=other\nZONEE=UTC\n');
    expect(await readHold()).toMatchObject({ code: 'VALUE_LOST' });
    expect(await cli('apply', 'shop', '--yes', '--accept-loss')).toMatchObject({ code: 0 });
    expect(await readHold()).toBeNull();
  },
);

it.each<[string, Version, Version]>([
  [
    'drops a variable from `vars`',
    { web: 'environment: { A: "a-${B}" }', stack: 'vars: { B: b }' },
    { web: 'environment: { A: "c-${B}" }' },
  ],
  [
    'renames a variable only where it is used',
    { web: 'command: "run ${PW}"', env: SET },
    { web: 'command: "run ${NEW}"', env: SET },
  ],
  ['replaces a value with an unset variable', { web: 'environment: { A: a }' }, { web: 'environment: { A: "${A}" }' }],
  [
    'replaces a part of a value with an unset variable',
    { web: 'labels: { a: "Host(a)" }' },
    { web: 'labels: { a: "Host(${A})" }' },
  ],
])('holds a commit that %s', async (_name, before, after) => {
  await deploy(before);
  declare(after);
  expect(await readHold()).toMatchObject({ code: 'VALUE_LOST' });
});

it.each<[string, Version, Version]>([
  [
    'a variable is empty already',
    { web: 'environment: { DB_PASSWORD: "${PW}" }', env: 'PW=\nA=1' },
    { web: 'environment: { DB_PASSWORD: "${PW}", B: b }', env: 'A=1' },
  ],
  [
    'a variable is written as NAME=',
    { web: 'environment: { DB_PASSWORD: "${PW}" }', env: SET },
    { web: 'environment: { DB_PASSWORD: "${PW}" }', env: 'PW=' },
  ],
  [
    'a variable is written as ${NAME:-}',
    { web: 'environment: { DB_PASSWORD: "${PW:-}" }', env: SET },
    { web: 'environment: { DB_PASSWORD: "${PW:-}" }', env: '' },
  ],
  [
    'one variable returns to its default',
    { web: 'environment: { TZ: "${ZONE:-UTC}" }', env: SET },
    { web: 'environment: { TZ: "${ZONE:-UTC}" }', env: 'PW=a' },
  ],
  [
    'an emptied file only had the default',
    { web: 'environment: { TZ: "${ZONE:-UTC}" }', env: 'ZONE=UTC' },
    { web: 'environment: { TZ: "${ZONE:-UTC}", B: b }', env: '' },
  ],
  ['a setting leaves an env_file', { web: 'env_file: .env', env: SET }, { web: 'env_file: .env', env: 'PW=a' }],
  [
    'a secret of an env_file gets another name',
    { web: 'env_file: .env', env: SET },
    { web: 'env_file: .env', env: 'PW_FILE=/run/pw\nZONE=UTC' },
  ],
  [
    'the key of a hosted service leaves an env_file',
    { web: 'env_file: .env', env: `${SET}OPENAI_API_KEY=long-enough` },
    { web: 'env_file: .env', env: SET },
  ],
  [
    'a secret leaves an env_file together with a commit',
    { web: 'env_file: .env', env: SET },
    { web: 'env_file: .env, command: public', env: 'ZONE=UTC' },
  ],
  [
    'a commit takes an env_file with a secret from the service',
    { web: 'env_file: .env', env: SET },
    { web: 'environment: { ZONE: UTC }', env: SET },
  ],
  [
    'a commit drops a variable beside an env_file that was always empty',
    { web: 'env_file: .env, environment: { A: a }', env: '' },
    { web: 'env_file: .env', env: '' },
  ],
  [
    'a commit removes the use of a variable',
    { web: 'command: "run ${PW} ${EXTRA}"', env: SET },
    { web: 'command: "run ${EXTRA}"', env: 'A=1' },
  ],
  [
    'a commit removes the service',
    { web: 'environment: [PW] }, other: { image: "windlass-test/busybox:1"', env: SET },
    { web: 'profiles: [off], environment: [PW] }, other: { image: "windlass-test/busybox:1"', env: '' },
  ],
  [
    'a commit adds optional variables',
    { web: 'command: "run ${PW}"', env: SET },
    { web: 'command: "run ${PW} --level=${LEVEL}", environment: { A: "${A}" }', env: SET },
  ],
  [
    'a command with a blank secret gets another option',
    { web: 'command: "run --password=${PW}"' },
    { web: 'command: "run --fast --password=${PW}"' },
  ],
])('does not hold a change in which %s', async (_name, before, after) => {
  await deploy(before);
  declare(after);
  expect(await readHold()).toBeNull();
});

const NAMED_SECRET = 'TOKEN=x7horse42battery';
const NAMED: readonly Version[] = [
  { web: 'container_name: "web-${TOKEN}"' },
  { web: 'volumes: ["/www/${TOKEN}"]' },
  { web: 'volumes: ["./${TOKEN}:/www"]' },
  { web: 'volumes: [d:/d]', top: 'volumes: { d: { name: "d-${TOKEN}" } }' },
  { web: 'volumes: [d:/d]', top: 'volumes: { d: { driver_opts: { type: nfs, device: ":/${TOKEN}" } } }' },
  { web: 'networks: [back]', top: 'networks: { back: { name: "n-${TOKEN}" } }' },
];

/** Returns all rows of windlass.db. */
function dumpStore(): string {
  using database = new DatabaseSync(join(sim.dir, 'windlass.db'), { readOnly: true });
  const tables = database.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'").all();
  return JSON.stringify(tables.map(({ name }) => database.prepare(`SELECT * FROM ${name}`).all()));
}

describe('a first install', () => {
  it.each<[string, Version]>([
    ['SECRET_INCOMPLETE', { web: 'environment: { ADMIN_PASSWORD: "${UNSET}" }' }],
    ['SECRET_INCOMPLETE', { web: 'environment: { ADMIN_PASSWORD: "x7$Horse42battery" }' }],
    ['SECRET_INCOMPLETE', { web: 'environment: { A: "${DB_PASSWORD}" }', env: 'DB_PASSWORD=x7$Horse42battery' }],
    ['SECRET_INCOMPLETE', { web: 'environment: { SHOP_API_KEY: "${UNSET}" }' }],
    ['SECRET_INCOMPLETE', { web: 'environment: { SMTP_PASSWORD: "${A}" }', env: 'A=$Horse42battery' }],
    ['SECRET_INCOMPLETE', { web: 'environment: [JWT_SECRET]', tracked: 'JWT_SECRET=$Horse42battery' }],
    ['SECRET_INCOMPLETE', { web: 'env_file: .env', env: 'DATABASE_URL="postgres://app:x7$Horse42battery@db/app"' }],
    ['SECRET_INCOMPLETE', { web: 'command: [redis-server, --requirepass, "${UNSET}"]', stack: 'runtime: swarm' }],
    ['SECRET_INCOMPLETE', { web: 'labels: ["traefik.http.middlewares.a.basicauth.users=me:$apr1$Horse42battery"]' }],
    ['SECRET_INCOMPLETE', { web: 'configs: [c]', top: 'configs: { c: { content: "password: ${UNSET}" } }' }],
    ['SECRET_NOT_OPENED', { web: 'environment: { ADMIN_PASSWORD: "@secret(32,alnum)!" }' }],
    ['SECRET_NOT_OPENED', { web: 'environment: { A: "${A}" }', env: 'A=ref+vault://admin' }],
    ['SECRET_NOT_OPENED', { web: 'env_file: .env', tracked: 'DB_PASSWORD=op://Production/shop/password' }],
    ['SECRET_IN_NAME', { web: 'volumes: ["./site:/www/${SHARE_TOKEN}"]', env: 'SHARE_TOKEN=x7Horse42battery' }],
    [
      'SECRET_IN_NAME',
      {
        web: 'volumes: [d:/d]',
        top: 'volumes: { d: { name: "d-${APP_SECRET}" } }',
        env: 'APP_SECRET=x7Horse42battery',
      },
    ],
    [
      'SECRET_IN_NAME',
      { web: 'volumes: ["/www/${APP_SECRET}"]', env: 'APP_SECRET=Zq8vK2mX/w9Lp4Tr7Horse3jU8nBv5Cx1Q=' },
    ],
    ['SECRET_IN_NAME', { web: 'container_name: "web-${SECRET_KEY}"', env: 'SECRET_KEY=x7.Horse42battery' }],
    [
      'SECRET_IN_NAME',
      {
        web: 'volumes: ["${DIR}:/d"], environment: [DB_PASSWORD]',
        env: 'DB_PASSWORD=x7Horse42\nDIR=./d-${DB_PASSWORD}',
      },
    ],
    [
      'SECRET_IN_NAME',
      {
        web: 'volumes: [d:/d]',
        top: 'volumes: { d: { driver_opts: { type: nfs, device: ":/${PASSWORD}" } } }',
        env: 'PASSWORD=Horsebattery',
      },
    ],
    [
      'SECRET_NOT_OPENED',
      { web: 'command: "run ${A}"', stack: 'vars: { A: "db://app:ref+env://WINDLASS_SECRET_A@db" }' },
    ],
  ])('is held with %s for %j, and no part of the password is shown or stored', async (code, version) => {
    declare(version);
    const fault = await readHold();
    expect(fault).toMatchObject({ code });
    const validated = await cli('validate');
    expect(validated).toMatchObject({ code: 0 });
    expect(validated.out + validated.err).toContain(code);
    const { values, unset } = sim.deps.store.resolved('shop') ?? {};
    expect(JSON.stringify([fault?.message, fault?.data, values, unset, validated])).not.toContain('Horse');
  });

  it.each<Version>(NAMED)('stores nothing of the secret in %j until it is deployed', async (version) => {
    await deploy({ env: NAMED_SECRET });
    declare({ ...version, env: NAMED_SECRET });
    expect(await cli('apply', 'shop', '--yes')).not.toMatchObject({ code: 0 });
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
    expect(dumpStore()).toContain('SECRET_IN_NAME');
    expect(dumpStore().match(/.{0,200}horse.{0,50}/g)).toBeNull();
    await deploy({ ...version, env: NAMED_SECRET });
    expect(await readHold()).toBeNull();
    expect(sim.deps.store.resolved('shop')?.digest).toBe(sim.deps.store.applied('shop')?.desired.digest);
  });

  it('holds in every process a secret that an edit on the host puts into a name', async () => {
    await deploy({ web: 'container_name: "web-${NAME}", environment: [TOKEN]', env: `${NAMED_SECRET}\nNAME=one` });
    writeFileSync(hostPath(), `${NAMED_SECRET}\nNAME=\${TOKEN}`);
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
    sim.ctx = new OperationContext(sim.deps);
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
  });

  it.each<Version>(NAMED)(
    'gives a volume and a network to %j, which an earlier release has deployed',
    async (version) => {
      await deploy({ ...version, env: NAMED_SECRET });
      forgetTracedValues();
      const add = (text = '', key: string, open: string, entry: string, close: string) =>
        text.includes(`${key}: ${open}`)
          ? text.replace(`${key}: ${open}`, `$&${entry}, `)
          : `${key}: ${open}${entry}${close}${open === '[' ? ', ' : '\n'}${text}`;
      const web = add(add(version.web, 'volumes', '[', '"more:/more"', ']'), 'networks', '[', 'more', ']');
      const top = add(add(version.top, 'volumes', '{', 'more: {}', '}'), 'networks', '{', 'more: {}', '}');
      declare({ web, top, env: NAMED_SECRET });
      expect(await readHold()).toBeNull();
    },
  );

  it.each<Version>(NAMED)('holds %j for a stack that an earlier release has deployed without it', async (version) => {
    await deploy({ env: NAMED_SECRET });
    forgetTracedValues();
    declare({ ...version, env: NAMED_SECRET });
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
  });

  it.each<Version>([
    { web: 'environment: { TZ: "${TZ}", KEYCLOAK_URL: "${KEYCLOAK_URL}", DB_PASSWORD_FILE: "${FILE}" }' },
    { web: 'environment: [SMTP_PASSWORD]' },
    { web: 'environment: { OPENAI_API_KEY: "${OPENAI_API_KEY}", OIDC_CLIENT_SECRET: "${A}", SMTP_PASSWORD: "${B}" }' },
    { web: 'environment: { SMTP_PASSWORD: "${A:-}", DB_PASSWORD: "${B}" }', env: 'B=' },
    { web: 'environment: { DB_PASSWORD: "x7$$Horse", TOKEN: "${A}" }', env: "A='x7$Horse'" },
    { web: 'environment: { DATABASE_URL: "postgres://app:long-enough@${HOST}:${PORT}/app" }' },
    { web: 'healthcheck: { test: "redis-cli -a $REDIS_PASSWORD ping" }' },
    { web: 'volumes: ["./certs/${DOMAIN}:/certs"]', env: 'DOMAIN=shop-example' },
    {
      web: 'volumes: ["./keys/${SSH_KEY}:/a", "./${CLIENT_SECRET}:/b"]',
      env: 'SSH_KEY=id_ed25519\nCLIENT_SECRET=client.json',
    },
    { web: 'volumes: ["./data:/var/lib/postgresql"], environment: [DB_PASSWORD]', env: 'DB_PASSWORD=postgresql' },
    { web: 'volumes: ["./${DB_SECRET}:/a", "./${TOKEN}:/b"]', env: 'DB_SECRET=db_password\nTOKEN=ethereum' },
    { web: 'volumes: ["${DIR}:/data"], environment: [DB_PASSWORD]', env: 'DB_PASSWORD=postgresql\nDIR=./postgresql' },
    {
      web: 'volumes: ["./${TLS_KEY}:/a", "./${APP_KEY}:/b"]',
      env: 'TLS_KEY=srv/S3keys/PrivateKeyFile\nAPP_KEY=PKI/CA/Server1/TLSKey',
    },
    { web: 'container_name: "web${API_TOKEN:+-api}"', env: 'API_TOKEN=x7Horse42battery' },
    { web: 'env_file: .env, environment: { DB_PASSWORD: complete }', env: 'DB_PASSWORD=x7$Horse' },
  ])('is not held for %j', async (version) => {
    declare(version);
    expect(await readHold()).toBeNull();
  });

  it('is held for a generated secret in the name of a container', async () => {
    useVault();
    declare({ web: 'container_name: "web-${DB_PASSWORD}"', stack: 'vars: { DB_PASSWORD: "@secret!" }' });
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME', message: expect.stringContaining('DB_PASSWORD') });
  });

  it('shows the line that generates a secret, and fails a pull request that writes the marker elsewhere', async () => {
    declare({ web: 'environment: { ADMIN_PASSWORD: "@secret!" }' });
    const { data } = (await readHold())!;
    expect(sim.deps.redact(String(data['cure']))).toContain('ADMIN_PASSWORD: "@secret!"');
    expect(data['editable']).toHaveLength(1);
  });

  it.each([
    ['this release', () => {}],
    ['an earlier release', forgetTracedValues],
  ])('holds a secret in a mount path only once, and not if %s has deployed it', async (_name, age) => {
    const env = 'SHARE_TOKEN=x7Horse42battery';
    await deploy({ web: 'volumes: ["/www/files"]', env });
    age();
    const web = 'volumes: ["/www/files", "/www/${SHARE_TOKEN}"]';
    declare({ web, env });
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
    await deploy({ web, env });
    age();
    declare({ web: `${web}, user: "1"`, env });
    expect(await readHold()).toBeNull();
  });

  it.each([
    ['this release', () => {}],
    ['an earlier release', forgetTracedValues],
  ])('holds a secret in the new name of a network that %s has deployed', async (_name, age) => {
    const version = { web: 'networks: [back]', env: 'DB_PASSWORD=x7Horse42battery' };
    await deploy({ ...version, top: 'networks: { back: {} }' });
    age();
    declare({ ...version, top: 'networks: { back: { name: "n-${DB_PASSWORD}" } }' });
    expect(await readHold()).toMatchObject({ code: 'SECRET_IN_NAME' });
  });

  it.each([
    ['this release', () => {}],
    ['an earlier release', forgetTracedValues],
  ])('lets a stack that %s has deployed drop one of two named secrets, or share the other', async (_name, age) => {
    const env = `${NAMED_SECRET}\nAPP_SECRET=y8staple53correct`;
    await deploy({ web: 'volumes: ["/a/${TOKEN}", "/b/${APP_SECRET}"]', env });
    age();
    declare({ web: 'volumes: ["/a/${TOKEN}"]', env });
    expect(await readHold()).toBeNull();
    const service = '{ image: "windlass-test/busybox:1", volumes: ["/a/${TOKEN}", "/b/${APP_SECRET}"] }';
    sim.source.push({ 'shop/compose.yaml': `services: { web: ${service}, sidecar: ${service} }` });
    expect(await readHold()).toBeNull();
  });

  it('is not held for a secret that the running container has blank already', async () => {
    await deploy({ web: 'environment: { DB_PASSWORD: "${PW}" }' });
    sim.deps.store.deleteApplied('shop');
    declare({ web: 'environment: { DB_PASSWORD: "${PW}", B: b }' });
    expect(await readHold()).toBeNull();
    declare({ web: 'environment: { DB_PASSWORD: "${PW}", JWT_SECRET: "${JWT}" }' });
    expect(await readHold()).toMatchObject({ code: 'SECRET_INCOMPLETE' });
  });
});

it.each([
  ...['PGPASSWORD', 'DB_PASS', 'MYSQL_PWD', 'SECRET_KEY_BASE', 'APP_KEY', 'ADMIN_TOKEN', 'PASSWORD_HASH'].map(
    (name) => [name, true] as const,
  ),
  ...[
    'PWD',
    'BYPASS',
    'PROXY_PASS',
    'ALLOW_EMPTY_PASSWORD',
    'PASSWORD_FILE',
    'TOKEN_TTL',
    'AUTH_ENABLED',
    'WG_PUBLIC_KEY',
    'RECAPTCHA_SITE_KEY',
  ].map((name) => [name, false] as const),
])('takes %s for a secret: %s', (name, isSecret) => {
  expect(isSecretName(name)).toBe(isSecret);
});

it.each([
  ...['GROQ_API_KEY', 'MAPBOX_TOKEN', 'AWS_SECRET_ACCESS_KEY', 'GF_AUTH_GOOGLE_CLIENT_SECRET', 'MAIL_PASSWORD'].map(
    (name) => [name, true] as const,
  ),
  ...['API_KEY', 'ADMIN_API_KEY', 'MEILI_API_KEY', 'STRIPE_WEBHOOK_KEY', 'METRICS_TOKEN', 'GITLAB_ROOT_TOKEN'].map(
    (name) => [name, false] as const,
  ),
])('takes %s for a secret that is presented to another program: %s', (name, isOutgoing) => {
  expect(isOutgoingSecret(name, ['search', 'meilisearch', 'gitlab-ce'])).toBe(isOutgoing);
});

describe('while the change is held', () => {
  const findWeb = () =>
    sim.world
      .containersOf('shop')
      .find(({ spec, state }) => spec.labels['com.docker.compose.service'] === 'web' && state === 'running');
  const readSettings = () => JSON.stringify(findWeb()?.spec.settings ?? null);
  async function until(condition: () => boolean): Promise<void> {
    for (let tries = 0; tries < 400 && !condition(); tries++) await sim.run(sim.clock.sleep(500));
    expect(condition()).toBe(true);
  }
  const isUnready = () =>
    sim.deps.store.conditions('shop').some(({ type, status }) => type === 'Ready' && status === 'False');

  it.each<[string, string, string | null]>([
    ['emptied', 'environment: { A: "${PW}" }', ''],
    ['emptied, and a variable is required', 'environment: { A: "${PW:?}" }', ''],
    ['emptied, and has an absolute path', 'env_file: ABSOLUTE', ''],
    ['deleted', 'environment: { A: "${PW}" }', null],
  ])('a container comes back with the deployed values if the .env is %s', async (_name, web, env) => {
    await deploy({ web, env: SET });
    if (env === null) rmSync(hostPath());
    else writeFileSync(hostPath(), env);
    controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 3_600_000, log: () => {} });
    await sim.run(controller.start());
    await until(isUnready);
    for (const harm of ['stop', 'remove'] as const) {
      sim.world[harm](findWeb()!.id);
      await until(() => findWeb() !== undefined);
      expect(readSettings()).toContain(PASSWORD);
    }
    expect(isUnready()).toBe(true);

    writeFileSync(hostPath(), 'PW=second-Horse-42');
    await until(() => readSettings().includes('second-Horse-42') && !isUnready());
  });

  it.each(['web', 'tool'])('a job of the service %s gets the deployed values', async (service) => {
    const tool = 'tool: { image: "windlass-test/busybox:1", profiles: [tools], environment: { DB_PASSWORD: "${PW}" }';
    sim.source.push({
      'shop/work.job.yaml': `{ apiVersion: windlass/v1, kind: Job, service: ${service}, script: "true" }`,
    });
    await deploy({ web: `environment: { A: "\${PW}" } }, ${tool}`, env: SET });
    writeFileSync(hostPath(), '');
    const start = vi.spyOn(sim.deps.jobs, 'start');
    expect(await cli('job', 'run', 'shop', 'work')).toMatchObject({ code: 0 });
    expect(start.mock.calls[0]?.[0].model.text).toContain(PASSWORD);
  });

  it('a rollback is not held, and gets the deployed values', async () => {
    await deploy({ web: 'environment: { A: "${PW}" }', env: SET });
    await deploy({ web: 'environment: { A: "${PW}", B: b }', env: SET });
    writeFileSync(hostPath(), '');
    expect(await cli('rollback', 'shop', '--yes')).toMatchObject({ code: 0 });
    expect(sim.deps.store.applied('shop')?.desired.services[0]?.fields).not.toHaveProperty(['environment.B']);
    expect(readSettings()).toContain(PASSWORD);
  });

  it('a rollback to a version whose variable is gone for good is not held', async () => {
    await deploy({ web: 'environment: { A: "${ZONE}" }', env: SET });
    await deploy({ web: 'environment: { A: "${TZ}" }', env: 'TZ=UTC' });
    expect(await cli('rollback', 'shop', '--yes')).toMatchObject({ code: 0 });
  });
});

describe('a restart that recreates', () => {
  const recreate = () => cli('stack', 'restart', 'shop', 'web', '--recreate');

  it.each([
    ['changed', 'PW=other-Horse-42\nZONE=UTC\n'],
    ['deleted', null],
  ])('gives the deployed values although the env file was %s', async (_name, env) => {
    await deploy({ web: 'environment: { DB_PASSWORD: "${PW}", TZ: "${ZONE}" }', env: SET });
    const { id, spec } = sim.world.container('shop-web-1');
    expect(JSON.stringify(spec.settings)).toContain('Europe/Berlin');
    if (env === null) rmSync(hostPath());
    else writeFileSync(hostPath(), env);
    expect(await recreate()).toMatchObject({ code: 0 });
    expect(sim.world.container('shop-web-1').id).not.toBe(id);
    expect(sim.world.container('shop-web-1').spec.settings).toEqual(spec.settings);
  });

  it('gives the deployed secret although it was rotated, and leaves the new one to the next deploy', async () => {
    const vault = useVault();
    await vault.put('db', 'fleet', PASSWORD);
    await deploy({ web: 'environment: { DB_PASSWORD: "${PW}" }', stack: 'vars: { PW: "ref+vault://db" }' });
    const { id, spec } = sim.world.container('shop-web-1');
    await vault.put('db', 'fleet', 'other-Horse-42');
    expect(await recreate()).toMatchObject({ code: 0 });
    expect(sim.world.container('shop-web-1').id).not.toBe(id);
    expect(sim.world.container('shop-web-1').spec.settings).toEqual(spec.settings);
    expect(await cli('apply', 'shop', '--yes')).toMatchObject({ code: 0 });
    expect(sim.world.container('shop-web-1').spec.settings).not.toEqual(spec.settings);
  });

  it('is refused if the deployed values are not known any more', async () => {
    await deploy({ web: 'environment: { TZ: "${ZONE}" }', env: SET });
    const { id } = sim.world.container('shop-web-1');
    sim.deps.state.stack.runningInputs.delete('shop');
    writeFileSync(hostPath(), 'ZONE=UTC\n');
    expect((await recreate()).err).toContain('PLAN_STALE');
    expect(sim.world.container('shop-web-1').id).toBe(id);
  });
});
