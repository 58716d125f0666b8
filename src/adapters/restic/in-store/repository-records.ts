// What this controller remembers about one restic repository, as one small file for each fact. Losing a record
// wastes space or time, and never data.
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asRecordFault } from '../../archive/archive-fault.ts';
import { nullIfMissing } from '../../files/errno.ts';

/**
 * - `running`: a backup or copy that has stored no manifest yet, with the name of its stack if it can be resumed.
 * - `finished`: one that has, with the snapshots that the manifest names. The run may have left others.
 * - `indexed`: a run that was interrupted, and whose packs have been added to the index since.
 * - `unneeded`: a snapshot whose archive was removed, or has not been stored yet.
 * - `missed`: a snapshot whose file was away when its archive was removed, and may still return.
 * - `shared-lock` and `exclusive-lock`: a lock file that this controller has written to the repository.
 * - `released-lock`: a shared lock that is no longer held, but which the store's credentials may not delete.
 * - `seen-lock`: a lock of another process, with the time when this controller first saw it.
 * - `flag`: `damaged` until the cause is found, `unpruned` until the next prune, `sample` with the part to verify next,
 *   `older-packs` with the packs from before a repair, until a prune has read back the later ones, and `full` from a
 *   write that the store had no room for until the next prune.
 */
type RecordKind =
  | 'running'
  | 'finished'
  | 'indexed'
  | 'unneeded'
  | 'missed'
  | 'shared-lock'
  | 'exclusive-lock'
  | 'released-lock'
  | 'seen-lock'
  | 'flag';

export class RepositoryRecords {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
  }

  /** Creates the directory, and returns the path of a file in it. */
  async preparePath(name: string): Promise<string> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    return join(this.directory, name);
  }

  async put(kind: RecordKind, id: string, text = ''): Promise<void> {
    try {
      await writeFile(await this.preparePath(`${kind}.${id}`), text, { mode: 0o600, flush: text !== '' });
    } catch (error) {
      throw asRecordFault(error, 'cannot write a record of a restic repository', this.directory);
    }
  }

  /** Takes over the records that earlier releases kept in `directory`, for `archives.restic` and its copies. */
  async adopt(directory: string): Promise<void> {
    for (const name of (await readdir(directory).catch(nullIfMissing)) ?? []) {
      const [, kind, id] = /^(begun|unneeded)-([0-9a-f]{32,64})$/.exec(name) ?? [];
      if (id === undefined) continue;
      // Those releases kept a record until the prune had ended, so its snapshot may be gone while its data is not.
      await this.put('flag', 'unpruned');
      await this.put(kind === 'begun' ? 'running' : 'unneeded', id);
      await rm(join(directory, name), { force: true });
    }
  }

  /** Returns null if there is no such record. */
  async read(kind: RecordKind, id: string): Promise<{ readonly text: string; readonly atMs: number } | null> {
    const path = this.#toPath(kind, id);
    const [text, stats] = await Promise.all([
      readFile(path, 'utf8').catch(nullIfMissing),
      stat(path).catch(nullIfMissing),
    ]);
    return text === null || stats === null ? null : { text, atMs: stats.mtimeMs };
  }

  async delete(kind: RecordKind, id: string): Promise<void> {
    await rm(this.#toPath(kind, id), { force: true });
  }

  async list(kind: RecordKind): Promise<readonly string[]> {
    const names = (await readdir(this.directory).catch(nullIfMissing)) ?? [];
    return names.flatMap((name) => (name.startsWith(`${kind}.`) ? name.slice(kind.length + 1) : []));
  }

  #toPath(kind: RecordKind, id: string): string {
    return join(this.directory, `${kind}.${id}`);
  }
}
