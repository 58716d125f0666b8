// Checks the signatures and digests of archives.
import { asFault, Fault } from '../../core/fault.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import { reviewAfterVerify } from '../../operations/archive/health/review-store.ts';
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

/** A damaged manifest or signature causes one of these faults. */
const MANIFEST_FAULTS: readonly Fault['code'][] = ['ARCHIVE_DAMAGED', 'ARCHIVE_UNTRUSTED'];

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
  let hasFoundDamage = false;
  for (const target of targets) {
    const result = typeof target === 'string' ? await verify(target) : target;
    if ('wrong' in result ? result.wrong.length > 0 : MANIFEST_FAULTS.includes(result.fault.code))
      hasFoundDamage = true;
    onItem(result);
  }
  if (hasFoundDamage) await reviewAfterVerify(ctx.deps, store, signal);
}

/** Rethrows the error after a cancellation, so that the remaining archives are skipped. */
function toUnreadableArchive(error: unknown, id: string, signal: AbortSignal): UnreadableArchive {
  if (signal.aborted) throw error;
  const { code, message, help } = asFault(error, 'ARCHIVE_FAILED');
  return { id, fault: { code, message, help } };
}
