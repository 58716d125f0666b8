// Finds out from permissions alone whether data on this host can be read or replaced.

import { dirname } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { DataLocation } from '../../ports/data-mover.ts';
import type { OwnerLimit } from '../../ports/payloads.ts';
import { isDiskTimeout } from '../files/disk-calls.ts';
import { openTreeReader } from '../files/tree-reader.ts';
import type { DataHost } from './data-host.ts';
import { isDenied } from './local-data-host.ts';
import { compileGlob, MAX_ENTRIES, toHostPath } from './staging/scan-tree.ts';

const ENTRIES_PER_SLICE = 500;

export interface WalkOptions {
  readonly signal: AbortSignal;
  readonly exclude: readonly string[];
  /** Set if each entry must also have one of these owners. */
  readonly owner: OwnerLimit | null;
}

/** Describes the first entry that tar could not read. It looks at no more than `MAX_ENTRIES`, and opens no file. */
export async function findUnreadableEntry(
  root: string,
  { signal, exclude, owner }: WalkOptions,
): Promise<string | null> {
  const excluded = exclude.flatMap(compileGlob);
  const tree = await openTreeReader(root);
  const pending = ['.'];
  for (let count = 1; pending.length > 0 && count <= MAX_ENTRIES; count++) {
    if (count % ENTRIES_PER_SLICE === 0) await yieldToEventLoop(undefined, { signal });
    const name = pending.pop()!;
    const path = toHostPath(root, name);
    try {
      const stats = await tree.lstat(path);
      if (owner && (Number(stats.uid) !== owner.uid || !owner.gids.includes(Number(stats.gid))))
        return `${path} belongs to ${stats.uid}:${stats.gid}, which a copy by this user cannot keep`;
      if (stats.isFile() && stats.size > 0n) await tree.assertReadable(path);
      for (const child of stats.isDirectory() ? await tree.list(path) : [])
        if (!excluded.some((pattern) => pattern.test(`${name}/${child}`))) pending.push(`${name}/${child}`);
    } catch (error) {
      if (isDiskTimeout(error)) throw error;
      // Other errors, such as a file that vanished, say nothing about permissions.
      if (isDenied(error)) return `this user may not read ${path}`;
    }
  }
  return null;
}

/** `hasHelper` says whether a helper container may act for this user. It can fill a folder, but not create or rename one. */
export async function findUnwritablePath(
  host: DataHost,
  { kind, path }: Exclude<DataLocation, { kind: 'volume' }>,
  hasHelper: () => Promise<boolean>,
): Promise<string | null> {
  let folder = kind === 'file' ? dirname(path) : path;
  // A folder that this user may not enter hides what is in it, and is then the one that refuses.
  const isHidden = async (): Promise<boolean> =>
    (await host.inspect(folder).catch((error: unknown) => (isDenied(error) ? null : Promise.reject(error)))) === null;
  while (folder !== dirname(folder) && (await isHidden())) folder = dirname(folder);
  const refusal = await host.findWriteRefusal(folder);
  if (refusal === 'read-only') return `${folder} is read-only`;
  return refusal === null || (folder === path && (await hasHelper())) ? null : `this user may not write to ${folder}`;
}
