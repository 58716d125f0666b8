// Writes the files of a revision into a project folder. New content is staged beside its destination and then renamed,
// so a full disk or a missing object leaves the folder as it was. Only unmodified files that Windlass wrote are removed.
import { randomBytes } from 'node:crypto';
import { type BigIntStats, constants } from 'node:fs';
import { type FileHandle, mkdir, open, rename, rmdir, symlink, unlink } from 'node:fs/promises';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/state/bind-mounts.ts';
import { isOurs, lineOfOthers, parseLine } from '../../core/state/file-record.ts';
import type { Files, FileToWrite, Written } from '../../ports/files.ts';
import { factsOf, formatLine, hasContent, hasKind } from './file-facts.ts';
import { type PlannedWrite, planFiles } from './file-plan.ts';
import { asFilesFault } from './files-fault.ts';
import { isAccessDenied, lookAt, makeRoom, putNew, removeStaged, unlinkIfThere, writeAll } from './folder-entries.ts';
import { InTheWay, OpenFolder } from './open-folder.ts';
import { grantWriteAccess, permissionsFor, tryChown } from './permissions.ts';
import { readUpTo } from './read-up-to.ts';
import { copyToSaved, moveToSaved } from './saved-copies.ts';
import { byFolder, folderOf, isObstacle, linkTarget, nameOf } from './tree-paths.ts';

const MEANWHILE = 'was made or changed by somebody else meanwhile';
const FILES_AT_ONCE = 8;
/** What is written over is kept in memory meanwhile. No file of git is as large; a container can make any of it. */
const MAX_KEPT_MIB = 64;

type MaterializeInput = Parameters<Files['materialize']>[0];

/** A file that must be written: staged beside its place, or (in place) waiting for its turn. */
interface Staged extends PlannedWrite {
  inPlace: boolean;
  readonly permissions: number;
  readonly name: string;
  /** Name of the staged copy in the same folder. */
  readonly copy: string;
  /** May a file that lies in its place now be replaced? Only one that was judged, and is since as it was. */
  readonly mayGo: (there: BigIntStats) => boolean;
}

export class Materialization {
  readonly #input: MaterializeInput;
  readonly #isLasting: boolean;
  readonly #written: Record<string, string> = {};
  /** What was put in place so far, and what was taken away (null). */
  readonly #changed = new Map<string, string | null>();

  readonly #isPrivate: boolean;

  /** A scratch folder is not lasting and needs no fsync. A private folder is one that other host users cannot reach. */
  constructor(input: MaterializeInput, folder: { readonly isLasting: boolean; readonly isPrivate: boolean }) {
    this.#input = input;
    this.#isLasting = folder.isLasting;
    this.#isPrivate = folder.isPrivate;
  }

