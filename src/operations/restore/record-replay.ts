// Records whether a dump could be replayed in a drill, rehearsal or restore. Later backups use that result in place of
// a trial replay of their own.
import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault, type FaultCode } from '../../core/fault.ts';
import { recordFailedReplay, recordReplay } from '../../state/dump-proofs.ts';
import { observeServer } from '../databases/find-server.ts';
import type { DatabaseServer, Replayed } from '../databases/server.ts';
import type { Dependencies } from '../dependencies.ts';

/** An empty server that does not come up keeps its dump from being restored just as a failed statement does. */
const FAILURES: readonly FaultCode[] = ['REPLAY_FAILED', 'ROWS_DIFFER', 'SERVICE_CRASHED', 'SERVICE_UNHEALTHY'];

const findDump = ({ payloads }: Manifest, service: string): string | undefined =>
  payloads.find(({ kind, name }) => kind === 'dump' && name === service)?.blob.digest;

/**
 * Records that the dump could be replayed. Call this once the rows have been compared. A replay that skipped failed
 * statements proves nothing, and is not recorded.
 */
export async function recordProof(
  { state }: Dependencies,
  manifest: Manifest,
  { service, server, skipped, schemaDigest }: Replayed & { readonly service: string; readonly server: DatabaseServer },
  signal: AbortSignal,
): Promise<void> {
  const dump = findDump(manifest, service);
  if (!dump || skipped.length > 0) return;
  const image = (await observeServer(server, signal))?.imageId;
  if (image) recordReplay(state, { stack: manifest.stack, service }, { dump, schema: schemaDigest, image });
}

/**
 * Records that a restored database failed to come up from its dump, so that the next backup archives that server's
 * files instead.
 */
export function recordBootFailure(
  { state, clock, redact, isCopy }: Dependencies,
  { archive, manifest }: { readonly archive: string; readonly manifest: Manifest },
  error: unknown,
): void {
  if (!(error instanceof Fault) || !FAILURES.includes(error.code)) return;
  const { stack } = manifest;
  const service = String(error.data['service']);
  const dump = findDump(manifest, service);
  const isOfLastBackup = state.stack.lastBackups.get(stack)?.archive === archive;
  const isOpened = state.archive.activeDrills.list().some((copy) => copy.isOpened && copy.archives.includes(archive));
  // Only the newest archive counts, which is the one that drills and rehearsals take. The failure of an older one says
  // nothing about the next backup.
  if (!dump || !((isCopy && !isOpened) || isOfLastBackup)) return;
  const failure = { dump, reason: redact(error.message), atMs: clock.nowMs(), isOfLastBackup };
  recordFailedReplay(state, { stack, service }, failure);
}
