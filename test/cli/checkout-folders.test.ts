import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { CheckoutFolders } from '../../src/cli/checkout-folders.ts';

const asRoot = it.runIf(process.getuid?.() === 0);
let root: string;
let folders: CheckoutFolders;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'wlt-folders-'));
  mkdirSync(join(root, 'elsewhere/web'), { recursive: true });
  folders = new CheckoutFolders(root);
});
afterEach(() => {
  folders.close();
  rmSync(root, { recursive: true });
});

it('names the folder that is a link', () => {
  symlinkSync('elsewhere', join(root, 'stacks'));
  expect(() => folders.locate('stacks/web/stack.yaml')).toThrow('stacks is a symbolic link');
});

asRoot('writes to the folder that it checked, although a link has replaced it', () => {
  const path = folders.locate('stacks/web/stack.yaml');
  renameSync(join(root, 'stacks'), join(root, 'moved'));
  symlinkSync('elsewhere', join(root, 'stacks'));
  writeFileSync(path, '');
  expect(readdirSync(join(root, 'elsewhere/web'))).toEqual([]);
  expect(readdirSync(join(root, 'moved/web'))).toEqual(['stack.yaml']);
});

asRoot('gives new folders to the owner of the checkout', () => {
  chownSync(root, 1234, 2345);
  folders.locate('stacks/web/stack.yaml');
  expect(statSync(join(root, 'stacks/web'))).toMatchObject({ uid: 1234, gid: 2345 });
});
