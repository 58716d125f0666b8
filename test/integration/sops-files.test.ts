// Compares whole-file decryption with the real sops program, byte for byte.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, expect, it } from 'vitest';
import { createSopsSecretProvider } from '../../src/adapters/secrets/sops.ts';
import { sopsFiles } from '../../src/adapters/secrets/sops-decrypt.ts';
import { findServerProgram, pathOf } from '../servers.ts';

const program = pathOf(findServerProgram('sops'));
const directory = mkdtempSync(join(tmpdir(), 'wlt-sops-'));
const key = await generateX25519Identity();
const recipient = await identityToRecipient(key);
const env = { SOPS_AGE_KEY: key, SOPS_DISABLE_VERSION_CHECK: '1', HOME: directory };
const keys = { env, identity: () => null, redactor: { add() {} } };
const files = sopsFiles(keys);
afterAll(() => rmSync(directory, { recursive: true }));

const STRINGS = [
  ...'0022|1.10|1e3|0x1f|1_000|no|null|~|12:30|2024-01-02|a: b|a #b|a#b|-|-a|*a|it\'s|"q"|a\\b|<&>|é|😀'.split('|'),
  ...['', ' a', 'a ', 'a\tb', 'a\nb', 'a\n\nb\n', 'a\n\n', 'a \nb', 'a\r\nb', 'long words '.repeat(20).trim()],
];
const DOTENV = '# top\nPASSWORD=p$a=s#s\n\nQUOTED="a b"\nEMPTY=\nLINES=a\\nb\nexport A=1\n#\nB_unencrypted=x\n# end\n';
const YAML = `# top
password: secret # inline
db:
  # nested
  port: 5432
  ratio: 1.50
  enabled: true
  nothing: null
  since: 2024-01-02T03:04:05Z
  day: 2024-01-02
  indented: " a\\nb"
  # foot
users:
  # first
  - name: a
    # in an item
    password: "a\\nb\\n"
    more: { password: "c\\nd" }
  - [1, "x\\ny"]
empty: {}
strings: ${JSON.stringify(STRINGS)}
# end
`;
const JSON_TEXT = JSON.stringify({ password: 'x', deep: { list: [1, 1.5, true, null, {}, []] }, strings: STRINGS });
const INI =
  'top = 1\n; about db\n[db]\n# one\n; two\npassword = `a;b`\nlonger_name = " x "\nempty =\nlines = """a\nb"""\n[other]\nurl = a=b\n';
const PARTLY = ['--encrypted-regex', '(?i)^password$'];

it.each<[string, string | Buffer, string[]]>([
  ['all.env', DOTENV, []],
  ['partly.env', DOTENV, PARTLY],
  ['crlf.env', DOTENV.replace('\n\n', '\n').replaceAll('\n', '\r\n'), []],
  ['all.yaml', YAML, []],
  ['partly.yaml', YAML, PARTLY],
  ['mac.yaml', YAML, [...PARTLY, '--mac-only-encrypted']],
  ['by-comment.yaml', YAML, ['--encrypted-comment-regex', 'nested']],
  ['documents.yaml', 'a: 1\n---\n# second\na: two\n', []],
  ['anchors.yaml', 'a: &a horse\nagain: *a\nlist:\n  - a\n  - b # second\n  - c: d # third\n', []],
  ['numbers.yaml', 'password: x\nsmall: 0.0000025\nbig: 1.5e24\n"10": x\n', PARTLY],
  ['numbers.json', '{"password":"x","small":0.0000025,"big":1.5e24,"10":"x"}', PARTLY],
  ['all.json', JSON_TEXT, []],
  ['partly.json', JSON_TEXT, PARTLY],
  ['data.json', '{"data":"x"}', []],
  ['all.ini', INI, []],
  ['partly.ini', INI, PARTLY],
  ['password.txt', 'secret\n', []],
  ['empty.txt', '', []],
  ['keystore.bin', Buffer.from(Array.from({ length: 300_000 }, (_, index) => index % 256)), []],
])('decrypts %s as sops does', async (name, content, flags) => {
  const path = join(directory, name);
  const sops = (...args: string[]): Buffer => execFileSync(program, [...args, path], { env, cwd: directory });
  writeFileSync(path, content);
  const encrypted = sops('-e', '--age', recipient, ...flags);
  writeFileSync(path, encrypted);
  expect(Buffer.from(await files.decrypt(name, encrypted)).toString('latin1')).toBe(sops('-d').toString('latin1'));
});

it.each([
  ['a.yaml', YAML, '/users/0/name', 'a'],
  ['a.json', JSON_TEXT, '/deep/list/2', 'true'],
  ['a.env', DOTENV, 'LINES', 'a\nb'],
  ['a.ini', INI, '/other/url', 'a=b'],
])('ref+sops reads a value of %s, unless another was removed', async (path, input, pointer, value) => {
  const args = ['encrypt', '--age', recipient, '--filename-override', path];
  const encrypted = execFileSync(program, args, { env, input, encoding: 'utf8' });
  const listing = { commit: '', entries: [{ path, mode: '100644' as const, oid: '' }], trees: new Map() };
  const read = (text: string): Promise<string | null> =>
    createSopsSecretProvider({ ...keys, blob: async () => Buffer.from(text) }).read(`${path}#${pointer}`, listing);
  expect(await read(encrypted)).toBe(value);
  await expect(read(encrypted.replace(/^.*password.*\n/im, ''))).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
});
