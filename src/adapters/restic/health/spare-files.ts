// Stores the key and the config of a restic repository twice, because no archive can be read without them. The spares
// lie in a folder that restic ignores. A second file in `keys/` would not do, since restic gives up at a damaged key.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { MAX_SMALL_FILE_BYTES, RepositoryKey } from '../repository-key.ts';
import { listSizes, readStoredFile } from './stored-file.ts';

const SPARE_FOLDER = 'spare/';

type SpareKind = 'key' | 'config';

const toSparePath = (kind: SpareKind, bytes: Uint8Array): string => `${SPARE_FOLDER}${kind}-${sha256Hex(bytes)}`;

/** Writes the spares that are missing or damaged. Throws ARCHIVE_DAMAGED if the config itself is. */
export async function storeSpares(files: RepositoryFiles, key: RepositoryKey): Promise<void> {
  const originals = [
    ['key', key.fileBytes],
    ['config', await key.readConfig()],
  ] as const;
  for (const [kind, bytes] of originals) {
    const path = toSparePath(kind, bytes);
    if (typeof (await readStoredFile(files, path)) === 'string') await files.write(path, bytes);
  }
}

/** Puts back a key or config that is missing or damaged, and returns the paths of the files that it has written. */
export async function restoreFromSpares(files: RepositoryFiles): Promise<readonly string[]> {
  const { key: spareKeys, config: spareConfigs } = await readSpares(files);
  const restored: string[] = [];
  // If the operator has replaced the key, the old one must not return.
  if (spareKeys.length > 0 && !(await hasIntactKey(files)))
    for (const bytes of spareKeys) {
      const path = `keys/${sha256Hex(bytes)}`;
      await files.write(path, bytes);
      restored.push(path);
    }
  if (spareConfigs.length === 0) return restored;
  const key = await RepositoryKey.open(files);
  if (await key.readConfig().catch(ignoreCodes('ARCHIVE_DAMAGED'))) return restored;
  const config = spareConfigs.find((bytes) => key.unseal(bytes) !== null);
  if (config === undefined) return restored;
  await files.write('config', config);
  return [...restored, 'config'];
}

async function hasIntactKey(files: RepositoryFiles): Promise<boolean> {
  for (const id of (await listSizes(files, 'keys/')).keys())
    if (typeof (await readStoredFile(files, `keys/${id}`)) !== 'string') return true;
  return false;
}

async function readSpares(files: RepositoryFiles): Promise<Record<SpareKind, readonly Uint8Array[]>> {
  const spares: Record<SpareKind, Uint8Array[]> = { key: [], config: [] };
  for (const { name, sizeBytes } of await files.list(SPARE_FOLDER)) {
    const kind = /^(key|config)-[0-9a-f]{64}$/.exec(name)?.[1] as SpareKind | undefined;
    if (kind === undefined || sizeBytes > MAX_SMALL_FILE_BYTES) continue;
    const bytes = await readStoredFile(files, SPARE_FOLDER + name);
    if (typeof bytes !== 'string') spares[kind].push(bytes);
  }
  return spares;
}
