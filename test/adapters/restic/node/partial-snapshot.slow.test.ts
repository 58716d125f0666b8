// Restores the part of a snapshot that a drill gets, with the real restic and without any pattern.
import { execFile } from 'node:child_process';
import { linkSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openForRestore } from '../../../../src/adapters/restic/node/node-files.ts';
import { narrowSnapshot } from '../../../../src/adapters/restic/node/partial-snapshot.ts';
import { walkSnapshot } from '../../../../src/adapters/restic/node/walk-snapshot.ts';
import { overlayFiles } from '../../../../src/adapters/restic/overlay-files.ts';
import { toFilePath } from '../../../../src/adapters/restic/repository-files.ts';
import { RepositoryKey } from '../../../../src/adapters/restic/repository-key.ts';
import { RestBridge } from '../../../../src/adapters/restic/rest-bridge.ts';
import { sha256Hex } from '../../../../src/core/archive/canonical-json.ts';
import type { PayloadPart } from '../../../../src/core/archive/payload-part.ts';
import type { UnknownMap } from '../../../../src/core/json.ts';
import type { RepositoryFiles, StoredTree } from '../../../../src/ports/trees.ts';
import { createEmptyRepository } from './empty-repository.ts';

const { signal } = new AbortController();
const root = mkdtempSync(join(tmpdir(), 'windlass-partial-snapshot-'));
const KEPT = ['config/app.ini', 'site/index.php', 'site/fotós/db/CURRENT', 'site/fotós/2024/[é] "a"\\*.jpg'];
const LEFT_OUT = ['site/fotós/top.jpg', 'site/fotós/2023/a.jpg', 'site/fotós/2024/b.jpg', 'site/fotós/2025/c.jpg'];
const PART: PayloadPart = {
  without: ['site/fotós'],
  emptyFolders: ['site/fotós/2023'],
  kept: ['site/fotós/db', 'site/fotós/2024/[é] "a"\\*.jpg', 'site/fotós/link'],
};
let tree: StoredTree;

async function restic(files: RepositoryFiles, ...args: string[]): Promise<string> {
  const bridge = await RestBridge.start(files);
  const flags = ['--repo', bridge.address, '--insecure-no-password', '--cache-dir', join(root, 'cache')];
  return await promisify(execFile)('restic', [...args, ...flags], { cwd: root, signal: bridge.failure })
    .then(({ stdout }) => stdout)
    .finally(() => bridge.close());
}

async function restore({ files, snapshot }: StoredTree): Promise<string> {
  const target = mkdtempSync(join(root, 'restored-'));
  await restic(openForRestore(files), 'restore', snapshot, '--no-lock', '--verify', '--include=/data', '-t', target);
  return join(target, 'data');
}

/** Adds a snapshot whose top folder is `top`. The index lists that folder under `id`. */
async function addSnapshot(top: UnknownMap, id = sha256Hex(JSON.stringify(top))): Promise<StoredTree> {
  const key = await RepositoryKey.open(tree.files);
  const pack = key.seal(top);
  const index = key.seal({
    packs: [{ id: sha256Hex(pack), blobs: [{ id, type: 'tree', offset: 0, length: pack.length }] }],
  });
  const snapshot = key.seal({ tree: id });
  const added = Object.entries({ 'data/': pack, 'index/': index, 'snapshots/': snapshot }).map(
    ([folder, bytes]) => [toFilePath(folder, sha256Hex(bytes)), bytes] as const,
  );
  return { ...tree, snapshot: sha256Hex(snapshot), files: overlayFiles(tree.files, new Map(added), new Set()) };
}

beforeAll(async () => {
  for (const path of [...KEPT, ...LEFT_OUT]) {
    mkdirSync(dirname(join(root, 'data', path)), { recursive: true, mode: 0o750 });
    writeFileSync(join(root, 'data', path), path, { mode: 0o640 });
  }
  linkSync(join(root, 'data/config/app.ini'), join(root, 'data/site/fotós/link'));
  const files = await createEmptyRepository(join(root, 'repository'));
  const snapshot = JSON.parse(await restic(files, 'backup', '--json', '--quiet', 'data')).snapshot_id;
  tree = { files, snapshot, node: 'local' };
}, 60_000);
afterAll(() => rmSync(root, { recursive: true }));

it('has exactly the entries of the part, with their contents, modes and links', async () => {
  const data = await restore(await narrowSnapshot(tree, PART, signal));
  const folders = ['config', 'site', 'site/fotós', 'site/fotós/2023', 'site/fotós/2024', 'site/fotós/db'];
  expect(readdirSync(data, { recursive: true }).sort()).toEqual([...folders, ...KEPT, 'site/fotós/link'].sort());
  for (const path of KEPT) expect(readFileSync(join(data, path), 'utf8')).toBe(path);
  for (const path of ['', ...folders, ...KEPT])
    expect(statSync(join(data, path)).mode).toBe(statSync(join(root, 'data', path)).mode);
  expect(statSync(join(data, 'site/fotós/link')).nlink).toBe(2);
  expect(await tree.files.list('snapshots/')).toHaveLength(1);
});

it('keeps the root of a volume of which nothing is selected', async () => {
  const data = await restore(await narrowSnapshot(tree, { without: [''], emptyFolders: [], kept: [] }, signal));
  expect(readdirSync(data)).toEqual([]);
  expect(statSync(data).mode).toBe(statSync(join(root, 'data')).mode);
});

it('reads no folder that comes back empty', async () => {
  const unreadable = await addSnapshot({ nodes: [{ name: 'data', type: 'dir', subtree: 'a'.repeat(64) }] });
  const narrowed = await narrowSnapshot(unreadable, { without: [''], emptyFolders: [], kept: [] }, signal);
  expect((await Array.fromAsync(walkSnapshot(narrowed, signal))).flat().map(({ path }) => path)).toEqual(['/data']);
  const withFile = narrowSnapshot(unreadable, { without: [''], emptyFolders: [], kept: ['a'] }, signal);
  await expect(withFile).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
});

it('keeps every digit of a large inode number', async () => {
  const node = { name: 'data', type: 'file', inode: JSON.rawJSON('18446744073709551613') };
  const { files, snapshot } = await narrowSnapshot(await addSnapshot({ nodes: [node] }), PART, signal);
  const nodes = (await Array.fromAsync(walkSnapshot({ files, snapshot }, signal))).flat().map(({ node }) => node);
  expect(JSON.stringify(nodes)).toBe('[{"name":"data","type":"file","inode":18446744073709551613}]');
});

it('refuses a folder whose list does not have the digest that the snapshot names', async () => {
  const altered = await addSnapshot({ nodes: [] }, 'a'.repeat(64));
  await expect(narrowSnapshot(altered, PART, signal)).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
});
