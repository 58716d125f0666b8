// Removes the damaged files of a store's restic repository, so that the next copy sends their data again.
import { mkdir, rm } from 'node:fs/promises';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from './repository-files.ts';
import type { StoreSession } from './store-session.ts';

/** Limits the space that restic's copies of damaged packs take. */
const PACKS_PER_CALL = 50;

/** Reads the whole repository. The intact parts of a damaged pack are kept, because no other store may have them. */
export async function repairRepository(session: StoreSession, scratchFolder: string): Promise<void> {
  const { files, uncached: restic, signal } = session;
  const repairIndex = (): Promise<void> => session.runLocking(() => restic.repairIndex(signal));
  for (const id of await findDamagedFiles(session, 'snapshots/')) await files.remove(toFilePath('snapshots/', id));
  // restic salvages only what the index lists.
  if ((await findDamagedFiles(session, 'index/')).length > 0) await repairIndex();
  const packs = await findDamagedFiles(session, 'data/');
  for (let offset = 0; offset < packs.length; offset += PACKS_PER_CALL) {
    const batch = packs.slice(offset, offset + PACKS_PER_CALL);
    await rm(scratchFolder, { recursive: true, force: true });
    await mkdir(scratchFolder, { mode: 0o700 });
    await session.runLocking(() => restic.repairPacks(batch, scratchFolder, signal));
  }
  await rm(scratchFolder, { recursive: true, force: true });
  await repairIndex();
}

/** restic names each file after the SHA-256 of its content. */
async function findDamagedFiles({ files, signal }: StoreSession, folder: string): Promise<readonly string[]> {
  const damaged: string[] = [];
  for (const { name } of await files.list(folder)) {
    signal.throwIfAborted();
    if (!ID.test(name)) continue;
    const bytes = await files.read(toFilePath(folder, name), 0, MAX_FILE_BYTES).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    if (bytes === null || sha256Hex(bytes) !== name) damaged.push(name);
  }
  return damaged;
}
