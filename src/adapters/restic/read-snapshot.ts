// Reads a payload from a restic snapshot, and checks it against the manifest.
import { createHash } from 'node:crypto';
import type { BlobRef } from '../../core/archive/manifest.ts';
import type { ResticLocation } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import type { Restic, ResticSnapshot } from './restic.ts';

/** `snapshot` is the one that `location` names, or a copy of it. Throws ARCHIVE_DAMAGED. */
export async function* readSnapshot(
  restic: Restic,
  snapshot: Pick<ResticSnapshot, 'id' | 'tree'>,
  { location, blob }: { readonly location: ResticLocation; readonly blob: BlobRef },
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  const data = { snapshot: location.snapshot, digest: blob.digest };
  const damagedFault = (problem: string) =>
    new Fault('ARCHIVE_DAMAGED', `restic snapshot ${snapshot.id} ${problem}`, { data });
  if (snapshot.tree !== location.tree) throw damagedFault('does not have the tree ID that the manifest records');
  const hash = createHash('sha256');
  let sizeBytes = 0;
  for await (const chunk of restic.dump(snapshot.id, signal)) {
    sizeBytes += chunk.length;
    if (sizeBytes > blob.sizeBytes)
      throw damagedFault(`is larger than the ${blob.sizeBytes} bytes that the manifest records`);
    hash.update(chunk);
    yield chunk;
  }
  if (sizeBytes !== blob.sizeBytes || hash.digest('hex') !== blob.digest)
    throw damagedFault('does not match the digest that the manifest records');
}
