// Keeps a new archive from inheriting known damage in the restic repository.
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * restic never writes data that its index already lists, so a new snapshot may rest on a damaged pack. After damage was
 * found in the stack's data, this reads the new snapshots back, until they are intact once.
 */
export async function confirmResticPayloads(
  { archives, state }: Dependencies,
  stack: string,
  records: readonly PayloadRecord[],
  signal: AbortSignal,
): Promise<void> {
  const repository = archives?.repository;
  if (!repository || state.archive.resticDamagedAtMs.get(stack) === null) return;
  const inRestic = records.flatMap(({ restic, ...record }) => (restic ? { ...record, restic } : []));
  for (const { kind, name, blob, restic } of inRestic)
    try {
      for await (const _ of repository.read(restic, blob, signal));
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'ARCHIVE_DAMAGED') throw error;
      throw new Fault(
        'REPOSITORY_REFUSED',
        `the new backup of ${kind} ${name} rests on damaged data in the restic repository: ${error.message}`,
        {
          data: { cure: 'run `restic check --read-data`, make the repairs that it names, and back up again' },
          cause: error,
        },
      );
    }
  if (inRestic.length > 0) state.archive.resticDamagedAtMs.delete(stack);
}
