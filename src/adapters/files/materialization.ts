// Writes the files of a revision into a project folder. New content is staged beside its destination and then renamed,
// so a full disk or a missing object leaves the folder as it was. Only unmodified files that Windlass wrote are removed.
import { randomBytes } from 'node:crypto';
import { type BigIntStats, constants } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rmdir, symlink, unlink } from 'node:fs/promises';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { formatUnownedLine, isWrittenByWindlass, parseLine } from '../../core/state/file-record.ts';
import type { Files, FileToWrite, WritablePath, Written } from '../../ports/files.ts';
import { formatFileRecord, getFileFingerprint, hasContent, hasKind, isUnchanged } from './file-fingerprint.ts';
import { applyChanges, CHANGED_CONCURRENTLY, type PlannedWrite, planFiles } from './file-plan.ts';
import { asFilesFault } from './files-fault.ts';
import {
  ignoreAccessDenied,
  isAccessDenied,
  placeIfAbsent,
  removePlaceholderFolder,
  removeStaged,
  statEntry,
  unlinkIfExists,
  writeAll,
} from './folder-entries.ts';
import { openLocalView } from './inspect-paths.ts';
import { OpenFolder, PathBlockedError } from './open-folder.ts';
import { grantWriteAccess, permissionsFor, tryChown } from './permissions.ts';
import { readUpTo } from './read-up-to.ts';
import { copyToSaved, moveToSaved } from './saved-copies.ts';
import { getBaseName, getParentPath, groupByFolder, isObstacle, parseLinkTarget } from './tree-paths.ts';

const WRITE_CONCURRENCY = 8;
/**
 * The largest file that is overwritten in place. Such a write keeps the old content in memory to undo a failure. No
 * file from git is this large, but a container can grow one.
 */
const MAX_OVERWRITE_MIB = 64;

type MaterializeInput = Parameters<Files['materialize']>[0];

/** A pending write whose new content is staged next to its destination. */
interface StagedWrite extends PlannedWrite {
  inPlace: boolean;
  readonly permissions: number;
  readonly name: string;
  /** The name of the staged copy in the same folder. */
  readonly copy: string;
  /** Allows replacing the destination only if it is unchanged since planning, or the write is forced. */
  readonly mayReplace: (current: BigIntStats) => boolean;
}

export class Materialization {
  readonly #input: MaterializeInput;
  readonly #isDurable: boolean;
  readonly #written: Record<string, string> = {};
  /** The records of the files changed so far, by path. A removed file has null. */
  readonly #changed = new Map<string, string | null>();

  readonly #isPrivate: boolean;

  /** A scratch folder is not durable and needs no fsync. A private folder is one that other host users cannot reach. */
  constructor(input: MaterializeInput, folder: { readonly isDurable: boolean; readonly isPrivate: boolean }) {
    this.#input = input;
    this.#isDurable = folder.isDurable;
    this.#isPrivate = folder.isPrivate;
  }

