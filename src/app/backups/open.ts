// Runs an archive beside its live stack, so that someone can read from it.
import { Fault } from '../../core/fault.ts';
import { formatDuration } from '../../core/spec/duration.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import { type OpenedBackup, type OpenInput, openBackup } from '../../operations/restore/open/open-backup.ts';
import type { StreamCall } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';

export type { OpenedBackup };

const MIN_DURATION_MS = 1_000;
const MAX_DURATION_MS = 7 * 86_400_000;

/**
 * Runs an archive as a temporary stack. Calls `onItem` once that stack is ready, and returns when it has been removed,
 * which `stop` asks for. No HTTP route may call this: the temporary stack shows all archived data, and its addresses
 * exist only on this host.
 */
export async function openStackBackup(
  ctx: OperationContext,
  input: OpenInput,
  { signal, stop, trigger, note, onTransfer, onItem }: StreamCall<OpenedBackup>,
): Promise<OpenedBackup> {
  if (input.durationMs < MIN_DURATION_MS || input.durationMs > MAX_DURATION_MS)
    throw new Fault('USAGE', `cannot keep a backup open for ${formatDuration(input.durationMs)}`, {
      data: { cure: `give --for a time from ${formatDuration(MIN_DURATION_MS)} to ${formatDuration(MAX_DURATION_MS)}` },
    });
  const options = { signal: AbortSignal.any([signal, stop]), trigger, note, onTransfer, onOpened: onItem };
  try {
    return await openBackup(ctx, input, options);
  } catch (error) {
    // A stack that has left git can still be opened, so it is reported as unknown only if it has no archive either.
    const lacksArchive = error instanceof Fault && error.code === 'ARCHIVE_MISSING';
    if (lacksArchive && (await new ArchiveCatalog(ctx.deps).list(input.stack)).length === 0)
      await requireStack(ctx, input.stack);
    throw error;
  }
}
