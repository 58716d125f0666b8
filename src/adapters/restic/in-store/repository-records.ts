// What this controller remembers about one repository inside a store, as one small file for each fact. Losing a record
// wastes space or time, and never data.
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { nullIfMissing } from '../../files/errno.ts';

/**
 * - `running`: a backup or copy that has stored no manifest yet, with the name of its stack.
 * - `finished`: one that has, with the snapshots that the manifest names. The run may have left others.
 * - `indexed`: a run that was interrupted, and whose packs have been added to the index since.
 * - `unneeded`: a snapshot whose archive was removed, or has not been stored yet.
 * - `shared-lock` and `exclusive-lock`: a lock file that this controller has written to the repository.
 * - `released-lock`: a shared lock that is no longer held, but which the store's credentials may not delete.
 * - `flag`: `damaged` until the next repair, `unpruned` until the next prune, and `sample` with the part to verify next.
 */
type RecordKind =
  | 'running'
  | 'finished'
  | 'indexed'
  | 'unneeded'
  | 'shared-lock'
  | 'exclusive-lock'
  | 'released-lock'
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
    await writeFile(await this.preparePath(`${kind}.${id}`), text, { mode: 0o600 });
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
