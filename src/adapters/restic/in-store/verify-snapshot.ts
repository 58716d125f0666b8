// Checks that a snapshot can be read. restic compares each blob with its digest, and the tree ID covers all those
// digests.
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { Fault } from '../../../core/fault.ts';
import type { OnBytes, SnapshotCheck, VerificationDepth } from '../../../ports/blob-repository.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { countPackBytes } from './count-pack-bytes.ts';
import type { NodeRepository } from './node-repository.ts';
import { listTree } from './read-tree.ts';

/** A snapshot within both limits is always read in full. */
const SMALL_BYTES = 256 * 1024 * 1024;
const SMALL_ENTRIES = 5_000;
/** A sampling check of a large snapshot reads this share of the snapshot's size, but at least MIN_SAMPLE_BYTES. */
const SAMPLE_SHARE = 1 / 30;
const MIN_SAMPLE_BYTES = 1024 ** 3;
/** The most parts into which `restic check` can divide a repository. */
const MAX_PARTS = 256;
/**
 * A full check reads the whole repository if that is at most this many times the snapshot's size, because whole packs
 * are much faster to read than single files.
 */
const MAX_OVERREAD = 4;
/**
 * What restic reports about metadata that Go cannot write into a tar, such as an attribute with `=` in its name. Now and
 * then it crashes as it gives up, and its output ends with a stack trace instead.
 */
const TAR_REFUSAL = /archive\/tar: |restic\/internal\/dump\b/;

interface VerifyOptions {
  readonly depth: VerificationDepth;
  readonly signal: AbortSignal | undefined;
  readonly onBytes: OnBytes | undefined;
}

/** The caller holds the shared lock. Throws ARCHIVE_DAMAGED. */
export async function verifySnapshot(
  repository: NodeRepository,
  snapshot: string,
  { blob, entries, restic }: PayloadRecord,
  { depth, signal, onBytes }: VerifyOptions,
): Promise<SnapshotCheck> {
  const { records, options } = repository;
  const isLarge = blob.sizeBytes > SMALL_BYTES || entries.count > SMALL_ENTRIES;
  // While the repository is known to be damaged, a sample proves nothing.
  if (isLarge && !(await repository.health.isDamaged())) {
    // Opening a session checks the restic program, so that a restore waits for a missing one instead of failing.
    if (depth === 'quick')
      return await StoreSession.use(options, signal, async () => ({ sizeBytes: 0, isSample: true }));
    const storedBytes = (await options.files.list('data/')).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const sampleBytes = Math.max(MIN_SAMPLE_BYTES, blob.sizeBytes * SAMPLE_SHARE);
    const parts = depth === 'full' ? 1 : Math.min(MAX_PARTS, Math.ceil(storedBytes / sampleBytes) || 1);
    if (depth === 'sample' || storedBytes <= blob.sizeBytes * MAX_OVERREAD) {
      const turn = Number((await records.read('flag', 'sample'))?.text) || 0;
      const check = (session: StoreSession) => session.restic.check((turn % parts) + 1, parts, session.signal);
      const partBytes = Math.round(storedBytes / parts);
      const files = countPackBytes(options.files, (doneBytes) => onBytes?.(doneBytes, partBytes));
      if (await StoreSession.use({ ...options, files }, signal, check)) {
        if (parts === 1) return { sizeBytes: blob.sizeBytes, isSample: false };
        await records.put('flag', 'sample', String(turn + 1));
        return { sizeBytes: partBytes, isSample: true };
      }
      // `restic check` has failed, but the damage may be in another snapshot. The full read below tells whether this
      // snapshot is affected.
      await repository.health.suspect(restic?.tree);
    }
  }
  await readWholeSnapshot(options, snapshot, signal, (doneBytes) => onBytes?.(doneBytes, blob.sizeBytes));
  return { sizeBytes: blob.sizeBytes, isSample: false };
}

/** Reads every folder and file of a snapshot from the repository itself. Throws ARCHIVE_DAMAGED. */
export async function readWholeSnapshot(
  options: SessionOptions,
  snapshot: string,
  signal: AbortSignal | undefined,
  onBytes?: (doneBytes: number) => void,
): Promise<void> {
  await StoreSession.use(options, signal, async (session) => {
    // If the list of a folder is damaged, `restic dump` either crashes, or leaves the folder out and still succeeds. So
    // all folders are listed first.
    for await (const _ of listTree({ restic: session.uncached, signal: session.signal }, snapshot, ''));
    await drain(session.uncached.dump(snapshot, session.signal, '/'), onBytes).catch((error: unknown) => {
      if (!(error instanceof Fault) || !TAR_REFUSAL.test(error.message)) throw error;
      return drain(session.uncached.dumpAsZip(snapshot, session.signal), onBytes);
    });
  });
}

async function drain(chunks: AsyncIterable<Buffer>, onBytes?: (doneBytes: number) => void): Promise<void> {
  let doneBytes = 0;
  for await (const chunk of chunks) {
    doneBytes += chunk.length;
    onBytes?.(doneBytes);
    collectBuffers(chunk.length);
  }
}
