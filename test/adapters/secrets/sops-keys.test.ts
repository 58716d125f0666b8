import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, expect, it } from 'vitest';
import { sopsFiles } from '../../../src/adapters/secrets/sops-decrypt.ts';
import { sealSops } from './sops-encoder.ts';

const [key, otherKey] = [await generateX25519Identity(), await generateX25519Identity()];
const { text } = await sealSops({ password: 'hunter2' }, { recipients: [await identityToRecipient(key)] });
const home = mkdtempSync(join(tmpdir(), 'wlt-keys-'));
const keyFile = join(home, '.config/sops/age/keys.txt');
mkdirSync(join(keyFile, '..'), { recursive: true });
writeFileSync(keyFile, `# first\r\n${otherKey}\r\n\r\nAGE-PLUGIN-YUBIKEY-1\r\n# second\r\n${key}\r\n`);
afterAll(() => rmSync(home, { recursive: true }));

const decrypt = (env: Record<string, string>, vaultKey: string | null): Promise<Uint8Array> =>
  sopsFiles({ env, identity: () => vaultKey, redactor: { add() {} } }).decrypt('a.yaml', Buffer.from(text));

it.each<[string, Record<string, string>, string | null]>([
  ['SOPS_AGE_KEY_FILE', { SOPS_AGE_KEY_FILE: keyFile }, otherKey],
  ['SOPS_AGE_KEY', { SOPS_AGE_KEY: `${otherKey}\n${key}` }, null],
  ['the home directory', { HOME: home }, null],
  ['XDG_CONFIG_HOME', { XDG_CONFIG_HOME: join(home, '.config') }, null],
  ['the vault, despite an unusable key file', { SOPS_AGE_KEY_FILE: home }, key],
])('finds the key in %s', async (_, env, vaultKey) => {
  expect(String(await decrypt(env, vaultKey))).toBe('password: hunter2\n');
});

it('names a key file that cannot be read', async () => {
  const missing = join(home, 'missing');
  await expect(decrypt({ SOPS_AGE_KEY_FILE: missing }, null)).rejects.toMatchObject({
    code: 'VAULT_KEY_WRONG',
    message: expect.stringContaining(missing),
  });
});

it('does not repeat a mistyped or misplaced key', async () => {
  await expect(decrypt({ SOPS_AGE_KEY: key.slice(0, -1), SOPS_AGE_KEY_FILE: key }, null)).rejects.toMatchObject({
    code: 'VAULT_KEY_WRONG',
    message: expect.not.stringContaining(key.slice(20, 40)),
  });
});
