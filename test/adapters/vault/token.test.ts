import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { readToken } from '../../../src/adapters/vault/token.ts';

const dir = mkdtempSync(join(tmpdir(), 'wlt-token-'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const file = (name: string, text: string): string => {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
};

it('prefers the token file to the environment, and trims the token', async () => {
  expect(await readToken(file('a', 'hvs.file\n'), 'hvs.env')).toBe('hvs.file');
  expect(await readToken(undefined, 'hvs.env')).toBe('hvs.env');
});

it('explains how to provide a missing token', async () => {
  await expect(readToken(undefined, undefined)).rejects.toThrow(/vault\.tokenFile or WINDLASS_VAULT_TOKEN/);
  await expect(readToken(undefined, '')).rejects.toThrow(/vault\.tokenFile/);
  await expect(readToken(join(dir, 'gone'), 'hvs.env')).rejects.toThrow(/cannot be read: ENOENT/);
});

it.each([
  ['empty', '\n'],
  ['of two lines', 'hvs.one\nhvs.two'],
  ['with a control character', 'hvs.\u0007'],
  ['too large', 'x'.repeat(20_000)],
])('rejects an invalid file (%s) without quoting it', async (name, text) => {
  const path = file(name, text);
  await expect(readToken(path, undefined)).rejects.toThrow(
    expect.objectContaining({ code: 'VAULT_DENIED', data: { from: path } }),
  );
  await expect(readToken(path, undefined)).rejects.not.toThrow(/hvs\./);
});

it('rejects a directory, and a named pipe without blocking', async () => {
  mkdirSync(join(dir, 'folder'));
  execFileSync('mkfifo', [join(dir, 'pipe')]);
  await expect(readToken(join(dir, 'folder'), undefined)).rejects.toThrow(/not a regular file|cannot be read/);
  await expect(readToken(join(dir, 'pipe'), undefined)).rejects.toThrow(/not a regular file/);
});
