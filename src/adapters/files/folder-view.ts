// The interface through which plans, deploys and checks for changed files inspect a project folder, on this host or on
// another node.
import type { BigIntStats } from 'node:fs';

export type EntryStats = Pick<
  BigIntStats,
  | 'size'
  | 'ino'
  | 'mtimeNs'
  | 'ctimeNs'
  | 'mode'
  | 'uid'
  | 'gid'
  | 'nlink'
  | 'isFile'
  | 'isDirectory'
  | 'isSymbolicLink'
>;

export type PathState =
  | { readonly kind: 'missing' }
  | { readonly kind: 'unreadable' }
  /** `obstacle` is a file or link where a parent folder should be. */
  | { readonly kind: 'blocked'; readonly obstacle: string; readonly isLink: boolean }
  /** `location` is a path for reading the entry. It is valid only while the `visit` callback of `inspect` runs. */
  | { readonly kind: 'present'; readonly stats: EntryStats; readonly location: string };

/** Returns the git blob ID, or null if the entry is too large, unreadable, or neither a file nor a link. */
export type HashBlob = (location: string, stats: EntryStats) => Promise<string | null>;

export interface FolderView {
  /** Visits each item with what is at its relative path. Links are not followed. */
  inspect<Item extends { readonly path: string }, Result>(
    items: readonly Item[],
    visit: (item: Item, state: PathState) => Promise<Result>,
  ): Promise<Result[]>;
  readonly hash: HashBlob;
  /** `path` is relative to the project folder. */
  exists(path: string): Promise<boolean>;
  list(location: string): Promise<readonly { readonly name: string; isDirectory(): boolean }[]>;
}
