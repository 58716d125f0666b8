// Looks into a folder that seems to be a library of replaceable media, such as films, and finds the subfolders that
// hold something else, such as photos.
import { join } from 'node:path';
import { findNamedKind, holdsMedia, isDispensable } from '../../core/protect/classify.ts';
import type { Part } from '../../core/protect/decide-place.ts';
import { classifySubfolder, isLarge, isPersonalName } from '../../core/protect/subfolders.ts';
import type { HostPaths } from '../../ports/host-files.ts';

const MAX_SAMPLED_ENTRIES = 500;
const MAX_LISTED_ENTRIES = 5_000;
/**
 * The most paths that a proposed setting lists. A folder with more subfolders is taken to have one for each title, such
 * as each film.
 */
export const MAX_PARTS = 100;
const MAX_DEPTH = 3;

export interface FolderReader {
  readonly paths: HostPaths;
  /** Returns null if it takes too long. */
  measure(folder: string): Promise<number | null>;
}

/** Describes a folder that holds both replaceable media and other data. */
export interface Mixture {
  /** The subfolders that backups can leave out. */
  readonly parts: readonly Part[];
  /** The names of the subfolders and files that backups must keep. */
  readonly kept: readonly string[];
}

/** Returns the relative paths of some of the folder's files. */
export async function sampleFiles(paths: HostPaths, folder: string): Promise<readonly string[]> {
  const files: string[] = [];
  let entries = 0;
  for await (const { kind, path } of paths.walk(folder)) {
    if (kind === 'file') files.push(path);
    if (++entries === MAX_SAMPLED_ENTRIES) break;
  }
  return files;
}

/**
 * Sorts a folder's entries into replaceable media and data to keep, and returns null if all of it is replaceable.
 * `kind` is null for a general folder such as `media`, which may hold anything.
 */
export async function surveyMixture(
  reader: FolderReader,
  root: string,
  kind: Part['kind'] | null,
): Promise<Mixture | null> {
  const { libraries, kept } = await sortEntries(reader, root, '', kind);
  if (kept.length === 0) return null;
  const parts: Part[] = [];
  for (const { path, kind } of libraries.length > MAX_PARTS ? [] : libraries) {
    const sizeBytes = await reader.measure(join(root, path));
    if (isLarge(sizeBytes) || holdsMedia(await sampleFiles(reader.paths, join(root, path))))
      parts.push({ path, kind, sizeBytes });
  }
  return { parts, kept };
}

interface Entries {
  readonly libraries: { readonly path: string; readonly kind: Part['kind'] }[];
  readonly kept: string[];
}

async function sortEntries(
  reader: FolderReader,
  root: string,
  inside: string,
  known: Part['kind'] | null,
): Promise<Entries> {
  const [folders, files]: [string[], string[]] = [[], []];
  for await (const { kind, path } of reader.paths.walk(join(root, inside), { isShallow: true })) {
    // The file system and its users leave such entries in any folder.
    if (/^(?:$|[.@#$]|lost\+found$|Thumbs\.db$|desktop\.ini$)/.test(path)) continue;
    (kind === 'directory' ? folders : files).push(path);
    if (folders.length + files.length === MAX_LISTED_ENTRIES) break;
  }
  const entries: Entries = { libraries: [], kept: [] };
  const hasTitles = known !== null || folders.length > MAX_PARTS;
  if (!hasTitles && !holdsMedia(files)) entries.kept.push(...files.sort().map((name) => join(inside, name)));
  for (const name of folders.sort()) {
    const path = join(inside, name);
    if (hasTitles) {
      if (isPersonalName(name)) entries.kept.push(path);
      else entries.libraries.push({ path, kind: known ?? 'media' });
      continue;
    }
    const sample = await sampleFiles(reader.paths, join(root, path));
    const kind = classifySubfolder(name, sample);
    if (kind !== 'folders' && !isDispensable(kind)) {
      // An empty folder with an unknown name does not count as data to keep, so it does not cause a media library to be
      // backed up.
      if (sample.length > 0 || findNamedKind(name) !== null) entries.kept.push(path);
      continue;
    }
    const isTooDeep = path.split('/').length >= MAX_DEPTH;
    const inner = isTooDeep ? null : await sortEntries(reader, root, path, kind === 'folders' ? null : kind);
    if (inner && inner.kept.length > 0) {
      entries.kept.push(...inner.kept);
      entries.libraries.push(...inner.libraries);
    } else if (inner || kind !== 'folders') entries.libraries.push({ path, kind: kind === 'folders' ? 'media' : kind });
    else entries.kept.push(path);
  }
  return entries;
}
