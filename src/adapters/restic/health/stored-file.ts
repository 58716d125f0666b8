// Judges one file of a restic repository by its name, which ends in the SHA-256 of its content.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { ID, MAX_FILE_BYTES } from '../repository-files.ts';

export const toFileId = (path: string): string => path.slice(-64);

/** Returns the content of an intact file. An outage is thrown, because it says nothing about the file. */
export async function readStoredFile(
  files: RepositoryFiles,
  path: string,
): Promise<Uint8Array | 'missing' | 'damaged'> {
  try {
    const bytes = await files.read(path, 0, MAX_FILE_BYTES);
    if (bytes === null) return 'missing';
    collectBuffers(bytes.length);
    return sha256Hex(bytes) === toFileId(path) ? bytes : 'damaged';
  } catch (error) {
    ignoreCodes('ARCHIVE_DAMAGED')(error);
    return 'damaged';
  }
}

export async function writeAndReadBack(files: RepositoryFiles, path: string, bytes: Uint8Array): Promise<void> {
  await files.write(path, bytes);
  const found = await readStoredFile(files, path);
  if (typeof found === 'string')
    throw new Fault('ARCHIVE_DAMAGED', `${files.url}${path} is ${found} right after it was written`);
}

/** Returns the size of each of restic's files in the folder, by ID. */
export async function listSizes(files: RepositoryFiles, folder: string): Promise<ReadonlyMap<string, number>> {
  const listed = (await files.list(folder)).filter(({ name }) => ID.test(name));
  return new Map(listed.map(({ name, sizeBytes }) => [name, sizeBytes]));
}
