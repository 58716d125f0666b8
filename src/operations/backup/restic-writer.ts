// Opens the restic repository that a stack's backup writes to, and lets restic walk a volume or folder into it.
import { toDataKey } from '../../core/archive/lost-data.ts';
import { describeTree, type PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { BlobWriter } from '../../ports/blob-repository.ts';
import type { Payloads } from '../../ports/payloads.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { SourceToRead } from './source-copy.ts';

/** Without `archives.restic`, the repositories inside the main store are used. Throws RESTIC_UNFIT without restic. */
export function openResticWriter(archives: ArchiveBackend, stack: string, signal: AbortSignal): Promise<BlobWriter> {
  const opening = archives.repository?.open(signal) ?? getMainStore(archives).repositories?.open(stack, signal);
  if (opening) return opening;
  throw new Fault(
    'REPOSITORY_REFUSED',
    'the stack backs up to restic, but no repository is configured: set `archives.restic` in windlass.yaml',
  );
}

interface TreeInput extends Pick<SourceToRead, 'source' | 'identity' | 'exclude'> {
  readonly payloads: Payloads;
  readonly stack: string;
  /** The node that has the data. */
  readonly node: string;
}

/** Returns nothing if restic cannot walk folders into this repository, so that it must be given a tar. */
export function planTreeCapture(
  writer: BlobWriter | null,
  { payloads, stack, node, source, identity, exclude }: TreeInput,
): Pick<SourceToRead, 'tree'> {
  const { openNode } = writer ?? {};
  const openCapture = payloads.openCapture?.bind(payloads);
  if (!openNode || !openCapture) return {};
  const place = `${stack}/${toDataKey(identity).replace(' ', '/')}`;
  return {
    tree: {
      open: async (signal) => openCapture(source, { ...(await openNode(node, signal)), place, exclude, signal }),
      record: async ({ restic, entryCount, addedBytes: _, ...facts }): Promise<PayloadRecord> => ({
        ...identity,
        ...facts,
        ...describeTree({ ...restic, node }, entryCount, facts.contentBytes ?? facts.plainBytes),
      }),
    },
  };
}
