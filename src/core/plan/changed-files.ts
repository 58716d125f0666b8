// Compares two lists of tracked files.
import type { TreeEntry } from '../state/listing.ts';

/** Lists the paths that were added, removed or changed. */
export function listChangedFiles(before: readonly TreeEntry[], after: readonly TreeEntry[]): readonly string[] {
  const index = (files: readonly TreeEntry[]) => new Map(files.map(({ path, mode, oid }) => [path, `${mode} ${oid}`]));
  const [old, next] = [index(before), index(after)];
  return [...new Set([...old.keys(), ...next.keys()])].filter((path) => old.get(path) !== next.get(path)).sort();
}