  async run(): Promise<Written> {
    const { files, before, writable = [] } = this.#input;
    const writes = await this.#plan();
    await this.#createRoot();
    const wanted = new Set(files.map((file) => file.path));
    const gone = Object.keys(before).filter((path) => !wanted.has(path));
    const folders = byFolder(writes, ({ file }) => file.path);
    const staged = new Map<string, Staged[]>();
    try {
      // A file of ours where a folder is wanted now, or below a name that is to be a file, must make room first.
      const obstacles = gone.filter((path) => isObstacle(path, wanted, folders));
      await this.#remove(obstacles);
      await this.#saveObstacles(writes);
      for (const [path, group] of folders) {
        const list: Staged[] = [];
        staged.set(path, list);
        await this.#orLeave(
          group.map(({ file }) => file),
          () => this.#stageFolder(path, group, list),
        );
      }
      for (const [path, list] of staged) {
        const group = list.map((entry) => entry.file);
        if (!(await this.#orLeave(group, () => this.#placeFolder(path, list)))) await this.#unstage(path, list);
      }
      const isEarly = new Set(obstacles);
      await this.#remove(gone.filter((path) => !isEarly.has(path)));
      for (const { path, createsFolder } of writable) if (createsFolder) await this.#createMountFolder(path);
    } catch (error) {
      for (const [path, list] of staged) await this.#unstage(path, list);
      if (this.#changed.size > 0) this.#input.cut?.(this.#writtenNow());
      throw error;
    }
    return this.#written;
  }

  /** Decides about every file first, so that a conflict leaves the folder untouched. */
  async #plan(): Promise<readonly PlannedWrite[]> {
    const writes: PlannedWrite[] = [];
    for (const planned of await planFiles(this.#input, removeStaged)) {
      const { file } = planned;
      if (planned.action === 'keep') this.#written[file.path] = planned.line;
      else if (planned.action === 'write') writes.push(planned);
      else if (!this.#isLasting) writes.push({ action: 'write', file, existing: null, force: true });
      else await this.#orLeave([file], () => Promise.reject(this.#inTheWay(planned.obstacle, planned.reason)));
    }
    return writes;
  }

  async #saveObstacles(writes: readonly PlannedWrite[]): Promise<void> {
    const { directory, saveTo } = this.#input;
    for (const obstacle of new Set(writes.flatMap((write) => write.obstacle ?? []))) {
      if (saveTo === undefined) throw this.#inTheWay(obstacle, 'cannot be replaced without a folder for its copy');
      await moveToSaved(directory, obstacle, saveTo);
    }
  }

  async #createRoot(): Promise<void> {
    const { directory } = this.#input;
    if ((await mkdir(directory, { recursive: true })) === undefined) return;
    const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY);
    try {
      // The umask must not keep the users of containers out.
      await handle.chmod(0o755);
      await this.#grantAccess(handle, '');
    } finally {
      await handle.close();
    }
  }

  /** The engine would create a missing bind source for root only. Anything that exists there stays as it is. */
  async #createMountFolder(path: string): Promise<void> {
    try {
      await (await this.#openOrCreate(path)).close();
    } catch (error) {
      if (!(error instanceof InTheWay) && !isAccessDenied(error)) throw error;
    }
  }

