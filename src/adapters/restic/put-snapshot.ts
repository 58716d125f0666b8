// Stores a stream as a restic snapshot of one file. The snapshot is looked up again before it counts as stored.
import { createHash } from 'node:crypto';
import type { BlobRef } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { Restic, ResticSnapshot } from './restic.ts';

export async function putSnapshot(
  restic: Restic,
  source: AsyncIterable<Uint8Array>,
  options: Parameters<Restic['backup']>[1],
): Promise<{ readonly blob: BlobRef; readonly snapshot: ResticSnapshot }> {
  const { signal, tags } = options;
  const hash = createHash('sha256');
  let sizeBytes = 0;
  async function* hashSource(): AsyncGenerator<Uint8Array> {
    for await (const chunk of source) {
      hash.update(chunk);
      sizeBytes += chunk.length;
      yield chunk;
    }
  }
  const id = await restic.backup(hashSource(), options);
  const snapshot = await restic.findSnapshot(id, signal);
  const storedBytes = snapshot === null ? null : await restic.getPayloadSize(id, signal);
  if (snapshot === null || storedBytes !== sizeBytes || !tags.every((tag) => snapshot.tags.includes(tag)))
    throw new Fault(
      'ARCHIVE_FAILED',
      `restic reported a successful backup of ${sizeBytes} bytes, but the repository has ${storedBytes ?? 'none'}`,
    );
  return { blob: { digest: hash.digest('hex'), sizeBytes }, snapshot };
}
