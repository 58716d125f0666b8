// Checks the signatures and digests of archives.
import { asFault, Fault } from '../../core/fault.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import { withTransferMeter } from '../../operations/transfer-meter.ts';
import type { ArchiveIntegrity } from '../../ports/archive-store.ts';
import type { StreamCall } from '../call.ts';
import type { StoreInput } from './list.ts';

/** An archive that could not be read. Its integrity is unknown, and the remaining archives are still verified. */
export interface UnreadableArchive {
  readonly id: string;
  readonly fault: { readonly code: Fault['code']; readonly message: string; readonly help: string };
}

export type ArchiveVerification = ArchiveIntegrity | UnreadableArchive;

export async function verifyArchives(
  ctx: OperationContext,
  { store, ids, isFull }: StoreInput & { readonly ids: readonly string[]; readonly isFull?: boolean },
  { signal, note, onTransfer, onItem }: StreamCall<ArchiveVerification>,
): Promise<void> {
  const catalog = new ArchiveCatalog(ctx.deps, store);
  const targets: (string | UnreadableArchive)[] = [];
  // Resolve all IDs first, so that a typo is reported before the slow verification starts.
  for (const id of ids)
    try {
      targets.push(await catalog.find(id));
    } catch (error) {
      if (error instanceof Fault && error.code === 'USAGE') throw error;
      targets.push(toUnreadableArchive(error, id, signal));
    }
  const verify = (id: string): Promise<ArchiveVerification> =>
    withTransferMeter(ctx.deps.clock, { note, onTransfer }, (report) =>
      catalog.verify(id, signal, isFull, report),
    ).catch((error: unknown) => toUnreadableArchive(error, id, signal));
  for (const target of targets) onItem(typeof target === 'string' ? await verify(target) : target);
}

/** Rethrows the error after a cancellation, so that the remaining archives are skipped. */
function toUnreadableArchive(error: unknown, id: string, signal: AbortSignal): UnreadableArchive {
  if (signal.aborted) throw error;
  const { code, message, help } = asFault(error, 'ARCHIVE_FAILED');
  return { id, fault: { code, message, help } };
}