  async run(): Promise<Written> {
    const { files, before, writable = [] } = this.#input;
    const writes = await this.#plan();
    await this.#createRoot();
    const wanted = new Set(files.map((file) => file.path));
    const obsolete = Object.keys(before).filter((path) => !wanted.has(path));
    const folders = groupByFolder(writes, ({ file }) => file.path);
    this.#input.readAhead?.([...folders.values()].flat().flatMap(({ file, modeOnly }) => (modeOnly ? [] : file.oid)));
    const staged = new Map<string, StagedWrite[]>();
    try {
      // When a path changes from file to folder or back, the old files must be removed first.
      const obstacles = obsolete.filter((path) => isObstacle(path, wanted, folders));
      await this.#remove(obstacles);
      await this.#saveObstacles(writes);
      for (const [path, group] of folders) {
        const list: StagedWrite[] = [];
        staged.set(path, list);
        await this.#skipIfBlocked(
          group.map(({ file }) => file),
          () => this.#stageFolder(path, group, list),
        );
      }
      for (const [path, list] of staged) {
        const group = list.map((entry) => entry.file);
        if (!(await this.#skipIfBlocked(group, () => this.#placeFolder(path, list)))) await this.#unstage(path, list);
      }
      const alreadyRemoved = new Set(obstacles);
      await this.#remove(obsolete.filter((path) => !alreadyRemoved.has(path)));
      for (const mount of writable) if (mount.createsFolder) await this.#createMountFolder(mount);
    } catch (error) {
      for (const [path, list] of staged) await this.#unstage(path, list);
      if (this.#changed.size > 0) this.#input.onPartialWrite?.(applyChanges(before, this.#changed));
      throw error;
    }
    return this.#written;
  }

  /** Decides about every file first, so that a conflict leaves the folder untouched. */
  async #plan(): Promise<readonly PlannedWrite[]> {
    const writes: PlannedWrite[] = [];
    for (const planned of await planFiles(this.#input, openLocalView(this.#input.directory, removeStaged))) {
      const { file } = planned;
      if (planned.action === 'keep') this.#written[file.path] = planned.line;
      else if (planned.action === 'write') writes.push(planned);
      else if (!this.#isDurable) writes.push({ action: 'write', file, existing: null, force: true });
      else
        await this.#skipIfBlocked([file], () =>
          Promise.reject(this.#createConflictFault(planned.obstacle, planned.reason)),
        );
    }
    return writes;
  }

  async #saveObstacles(writes: readonly PlannedWrite[]): Promise<void> {
    const { directory, saveTo } = this.#input;
    for (const obstacle of new Set(writes.flatMap((write) => write.obstacle ?? []))) {
      if (saveTo === undefined)
        throw this.#createConflictFault(obstacle, 'cannot be replaced without a folder for its copy');
      await moveToSaved(directory, obstacle, saveTo);
    }
  }

  async #createRoot(): Promise<void> {
    const { directory } = this.#input;
    if ((await mkdir(directory, { recursive: true })) === undefined) return;
    await using handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY);
    // The umask must not keep the users of containers out.
    await handle.chmod(0o755);
    await this.#grantAccess(handle, '');
  }

