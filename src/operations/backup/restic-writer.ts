// Opens the restic repository that a stack's backup writes to, and lets restic walk a volume or folder into it.
import { toDataKey } from '../../core/archive/lost-data.ts';
import { describeTree, type PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { BlobWriter, NodeRepositories, NodeWriter } from '../../ports/blob-repository.ts';
import type { Payloads } from '../../ports/payloads.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { SourceToRead } from './source-copy.ts';

/** Returns the restic repository for new backups. Without `archives.restic`, the main store holds one for each node. */
export function findResticRepository(archives: ArchiveBackend): Pick<NodeRepositories, 'open' | 'read'> | undefined {
  const { repository, nodeRepositories } = archives;
  if (nodeRepositories || !repository) return nodeRepositories ?? getMainStore(archives).repositories;
  return { open: (_stack, signal) => repository.open(signal), read: repository.read.bind(repository) };
}

/** Throws RESTIC_UNFIT if no usable restic program is installed. */
export function openResticWriter(archives: ArchiveBackend, stack: string, signal: AbortSignal): Promise<BlobWriter> {
  const repository = findResticRepository(archives);
  if (repository) return repository.open(stack, signal);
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
  let origin: NodeWriter['origin'] = {};
  return {
    tree: {
      async open(signal) {
        const { origin: found, noteDamage, ...opened } = await openNode(node, signal);
        origin = found;
        const fail = async (error: unknown): Promise<never> => {
          if (error instanceof Fault && error.code === 'ARCHIVE_DAMAGED') await noteDamage().catch(() => {});
          throw error;
        };
        const capture = await openCapture(source, { ...opened, place, exclude, signal }).catch(fail);
        if ('obstacle' in capture) return capture;
        return {
          copy: (options) => capture.copy(options).catch(fail),
          confirmUnchanged: () => capture.confirmUnchanged(),
          finish: (...options) => capture.finish(...options).catch(fail),
          close: () => capture.close(),
        };
      },
      record: async ({ restic, entryCount, addedBytes: _, ...facts }): Promise<PayloadRecord> => ({
        ...identity,
        ...facts,
        ...describeTree({ ...restic, ...origin }, entryCount, facts.contentBytes ?? facts.plainBytes),
      }),
    },
  };
}
