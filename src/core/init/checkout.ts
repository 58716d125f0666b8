// The view of a git checkout from which `windlass init` plans. Paths start at the repository root and use `/`.
import type { Text } from '../spec/loaded.ts';

export interface Checkout {
  /** The name of the checkout's folder, from which Compose derives the name of a root project. */
  readonly folderName: string;
  /** The URL of the `origin` remote. It may contain credentials, so it is never printed. */
  readonly originUrl: string | null;
  /** The path from the repository root to the folder that was opened; empty for the root itself. */
  readonly prefix: string;
  readonly tracked: ReadonlySet<string>;
  readonly submodules: readonly string[];
  /** The tracked files of the submodules that are checked out. */
  readonly submoduleFiles?: readonly string[];
  /** The tracked symbolic links. */
  readonly links: readonly string[];
  /** YAML files that git neither tracks nor ignores. */
  readonly untracked: readonly string[];
  /** Whether an absolute path of this host leads to the folder that was opened. */
  isRoot(path: string): boolean;
  /** Whether a tracked file has other content than in git's index. */
  isEdited(path: string): boolean;
  exists(path: string): boolean;
  /** Bytes that are not UTF-8 are replaced, or with `isStrict` refused. */
  read(path: string, isStrict?: boolean): Text | { readonly refused: 'unreadable' };
}

/** The last `count` path segments of a git URL, which are the same for its SSH and HTTPS forms. */
export function getUrlTail(url: string, count: number): string {
  return url
    .toLowerCase()
    .replace(/\/?(\.git)?\/?$/, '')
    .split(/[/:]/)
    .slice(-count)
    .join('/');
}
