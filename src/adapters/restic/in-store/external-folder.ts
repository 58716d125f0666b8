// Backs up volumes and folders with restic into the repository of `archives.restic`, if that is a folder on this host.
// The controller's own node uses that repository, and each other node gets one below it with the same password. A node
// is shown the key of its own repository, wrapped in memory with an empty password, and never learns the real password.
import { join } from 'node:path';
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { NODES_FOLDER } from '../../archive/remote/remote-objects.ts';
import type { ExternalRepository } from '../external-repository.ts';
import { openFolderFiles } from '../repository-files.ts';
import { createQuickKey, MAX_SMALL_FILE_BYTES } from '../repository-key.ts';
import { Restic } from '../restic.ts';
import { openMemoryFiles } from './memory-files.ts';
import { StoreRepositories, type StoreRepositoriesOptions } from './store-repositories.ts';

export interface ExternalFolder {
  readonly path: string;
  readonly passwordFile: string;
  /** The repository in the folder itself. */
  readonly repository: ExternalRepository;
}

type SharedOptions = Pick<
  StoreRepositoriesOptions,
  'programs' | 'cacheDirectory' | 'directory' | 'freeBytes' | 'beforeCreating'
>;

/** Without a folder, reading a snapshot that was stored in one throws REPOSITORY_REFUSED. */
export function openExternalRepositories(folder: ExternalFolder | null, options: SharedOptions): StoreRepositories {
  const requireFolder = (): ExternalFolder => {
    if (folder) return folder;
    throw new Fault(
      'REPOSITORY_REFUSED',
      'the payload is stored in a restic repository; set `archives.restic` in windlass.yaml to its folder',
    );
  };
  const locate = (node: string): string => join(requireFolder().path, node === LOCAL_NODE ? '' : NODES_FOLDER + node);
  const openRestic = (node: string): Restic =>
    new Restic({ ...options, repository: locate(node), passwordFile: requireFolder().passwordFile });
  /** The key files with an empty password that nodes are shown, by the digest of each repository's config. */
  const keys = new Map<string, RepositoryFiles>();

  function openFiles(node: string): RepositoryFiles {
    const files = openFolderFiles(join(locate(node), '/'));
    const openKeys = async (): Promise<RepositoryFiles> => {
      const digest = sha256Hex((await files.read('config', 0, MAX_SMALL_FILE_BYTES)) ?? new Uint8Array());
      if (!keys.has(digest)) {
        await requireFolder().repository.checkPrerequisites(undefined);
        const key = await createQuickKey(await openRestic(node).readMasterKey());
        keys.set(digest, openMemoryFiles(files.url, new Map([[`keys/${sha256Hex(key)}`, key]])));
      }
      return keys.get(digest)!;
    };
    const choose = async (path: string): Promise<RepositoryFiles> => (path.startsWith('keys/') ? openKeys() : files);
    return {
      ...files,
      async getSize(path) {
        const sizeBytes = await (await choose(path)).getSize(path);
        // If the whole repository is absent, its disk may not be mounted, so the file must not be reported as lost.
        if (sizeBytes === null && (await openFolderFiles(locate(LOCAL_NODE)).getSize('config')) === null)
          throw new Fault('REPOSITORY_REFUSED', `there is no restic repository at ${locate(LOCAL_NODE)}`);
        return sizeBytes;
      },
      read: async (path, ...range) => (await choose(path)).read(path, ...range),
      list: async (path) => (await choose(path)).list(path),
    };
  }

  return new StoreRepositories({
    ...options,
    openFiles,
    formatAddress: locate,
    beforeAdding: async (signal) => void (await requireFolder().repository.prepare(signal)),
    external: {
      passwordFile: folder?.passwordFile ?? null,
      async create(node, signal) {
        await options.beforeCreating?.(openFiles(node).url);
        await openRestic(node).init(signal);
      },
    },
  });
}
