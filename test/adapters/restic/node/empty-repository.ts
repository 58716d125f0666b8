// Creates a node's repository in a folder, with the real restic.

import { run, spawnStream } from '../../../../src/adapters/process/run.ts';
import { createRepository } from '../../../../src/adapters/restic/in-store/create-repository.ts';
import { openFolderFiles } from '../../../../src/adapters/restic/repository-files.ts';
import type { RepositoryFiles } from '../../../../src/ports/trees.ts';

export async function createEmptyRepository(folder: string): Promise<RepositoryFiles> {
  const files = openFolderFiles(`${folder}/`);
  await createRepository(
    { programs: { run, spawnStream }, cacheDirectory: null, files },
    undefined,
    AbortSignal.timeout(60_000),
  );
  return files;
}
