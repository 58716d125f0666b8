// Gives Compose the host files that an archive brought, instead of those on this host.
import { posix } from 'node:path';
import { isNode, type Node, parseAllDocuments, visit } from 'yaml';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { listEntriesAt } from '../../../core/state/listing.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import type { Resolution } from '../resolution.ts';

/** Stages and returns the archived host file at a repository path; null if there is none. */
export async function stageSealed({ snapshot, deps, staged }: Resolution, path: string): Promise<Uint8Array | null> {
  const entry = listEntriesAt(snapshot.listing, path).find(({ isSealed }) => isSealed);
  if (!entry) return null;
  const bytes = await deps.source.blob(entry.oid, MAX_PROJECT_FILE_BYTES);
  staged.set(path, bytes);
  return bytes;
}

/**
 * Returns the path to read for an `env_file`. Compose opens an absolute path itself, so for an archived one this edits the scratch copy of
 * the Compose `file`, in which the path is spelled `written` and relative paths start at `base`.
 */
export async function redirectEnvFile(
  { snapshot, deps, staged }: Resolution,
  path: string,
  { file, written, base }: { readonly file: string; readonly written: unknown; readonly base: string },
): Promise<string> {
  if (!path.startsWith('/')) return path;
  const { entries } = snapshot.listing;
  const archived = archivedHostPath(path);
  const composeFile = entries.find((entry) => entry.path === file);
  if (!composeFile || !entries.some((entry) => entry.isSealed && entry.path === archived)) return path;
  const replacement = JSON.stringify(posix.relative(`/${base}`, `/${archived}`).replaceAll('$', '$$$$'));
  let text = Buffer.from(
    staged.get(file) ?? (await deps.source.blob(composeFile.oid, MAX_PROJECT_FILE_BYTES)),
  ).toString();
  for (const [start, end] of findEnvFileRanges(text, written))
    text = text.slice(0, start) + replacement + text.slice(end);
  // An app's template and a Compose file behind a link are not edited, so Compose reads the host's file.
  if (!text.includes(replacement)) return path;
  staged.set(file, Buffer.from(text));
  return archived;
}

/** Returns the ranges in reverse order, so that replacing one does not move the others. */
export function findEnvFileRanges(text: string, written: unknown): readonly [number, number][] {
  const ranges = new Map<number, number>();
  for (const document of parseAllDocuments(text)) {
    const values = new Set<Node>();
    visit(document, {
      Pair(_, { key, value }) {
        if (String(key) === 'env_file' && isNode(value)) values.add(value);
      },
    });
    for (const value of values)
      visit(value, {
        Scalar(_, { value, range }) {
          if (value === written && range) ranges.set(range[0], range[1]);
        },
        Alias(_, alias) {
          values.add(alias.resolve(document) ?? alias);
        },
      });
  }
  return [...ranges].sort(([a], [b]) => b - a);
}
