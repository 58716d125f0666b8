// Fills a store with older variants of its newest archive. That needs no container, and is much faster than backups.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { RepositoryKey } from '../../src/adapters/restic/repository-key.ts';
import { RestBridge } from '../../src/adapters/restic/rest-bridge.ts';
import { sha256Hex } from '../../src/core/archive/canonical-json.ts';
import { encodeManifest, readManifest } from '../../src/core/archive/manifest.ts';
import { describeTree } from '../../src/core/archive/payload.ts';
import { forEachConcurrently } from '../../src/core/async/concurrency.ts';
import type { ArchiveBackend } from '../../src/ports/archive-backend.ts';
import type { ArchiveStore } from '../../src/ports/archive-store.ts';
import type { StoredTree } from '../../src/ports/trees.ts';

const { signal } = new AbortController();
const CONCURRENCY = 8;

/** Adds a snapshot to the repository of `model`, and returns its ID. */
type AddSnapshot = (model: StoredTree, key: RepositoryKey) => Promise<string>;

export async function addArchives(
  keys: ArchiveBackend,
  store: ArchiveStore,
  count: number,
  addSnapshot: AddSnapshot,
): Promise<void> {
  const parsed = readManifest((await store.manifest((await store.list())[0]!.id)).bytes);
  if (parsed.kind !== 'archive') throw new Error('the newest archive is a group');
  const { manifest } = parsed;
  const payload = manifest.payloads[0]!;
  await store.trees!.withTree(payload, signal, async (model) => {
    const key = await RepositoryKey.open(model.files);
    await forEachConcurrently(Array(count).keys(), CONCURRENCY, async (index) => {
      const { id: snapshot, tree } = (await key.readSnapshot(await addSnapshot(model, key)))!;
      const content = describeTree(
        { ...payload.restic!, snapshot, tree },
        payload.entries.count,
        payload.blob.sizeBytes,
      );
      const madeAtMs = manifest.madeAtMs - (index + 1) * 3600_000;
      const { bytes } = encodeManifest({ ...manifest, madeAtMs, payloads: [{ ...payload, ...content }] });
      await store.putManifest(bytes, keys.sign(bytes));
    });
  });
}

/** The new snapshot has the same data as the model. */
export const repeatSnapshot: AddSnapshot = async ({ files, snapshot }, key) => {
  const bytes = key.seal({ ...(await key.readJson(`snapshots/${snapshot}`)), original: undefined });
  await files.write(`snapshots/${sha256Hex(bytes)}`, bytes);
  return sha256Hex(bytes);
};

/** Each snapshot gets two packs and an index of its own, as the backup of a changed volume does. */
export const backUpNewData =
  (scratch: string): AddSnapshot =>
  async ({ files }) => {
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
      return (JSON.parse(stdout) as { snapshot_id: string }).snapshot_id;
    } finally {
      bridge.close();
    }
  };
