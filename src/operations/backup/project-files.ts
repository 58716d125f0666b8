// Stores the files that an archive takes from git: a few as one blob each, and many in packs.
import { createHash } from 'node:crypto';
import { FilePacker } from '../../core/archive/file-pack.ts';
import { type BlobRef, type FileRecord, findFileError, type PackedFiles } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { FileToWrite } from '../../ports/files.ts';
import type { Source } from '../../ports/source.ts';
import { withBlobReader } from '../source/blob-reader.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import type { BlobWriter } from './blob-writer.ts';

/**
 * Up to this many files are stored as one blob each, and more are bundled into packs. A blob of its own costs a few
 * fsyncs or requests, but archives share that blob for as long as the file is unchanged.
 */
export const MAX_UNPACKED_FILES = 256;

export type GitFile = Pick<FileToWrite, 'path' | 'mode' | 'oid'>;

export interface StoredFiles {
  readonly records: readonly FileRecord[];
  readonly packed: PackedFiles | null;
}

/** `findPrevious` returns the packs of an earlier archive, which are reused if they hold the same files. */
export async function storeGitFiles(
  source: Source,
  files: readonly GitFile[],
  writer: BlobWriter,
  findPrevious: () => Promise<PackedFiles | undefined>,
): Promise<StoredFiles> {
  if (files.length <= MAX_UNPACKED_FILES) {
    const records: FileRecord[] = [];
    for (const { path, mode, oid } of files)
      records.push({ path, mode, blob: await writer.put(await source.blob(oid, MAX_PROJECT_FILE_BYTES)) });
    return { records, packed: null };
  }
  const listingDigest = createHash('sha256')
    .update(files.map(({ path, mode, oid }) => `${mode} ${oid} ${path}\0`).join(''))
    .digest('hex');
  const previous = await findPrevious();
  if (previous?.listingDigest === listingDigest && (await reuseAll(previous.packs, writer)))
    return { records: [], packed: previous };
  // Reject paths that a restore would refuse. The manifest's own check does not see the paths inside packs.
  const error = findFileError(files);
  if (error !== null)
    throw new Fault('USAGE', `cannot archive the project files: their list ${error}`, {
      data: { isOfDeployedFiles: true },
    });
  return {
    records: [],
    packed: { count: files.length, listingDigest, packs: await writePacks(source, files, writer) },
  };
}

async function reuseAll(packs: readonly BlobRef[], { reuse }: BlobWriter): Promise<boolean> {
  for (const pack of packs) if (!(await reuse(pack))) return false;
  return true;
}

async function writePacks(source: Source, files: readonly GitFile[], { put }: BlobWriter): Promise<BlobRef[]> {
  const packer = new FilePacker();
  const packs: BlobRef[] = [];
  let writing: Promise<unknown> = Promise.resolve();
  // One pack is written while the next is filled.
  const startWriting = async (pack: Uint8Array): Promise<void> => {
    await writing;
    writing = put(pack).then((blob) => packs.push(blob));
    writing.catch(() => {});
  };
  try {
    await withBlobReader(source, async ({ readAhead, read }) => {
      readAhead(files.map(({ oid }) => oid));
      for (const { path, mode, oid } of files) {
        const pack = packer.add({ path, mode, bytes: await read(oid) });
        if (pack) await startWriting(pack);
      }
    });
    const last = packer.flush();
    if (last) await startWriting(last);
    await writing;
    return packs;
  } finally {
    // The caller releases what was written after a failure, so no write may still be running.
    await writing.catch(() => {});
  }
}
