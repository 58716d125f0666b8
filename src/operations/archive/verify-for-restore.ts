// Checks an archive before it is restored. From a remote store that can take hours, so the bytes are metered.
import type { Manifest } from '../../core/archive/manifest.ts';
import type { ArchiveIntegrity, ArchiveStore } from '../../ports/archive-store.ts';
import type { VerificationDepth } from '../../ports/blob-repository.ts';
import type { Clock } from '../../ports/clock.ts';
import { withTransferMeter } from '../transfer-meter.ts';

export function verifyForRestore(
  clock: Clock,
  store: ArchiveStore,
  { id, manifest }: { readonly id: string; readonly manifest: Manifest },
  depth: VerificationDepth,
  signal: AbortSignal,
): Promise<ArchiveIntegrity> {
  const labels = new Map(manifest.payloads.map(({ blob, kind, name }) => [blob.digest, `${kind} ${name}`]));
  return withTransferMeter(clock, {}, (report) =>
    store.verify(id, signal, depth, (digest, ...bytes) =>
      report(`verifying ${labels.get(digest) ?? 'the files'} of ${manifest.stack}`, ...bytes),
    ),
  );
}
