// Other users of the host cannot read below a state directory that someone else has created.
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createStateDir } from '../../src/bootstrap/state-dir.ts';

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'wlt-state-'));
  chmodSync(dir, 0o755);
});
afterEach(() => rmSync(dir, { recursive: true }));

const readMode = (name = ''): number => statSync(join(dir, name)).mode & 0o7777;

function addFolder(name: string): void {
  mkdirSync(join(dir, name));
  chmodSync(join(dir, name), 0o755);
}

it('closes an empty directory', () => {
  createStateDir(dir);
  expect(readMode()).toBe(0o700);
  expect(readdirSync(dir)).toEqual([]);
});

it('closes only its own folders in a directory that is in use', () => {
  for (const name of ['stacks', 'website']) addFolder(name);
  createStateDir(dir);
  expect(readMode()).toBe(0o755);
  expect(readMode('website')).toBe(0o755);
  expect(readMode('stacks')).toBe(0o700);
  expect(readMode('git')).toBe(0o700);
});

it('does not close a directory that everyone shares', () => {
  chmodSync(dir, 0o1777);
  createStateDir(dir);
  expect(readMode()).toBe(0o1777);
  expect(readMode('stacks')).toBe(0o700);
});

it.each([0o750, 0o711])('keeps the chosen mode %d', (mode) => {
  addFolder('stacks');
  chmodSync(dir, mode);
  createStateDir(dir);
  expect(readMode()).toBe(mode);
  expect(readMode('stacks')).toBe(0o755);
});

it('follows no link', () => {
  addFolder('website');
  symlinkSync('website', join(dir, 'stacks'));
  createStateDir(dir);
  expect(readMode('website')).toBe(0o755);
});
