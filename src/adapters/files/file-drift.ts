// Detects drift in mounted files. It runs on every reconcile, so it reads a file only when its metadata changed.
import { type BigIntStats, lstatSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { isStrictlyWithin } from '../../core/paths.ts';
import { parseLine } from '../../core/state/file-record.ts';
import type { Files } from '../../ports/files.ts';
import { getFileFingerprint, hasContent, hashFileAsBlob, hasMode } from './file-fingerprint.ts';
import { isAccessDenied } from './folder-entries.ts';
import type { EntryStats, HashBlob } from './folder-view.ts';

const MAX_CACHE_ENTRIES = 100_000;

type EditedInput = Parameters<Files['edited']>[0];

export interface DriftReader {
  /** Calls that are made at the same time share one round trip. */
  readonly isBatched: boolean;
  stat(path: string): EntryStats | undefined | Promise<EntryStats | undefined>;
  isEmptyFolder(path: string): boolean | Promise<boolean>;
  readonly hash: HashBlob;
}

const LOCAL_READER: DriftReader = {
  isBatched: false,
  stat: statIfExists,
  isEmptyFolder: (path) => readdirSync(path).length === 0,
  hash: hashFileAsBlob,
};

export class FileDrift {
  /** Files whose metadata differs from the record although their content does not, by path. */
  readonly #unedited = new Map<string, string>();

  async findEditedMounts(input: EditedInput, reader = LOCAL_READER): Promise<readonly string[]> {
    const found: string[] = [];
    for (const mounted of input.mounted)
      if (await this.#isAnyEdited(input, listWrittenPaths(input, mounted), reader)) found.push(mounted);
    return found;
  }

  async #isAnyEdited(input: EditedInput, paths: readonly string[], reader: DriftReader): Promise<boolean> {
    if (reader.isBatched)
      return (await Promise.all(paths.map((path) => this.#isEdited(input, path, reader)))).includes(true);
    for (const path of paths) if (await this.#isEdited(input, path, reader)) return true;
    return false;
  }

  async #isEdited(
    { directory, written, ownership }: EditedInput,
    relativePath: string,
    reader: DriftReader,
  ): Promise<boolean> {
    const known = parseLine(written[relativePath]!);
    if (known.facts === '') return false;
    const path = join(directory, relativePath);
    try {
      const stats = await reader.stat(path);
      const fingerprint = stats && getFileFingerprint(stats);
      if (fingerprint === known.facts) return false;
      const { keepsEdits, mountFolder } = ownership?.(relativePath) ?? {};
      if (keepsEdits) {
        // The service may change or delete this file. It cannot remove its own mount point, so only a missing mount
        // point is drift.
        if (mountFolder !== undefined) return !stats && !(await reader.stat(join(directory, mountFolder)));
        return !stats || (stats.isDirectory() && (await reader.isEmptyFolder(path)));
      }
      if (!stats || !hasMode(stats, known.mode)) return true;
      if (this.#unedited.get(path) === `${known.oid} ${fingerprint}`) return false;
      if (!(await hasContent(path, stats, known.oid, known, reader.hash))) return true;
      if (this.#unedited.size >= MAX_CACHE_ENTRIES) this.#unedited.clear();
      this.#unedited.set(path, `${known.oid} ${fingerprint}`);
      return false;
    } catch (error) {
      if (isAccessDenied(error) && ownership?.(relativePath).keepsEdits) return false;
      throw error;
    }
  }
}

/** Synchronous, because a call takes microseconds and a fleet has thousands of files. */
function statIfExists(path: string): BigIntStats | undefined {
  try {
    return lstatSync(path, { bigint: true, throwIfNoEntry: false });
  } catch (error) {
    if (['ENOTDIR', 'ELOOP'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

function listWrittenPaths({ directory, written }: EditedInput, mounted: string): readonly string[] {
  if (mounted === directory) return Object.keys(written);
  if (!isStrictlyWithin(mounted, directory)) return [];
  const path = mounted.slice(directory.length + 1).replace(/\/+$/, '');
  if (written[path] !== undefined) return [path];
  return Object.keys(written).filter((other) => isStrictlyWithin(other, path));
}
