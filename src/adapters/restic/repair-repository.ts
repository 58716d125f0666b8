// Takes lost and damaged files out of a restic repository, so that the next backup or copy stores their data again.
import { mkdir, rm } from 'node:fs/promises';
import { toFileId } from './health/stored-file.ts';
import { indexLeftoverPacks } from './in-store/index-packs.ts';
import type { SessionOptions, StoreSession } from './store-session.ts';

/** Limits the space that restic's copies of damaged packs take. */
const PACKS_PER_CALL = 50;

/**
 * `damaged` has the paths of the files. The intact parts of a damaged pack are kept, because no other store may have
 * them. Every step can be repeated after a crash.
 */
export async function repairRepository(
  session: StoreSession,
  options: SessionOptions,
  damaged: readonly string[],
  scratchFolder: string,
): Promise<void> {
  const { files, uncached: restic, signal } = session;
  const packs: string[] = [];
  for (const path of damaged)
    if (!path.startsWith('data/')) await files.remove(path);
    else if ((await files.getSize(path)) !== null) packs.push(toFileId(path));
  // restic salvages only what the index lists.
  await indexLeftoverPacks(options, signal);
  for (let offset = 0; offset < packs.length; offset += PACKS_PER_CALL) {
    const batch = packs.slice(offset, offset + PACKS_PER_CALL);
    await rm(scratchFolder, { recursive: true, force: true });
    await mkdir(scratchFolder, { mode: 0o700 });
    await session
      .runLocking(() => restic.repairPacks(batch, scratchFolder, signal))
      .finally(() => rm(scratchFolder, { recursive: true, force: true }));
  }
  if (damaged.some((path) => path.startsWith('data/'))) await session.runLocking(() => restic.repairIndex(signal));
}
