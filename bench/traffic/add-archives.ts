// Fills a store with older variants of its newest archive. That needs no container, and is much faster than backups.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { promisify } from 'node:util';
import { EncryptedObjects } from '../../src/adapters/archive/encryption/encrypted-objects.ts';
import { manifestKey, signatureKey } from '../../src/adapters/archive/remote/remote-manifests.ts';
import { SftpObjects } from '../../src/adapters/archive/sftp/sftp-objects.ts';
import { RepositoryKey } from '../../src/adapters/restic/repository-key.ts';
import { RestBridge } from '../../src/adapters/restic/rest-bridge.ts';
import { sha256Hex } from '../../src/core/archive/canonical-json.ts';
import { computeArchiveId, encodeManifest, readManifest } from '../../src/core/archive/manifest.ts';
import { describeTree } from '../../src/core/archive/payload.ts';
import { forEachConcurrently } from '../../src/core/async/concurrency.ts';
import type { UnknownMap } from '../../src/core/json.ts';
import type { ArchiveBackend } from '../../src/ports/archive-backend.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import type { StoredTree } from '../../src/ports/trees.ts';

const { signal } = new AbortController();
const CONCURRENCY = 8;

/** Adds a snapshot to the repository of `model`, and returns its ID and its root tree. */
type AddSnapshot = (
  model: StoredTree,
  key: RepositoryKey,
  content: UnknownMap,
) => Promise<{ readonly id: string; readonly tree: string }>;

/** Adds archives with new data to the main store. */
export function addChangedArchives(archives: ArchiveBackend, count: number, scratch: string): Promise<void> {
  const { store } = archives;
  return addArchives(store, count, backUpNewData(scratch), (bytes) => store.putManifest(bytes, archives.sign(bytes)));
}

/** Adds archives that share their data to the replica, without the checks and markers of a real copy. */
export async function addEqualCopies(archives: ArchiveBackend, count: number, serverFolder: string): Promise<void> {
  const { store, encryption } = archives.replicas![0]!;
  if (!(encryption instanceof EncryptedObjects)) throw new Error('the replica is not encrypted');
  // An SFTP server keeps plain files, so they are written straight into its folder.
  const shortcut = mock.method(SftpObjects.prototype, 'write', async (key: string, bytes: Uint8Array) => {
    writeFileSync(join(serverFolder, key), bytes);
    return Date.now();
  });
  await addArchives(store, count, repeatSnapshot, async (bytes) => {
    const id = computeArchiveId(bytes);
    await encryption.write(signatureKey(id), Buffer.from(archives.sign(bytes)));
    await encryption.write(manifestKey(id), bytes);
  }).finally(() => shortcut.mock.restore());
}

async function addArchives(
  store: ArchiveStore,
  count: number,
  addSnapshot: AddSnapshot,
  putManifest: (bytes: Uint8Array) => Promise<unknown>,
): Promise<void> {
  const parsed = readManifest((await store.manifest((await store.list())[0]!.id)).bytes);
  if (parsed.kind !== 'archive') throw new Error('the newest archive is a group');
  const { manifest } = parsed;
  const payload = manifest.payloads[0]!;
  await store.trees!.withTree(payload, signal, async (model) => {
    const key = await RepositoryKey.open(model.files);
    const modelContent = (await key.readJson(`snapshots/${model.snapshot}`))!;
    await forEachConcurrently(Array(count).keys(), CONCURRENCY, async (index) => {
      const { id: snapshot, tree } = await addSnapshot(model, key, modelContent);
      const content = describeTree(
        { ...payload.restic!, snapshot, tree },
        payload.entries.count,
        payload.blob.sizeBytes,
      );
      const madeAtMs = manifest.madeAtMs - (index + 1) * 3600_000;
      const { bytes } = encodeManifest({ ...manifest, madeAtMs, payloads: [{ ...payload, ...content }] });
      await putManifest(bytes);
    });
  });
}

/** The new snapshot has the same data as the model. */
const repeatSnapshot: AddSnapshot = async ({ files }, key, content) => {
  const bytes = key.seal({ ...content, original: undefined });
  await files.write(`snapshots/${sha256Hex(bytes)}`, bytes);
  return { id: sha256Hex(bytes), tree: String(content['tree']) };
};

/** Each snapshot gets two packs and an index of its own, as the backup of a changed volume does. */
const backUpNewData =
  (scratch: string): AddSnapshot =>
  async ({ files }, key) => {
    const cwd = join(scratch, randomBytes(8).toString('hex'));
    mkdirSync(join(cwd, 'data'), { recursive: true });
    writeFileSync(join(cwd, 'data/file'), randomBytes(1_000));
    // restic sees no earlier index or lock, which it would only spend time on.
    const bridge = await RestBridge.start({
      ...files,
      list: async (folder) => (folder === 'keys/' ? files.list(folder) : []),
    });
    try {
      const args = [
        'backup',
        'data',
        '--force',
        '--json',
        '--quiet',
        '--no-cache',
        '--insecure-no-password',
        '--tag=windlass',
      ];
      const env = { PATH: process.env['PATH'], RESTIC_REPOSITORY: bridge.address };
      const { stdout } = await promisify(execFile)('restic', args, { cwd, env, signal: bridge.failure });
      return (await key.readSnapshot((JSON.parse(stdout) as { snapshot_id: string }).snapshot_id))!;
    } finally {
      bridge.close();
    }
  };
