// Keeps a new archive from inheriting known damage in the restic repository.
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import { getMainStore } from '../archive/store-presence.ts';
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
  if (!archives || state.archive.resticDamagedAtMs.get(stack) === null) return;
  const inRestic = records.flatMap(({ restic, ...record }) => (restic ? { ...record, restic } : []));
  for (const payload of inRestic)
    try {
      if (payload.restic.node !== undefined) await getMainStore(archives).trees.verify(payload, 'full', signal);
      else for await (const _ of archives.repository?.read(payload.restic, payload.blob, signal) ?? []);
    } catch (error) {
      const { kind, name } = payload;
      if (!(error instanceof Fault) || error.code !== 'ARCHIVE_DAMAGED') throw error;
      throw new Fault(
        'REPOSITORY_REFUSED',
        `the new backup of ${kind} ${name} rests on damaged data in the restic repository: ${error.message}`,
        {
          data: {
            cure:
              payload.restic.node !== undefined && !payload.restic.external
                ? 'back up again while no other backup of that node runs, which repairs the repository first'
                : 'run `restic check --read-data`, make the repairs that it names, and back up again',
          },
          cause: error,
        },
      );
    }
  if (inRestic.length > 0) state.archive.resticDamagedAtMs.delete(stack);
}
