// Lists the entries of a folder in the order of `tar --sort=name`, with the inode fields that reveal a change.

import type { BigIntStats } from 'node:fs';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { compileExcludeGlobs } from '../../../core/archive/exclude-glob.ts';
import { Fault } from '../../../core/fault.ts';
import { nullIfAbsent } from '../../files/errno.ts';
import { openTreeReader } from '../../files/tree-reader.ts';

/** The most entries that a scanned folder may have. Each takes about 1 KiB of memory until the backup ends. */
export const MAX_ENTRIES = 250_000;
/** The scan yields to the event loop this often, because its file system calls may be synchronous. */
const SLICE_MS = 10;
/** A tar entry has a header, an extended header with its records, and padding. */
export const ENTRY_OVERHEAD_BYTES = 1792;

export interface ScannedEntry {
  /** The name as tar writes it, such as `.` or `./a/b`. Each character is one byte, because names need not be UTF-8. */
  readonly name: string;
  readonly isFile: boolean;
  readonly size: number;
  /** The inode number, if the entry is one of several hard links. */
  readonly linkGroup: bigint | null;
  readonly mtimeNs: bigint;
  /** Differs after any change to the entry. It includes the ctime, which no program can set. */
  readonly version: string;
}

export interface Scan {
  readonly entries: ReadonlyMap<string, ScannedEntry>;
  /** An estimate of the size of the tar. */
  readonly tarBytes: number;
  readonly newestChangeMs: number;
}

export const toHostPath = (root: string, name: string): Buffer =>
  Buffer.concat([Buffer.from(root), Buffer.from(name.slice(1), 'latin1')]);

export const getVersion = (stats: BigIntStats): string =>
  [stats.ino, stats.ctimeNs, stats.mtimeNs, stats.size, stats.mode, stats.nlink].join();

/** Skips entries that vanish meanwhile. Throws if the folder has too many entries or contains another file system. */
export async function scanTree(root: string, exclude: readonly string[], signal: AbortSignal): Promise<Scan> {
  const isExcluded = compileExcludeGlobs(exclude);
  const entries = new Map<string, ScannedEntry>();
  const tree = await openTreeReader(root);
  const pending = ['.'];
  let device: bigint | undefined;
  let tarBytes = 0;
  let newestChangeMs = 0;
  let sliceEndMs = performance.now() + SLICE_MS;
  for (let name = pending.pop(); name !== undefined; name = pending.pop()) {
    if (performance.now() > sliceEndMs) {
      await yieldToEventLoop();
      signal.throwIfAborted();
      sliceEndMs = performance.now() + SLICE_MS;
    }
    const path = toHostPath(root, name);
    const stats = await tree.lstat(path).catch(nullIfAbsent);
    if (!stats) continue;
    device ??= stats.dev;
    if (stats.dev !== device) throw new Fault('PAYLOAD_NO_WAY', 'it contains another file system');
    if (entries.size === MAX_ENTRIES) throw new Fault('PAYLOAD_NO_WAY', `it has more than ${MAX_ENTRIES} files`);
    const isDirectory = stats.isDirectory();
    entries.set(name, {
      name,
      isFile: stats.isFile(),
      size: Number(stats.size),
      linkGroup: !isDirectory && stats.nlink > 1n ? stats.ino : null,
      mtimeNs: stats.mtimeNs,
      version: getVersion(stats),
    });
    tarBytes += ENTRY_OVERHEAD_BYTES + (stats.isFile() ? Math.min(Number(stats.size), Number(stats.blocks) * 512) : 0);
    newestChangeMs = Math.max(newestChangeMs, Number(stats.ctimeMs));
    if (!isDirectory) continue;
    const children = (await tree.list(path).catch(nullIfAbsent)) ?? [];
    for (const child of children.sort().reverse()) {
      const childName = `${name}/${child}`;
      if (!isExcluded(childName.slice('./'.length))) pending.push(childName);
    }
  }
  if (device === undefined) throw new Fault('PAYLOAD_MISSING', `${root} does not exist`);
  return { entries, tarBytes, newestChangeMs };
}