  /**
   * Creates the missing source folder of a bind mount, which the engine would create writable for root only. Anything
   * that already exists at the path stays as it is, unless it `isShared`.
   */
  async #createMountFolder({ path, isShared }: WritablePath): Promise<void> {
    try {
      await using folder = await this.#openOrCreate(path);
      if (isShared) await this.#claimUnused(folder);
    } catch (error) {
      if (!(error instanceof PathBlockedError) && !isAccessDenied(error)) throw error;
    }
  }

  async #claimUnused(folder: OpenFolder): Promise<void> {
    if ((await readdir(folder.entryPath('.'))).length > 0) return;
    await using handle = await open(folder.entryPath('.'), constants.O_RDONLY | constants.O_DIRECTORY);
    if ((await handle.stat()).uid === 0) await this.#grantAccess(handle, folder.path);
  }

  async #openOrCreate(path: string): Promise<OpenFolder> {
    return (await OpenFolder.openBelow(this.#input.directory, path, true, (handle, created) =>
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

  /**
   * Runs `work` for `files`, and returns false if something is in their way and the caller passed `onConflict`. The
   * skipped files then keep their previous records.
   */
  async #skipIfBlocked(files: readonly FileToWrite[], work: () => Promise<void>): Promise<boolean> {
    const { directory, before, onConflict: left, signal } = this.#input;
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

  async #stageFolder(path: string, writes: readonly PlannedWrite[], staged: StagedWrite[]): Promise<void> {
    await using folder = await this.#openOrCreate(path);
    try {
      await forEachConcurrently(writes, WRITE_CONCURRENCY, async (write) => {
        await this.#skipIfBlocked([write.file], () => this.#stage(folder, write, staged));
      });
    } catch (error) {
      throw folder.locateError(error);
    }
  }

  async #stage(folder: OpenFolder, write: PlannedWrite, staged: StagedWrite[]): Promise<void> {
    this.#input.signal?.throwIfAborted();
    const { file, existing } = write;
    const name = getBaseName(file.path);
    const permissions = permissionsFor(file, existing, parseLine(this.#input.before[file.path] ?? '').mode);
    if (write.modeOnly && (await this.#setMode(folder, name, file, permissions))) return;
    const entry: StagedWrite = {
      ...write,
      name,
      permissions,
      copy: `.wl-new-${randomBytes(12).toString('hex')}`,
      inPlace: file.inPlace === true && file.mode !== '120000',
      mayReplace: (current) =>
        write.force === true || (existing !== null && getFileFingerprint(current) === getFileFingerprint(existing)),
    };
    const bytes = await this.#input.read(file.oid);
    staged.push(entry);
    if (file.mode === '120000') await symlink(parseLinkTarget(file.path, bytes), folder.entryPath(entry.copy));
    else await this.#writeCopy(folder.entryPath(entry.copy), entry, bytes);
  }

  #createConflictFault(path: string, reason: string): Fault {
    const { directory } = this.#input;
    return new Fault('FILE_IN_THE_WAY', `${directory}: ${path} ${reason}`, { data: { directory, path } });
  }

  /** Returns false if the mode cannot be changed, in which case the caller replaces the file. */
  async #setMode(folder: OpenFolder, name: string, file: FileToWrite, permissions: number): Promise<boolean> {
    // Use a handle, because the path may have become a link, which `chmod` would follow.
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
    await using handle = await open(folder.entryPath(name), flags).catch(() => null);
    if (handle === null) return false;
    try {
      await handle.chmod(permissions);
      const stats = await handle.stat({ bigint: true });
      if (!(await hasContent(folder.entryPath(name), stats, file.oid, null))) return false;
      this.#written[file.path] = formatFileRecord(file, stats);
      return true;
    } catch {
      return false;
    }
  }

  async #writeCopy(path: string, entry: StagedWrite, bytes: Uint8Array): Promise<void> {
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
      if (this.#isDurable) await handle.sync();
    } finally {
      await handle.close();
    }
  }

  // --- replacing

  async #placeFolder(path: string, staged: readonly StagedWrite[]): Promise<void> {
    if (staged.length === 0) return;
    await using folder = await this.#openOrCreate(path);
    try {
      const place = async (entry: StagedWrite): Promise<void> => {
        if (!(await this.#skipIfBlocked([entry.file], () => this.#place(folder, entry))))
          await unlinkIfExists(folder.entryPath(entry.copy));
      };
      // New files are independent of each other, while replaced ones may share the folders of their saved copies.
      const isNew = ({ existing }: StagedWrite): boolean => existing === null;
      if (staged.every(isNew)) await forEachConcurrently(staged, WRITE_CONCURRENCY, place);
      else for (const entry of staged) await place(entry);
      if (this.#isDurable) await folder.sync();
    } catch (error) {
      throw folder.locateError(error);
    }
  }

  async #place(folder: OpenFolder, entry: StagedWrite): Promise<void> {
    const { file, name, copy, mayReplace } = entry;
    const { directory, saveTo } = this.#input;
    if (entry.savesCopy && saveTo !== undefined && (await copyToSaved(directory, file.path, saveTo)) === null)
      await moveToSaved(directory, file.path, saveTo);
    const current = await statEntry(folder, name);
    if (current?.isDirectory()) await removePlaceholderFolder(folder, name);
    // The destination may have changed during staging. If it is absent, `placeIfAbsent` also closes the remaining race.
    if (current !== null && !current.isDirectory() && !mayReplace(current))
      throw this.#createConflictFault(file.path, CHANGED_CONCURRENTLY);
    if (entry.inPlace && current?.isFile() && current.nlink === 1n) await this.#overwrite(folder, entry);
    else if (this.#isDurable && (current === null || current.isDirectory())) {
      if (!(await placeIfAbsent(folder, copy, name, file.mode)))
        throw this.#createConflictFault(file.path, CHANGED_CONCURRENTLY);
    } else await rename(folder.entryPath(copy), folder.entryPath(name));
    const stats = await statEntry(folder, name);
    if (stats === null) return;
    // A service may have written to the file already. Its metadata must not be recorded as that of git's content.
    const isIntact = !file.keepsEdits || (await hasContent(folder.entryPath(name), stats, file.oid, null));
    const line = isIntact ? formatFileRecord(file, stats) : formatUnownedLine(file);
    this.#written[file.path] = line;
    this.#changed.set(file.path, line);
  }

  /** Writes in place, because a single-file bind mount is tied to the inode. Restores the old content on failure. */
  async #overwrite(folder: OpenFolder, { file, name, copy, mayReplace, permissions }: StagedWrite): Promise<void> {
    const handle = await open(folder.entryPath(name), constants.O_RDWR | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      const bytes = await this.#input.read(file.oid);
      const current = await handle.stat();
      if (!current.isFile()) throw new PathBlockedError(file.path, 'is no longer a regular file');
      const mebibytes = Math.ceil(current.size / 2 ** 20);
      if (mebibytes > MAX_OVERWRITE_MIB)
        throw new PathBlockedError(file.path, `has grown to ${mebibytes} MiB, which is too large to overwrite safely`);
      const old = await readUpTo(handle, MAX_OVERWRITE_MIB * 2 ** 20);
      if (old === null)
        throw new PathBlockedError(file.path, `grew beyond ${MAX_OVERWRITE_MIB} MiB while it was being read`);
      if (!mayReplace(await handle.stat({ bigint: true })))
        throw this.#createConflictFault(file.path, CHANGED_CONCURRENTLY);
      try {
        await writeAll(handle, bytes);
      } catch (error) {
        await writeAll(handle, old).catch(() => {});
        throw error;
      }
      if ((current.mode & 0o100) !== (permissions & 0o100)) await handle.chmod(permissions);
    } finally {
      await handle.close();
    }
    await unlink(folder.entryPath(copy));
  }

  // --- removing

  async #remove(paths: readonly string[]): Promise<void> {
    for (const [path, names] of groupByFolder(paths, (filePath) => filePath)) {
      // A folder that was replaced by a link is skipped too, because Windlass did not write the link's target.
      const folder = await OpenFolder.openBelow(this.#input.directory, path, false).catch(ignoreAccessDenied);
      if (folder === null) continue;
      try {
        for (const filePath of names) await this.#removeFile(folder, filePath).catch(ignoreAccessDenied);
        await removeStaged(folder);
      } finally {
        await folder.close();
      }
      await this.#removeEmpty(path);
    }
  }

  async #removeFile(folder: OpenFolder, path: string): Promise<void> {
    const name = getBaseName(path);
    const known = parseLine(this.#input.before[path]!);
    if (!isWrittenByWindlass(known)) return;
    const stats = await statEntry(folder, name);
    if (stats === null || !hasKind(stats, known.mode)) return;
    if (!(await isUnchanged(folder.entryPath(name), stats, known))) return;
    await unlinkIfExists(folder.entryPath(name));
    this.#changed.set(path, null);
  }

  /** Removes the folder and then its parents, as long as they are empty. */
  async #removeEmpty(path: string): Promise<void> {
    for (let current = path; current !== ''; current = getParentPath(current)) {
      // The source folder of a writable bind mount stays even if it is empty. A container may still use it, and its
      // owner and mode are the service's.
      if (this.#input.writable?.some((mount) => mount.path === current)) return;
      await using parent = await OpenFolder.openBelow(this.#input.directory, getParentPath(current), false).catch(
        () => null,
      );
      if (parent === null) return;
      try {
        await rmdir(parent.entryPath(getBaseName(current)));
      } catch {
        return;
      }
    }
  }

  async #unstage(path: string, staged: readonly StagedWrite[]): Promise<void> {
    if (staged.length === 0) return;
    const folder = await OpenFolder.openBelow(this.#input.directory, path, false).catch(() => null);
    if (folder === null) return;
    for (const { copy } of staged) await unlinkIfExists(folder.entryPath(copy)).catch(() => {});
    await folder.close();
  }
}
