// Opens the repositories that one backup writes to, and keeps them from being pruned until its manifest is stored.
import { randomBytes } from 'node:crypto';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { BlobWriter, NodeWriter } from '../../../ports/blob-repository.ts';
import { putSnapshot } from '../put-snapshot.ts';
import { RepositoryKey } from '../repository-key.ts';
import { Restic } from '../restic.ts';
import { formatRunTag, formatStackTag } from '../snapshot-tags.ts';
import { StoreSession } from '../store-session.ts';
import { holdBackupLock } from './backup-lock.ts';
import type { NodeRepository } from './node-repository.ts';

interface OpenRepository {
  readonly repository: NodeRepository;
  readonly key: RepositoryKey;
  release(): Promise<void>;
}

/** Opens the repository of the stack's node at once, so that a backup fails before it touches the stack. */
export async function openBackupWriter(
  getRepository: (node: string) => NodeRepository,
  { stack, isExternal }: { readonly stack: string; readonly isExternal: boolean },
  openSignal: AbortSignal,
): Promise<BlobWriter> {
  const run = randomBytes(16).toString('hex');
  const tags = [formatRunTag(run), formatStackTag(stack)];
  const ownNode = getNodeName(stack);
  const describe = (node: string): NodeWriter['origin'] => ({ node, ...(isExternal && { external: true }) });
  const opened = new Map<string, Promise<OpenRepository>>();
  const open = (node: string, signal: AbortSignal): Promise<OpenRepository> => {
    return opened.getOrInsertComputed(node, () => openRepository(getRepository(node), signal));
  };
  /**
   * Opens the node's repository, and records this backup as `running` before its first upload. `open` records nothing,
   * so a writer that is opened only to check the repository leaves no record.
   */
  const begin = async (node: string, signal: AbortSignal): Promise<OpenRepository> => {
    const found = await open(node, signal);
    await found.repository.records.put('running', run, stack);
    return found;
  };
  await open(ownNode, openSignal);
  return {
    async put(source, { signal }) {
      const { repository, key } = await begin(ownNode, signal);
      const { blob, snapshot } = await StoreSession.use(repository.options, signal, (session) =>
        putSnapshot(session.restic, source, { tags, signal: session.signal }),
      );
      const id = await key.readId();
      return { blob, restic: { repository: id, snapshot: snapshot.id, tree: snapshot.tree, ...describe(ownNode) } };
    },
    async openNode(node, signal): Promise<NodeWriter> {
      const { repository } = await begin(node, signal);
      return {
        repository: { files: repository.options.files },
        tags,
        origin: describe(node),
        noteDamage: () => repository.health.suspect(),
      };
    },
    async close() {
      const results = await Promise.allSettled(opened.values());
      opened.clear();
      for (const result of results) if (result.status === 'fulfilled') await result.value.release();
    },
  };
}

async function openRepository(repository: NodeRepository, signal: AbortSignal): Promise<OpenRepository> {
  await new Restic({ ...repository.options, repository: '', passwordFile: null }).checkVersion(signal);
  const lock = await repository.shareForWriting(signal);
  try {
    const { files } = repository.options;
    const key = await RepositoryKey.open(files);
    const unlock = await holdBackupLock(files, key);
    return { repository, key, release: () => unlock().finally(() => lock.release()) };
  } catch (error) {
    lock.release();
    throw error;
  }
}
