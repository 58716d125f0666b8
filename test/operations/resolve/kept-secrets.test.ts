// A secret stays redacted while a container that got it exists, and for ten rotations, whatever has happened to its source.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createSopsSecretProvider } from '../../../src/adapters/secrets/sops.ts';
import { sopsFiles } from '../../../src/adapters/secrets/sops-decrypt.ts';
import { createSecretStores } from '../../../src/adapters/secrets/store.ts';
import { createAgeEnvelope } from '../../../src/adapters/vault/age.ts';
import { openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { App } from '../../../src/app/app.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { hideKeptSecrets } from '../../../src/operations/resolve/kept-secrets.ts';
import { inheritPastSecrets } from '../../../src/operations/resolve/past-secrets.ts';
import { sealSops } from '../../adapters/secrets/sops-encoder.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const [FIRST, SECOND, THIRD] = ['first-8d7f6a5b4c3d', 'second-1a2b3c4d5e6f', 'third-9e8d7c6b5a4f'];
const sopsKey = await generateX25519Identity();
const recipients = [await identityToRecipient(sopsKey)];

let sim: SimEnvironment;
let outside: string;
let host: string;
let vault: ReturnType<typeof openVault> | undefined;

/** Starts a new process, which knows no secret. */
function restart(): void {
  vault?.close();
  sim.useOverlay(host);
  sim.hidden.length = 0;
  const redactor = { add: sim.deps.hide };
  const identity = openAgeIdentity({ directory: sim.dir, redactor });
  const envelope = createAgeEnvelope(identity);
  const keys = { env: {}, identity: () => sopsKey, redactor };
  const stores = { pass: { command: ['cat', join(host, 'store')] } };
  vault = openVault({ directory: sim.dir, identity, clock: sim.clock, redactor });
  sim.deps = {
    ...sim.deps,
    envelope,
    vault,
    providers: {
      sops: createSopsSecretProvider({ ...keys, blob: (oid, maxBytes) => sim.source.blob(oid, maxBytes) }),
      sopsFiles: sopsFiles(keys),
      store: createSecretStores({
        stores,
        env: process.env,
        envelope,
        cache: sim.deps.state.controller.storeSecrets,
        redactor,
      }),
    },
    settings: { ...sim.deps.settings, secretSchemes: ['pass'] },
  };
  sim.ctx = new OperationContext(sim.deps);
}

const push = (path: string, text: string) => sim.source.push({ [`stacks/shop/${path}`]: text });
const writeHost = (path: string, text: string) => writeFileSync(join(host, path), text);
const encrypt = async (value: string) => (await sealSops({ password: value }, { recipients, format: 'json' })).text;
const apply = async () => expect((await sim.apply())?.failures).toEqual(new Map());

function declare(service: string, stack = '', rest = ''): void {
  const command = 'command: [sh, -c, "echo $PASSWORD; sleep infinity"]';
  push('compose.yaml', `services: { web: { image: "windlass-test/busybox:1", ${service || command} } }\n${rest}`);
  push('stack.yaml', `{ apiVersion: windlass/v1, kind: Stack, ${stack} }`);
}

async function readLogs(): Promise<readonly string[]> {
  restart();
  const lines: string[] = [];
  const input = { stack: 'shop', tail: 10, follow: false, requiresRedaction: true };
  await sim.run(new App(sim.deps).stacks.logs(input, { ...QUIET_CALL, onItem: ({ line }) => void lines.push(line) }));
  return lines;
}

const VAULT = 'vars: { PASSWORD: "ref+vault://password" }';
const setInVault = (value: string) => sim.deps.vault!.put('password', 'fleet', value);

beforeEach(() => {
  sim = new SimEnvironment();
  outside = mkdtempSync(join(memoryFolder(), 'wlt-host-'));
  host = join(outside, 'checkout');
  mkdirSync(join(host, 'stacks/shop'), { recursive: true });
  vault = undefined;
  restart();
});
afterEach(() => {
  vault?.close();
  sim.dispose();
  rmSync(outside, { recursive: true });
});

it.each<[string, () => void, (value: string) => unknown]>([
  ['the vault', () => declare('', VAULT), setInVault],
  [
    'an external store',
    () => declare('', 'vars: { PASSWORD: "pass://shop" }'),
    async (value) => {
      writeHost('store', value);
      if (value !== FIRST) await new App(sim.deps).vault.refresh({}, QUIET_CALL);
    },
  ],
  ['an env file in the overlay', () => declare(''), (value) => writeHost('stacks/shop/.env', `PASSWORD=${value}\n`)],
  [
    'a secret file in the overlay',
    () => declare('secrets: [key]', '', 'secrets: { key: { file: key } }'),
    (value) => writeHost('stacks/shop/key', value),
  ],
  [
    'a secret file with an absolute path',
    () => declare('secrets: [key]', '', `secrets: { key: { file: ${host}/key } }`),
    async (value) => {
      writeHost('key', value);
      // Only a commit recreates a container that mounts such a file.
      if (value === SECOND) declare('secrets: [key], labels: [v=2]', '', `secrets: { key: { file: ${host}/key } }`);
    },
  ],
  [
    'a SOPS file in the overlay',
    () => declare('volumes: ["./key.json:/key.json:ro"]'),
    async (value) => writeHost('stacks/shop/key.json', await encrypt(value)),
  ],
])(
  'redacts the earlier value from %s in a new process, also after its container is replaced',
  async (_, prepare, set) => {
    prepare();
    await set(FIRST);
    await apply();
    await set(SECOND);
    expect((await readLogs()).join()).not.toContain(FIRST);
    expect(sim.deps.redact(FIRST)).toBe('[redacted]');

    await apply();
    await set(THIRD);
    await readLogs();
    expect([FIRST, SECOND].map(sim.deps.redact)).toEqual(['[redacted]', '[redacted]']);
    const state = readdirSync(sim.dir, { withFileTypes: true }).filter((entry) => entry.isFile());
    expect(state.filter(({ name }) => readFileSync(join(sim.dir, name)).includes(SECOND))).toEqual([]);
  },
);

it('redacts the values of earlier commits while a container outlives its changed SOPS file', async () => {
  declare('volumes: ["./conf:/conf:ro"], x-windlass: { onFileChange: ignore }');
  const ids = new Set<string | undefined>();
  for (const value of [FIRST, SECOND, THIRD]) {
    push('conf/key.json', await encrypt(value));
    await apply();
    ids.add(sim.world.containersOf('shop')[0]?.id);
  }
  await readLogs();
  expect([ids.size, sim.deps.redact(`${FIRST} ${SECOND}`)]).toEqual([1, '[redacted] [redacted]']);
});

it('redacts the logs of the ended tasks of a Swarm service', async () => {
  declare('', 'runtime: swarm, vars: { PASSWORD: "ref+sops://stacks/shop/key.json#password" }');
  for (const value of [FIRST, SECOND, THIRD]) {
    push('key.json', await encrypt(value));
    await apply();
  }
  expect(await readLogs()).toEqual(['[redacted]', '[redacted]', '[redacted]']);
});

it.each<[string, () => void]>([
  ['an earlier version deployed them', () => sim.deps.state.stack.keptSecrets.delete('shop')],
  ['their key is lost', () => rmSync(join(sim.dir, 'age.key'))],
])('withholds the logs from a rotation until the next deploy if %s', async (_, forget) => {
  declare('');
  writeHost('stacks/shop/.env', `PASSWORD=${FIRST}\n`);
  await apply();
  forget();
  expect(await readLogs()).toEqual(['[redacted]']);
  writeHost('stacks/shop/.env', `PASSWORD=${SECOND}\n`);
  await expect(readLogs()).rejects.toMatchObject({ code: 'SECRET_MISSING' });
  await apply();
  writeHost('stacks/shop/.env', `PASSWORD=${THIRD}\n`);
  expect(await readLogs()).toEqual(['[redacted]']);
});

it('deploys although the key is unusable', async () => {
  writeFileSync(join(sim.dir, 'age.key'), 'damaged', { mode: 0o600 });
  declare('');
  writeHost('stacks/shop/.env', `PASSWORD=${FIRST}\n`);
  await apply();
  expect(await readLogs()).toEqual(['[redacted]']);
});

it('redacts the last ten values of each secret, however often another one is rotated', async () => {
  declare('environment: { A: $A, B: $B }', 'vars: { A: "ref+vault://password", B: "ref+vault://other" }');
  const values = Array.from({ length: 12 }, (_, index) => `value-${index}-7c3d`);
  for (const value of values) {
    await sim.deps.vault!.put('other', 'fleet', value === values[0] ? FIRST : SECOND);
    await setInVault(value);
    await apply();
  }
  await readLogs();
  expect(sim.deps.redact(FIRST)).toBe('[redacted]');
  expect(values.filter((value) => sim.deps.redact(value) === value)).toEqual([values[0]]);
});

it('redacts a value that an earlier release deployed, after its rotation', async () => {
  declare('', VAULT);
  await setInVault(FIRST);
  await apply();
  sim.deps.state.stack.pastSecrets.delete('shop');
  await setInVault(SECOND);
  await apply();
  await readLogs();
  expect(sim.deps.redact(FIRST)).toBe('[redacted]');
});

it('redacts the earlier values for a copy of the stack too', async () => {
  declare('', VAULT);
  for (const value of [FIRST, SECOND]) {
    await setInVault(value);
    await apply();
  }
  await inheritPastSecrets(sim.deps, 'copy', 'shop');
  restart();
  await hideKeptSecrets(sim.deps, 'copy');
  expect(sim.deps.redact(FIRST)).toBe('[redacted]');
});

it('shows a setting again that has moved from an env file into git', async () => {
  declare('environment: { DOMAIN: $DOMAIN }');
  writeHost('stacks/shop/.env', 'DOMAIN=shop.example.org\n');
  await apply();
  declare('environment: { DOMAIN: shop.example.org, MODE: live }');
  writeHost('stacks/shop/.env', 'TZ=UTC\n');
  await apply();
  await readLogs();
  expect(sim.deps.redact('shop.example.org')).toBe('shop.example.org');
});

it('names a secret file that it may not read, and withholds no log', async () => {
  const path = join(outside, 'elsewhere');
  writeFileSync(path, FIRST);
  declare(
    'command: [sh, -c, "echo started; sleep infinity"], secrets: [key]',
    '',
    `secrets: { key: { file: ${path} } }`,
  );
  await apply();
  expect(await readLogs()).toEqual(['started']);
  const results = JSON.parse((await windlass(sim, ['doctor', '-o', 'json'])).out);
  expect(results).toContainEqual(
    expect.objectContaining({ check: 'secrets', warning: true, says: expect.stringContaining(path) }),
  );
});

it('redacts a password in git as the container gets it', async () => {
  declare('environment: { DB_PASSWORD: "first-8d7f$$6a5b" }');
  await apply();
  await readLogs();
  expect(sim.deps.redact('first-8d7f$6a5b')).toBe('[redacted]');
});

it('redacts each value of a secret file that is rewritten without a deploy', async () => {
  writeHost('key', FIRST);
  declare('secrets: [key]', '', `secrets: { key: { file: ${host}/key } }`);
  await apply();
  writeHost('key', SECOND);
  await hideKeptSecrets(sim.deps, 'shop');
  writeHost('key', THIRD);
  await readLogs();
  expect([FIRST, SECOND, THIRD].map(sim.deps.redact)).toEqual(['[redacted]', '[redacted]', '[redacted]']);
});

it('masks the words of a passphrase that Compose has split into arguments', async () => {
  declare('command: serve --verbose $PHRASE');
  writeHost('stacks/shop/.env', `PHRASE='correct "horse battery" staple'\n`);
  await apply();
  const stored = JSON.stringify(sim.deps.store.applied('shop'));
  expect(stored).not.toMatch(/correct|horse|battery|staple/);
  expect(stored).toContain('--verbose');
  expect(sim.deps.redact('correct horse battery staple')).toBe('[redacted]');
});

it('neither creates a key nor forgets a value if logs are read while the key is away', async () => {
  writeHost('key', FIRST);
  declare('secrets: [key]', '', `secrets: { key: { file: ${host}/key } }`);
  await apply();
  writeHost('key', SECOND);
  const key = join(sim.dir, 'age.key');
  renameSync(key, `${key}.away`);
  await readLogs();
  expect(existsSync(key)).toBe(false);
  renameSync(`${key}.away`, key);
  await readLogs();
  expect(sim.deps.redact(FIRST)).toBe('[redacted]');
});
