// The Files port for a node on another host. The controller keeps a copy of each project folder's tracked files, from
// which the Compose client reads env files and seccomp profiles. Only the node's files count for drift and conflicts.
import { dirname, join, relative, resolve } from 'node:path';
import { parseLine } from '../../../core/state/file-record.ts';
import type { ChangedFile, FileConflict, Files, FilesInput, NumericUser, Written } from '../../../ports/files.ts';
import { FileDrift } from '../file-drift.ts';
import { listConflicts } from '../file-plan.ts';
import { asFilesFault } from '../files-fault.ts';
import { STAGED_FILE_NAME } from '../folder-entries.ts';
import { findChangedFiles } from '../inspect-paths.ts';
import { PathBlockedError } from '../open-folder.ts';
import { checkPath, getBaseName, getParentPath } from '../tree-paths.ts';
import type { Lstat } from './node-reader.ts';
import { type NodeWriter, runProgram } from './node-writer.ts';
import { RemoteMaterialization } from './remote-materialization.ts';
import type { RemoteNode } from './remote-node.ts';
import { openRemoteView, walkRemote } from './remote-view.ts';
import { copyToSaved, createFolderStep, listMissingFolders, moveIfAbsent } from './write-steps.ts';

type MaterializeInput = Parameters<Files['materialize']>[0];
type EditedInput = Parameters<Files['edited']>[0];
type UntrackedInput = Parameters<Files['listUntracked']>[0];

export class RemoteFolders implements Files {
  readonly #node: RemoteNode;
  readonly #local: Files;
  readonly #drift = new FileDrift();

  constructor(node: RemoteNode, local: Files) {
    this.#node = node;
    this.#local = local;
  }

  materializeOnNode(input: MaterializeInput, defaultOwner?: NumericUser): Promise<Written> {
    const { directory, files } = input;
    return this.#node.write(
      directory,
      async (writer) => {
        for (const file of files) checkPath(file.path);
        return new RemoteMaterialization(
          input,
          await openRemoteView(this.#node.reader, directory),
          writer,
          defaultOwner,
        ).run();
      },
      input,
    );
  }

