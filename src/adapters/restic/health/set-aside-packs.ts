// Takes lost and damaged packs out of restic's index, so that the next backup or copy stores their data again. The packs
// themselves stay, because they may read right again.
import { mkdir, rm } from 'node:fs/promises';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { overlayFiles } from '../overlay-files.ts';
import type { StoreSession } from '../store-session.ts';
import { toFileId, writeAndReadBack } from './stored-file.ts';

/** Limits the space that restic's copies of damaged packs take. */
const PACKS_PER_CALL = 50;

/** Runs restic alone on a view of the repository. */
export type RunOnView = (
  work: (session: StoreSession) => Promise<void>,
  view: (files: RepositoryFiles) => RepositoryFiles,
) => Promise<void>;

/**
 * `packs` has the paths of the packs to set aside, and `unusable` those of other files that restic must not see. The
 * intact parts of each pack are stored again. Every step can be repeated after a crash.
 */
export async function setAsidePacks(
  run: RunOnView,
  packs: readonly string[],
  unusable: readonly string[],
  scratchFolder: string,
): Promise<void> {
  const hidden = new Set(unusable);
  const view = (files: RepositoryFiles): RepositoryFiles => ({
    ...overlayFiles(files, new Map(), hidden),
    // restic deletes the old index files once it has written the new ones.
    write: (path, bytes) =>
      path.startsWith('index/') ? writeAndReadBack(files, path, bytes) : files.write(path, bytes),
    async remove(path) {
      if (!path.startsWith('data/')) await files.remove(path);
    },
  });
  await run(async (session) => {
    const { files, uncached: restic, signal } = session;
    const present: string[] = [];
    for (const path of packs) if ((await files.getSize(path)) !== null) present.push(toFileId(path));
    for (let offset = 0; offset < present.length; offset += PACKS_PER_CALL) {
      const batch = present.slice(offset, offset + PACKS_PER_CALL);
      await rm(scratchFolder, { recursive: true, force: true });
      await mkdir(scratchFolder, { mode: 0o700 });
      await session
        .runLocking(() => restic.repairPacks(batch, scratchFolder, signal))
        .finally(() => rm(scratchFolder, { recursive: true, force: true }));
    }
    for (const path of packs) hidden.add(path);
    if (present.length < packs.length) await session.runLocking(() => restic.repairIndex(signal));
  }, view);
}
