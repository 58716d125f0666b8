import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { replaceFiles } from '../../src/cli/replace-files.ts';

const EDIT = { path: 'old', before: 'one', after: 'two' };
let root: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'wlt-replace-'));
  writeFileSync(join(root, 'old'), 'one', { mode: 0o640 });
  writeFileSync(join(root, 'other'), 'one');
  symlinkSync('other', join(root, 'link'));
  symlinkSync('.', join(root, 'folder'));
});
afterEach(() => rmSync(root, { recursive: true }));

it('creates and replaces files, which keep their modes', async () => {
  await replaceFiles(root, [EDIT, { path: 'new', before: null, after: 'three' }]);
  expect(readFileSync(join(root, 'old'), 'utf8')).toBe('two');
  expect(statSync(join(root, 'old')).mode & 0o777).toBe(0o640);
  expect(readFileSync(join(root, 'new'), 'utf8')).toBe('three');
});

it.each([
  ['has changed', 'other', 'earlier'],
  ['has appeared', 'other', null],
  ['is a link', 'link', 'one'],
  ['is in a linked folder', 'folder/other', 'one'],
])('writes nothing if one file %s', async (_name, path, before) => {
  await expect(replaceFiles(root, [EDIT, { path, before, after: 'two' }])).rejects.toMatchObject({
    code: 'EDIT_REFUSED',
  });
  expect(readFileSync(join(root, 'old'), 'utf8')).toBe('one');
  expect(readdirSync(root)).toEqual(['folder', 'link', 'old', 'other']);
});
