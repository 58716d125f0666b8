// Gives the real restic, and requests made by hand, what a node gets: it can add a backup, and do nothing else.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { run, spawnStream } from '../../../../src/adapters/process/run.ts';
import { type CipherKey, encrypt } from '../../../../src/adapters/restic/cipher.ts';
import { BackupFiles, openForRestore } from '../../../../src/adapters/restic/node/node-files.ts';
import { withSingleSnapshot } from '../../../../src/adapters/restic/node/single-snapshot.ts';
import { toFilePath } from '../../../../src/adapters/restic/repository-files.ts';
import { RepositoryKey } from '../../../../src/adapters/restic/repository-key.ts';
import { RestBridge } from '../../../../src/adapters/restic/rest-bridge.ts';
import { sha256Hex } from '../../../../src/core/archive/canonical-json.ts';
import type { RepositoryFiles } from '../../../../src/ports/trees.ts';
import { createEmptyRepository } from './empty-repository.ts';

const root = mkdtempSync(join(tmpdir(), 'windlass-node-files-'));
const DENIED = { code: 'ARCHIVE_DENIED' };
let files: RepositoryFiles;
let key: RepositoryKey;
let master: CipherKey;
let older: string;

async function restic(repository: RepositoryFiles, ...args: string[]): Promise<string> {
  const bridge = await RestBridge.start(repository);
  const flags = ['--repo', bridge.address, '--insecure-no-password', '--no-cache'];
  return await promisify(execFile)('restic', [...args, ...flags], { cwd: root, signal: bridge.failure })
    .then(({ stdout }) => stdout)
    .finally(() => bridge.close());
}

async function backUp(repository: RepositoryFiles, name: string): Promise<string> {
  mkdirSync(join(root, name), { recursive: true });
  writeFileSync(join(root, name, 'file'), `the content of ${name}`);
  return JSON.parse(await restic(repository, 'backup', '--json', '--quiet', name)).snapshot_id;
}

const listStored = (): string[] => readdirSync(files.url, { recursive: true, encoding: 'utf8' }).sort();
const openAsNode = (): Promise<BackupFiles> => BackupFiles.open(files, key, false);
const send = (to: RepositoryFiles, folder: string, bytes: Uint8Array) =>
  to.write(toFilePath(folder, sha256Hex(bytes)), bytes);

/** Returns a pack whose header calls its only blob `id`. */
function buildPack(content: string, id: string): { pack: Buffer; length: number } {
  const blob = encrypt(master, Buffer.from(content));
  const entry = Buffer.concat([Buffer.alloc(5), Buffer.from(id, 'hex')]);
  entry.writeUInt32LE(blob.length, 1);
  const header = encrypt(master, entry);
  const pack = Buffer.concat([blob, header, Buffer.alloc(4)]);
  pack.writeUInt32LE(header.length, pack.length - 4);
  return { pack, length: blob.length };
}

beforeAll(async () => {
  files = await createEmptyRepository(join(root, 'attic'));
  key = await RepositoryKey.open(files);
  const { encrypt, mac } = JSON.parse(await restic(files, 'cat', 'masterkey', '--no-lock'));
  const decode = (text: string): Buffer => Buffer.from(text, 'base64');
  master = { encrypt: decode(encrypt), k: decode(mac.k), r: decode(mac.r) };
  older = await backUp(files, 'older');
});
afterAll(() => rmSync(root, { recursive: true }));

it('stores the data of a backup, even if it is a repetition, but no lock and no snapshot', async () => {
  const node = await openAsNode();
  // A restic that sees no index sends the stored blobs again, as two backups at the same time do.
  node.list = (folder) => (folder === 'index/' ? Promise.resolve([]) : BackupFiles.prototype.list.call(node, folder));
  await backUp(node, 'older');
  expect(node.addedBytes).toBeGreaterThan(0);
  expect(node.readNewSnapshot()).toHaveProperty('tree');
  expect(await files.list('snapshots/')).toMatchObject([{ name: older }]);
  await restic(files, 'check', '--read-data');
});

it('lets a node replace and remove nothing', async () => {
  const before = listStored();
  const [pack, index, keyFile] = await Promise.all(
    ['data/', 'index/', 'keys/'].map(async (folder) => toFilePath(folder, (await files.list(folder))[0]!.name)),
  );
  for (const node of [await openAsNode(), openForRestore(files)]) {
    for (const path of ['config', pack!, index!, keyFile!])
      await expect(node.remove(path), path).rejects.toMatchObject(DENIED);
    await expect(node.write('config', randomBytes(100))).rejects.toMatchObject(DENIED);
    await expect(send(node, 'keys/', randomBytes(100))).rejects.toMatchObject(DENIED);
    await node.remove(`snapshots/${older}`).catch(() => {});
  }
  expect(listStored()).toEqual(before);
});

it('refuses an index or a pack that would spoil an older backup', async () => {
  const node = await openAsNode();
  const storedId = sha256Hex('the content of older');
  const { pack, length } = buildPack('new', sha256Hex('new'));
  await send(node, 'data/', pack);
  const before = listStored();
  const indexAs = (id: string, packId = sha256Hex(pack)) => ({
    packs: [{ id: packId, blobs: [{ id, type: 'data', offset: 0, length }] }],
  });
  const olderPack = (await files.list('data/')).find(({ name }) => name !== sha256Hex(pack))!.name;
  const indexes = {
    unreadable: randomBytes(100),
    'a false copy': key.seal(indexAs(storedId)),
    'an older pack': key.seal(indexAs('0'.repeat(64), olderPack)),
    'a field that only Go reads': key.seal({ packs: [], Packs: indexAs(storedId).packs }),
  };
  for (const [name, index] of Object.entries(indexes))
    await expect(send(node, 'index/', index), name).rejects.toMatchObject(DENIED);
  await expect(send(node, 'data/', buildPack('false', storedId).pack)).rejects.toMatchObject(DENIED);
  await expect(send(node, 'data/', randomBytes(100))).rejects.toMatchObject(DENIED);
  expect(listStored()).toEqual(before);
});

it("has no path that leads to another node's repository", async () => {
  mkdirSync(join(root, 'cellar'));
  writeFileSync(join(root, 'cellar/config'), 'of another node');
  const bridge = await RestBridge.start(await openAsNode());
  const { port, username, password } = new URL(bridge.address.slice('rest:'.length));
  const request = (path: string) =>
    new Promise((resolve) =>
      get({ host: '127.0.0.1', port, path, auth: `${username}:${password}` }, (response) =>
        resolve(response.resume().statusCode),
      ),
    );
  expect(await request('/config')).toBe(200);
  for (const path of ['/../cellar/config', '/data/../../cellar/config', '/%2e%2e/cellar/config', '/cellar/config'])
    expect(await request(path), path).toBe(400);
  bridge.close();
});

it('gives another node only the data of the snapshot that it restores', async () => {
  const snapshot = await backUp(files, 'moved');
  const tree = { files, snapshot, node: 'attic' };
  const blobs = await withSingleSnapshot({ run, spawnStream }, tree, AbortSignal.timeout(60_000), (copy) =>
    restic(openForRestore(copy.files), 'list', 'blobs', '--no-lock'),
  );
  expect(blobs).toContain(sha256Hex('the content of moved'));
  expect(blobs).not.toContain(sha256Hex('the content of older'));
});
