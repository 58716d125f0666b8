// Reads each restic snapshot from the first of several stores that has it.
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import type { TreeReader } from '../../ports/blob-repository.ts';

export function refuseSnapshots(): never {
  throw new Fault('REPOSITORY_REFUSED', 'this store cannot hold restic snapshots');
}

/** The reader of a store without restic repositories. */
export const NO_TREES: TreeReader = {
  locate: async () => null,
  list: refuseSnapshots,
  withTree: refuseSnapshots,
  scan: refuseSnapshots,
  verify: refuseSnapshots,
};

export function combineTreeReaders(given: readonly TreeReader[]): TreeReader {
  const readers = given.filter((reader) => reader !== NO_TREES);
  const [first = NO_TREES] = readers;
  if (readers.length <= 1) return first;

  /**
   * Finds the first store that has the snapshot. An unreachable store might have it, so that store's error is thrown
   * unless another store has the snapshot.
   */
  async function search(...query: Parameters<TreeReader['locate']>) {
    const errors: unknown[] = [];
    for (const reader of readers)
      try {
        const address = await reader.locate(...query);
        if (address !== null) return { reader, address };
      } catch (error) {
        if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
        errors.push(error);
      }
    if (errors.length > 0) throw errors[0];
    return null;
  }

  /** Returns the reader that has the snapshot. If none has it, the first reader is returned and reports it missing. */
  const choose = async ({ restic }: PayloadRecord, signal?: AbortSignal): Promise<TreeReader> =>
    (restic && (await search(restic, signal))?.reader) ?? first;

  return {
    locate: async (location, signal) => (await search(location, signal))?.address ?? null,
    withTree: async (payload, signal, work) => (await choose(payload, signal)).withTree(payload, signal, work),
    async *list(payload, path, signal) {
      yield* (await choose(payload, signal)).list(payload, path, signal);
    },
    scan: async (payload, path, visitor, signal) =>
      (await choose(payload, signal)).scan(payload, path, visitor, signal),
    verify: async (payload, depth, signal, onBytes) =>
      (await choose(payload, signal)).verify(payload, depth, signal, onBytes),
  };
}