  async #openOrCreate(path: string): Promise<OpenFolder> {
    return (await OpenFolder.below(this.#input.directory, path, true, (handle, created) =>
      this.#grantAccess(handle, created),
    ))!;
  }

  #grantAccess(handle: FileHandle, path: string): Promise<void> {
    const mounts = (this.#input.writable ?? []).filter((mount) => isWithin(path, mount.path));
    return grantWriteAccess(
      handle,
      mounts.flatMap(({ user }) => user ?? []),
      this.#isPrivate,
    );
  }

  /** Half way. What only lay there already is none of it: another attempt may leave it to whoever made it. */
  #writtenNow(): Written {
    const now = { ...this.#input.before };
    for (const [path, line] of this.#changed)
      if (line === null) delete now[path];
      else now[path] = line;
    return now;
  }

  /** False when something is in the way of them that may be left; what was on record of them before still is. */
  async #orLeave(files: readonly FileToWrite[], work: () => Promise<void>): Promise<boolean> {
    const { directory, before, left, signal } = this.#input;
    try {
      await work();
      return true;
    } catch (error) {
      const fault = asFilesFault(directory, error, signal);
      if (left === undefined || fault.code !== 'FILE_IN_THE_WAY') throw error;
      for (const { path } of files) {
        const line = before[path];
        if (line !== undefined && parseLine(line).facts !== '') this.#written[path] = line;
        left(path, fault.message);
      }
      return false;
    }
  }

  // --- staging

  async #stageFolder(path: string, writes: readonly PlannedWrite[], staged: Staged[]): Promise<void> {
    const folder = await this.#openOrCreate(path);
    try {
      await eachOf(writes, async (write) => {
        await this.#orLeave([write.file], () => this.#stage(folder, write, staged));
      });
    } finally {
      await folder.close();
    }
  }

  async #stage(folder: OpenFolder, write: PlannedWrite, staged: Staged[]): Promise<void> {
    this.#input.signal?.throwIfAborted();
    const { file, existing } = write;
    const name = nameOf(file.path);
    const permissions = permissionsFor(file, existing, parseLine(this.#input.before[file.path] ?? '').mode);
    if (write.modeOnly && (await this.#setMode(folder, name, file, permissions))) return;
    const entry: Staged = {
      ...write,
      name,
      permissions,
      copy: `.wl-new-${randomBytes(12).toString('hex')}`,
      inPlace: file.inPlace === true && file.mode !== '120000',
      mayGo: (there) => write.force === true || (existing !== null && factsOf(there) === factsOf(existing)),
    };
    const bytes = await this.#input.read(file.oid);
    staged.push(entry);
    if (file.mode === '120000') await symlink(linkTarget(file.path, bytes), folder.at(entry.copy));
    else await this.#writeCopy(folder.at(entry.copy), entry, bytes);
  }

  #inTheWay(path: string, what: string): Fault {
    const { directory } = this.#input;
    return new Fault('FILE_IN_THE_WAY', `${directory}: ${path} ${what}`, { data: { directory, path } });
  }

  /** False when it is not ours to change: then it is replaced by one that is. */
  async #setMode(folder: OpenFolder, name: string, file: FileToWrite, permissions: number): Promise<boolean> {
    // By the open file: the name may be a link by now, and `chmod` would follow it.
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
    const handle = await open(folder.at(name), flags).catch(() => null);
    if (handle === null) return false;
    try {
      await handle.chmod(permissions);
      const stats = await handle.stat({ bigint: true });
      if (!(await hasContent(folder.at(name), stats, file.oid, null))) return false;
      this.#written[file.path] = formatLine(file, stats);
      return true;
    } catch {
      return false;
    } finally {
      await handle.close();
    }
  }

  async #writeCopy(path: string, entry: Staged, bytes: Uint8Array): Promise<void> {
    const handle = await open(
      path,
      constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW,
      0o600,
    );
    try {
      await handle.writeFile(bytes);
      const { file, existing, permissions } = entry;
      await handle.chmod(permissions);
      if (!file.keepsEdits || !existing?.isFile()) await this.#grantAccess(handle, file.path);
      // Without the right to change owners, only writing in place keeps the owner.
      else if (!(await tryChown(handle, Number(existing.uid), Number(existing.gid)))) entry.inPlace = true;
      if (this.#isLasting) await handle.sync();
    } finally {
      await handle.close();
    }
  }

  // --- putting in place

  async #placeFolder(path: string, staged: readonly Staged[]): Promise<void> {
    if (staged.length === 0) return;
    const folder = await this.#openOrCreate(path);
    try {
      for (const entry of staged)
        if (!(await this.#orLeave([entry.file], () => this.#place(folder, entry))))
          await unlinkIfThere(folder.at(entry.copy));
      if (this.#isLasting) await folder.sync();
    } finally {
      await folder.close();
    }
  }

  async #place(folder: OpenFolder, entry: Staged): Promise<void> {
    const { file, name, copy, mayGo } = entry;
    const { directory, saveTo } = this.#input;
    if (entry.savesCopy && saveTo !== undefined && (await copyToSaved(directory, file.path, saveTo)) === null)
      await moveToSaved(directory, file.path, saveTo);
    const there = await lookAt(folder, name);
    if (there?.isDirectory()) await makeRoom(folder, name);
    // Staging took its time. Where nothing is, not even the moment from here to the call is left open.
    if (there !== null && !there.isDirectory() && !mayGo(there)) throw this.#inTheWay(file.path, MEANWHILE);
    if (entry.inPlace && there?.isFile() && there.nlink === 1n) await this.#overwrite(folder, entry);
    else if (this.#isLasting && (there === null || there.isDirectory())) {
      if (!(await putNew(folder, copy, name, file.mode))) throw this.#inTheWay(file.path, MEANWHILE);
    } else await rename(folder.at(copy), folder.at(name));
    const stats = await lookAt(folder, name);
    if (stats === null) return;
    // A service may have written to the file already. Its metadata must not be recorded as that of git's content.
    const isIntact = !file.keepsEdits || (await hasContent(folder.at(name), stats, file.oid, null));
    const line = isIntact ? formatLine(file, stats) : lineOfOthers(file);
    this.#written[file.path] = line;
    this.#changed.set(file.path, line);
  }

  /** Keeps the inode, which a container holds by a mount of just this file. What was there comes back when it fails. */
  async #overwrite(folder: OpenFolder, { file, name, copy, mayGo, permissions }: Staged): Promise<void> {
    const handle = await open(folder.at(name), constants.O_RDWR | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      const bytes = await this.#input.read(file.oid);
      const there = await handle.stat();
      if (!there.isFile()) throw new InTheWay(file.path, 'was swapped for something else');
      const mebibytes = Math.ceil(there.size / 2 ** 20);
      if (mebibytes > MAX_KEPT_MIB) throw new InTheWay(file.path, `has grown to ${mebibytes} MiB`);
      const old = await readUpTo(handle, MAX_KEPT_MIB * 2 ** 20);
      if (old === null) throw new InTheWay(file.path, `grows beyond ${MAX_KEPT_MIB} MiB`);
      if (!mayGo(await handle.stat({ bigint: true }))) throw this.#inTheWay(file.path, MEANWHILE);
      try {
        await writeAll(handle, bytes);
      } catch (error) {
        await writeAll(handle, old).catch(() => {});
        throw error;
      }
      if ((there.mode & 0o100) !== (permissions & 0o100)) await handle.chmod(permissions);
    } finally {
      await handle.close();
    }
    await unlink(folder.at(copy));
  }

  // --- taking away

  async #remove(paths: readonly string[]): Promise<void> {
    for (const [path, names] of byFolder(paths, (gone) => gone)) {
      // Null also when somebody put a link there: what lies behind it is not what we wrote.
      const folder = await OpenFolder.below(this.#input.directory, path, false).catch(ignoreAccessDenied);
      if (folder === null) continue;
      try {
        for (const gone of names) await this.#removeFile(folder, gone).catch(ignoreAccessDenied);
        await removeStaged(folder);
      } finally {
        await folder.close();
      }
      await this.#removeEmpty(path);
    }
  }

  async #removeFile(folder: OpenFolder, path: string): Promise<void> {
    const name = nameOf(path);
    const known = parseLine(this.#input.before[path]!);
    if (!isOurs(known)) return;
    const stats = await lookAt(folder, name);
    if (stats === null || !hasKind(stats, known.mode)) return;
    const isSame = known.facts === factsOf(stats) || (await hasContent(folder.at(name), stats, known.oid, known));
    if (!isSame) return;
    await unlinkIfThere(folder.at(name));
    this.#changed.set(path, null);
  }

  /** Takes away the folders that became empty by it, from the inside out. */
  async #removeEmpty(path: string): Promise<void> {
    for (let at = path; at !== ''; at = folderOf(at)) {
      // A container may still use the mounted folder, and its owner and mode are the service's.
      if (this.#input.writable?.some((mount) => mount.path === at)) return;
      const outer = await OpenFolder.below(this.#input.directory, folderOf(at), false).catch(() => null);
      if (outer === null) return;
      try {
        await rmdir(outer.at(nameOf(at)));
      } catch {
        return;
      } finally {
        await outer.close();
      }
    }
  }

  async #unstage(path: string, staged: readonly Staged[]): Promise<void> {
    if (staged.length === 0) return;
    const folder = await OpenFolder.below(this.#input.directory, path, false).catch(() => null);
    if (folder === null) return;
    for (const { copy } of staged) await unlinkIfThere(folder.at(copy)).catch(() => {});
    await folder.close();
  }
}

/** A service can lock an unprivileged controller out of a folder. The files in it then stay. */
function ignoreAccessDenied(error: unknown): null {
  if (isAccessDenied(error)) return null;
  throw error;
}

/** Some at a time; after a failure no new one is begun, and all that were begun have ended. */
async function eachOf<Item>(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> {
  let next = 0;
  const failures: unknown[] = [];
  const worker = async (): Promise<void> => {
    while (next < items.length && failures.length === 0) {
      const item = items[next++]!;
      await work(item).catch((error: unknown) => failures.push(error));
    }
  };
  await Promise.all(Array.from({ length: Math.min(FILES_AT_ONCE, items.length) }, worker));
  if (failures.length > 0) throw failures[0];
}
