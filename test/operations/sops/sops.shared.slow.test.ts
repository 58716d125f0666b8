// SOPS files from git and the overlay, deployed to the simulated engine.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { sopsFiles } from '../../../src/adapters/secrets/sops-decrypt.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { sealSops } from '../../adapters/secrets/sops-encoder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const key = await generateX25519Identity();
const recipients = [await identityToRecipient(key)];
const encrypt = async (data: string): Promise<string> =>
  (await sealSops({ data }, { recipients, format: 'json' })).text;
const [FIRST, SECOND] = [await encrypt('A=first-value\n'), await encrypt('A=second-value\n')];
const compose = (use: string): string => `services:
  web: { image: "windlass-test/busybox:1", ${use} }
  other: { image: "windlass-test/busybox:1" }
secrets: { s: { file: conf/secret } }
configs: { c: { file: conf/secret } }
`;
const FOLDER = 'volumes: ["./conf:/conf:ro"]';
const MOUNTS = [FOLDER, 'volumes: ["./conf/secret:/secret"]', 'secrets: [s]', 'configs: [c]'];
const USES = [...MOUNTS, 'env_file: conf/secret'];

let sim: SimEnvironment;
let identity: string | null;
const privateDir = (): string => join(sim.dir, 'stacks/shop/decrypted');
const plaintextPath = (): string => join(privateDir(), 'stacks/shop/conf/secret');
const push = (files: Record<string, string>): string =>
  sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/shop/${path}`, text])));
const apply = async (): Promise<void> => expect((await sim.apply())?.failures).toEqual(new Map());
const expectChanges = async (...changes: object[]): Promise<void> =>
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes } }]);
const expectBlocked = async (code: string): Promise<void> =>
  expect(await sim.evaluate()).toMatchObject([{ kind: 'invalid', diagnostics: [{ code }] }]);
const findOnDisk = (text: string): string[] =>
  readdirSync(sim.dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((path) => readFileSync(path).includes(text));

function provideKeys(): void {
  const providers = { sopsFiles: sopsFiles({ env: {}, identity: () => identity, redactor: { add: sim.deps.hide } }) };
  sim.deps = { ...sim.deps, providers };
  sim.ctx = new OperationContext(sim.deps);
}

function createOverlayFile(): string {
  const path = join(sim.dir, 'checkout/stacks/shop/conf/secret');
  mkdirSync(join(path, '..'), { recursive: true });
  writeFileSync(path, FIRST);
  sim.useOverlay(join(sim.dir, 'checkout'));
  provideKeys();
  return path;
}

beforeEach(() => {
  sim = new SimEnvironment();
  identity = key;
  provideKeys();
});
afterEach(() => sim.dispose());

it.each(USES)('%s waits for the key, then redeploys only its user when the file changes', async (use) => {
  identity = null;
  push({ 'compose.yaml': compose(use), 'conf/secret': FIRST });
  await expectBlocked('SOPS_KEY_MISSING');
  identity = key;
  await apply();
  await expectChanges();
  push({ 'conf/secret': SECOND });
  await expectChanges({ service: 'web' });
  expect(findOnDisk('second-value')).toEqual([]);
  await apply();
  expect(findOnDisk('first-value')).toEqual([]);
  expect(findOnDisk('second-value')).toEqual(MOUNTS.includes(use) ? [plaintextPath()] : []);
});

it.each(USES)('%s follows a file in the overlay', async (use) => {
  const path = createOverlayFile();
  push({ 'compose.yaml': compose(use) });
  await apply();
  await expectChanges();
  writeFileSync(path, SECOND);
  await expectChanges({ service: 'web' });
  await apply();
  expect(findOnDisk('second-value')).toHaveLength(MOUNTS.includes(use) ? 1 : 0);
});

it("does not open PostgreSQL's table files in an overlay folder, but the files beside them", async () => {
  const secret = createOverlayFile();
  const tables = join(secret, '../base/5');
  rmSync(secret);
  mkdirSync(tables, { recursive: true });
  for (const name of ['1259', '1259_fsm', '16384.1']) writeFileSync(join(tables, name), FIRST);
  push({ 'compose.yaml': compose('volumes: ["./conf:/conf"]') });
  await apply();
  writeFileSync(join(tables, 'secret'), FIRST);
  push({ 'compose.yaml': compose('volumes: ["./conf:/conf"], init: true') });
  await expectBlocked('FILE_ENCRYPTED');
});

it('decrypts in a writable overlay folder only when asked to', async () => {
  createOverlayFile();
  push({ 'compose.yaml': compose('volumes: ["./conf:/conf"]') });
  await expectBlocked('FILE_ENCRYPTED');
  push({ 'compose.yaml': compose('volumes: ["./conf:/conf"], x-windlass: { decrypt: true }') });
  await apply();
  expect(findOnDisk('first-value')).toHaveLength(1);
});

it.each([
  ['a wrong MAC', FIRST.replace('2026-11-30', '2026-11-29'), 'SOPS_INVALID'],
  ['no age recipient', FIRST.replace('"age"', '"pgp"'), 'SOPS_INVALID'],
  ['no metadata', `A=${JSON.parse(FIRST).data}\n`, 'SOPS_INVALID'],
  ['git-crypt', '\0GITCRYPT\0abc', 'FILE_ENCRYPTED'],
  ['Ansible Vault', '$ANSIBLE_VAULT;1.1;AES256\n6162\n', 'FILE_ENCRYPTED'],
])('refuses a secret or env file with %s', async (_, content, code) => {
  for (const use of ['secrets: [s]', 'env_file: conf/secret']) {
    push({ 'compose.yaml': compose(use), 'conf/secret': content });
    await expectBlocked(code);
  }
});

it.each(['init: true', `${FOLDER}, secrets: [s], x-windlass: { decrypt: false }`])('%s needs no key', async (use) => {
  identity = null;
  push({ 'compose.yaml': compose(use), 'conf/secret': FIRST });
  await apply();
  expect(existsSync(privateDir())).toBe(false);
});

it.each(MOUNTS)('%s keeps deployed ciphertext until it changes, so an upgrade recreates nothing', async (use) => {
  // With `decrypt: false` the containers are those that release 0.1.0 created.
  push({ 'compose.yaml': compose(`${use}, x-windlass: { decrypt: false }`), 'conf/secret': FIRST });
  await apply();
  push({ 'compose.yaml': compose(use) });
  await expectChanges();
  push({ 'compose.yaml': compose(`${use}, x-windlass: { decrypt: true }`) });
  await expectChanges({ service: 'web' });
  push({ 'compose.yaml': compose(use), 'conf/secret': SECOND });
  await apply();
  push({ README: 'unrelated' });
  await expectChanges();
  expect(findOnDisk('second-value')).toEqual([plaintextPath()]);
});

it('heals plaintext that the engine replaced with a directory', async () => {
  push({ 'compose.yaml': compose(FOLDER), 'conf/secret': FIRST });
  await apply();
  rmSync(privateDir(), { recursive: true });
  mkdirSync(plaintextPath(), { recursive: true });
  await expectChanges({ service: 'web', cause: 'file-edited' });
  await apply();
  await expectChanges();
  expect(findOnDisk('first-value')).toEqual([plaintextPath()]);
  expect(statSync(privateDir()).mode & 0o777).toBe(0o700);
});

it('puts the old plaintext back when a pre hook fails', async () => {
  push({ 'compose.yaml': compose(FOLDER), 'conf/secret': FIRST });
  await apply();
  const hooks = 'hooks: { pre_update: [{ http: { url: "http://127.0.0.1/" } }] }';
  push({ 'conf/secret': SECOND, 'stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${hooks}\n` });
  expect((await sim.apply())?.failures.size).toBe(1);
  expect(findOnDisk('first-value')).toEqual([plaintextPath()]);
});

it('removes plaintext that is no longer mounted, and on uninstall', async () => {
  for (const use of [FOLDER, 'init: true', FOLDER]) {
    push({ 'compose.yaml': compose(use), 'conf/secret': FIRST });
    await apply();
    expect(existsSync(privateDir())).toBe(use === FOLDER);
  }
  await sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', new AbortController().signal));
  expect(existsSync(privateDir())).toBe(false);
});

it('keeps the variable names of an env file that cannot be decrypted', async () => {
  const { data } = JSON.parse(FIRST);
  push({ 'compose.yaml': compose('env_file: a.env'), 'a.env': `A=${data}\nB=clear\nsops_mac=${data}\n` });
  await expectBlocked('SOPS_INVALID');
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  const resolved = await sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot, undefined, {
    allowBlocked: true,
  });
  expect(JSON.parse(await resolved.modelText()).services.web.environment).toEqual({
    A: expect.not.stringContaining('ENC['),
    B: 'clear',
  });
});
