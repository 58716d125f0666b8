// A source that also has the commit that merging a pull request would create. That commit exists only in memory.

import { createHash } from 'node:crypto';
import { mergeText } from '../../core/diff/merge-text.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { notPreviewed } from '../../core/preview/not-previewed.ts';
import { dirname } from '../../core/spec/repository-path.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import type { Listing, TreeEntry } from '../../core/state/listing.ts';
import type { Source } from '../../ports/source.ts';
import { readSubmoduleUrls } from '../source/submodule-reader.ts';

const MAX_MERGED_FILES = 50;

export interface MergeInput {
  readonly source: Source;
  /** The tracked branch. */
  readonly target: Listing;
  readonly base: string;
  readonly head: string;
  readonly changedPaths: readonly string[];
}

export type ReadOnlySource = Pick<Source, 'spec' | 'commit' | 'list' | 'submodule' | 'blob'>;

const sha1 = (...parts: readonly (string | Uint8Array)[]): string =>
  parts.reduce((hash, part) => hash.update(part), createHash('sha1')).digest('hex');
const indexByPath = ({ entries }: Listing): Map<string, TreeEntry> => new Map(entries.map((item) => [item.path, item]));
const isSame = (a?: TreeEntry, b?: TreeEntry): boolean => a?.oid === b?.oid && a?.mode === b?.mode;
const createConflictFault = (path: string): Fault =>
  notPreviewed(`${path} also changed on the tracked branch; merge that branch into this one`);

/** Reduces an error to its code unless the pull request caused it, because its message may name the host's files. */
function hideHostFailure(error: unknown): never {
  const isHosts = error instanceof Fault && error.code !== 'TREE_REFUSED' && error.code !== 'GIT_OBJECT_MISSING';
  throw isHosts ? notPreviewed(`its fetch failed with ${error.code}`) : error;
}

function listFolders(path: string): readonly string[] {
  return path === '' ? [] : [dirname(path), ...listFolders(dirname(path))];
}

/**
 * Merges the base, ours and theirs versions of a file, read as Latin-1 so that every byte is kept. Returns null for a
 * conflict, and for binary or large files.
 */
async function mergeFile(source: Source, versions: readonly TreeEntry[]): Promise<Buffer | null> {
  const texts: string[] = [];
  for (const { mode, oid } of versions) {
    if (mode !== '100644' && mode !== '100755') return null;
    const bytes = await source.blob(oid, MAX_TEXT_BYTES).catch(ignoreCodes('GIT_TOO_LARGE'));
    if (bytes === null) return null;
    texts.push(Buffer.from(bytes).toString('latin1'));
  }
  const [base = '', ours = '', theirs = ''] = texts;
  const merged = texts.some((text) => text.includes('\0')) ? null : mergeText(base, ours, theirs);
  return merged === null ? null : Buffer.from(merged, 'latin1');
}

/** Throws NOT_PREVIEWED if the two branches conflict. Renames are not detected. */
export async function mergeInMemory(input: MergeInput): Promise<{ source: ReadOnlySource; commit: string }> {
  const { source, base, head, changedPaths } = input;
  const target = input.target.own ?? input.target;
  const [baseFiles, headFiles] = [indexByPath(await source.list(base)), indexByPath(await source.list(head))];
  const files = indexByPath(target);
  const trees = new Map(target.trees);
  const blobs = new Map<string, Uint8Array>();
  let mergedFiles = 0;
  for (const path of changedPaths) {
    const [original, ours, theirs] = [baseFiles.get(path), files.get(path), headFiles.get(path)];
    if (isSame(ours, theirs)) continue;
    // Drop the tree IDs of the changed folders, which are no longer valid. The fleet loader then identifies such a
    // folder by its entries.
    for (const folder of listFolders(path)) trees.delete(folder);
    if (isSame(original, ours)) {
      if (theirs) files.set(path, theirs);
      else files.delete(path);
      continue;
    }
    if (!original || !ours || !theirs || ++mergedFiles > MAX_MERGED_FILES) throw createConflictFault(path);
    const bytes = await mergeFile(source, [original, ours, theirs]);
    if (bytes === null) throw createConflictFault(path);
    const oid = sha1(`blob ${bytes.length}\0`, bytes);
    blobs.set(oid, bytes);
    files.set(path, { path, oid, mode: theirs.mode === original.mode ? ours.mode : theirs.mode });
  }
  for (const path of files.keys())
    if (listFolders(path).some((folder) => files.has(folder))) throw createConflictFault(path);

  const commit = sha1(`merge ${target.commit} ${head}`);
  const entries = [...files.values()].sort((a, b) => Buffer.compare(Buffer.from(a.path), Buffer.from(b.path)));
  const facts = { ...(await source.commit(head)), id: commit, parents: [target.commit, head] };
  return {
    commit,
    source: {
      spec: source.spec,
      commit: async (id) => (id === commit ? facts : source.commit(id)),
      list: async (id) => (id === commit ? { commit, entries, trees } : source.list(id)),
      async submodule(pin) {
        // Fetch only known URLs. The preview's comment could otherwise show any repository that the controller can
        // read.
        if (![...(await readSubmoduleUrls(source, target)).values()].includes(pin.url))
          throw notPreviewed('its URL is not on the tracked branch yet');
        return source.submodule(pin).catch(hideHostFailure);
      },
      blob: async (oid, maxBytes) => blobs.get(oid) ?? source.blob(oid, maxBytes),
    },
  };
}
