// Project folders of a controller that is not root.
import { createHash } from 'node:crypto';
import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ProjectFolders } from '../../../src/adapters/files/project-folder.ts';
import type { Written } from '../../../src/ports/files.ts';

const NOBODY = 65_534;
const ownUid = process.geteuid!();
let stateDir: string;
let directory: string;
let files: ProjectFolders;

beforeEach(() => {
  process.seteuid!(ownUid || NOBODY);
  stateDir = mkdtempSync(join(tmpdir(), 'wlt-unprivileged-'));
  directory = join(stateDir, 'tree');
  files = new ProjectFolders(stateDir);
});
afterEach(() => {
  process.seteuid!(ownUid);
  chmodSync(join(directory, 'data'), 0o700);
  rmSync(stateDir, { recursive: true });
});

const blobId = (text: string): string => createHash('sha1').update(`blob ${text.length}\0${text}`).digest('hex');

const write = (contents: Record<string, string>, before: Written = {}): Promise<Written> =>
  files.materialize({
    directory,
    before,
    files: Object.entries(contents).map(([path, text]) => ({
      path,
      mode: '100644',
      oid: blobId(text),
      keepsEdits: true,
    })),
    writable: [{ path: 'data', user: { uid: 54_321, gid: null }, createsFolder: true }],
    read: async (oid) => Buffer.from(Object.values(contents).find((text) => blobId(text) === oid)!),
  });

test.each([
  [0o700, 0o777],
  [0o755, 0o755],
])('a new folder is opened to all users only in a private state directory (%#)', async (stateMode, expected) => {
  chmodSync(stateDir, stateMode);
  await write({});
  expect(statSync(join(directory, 'data')).mode & 0o777).toBe(expected);
});

test('a folder that the service locked is not drift and blocks only changes inside it', async () => {
  const written = await write({ 'data/seed': '1', conf: '1' });
  chmodSync(join(directory, 'data'), 0);
  expect(
    await files.edited({ directory, written, mounted: [directory], ownership: () => ({ keepsEdits: true }) }),
  ).toEqual([]);
  expect(await files.changed(directory, written)).toEqual([{ path: 'data/seed', change: 'unreadable' }]);
  const updated = await write({ 'data/seed': '1', conf: '2' }, written);
  expect(readFileSync(join(directory, 'conf'), 'utf8')).toBe('2');
  await expect(write({ 'data/seed': '2' }, updated)).rejects.toMatchObject({ code: 'FILE_IN_THE_WAY' });
  expect(await write({}, updated)).toEqual({});
});
