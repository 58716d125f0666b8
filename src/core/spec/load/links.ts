// Follows symbolic links inside a commit.

import { join } from '../repository-path.ts';
import { resolveLinkTarget } from '../validate/unsafe-entries.ts';
import { type Reading, readText } from './batch-reads.ts';
import type { Tree } from './tree.ts';

export const MAX_LINKS = 16;

/** The link or submodule at `path` or in place of one of its parent folders. */
export function findLinkOrSubmodule(tree: Tree, path: string): string | null {
  for (let end = path.indexOf('/'); ; end = path.indexOf('/', end + 1)) {
    const prefix = end < 0 ? path : path.slice(0, end);
    const mode = tree.entry(prefix)?.mode;
    if (mode === '120000' || mode === '160000') return prefix;
    if (end < 0) return null;
  }
}

/** The real path, or null if it leaves the repository, loops or enters a submodule. `visit` gets every link and submodule on the way. */
export function* followLinks(tree: Tree, path: string, visit?: (path: string) => void): Reading<string | null> {
  let current = path;
  for (let count = 0; count <= MAX_LINKS; count++) {
    const link = findLinkOrSubmodule(tree, current);
    if (link === null) return current;
    visit?.(link);
    if (tree.entry(link)?.mode === '160000') return null;
    const text = yield* readText(link);
    const target = typeof text === 'string' ? resolveLinkTarget(link, text) : null;
    if (!target || 'error' in target) return null;
    const rest = current.slice(link.length + 1);
    current = rest === '' ? target.path : join(target.path, rest);
  }
  return null;
}
