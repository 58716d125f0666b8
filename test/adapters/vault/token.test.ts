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

it('prefers the token file to the environment, and trims the token', () => {
  expect(readToken(file('a', 'hvs.file\n'), 'hvs.env')).toBe('hvs.file');
  expect(readToken(undefined, 'hvs.env')).toBe('hvs.env');
});

it('explains how to provide a missing token', () => {
  expect(() => readToken(undefined, undefined)).toThrow(/vault\.tokenFile or WINDLASS_VAULT_TOKEN/);
  expect(() => readToken(undefined, '')).toThrow(/vault\.tokenFile/);
  expect(() => readToken(join(dir, 'gone'), 'hvs.env')).toThrow(/cannot be read: ENOENT/);
});

it.each([
  ['empty', '\n'],
  ['of two lines', 'hvs.one\nhvs.two'],
  ['with a control character', 'hvs.\u0007'],
  ['too large', 'x'.repeat(20_000)],
])('rejects an invalid file (%s) without quoting it', (name, text) => {
  const path = file(name, text);
  expect(() => readToken(path, undefined)).toThrow(
    expect.objectContaining({ code: 'VAULT_DENIED', data: { from: path } }),
  );
  expect(() => readToken(path, undefined)).not.toThrow(/hvs\./);
});

it('rejects a directory, and a named pipe without blocking', () => {
  mkdirSync(join(dir, 'folder'));
  execFileSync('mkfifo', [join(dir, 'pipe')]);
  expect(() => readToken(join(dir, 'folder'), undefined)).toThrow(/not a regular file|cannot be read/);
  expect(() => readToken(join(dir, 'pipe'), undefined)).toThrow(/not a regular file/);
});
