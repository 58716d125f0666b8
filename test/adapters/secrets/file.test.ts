import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createFileSecretProvider } from '../../../src/adapters/secrets/file.ts';
import type { Listing } from '../../../src/core/state/listing.ts';

const TREE: Listing = { commit: '', entries: [], trees: new Map() };

let base: string;
let secrets: string;
let redacted: string[];
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'wlt-files-'));
  secrets = join(base, 'secrets');
  mkdirSync(secrets);
  redacted = [];
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

const read = (path: string, directory: string | null = secrets): Promise<string | null> =>
  createFileSecretProvider({ directory, redactor: { add: (value) => void redacted.push(value) } }).read(path, TREE);

it('reads a file without its trailing newline and registers it for redaction', async () => {
  mkdirSync(join(secrets, 'shop'));
  writeFileSync(join(secrets, 'shop/smtp'), 'correct horse\n');
  expect(await read('shop/smtp')).toBe('correct horse');
  expect(redacted).toEqual(['correct horse']);
});

it.each([
  ['one\r\n', 'one'],
  ['one\n\n', 'one\n'],
  [' one ', ' one '],
  ['\ufeffone', '\ufeffone'],
])('strips at most one trailing newline from %j', async (text, value) => {
  writeFileSync(join(secrets, 'a'), text);
  expect(await read('a')).toBe(value);
});

it('returns null for a missing file', async () => {
  writeFileSync(join(secrets, 'a'), 'x');
  expect(await read('b')).toBeNull();
  expect(await read('a/b')).toBeNull();
});

it('names the setting to add when no directory is configured', async () => {
  await expect(read('a', null)).rejects.toMatchObject({
    code: 'SECRET_REFUSED',
    message: expect.stringMatching(/secrets\.directory in windlass\.yaml/),
  });
});

it('reports a missing directory as FILES_FAILED, not as a missing secret', async () => {
  await expect(read('a', join(base, 'gone'))).rejects.toMatchObject({ code: 'FILES_FAILED' });
});

it.each([
  '../outside',
  'a/../../outside',
  '/etc/passwd',
  'a//b',
  './a',
  '.',
  '',
  'a\u0000b',
  'a\\b',
  'a'.repeat(2_000),
])('rejects an invalid or escaping path: %j', async (path) => {
  writeFileSync(join(base, 'outside'), 'not yours');
  await expect(read(path)).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
  expect(redacted).toEqual([]);
});

it('rejects an escaping symlink, whether it is the file or a parent', async () => {
  writeFileSync(join(base, 'outside'), 'not yours');
  symlinkSync('../outside', join(secrets, 'link'));
  symlinkSync('..', join(secrets, 'up'));
  for (const path of ['link', 'up/outside'])
    await expect(read(path)).rejects.toMatchObject({
      code: 'SECRET_REFUSED',
      message: expect.stringContaining('symlink'),
    });
  expect(redacted).toEqual([]);
});

it('treats a sibling directory with the same name prefix as outside', async () => {
  mkdirSync(`${secrets}-other`);
  writeFileSync(`${secrets}-other/a`, 'not yours');
  symlinkSync('../secrets-other/a', join(secrets, 'a'));
  await expect(read('a')).rejects.toMatchObject({ code: 'SECRET_REFUSED' });
});

it('follows symlinks within the directory, which mounted secrets use', async () => {
  mkdirSync(join(secrets, '..2026'));
  writeFileSync(join(secrets, '..2026/smtp'), 'correct horse');
  symlinkSync('..2026', join(secrets, '..data'));
  symlinkSync('..data/smtp', join(secrets, 'smtp'));
  expect(await read('smtp')).toBe('correct horse');
});

it('a file of 64 KiB is read, a larger one is refused', async () => {
  writeFileSync(join(secrets, 'a'), 'x'.repeat(64 * 1024));
  writeFileSync(join(secrets, 'b'), 'x'.repeat(64 * 1024 + 1));
  expect(await read('a')).toHaveLength(64 * 1024);
  await expect(read('b')).rejects.toThrow(/larger than 65536 bytes/);
});

it('rejects a directory, and a named pipe without blocking', async () => {
  mkdirSync(join(secrets, 'folder'));
  execFileSync('mkfifo', [join(secrets, 'pipe')]);
  for (const path of ['folder', 'pipe']) await expect(read(path)).rejects.toThrow(/is not a regular file/);
});

it('rejects an empty or binary file', async () => {
  writeFileSync(join(secrets, 'a'), '\n');
  writeFileSync(join(secrets, 'b'), Buffer.from([0xff, 0xfe]));
  await expect(read('a')).rejects.toThrow(/is empty/);
  await expect(read('b')).rejects.toThrow(/base64/);
});

it('names a file that it has no permission to read', async () => {
  writeFileSync(join(secrets, 'a'), 'x');
  chmodSync(join(secrets, 'a'), 0);
  // Root may read anything.
  const own = process.geteuid?.() ?? 0;
  chmodSync(base, 0o755);
  process.seteuid?.(own || 65_534);
  await expect(read('a').finally(() => process.seteuid?.(own))).rejects.toThrow(
    /ref\+file:\/\/a cannot be read: EACCES/,
  );
});
