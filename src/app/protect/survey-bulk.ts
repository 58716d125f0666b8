// Finds the large upload folders in a volume or folder, which a rehearsal can do without.
import { join } from 'node:path';
import { type DataKind, findNamedKind, holdsOnlyUploads } from '../../core/protect/classify.ts';
import type { BulkFolder } from '../../core/protect/decide-place.ts';
import { isLarge } from '../../core/protect/subfolders.ts';
import { type FolderReader, sampleFiles } from './survey-contents.ts';

/** How many levels of subfolders are searched for uploads. Two are enough for `wp-content/uploads`. */
const MAX_DEPTH = 2;
const MAX_SUBFOLDERS = 30;
const MAX_LISTED_ENTRIES = 1_000;

const isUploadKind = (kind: DataKind | 'folders' | null): boolean =>
  kind === 'uploads' || kind === 'documents' || kind === 'media' || kind === 'downloads' || kind === 'folders';

/**
 * Returns the folders to propose for `backup.bulk`. A volume or folder that also holds a program or its settings is
 * never proposed as a whole. `root` is undefined if the files cannot be listed.
 */
export async function surveyBulk(
  reader: FolderReader,
  root: string | undefined,
  { kind, sizeBytes }: { readonly kind: DataKind; readonly sizeBytes: number | null },
): Promise<readonly BulkFolder[]> {
  if (!isLarge(sizeBytes)) return [];
  if (isUploadKind(kind)) return [{ path: '', sizeBytes }];
  if (root === undefined) return [];
  const inner = await findBulkFolders(reader, root, '');
  if (inner.length > 0 || kind === 'database') return inner;
  return holdsOnlyUploads(await sampleFiles(reader.paths, root)) ? [{ path: '', sizeBytes }] : [];
}

async function findBulkFolders(reader: FolderReader, root: string, inside: string): Promise<readonly BulkFolder[]> {
  const names: string[] = [];
  let entries = 0;
  for await (const { kind, path } of reader.paths.walk(join(root, inside), { isShallow: true })) {
    if (kind === 'directory' && /^[^.*?\\\u0000-\u001f][^*?\\\u0000-\u001f]*$/.test(path)) names.push(path);
    // So many subfolders are a list of albums or users, and a setting that named some would soon be outdated.
    if (names.length > MAX_SUBFOLDERS || ++entries > MAX_LISTED_ENTRIES) return [];
  }
  const found: BulkFolder[] = [];
  for (const name of names.sort()) {
    const path = join(inside, name);
    const folder = join(root, path);
    // Nextcloud and others keep their users' files in `data`, which elsewhere is the program's own state.
    const isUploads =
      isUploadKind(findNamedKind(name)) ||
      (name === 'data' && holdsOnlyUploads(await sampleFiles(reader.paths, folder)));
    if (isUploads) {
      const sizeBytes = await reader.measure(folder);
      if (isLarge(sizeBytes)) found.push({ path, sizeBytes });
    } else if (path.split('/').length < MAX_DEPTH) found.push(...(await findBulkFolders(reader, root, path)));
  }
  return found;
}
