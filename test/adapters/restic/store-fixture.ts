// Backs up a folder into the repositories of an archive store with the real restic, which runs here instead of on a node.
import { execFile } from 'node:child_process';
import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { RepositoryKey } from '../../../src/adapters/restic/repository-key.ts';
import { RestBridge } from '../../../src/adapters/restic/rest-bridge.ts';
import { encodeManifest } from '../../../src/core/archive/manifest.ts';
import { describeTree, type PayloadRecord } from '../../../src/core/archive/payload.ts';
import { toStream } from '../../../src/core/async/to-stream.ts';
import type { ArchiveStore } from '../../../src/ports/archive-store.ts';
import type { BlobWriter } from '../../../src/ports/blob-repository.ts';
import { payloadOf, SAMPLE_TEXTS, sampleManifest, VOLUME_TEXT } from '../../core/archive/sample.ts';

export const signal = new AbortController().signal;

export interface TreeArchive {
  readonly id: string;
  readonly payload: PayloadRecord;
}

/** Takes a snapshot of the folder `data` in `parent`, and stores no manifest. */
export async function takeSnapshot(writer: BlobWriter, parent: string, node = 'local'): Promise<PayloadRecord> {
  const { repository, tags, origin } = await writer.openNode!(node, signal);
  const bridge = await RestBridge.start(repository.files);
  try {
    const args = ['backup', 'data', '--force', '--json', '--quiet', '--no-cache', '--insecure-no-password'];
    const { stdout } = await promisify(execFile)('restic', [...args, '--tag', ['windlass', ...tags].join(',')], {
      cwd: parent,
      env: { PATH: process.env['PATH'], RESTIC_REPOSITORY: bridge.address },
      signal: bridge.failure,
    });
    const summary = JSON.parse(stdout) as { snapshot_id: string; total_bytes_processed: number };
    const key = await RepositoryKey.open(repository.files);
    const { id: snapshot, tree } = (await key.readSnapshot(summary.snapshot_id))!;
    const location = { repository: await key.readId(), snapshot, tree, ...origin };
    return { ...payloadOf('data', ''), ...describeTree(location, 2, summary.total_bytes_processed) };
  } finally {
    bridge.close();
  }
}

export async function putManifest(store: ArchiveStore, payloads: PayloadRecord[], stack = 'sso'): Promise<string> {
  for (const text of SAMPLE_TEXTS) if (text !== VOLUME_TEXT) await store.putBlob(toStream(Buffer.from(text)));
  const { bytes } = encodeManifest(sampleManifest({ version: 8, stack, payloads, madeAtMs: Date.now() }));
  return await store.putManifest(bytes, 'signed');
}

export async function backUpFolder(store: ArchiveStore, parent: string, stack = 'sso'): Promise<TreeArchive> {
  const writer = await store.repositories!.open(stack, signal);
  try {
    const payload = await takeSnapshot(writer, parent, stack.split('@')[1]);
    return { id: await putManifest(store, [payload], stack), payload };
  } finally {
    await writer.close();
  }
}

export async function readArchivedFile(store: ArchiveStore, { payload }: TreeArchive, path: string): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await store.trees!.scan(payload, path, { onEntry() {}, onContent: (bytes) => chunks.push(bytes) }, signal);
  return Buffer.concat(chunks);
}

/** Largest first. */
export const listFiles = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort((a, b) => statSync(b).size - statSync(a).size);

export const measureFolder = (folder: string): number =>
  listFiles(folder).reduce((sum, path) => sum + statSync(path).size, 0);

/** Flips the byte in the middle, unless it is given a position. */
export function flipByte(path: string, position?: number): void {
  const bytes = readFileSync(path);
  bytes[position ?? bytes.length >> 1]! ^= 1;
  chmodSync(path, 0o600);
  writeFileSync(path, bytes);
}