  async materialize(input: MaterializeInput): Promise<Written> {
    const { directory } = input;
    const written = await this.materializeOnNode(input);
    if (this.#node.findStackDir(directory) !== dirname(directory)) return written;
    await this.#updateLocalCopy(input).catch((error: unknown) => {
      input.onPartialWrite?.(written);
      throw error;
    });
    return written;
  }

  /**
   * Updates the controller's copy of the project folder. No service writes to that copy, so git's version of a file
   * always wins. Any other content that is found there is saved first.
   */
  async #updateLocalCopy({ directory, files, before, read, saveTo, signal }: MaterializeInput): Promise<void> {
    const records = new Map<string, string>();
    for (const [path, line] of Object.entries(before)) {
      const { mode, oid } = parseLine(line);
      records.set(path, `${mode} ${oid} copy`);
    }
    for (const { path, mode, oid } of files) records.set(path, `${records.get(path) ?? `${mode} ${oid} copy`} !${oid}`);
    await this.#local.materialize({
      directory,
      files: files.map(({ path, mode, oid }) => ({ path, mode, oid })),
      before: Object.fromEntries(records),
      read,
      saveTo: saveTo ?? join(dirname(directory), 'saved'),
      ...(signal ? { signal } : {}),
    });
  }

  async conflicts(input: FilesInput): Promise<readonly FileConflict[]> {
    try {
      return await listConflicts(input, await openRemoteView(this.#node.reader, input.directory));
    } catch (error) {
      throw asFilesFault(input.directory, error, undefined);
    }
  }

  async changed(directory: string, written: Written): Promise<readonly ChangedFile[]> {
    if (Object.keys(written).length === 0) return [];
    return findChangedFiles(await openRemoteView(this.#node.reader, directory), written);
  }

  async edited(input: EditedInput): Promise<readonly string[]> {
    if (Object.keys(input.written).length === 0) return [];
    const suspected = await this.#findEdited(input, this.#node.snapshot.lstat);
    // The cached file metadata may be older than the records if another process has just deployed the stack, so
    // suspected edits are checked again with a fresh read.
    return suspected.length === 0 ? [] : this.#findEdited({ ...input, mounted: suspected }, this.#node.reader.lstat);
  }

  #findEdited(input: EditedInput, lstat: Lstat): Promise<readonly string[]> {
    const { reader } = this.#node;
    let root: Promise<{ readonly path: string }> | undefined;
    const locate = async (path: string): Promise<string> => {
      root ??= reader.resolve(input.directory, lstat);
      return join((await root).path, relative(input.directory, path));
    };
    return this.#drift.findEditedMounts(input, {
      isBatched: true,
      stat: async (path) => (await lstat(await locate(path))) ?? undefined,
      isEmptyFolder: async (path) => (await reader.list(await locate(path))).length === 0,
      hash: async (path, stats) => reader.hash(await locate(path), stats),
    });
  }

  saveCopy(directory: string, path: string, saveTo: string): Promise<string | null> {
    const save = async (writer: NodeWriter): Promise<string | null> => {
      checkPath(path);
      const state = await (await openRemoteView(this.#node.reader, directory)).getState(path);
      return state.kind === 'present' && state.stats.isFile()
        ? copyToSaved(writer, path, state.stats.size, saveTo)
        : null;
    };
    return this.#node.write(directory, save, { saveTo });
  }

  move(directory: string, from: string, to: string): Promise<void> {
    return this.#node.write(directory, async (writer) => {
      checkPath(from);
      checkPath(to);
      const view = await openRemoteView(this.#node.reader, directory);
      const [source, target] = await Promise.all([view.getState(from), view.getState(to)]);
      if (source.kind !== 'present') throw new PathBlockedError(from, `cannot be moved: it is ${source.kind}`);
      if (target.kind === 'present') throw new PathBlockedError(to, 'already exists');
      const folders = await listMissingFolders(view, getParentPath(to));
      const destination = `./${relative(`/${getParentPath(from)}`, `/${to}`)}`;
      const actions = [moveIfAbsent(`./${getBaseName(from)}`, destination), runProgram('sync', dirname(destination))];
      await writer.runOrThrow([
        ...folders.map((folder) => createFolderStep(folder)),
        { folder: getParentPath(from), actions },
      ]);
    });
  }

  scratch(): ReturnType<Files['scratch']> {
    return this.#local.scratch();
  }

  async listUntracked({ directory, written, folder, except, limit }: UntrackedInput): Promise<readonly string[]> {
    const isUntracked = (path: string): boolean => written[relative(directory, path)] === undefined;
    const root = await this.#node.reader.resolve(folder);
    if (root.stats === null || folder === except) return [];
    if (!root.stats.isDirectory()) return isUntracked(folder) ? [getBaseName(folder)] : [];
    const found: string[] = [];
    for await (const { path, stats } of walkRemote(
      this.#node.reader,
      root.path,
      (entry) => join(folder, entry) === except,
    )) {
      if (!stats.isDirectory() && !STAGED_FILE_NAME.test(getBaseName(path)) && isUntracked(join(folder, path)))
        found.push(path);
      if (found.length >= limit) break;
    }
    return found;
  }

  async ensureFolder(path: string): Promise<void> {
    const stackDir = this.#node.findStackDir(path);
    // The Compose client needs its project directory too.
    if (stackDir !== null) await this.#local.ensureFolder(path);
    await this.ensureOnNode(path);
  }

  async ensureOnNode(path: string): Promise<void> {
    if (await this.exists(path)) return;
    // No action is needed: the engine creates the missing folder when it mounts it into the helper container.
    await this.#node.write(path, (writer) => writer.runOrThrow([{ folder: '', actions: [] }]));
  }

  async exists(path: string): Promise<boolean> {
    return (await this.#node.reader.resolve(path)).stats !== null;
  }

  async removeFolder(path: string): Promise<void> {
    await this.removeOnNode(path);
    // This also refuses a path outside the stacks' folders.
    await this.#local.removeFolder(path);
  }

  async removeOnNode(path: string): Promise<void> {
    const folder = resolve(path);
    if (this.#node.findStackDir(folder) !== null && (await this.exists(folder))) {
      const remove = runProgram('rm', '-rf', `./${getBaseName(folder)}`);
      await this.#node.write(dirname(folder), (writer) => writer.runOrThrow([{ folder: '', actions: [remove] }]));
    }
  }
}
