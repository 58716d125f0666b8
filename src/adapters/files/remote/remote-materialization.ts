// Writes the files of a revision into a project folder on another host, by the same rules as on the controller's host.
// Only changed files are sent. All of them are staged on the node before the first is replaced, so a lost connection
// leaves no file half written.
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { formatUnownedLine, isWrittenByWindlass, parseLine } from '../../../core/state/file-record.ts';
import type { Files, FileToWrite, NumericUser, Written } from '../../../ports/files.ts';
import { HELPER_TMP } from '../../docker/helper/helper-containers.ts';
import { packTar, type TarEntry } from '../../docker/helper/tar-format.ts';
import { formatFileRecord, hasKind, isUnchanged } from '../file-fingerprint.ts';
import { applyChanges, CHANGED_CONCURRENTLY, type PlannedWrite, planFiles } from '../file-plan.ts';
import { PathBlockedError } from '../open-folder.ts';
import { permissionsFor } from '../permissions.ts';
import { getBaseName, getParentPath, groupByFolder, isObstacle, parseLinkTarget } from '../tree-paths.ts';
import { splitIntoChunks } from './batch.ts';
import { listPathChain } from './node-reader.ts';
import { type Action, ignoreFailure, type NodeWriter, runProgram, type WriteStep } from './node-writer.ts';
import type { RemoteView } from './remote-view.ts';
import {
  changeOwner,
  copyToSaved,
  createFolderStep,
  createStagedName,
  listMissingFolders,
  moveIfAbsent,
  moveToSaved,
  overwrite,
  REMOVE_STAGED,
  restoreOnFailure,
} from './write-steps.ts';

const FILES_PER_STEP = 200;
const MAX_UPLOAD_BYTES = 16 * 1024 * 1024;

type MaterializeInput = Parameters<Files['materialize']>[0];

interface StagedWrite extends PlannedWrite {
  /** The name of the new content, both in HELPER_TMP and beside the destination. */
  readonly copy: string;
  readonly sizeBytes: number;
  readonly owner: NumericUser | undefined;
  readonly method: 'rename' | 'overwrite' | 'overwrite-with-mode';
}

export class RemoteMaterialization {
  readonly #input: MaterializeInput;
  readonly #view: RemoteView;
  readonly #writer: NodeWriter;
  readonly #defaultOwner: NumericUser | undefined;
  readonly #written: Record<string, string> = {};
  /** The records of the files changed so far, by path. A removed file has null. */
  readonly #changed = new Map<string, string | null>();
  /**
   * Set while files are being replaced and the result has not been read back. A failure then reports no partial
   * records, so that the stored ones, which mark these writes as started, stay in force.
   */
  #isOutcomeUnknown = false;

  /** `defaultOwner` gets the new entries that no service's user needs. Without it, they belong to root. */
  constructor(input: MaterializeInput, view: RemoteView, writer: NodeWriter, defaultOwner?: NumericUser) {
    this.#defaultOwner = defaultOwner;
    this.#input = input;
    this.#view = view;
    this.#writer = writer;
  }

  async run(): Promise<Written> {
    const { files, before, onPartialWrite } = this.#input;
    const [planned, root] = await Promise.all([this.#plan(), this.#view.getState('')]);
    const wanted = new Set(files.map((file) => file.path));
    const obsolete = Object.keys(before).filter((path) => !wanted.has(path));
    const folders = groupByFolder(planned, ({ file }) => file.path);
    // When a path changes from file to folder or back, the old files must be removed first.
    const obstacles = new Set(obsolete.filter((path) => isObstacle(path, wanted, folders)));
    try {
      if (root.kind === 'missing') await this.#createRoot();
      await this.#remove([...obstacles]);
      await this.#saveObstacles(planned);
      await this.#write(await this.#createParents(planned));
      await this.#remove(obsolete.filter((path) => !obstacles.has(path)));
      await this.#createMountFolders();
      return this.#written;
    } catch (error) {
      if (this.#changed.size > 0 && !this.#isOutcomeUnknown) onPartialWrite?.(applyChanges(before, this.#changed));
      throw error;
    }
  }

  async #plan(): Promise<readonly PlannedWrite[]> {
    const writes: PlannedWrite[] = [];
    for (const planned of await planFiles(this.#input, this.#view))
      if (planned.action === 'keep') this.#written[planned.file.path] = planned.line;
      else if (planned.action === 'write') writes.push(planned);
      else this.#reportConflict(planned.file, new PathBlockedError(planned.obstacle, planned.reason));
    return writes;
  }

  /** Throws unless the caller allows skipping the file, which then keeps its previous record. */
  #reportConflict({ path }: FileToWrite, error: PathBlockedError): void {
    const { directory, before, onConflict } = this.#input;
    if (onConflict === undefined) throw error;
    const line = before[path];
    if (line !== undefined && parseLine(line).facts !== '') this.#written[path] = line;
    onConflict(path, `${directory}: ${error.message}`);
  }

  async #saveObstacles(writes: readonly PlannedWrite[]): Promise<void> {
    const { saveTo } = this.#input;
    for (const obstacle of new Set(writes.flatMap((write) => write.obstacle ?? []))) {
      if (saveTo === undefined)
        throw new PathBlockedError(obstacle, 'cannot be replaced without a folder for its copy');
      await moveToSaved(this.#writer, obstacle, saveTo);
    }
  }

  // --- folders

  /** The user who gets a new entry. If several users share it, it becomes writable for all. */
  #getAccess(path: string): { readonly owner: NumericUser | undefined; readonly modeBits: number } {
    const users = (this.#input.writable ?? []).flatMap((mount) => (isWithin(path, mount.path) && mount.user) || []);
    const isShared = this.#writer.isPrivate && users.some(({ uid }) => uid !== users[0]!.uid);
    return { owner: users[0] ?? this.#defaultOwner, modeBits: isShared ? 0o222 : 0 };
  }

  /**
   * Sets the mode and owner of a new project folder. The engine creates the folder itself, when it mounts it into the
   * helper container.
   */
  async #createRoot(): Promise<void> {
    const { owner, modeBits } = this.#getAccess('');
    const actions = [runProgram('chmod', (0o755 | modeBits).toString(8), '.'), owner ? changeOwner('.', owner) : []];
    await this.#writer.runOrThrow([{ folder: '', actions }]);
  }

  async #createFolders(paths: readonly string[]): Promise<void> {
    const steps = [...new Set(paths)].sort().map((path) => {
      const { owner, modeBits } = this.#getAccess(path);
      return createFolderStep(path, 0o755 | modeBits, owner);
    });
    await this.#writer.runOrThrow(steps);
  }

  /** Returns the writes whose folder exists afterwards. */
  async #createParents(writes: readonly PlannedWrite[]): Promise<readonly PlannedWrite[]> {
    const groups = [...groupByFolder(writes, ({ file }) => file.path)];
    const missing = await Promise.all(
      groups.map(([folder]) => listMissingFolders(this.#view, folder).catch(returnBlocked)),
    );
    const possible = groups.flatMap(([, group], index) => {
      const result = missing[index];
      if (!(result instanceof PathBlockedError)) return group;
      for (const { file } of group) this.#reportConflict(file, result);
      return [];
    });
    await this.#createFolders(missing.flatMap(omitBlocked));
    return possible;
  }

  /**
   * Creates the missing source folders of bind mounts, which the engine would create writable for root only. Anything
   * that already exists at such a path stays as it is, unless it `isShared`.
   */
  async #createMountFolders(): Promise<void> {
    const mounts = (this.#input.writable ?? []).filter(({ createsFolder }) => createsFolder);
    const missing = await Promise.all(
      mounts.map(({ path }) => listMissingFolders(this.#view, path).catch(returnBlocked)),
    );
    await this.#createFolders(missing.flatMap(omitBlocked));
    for (const { path } of mounts.filter(({ isShared }) => isShared)) {
      const [state, { owner }] = [await this.#view.getState(path), this.#getAccess(path)];
      if (!owner || state.kind !== 'present' || !state.stats.isDirectory() || state.stats.uid !== 0n) continue;
      if ((await this.#view.list(state.location)).length === 0)
        await this.#writer.runOrThrow([{ folder: path, actions: [changeOwner('.', owner)] }]);
    }
  }

  // --- writing

  async #write(writes: readonly PlannedWrite[]): Promise<void> {
    const folders = [...groupByFolder(writes, ({ file }) => file.path).keys()];
    try {
      const staged = await this.#upload(writes);
      await this.#stage(staged);
      await this.#saveCopies(staged);
      this.#input.signal?.throwIfAborted();
      await this.#place(staged, folders);
    } catch (error) {
      // After a lost connection, the next run removes the staged copies.
      const isLost = error instanceof Fault && error.code.startsWith('ENGINE_');
      if (!isLost)
        await this.#writer.run(folders.map((folder) => ({ folder, actions: [REMOVE_STAGED] }))).catch(() => {});
      throw error;
    }
  }

  async #upload(writes: readonly PlannedWrite[]): Promise<readonly StagedWrite[]> {
    const { before, read, signal } = this.#input;
    const staged: StagedWrite[] = [];
    let [entries, bytes]: [TarEntry[], number] = [[], 0];
    for (const write of writes) {
      const { file, existing } = write;
      const content = await read(file.oid);
      const isLink = file.mode === '120000';
      if (isLink) parseLinkTarget(file.path, content);
      const { owner, modeBits } =
        file.keepsEdits && existing?.isFile()
          ? { owner: { uid: Number(existing.uid), gid: Number(existing.gid) }, modeBits: 0 }
          : this.#getAccess(file.path);
      const permissions = permissionsFor(file, existing, parseLine(before[file.path] ?? '').mode);
      const [copy, method] = [createStagedName(), chooseMethod(write, permissions)];
      staged.push({ ...write, copy, method, sizeBytes: content.length, owner: isLink ? undefined : owner });
      entries.push({ path: copy, kind: isLink ? 'link' : 'file', content, mode: permissions | modeBits });
      if (method === 'overwrite-with-mode') {
        const archive = packTar([{ path: getBaseName(file.path), kind: 'file', content, mode: permissions }]);
        entries.push({ path: `${copy}.tar`, kind: 'file', content: archive });
      }
      bytes += content.length;
      if (bytes < MAX_UPLOAD_BYTES && staged.length < writes.length) continue;
      await this.#writer.upload(entries, signal);
      [entries, bytes] = [[], 0];
    }
    return staged;
  }

  /**
   * Copies the uploaded files next to their destinations, under temporary names. A file that will be overwritten in
   * place is copied too, which proves that the disk has space for it.
   */
  async #stage(staged: readonly StagedWrite[]): Promise<void> {
    const steps = [...groupByFolder(staged, ({ file }) => file.path)].flatMap(([folder, group]) =>
      splitIntoChunks(group, FILES_PER_STEP).map((chunk, index): WriteStep => {
        const regular = chunk.filter(({ file }) => file.mode !== '120000').map(({ copy }) => `./${copy}`);
        const actions = [
          index === 0 ? REMOVE_STAGED : [],
          runProgram('cp', '-P', '--preserve=mode', '-t', '.', ...chunk.map(({ copy }) => `${HELPER_TMP}/${copy}`)),
          ...chunk.flatMap(({ copy, owner }) => (owner ? [changeOwner(`./${copy}`, owner)] : [])),
          runProgram('sync', '.', ...regular),
        ];
        return { folder, actions };
      }),
    );
    await this.#writer.runOrThrow(steps);
  }

  async #saveCopies(staged: readonly StagedWrite[]): Promise<void> {
    const { saveTo } = this.#input;
    if (saveTo === undefined) return;
    for (const { file } of staged.filter(({ savesCopy }) => savesCopy)) {
      const state = await this.#view.getState(file.path);
      if (state.kind !== 'present') continue;
      if (state.stats.isFile()) await copyToSaved(this.#writer, file.path, state.stats.size, saveTo);
      else await moveToSaved(this.#writer, file.path, saveTo);
    }
  }

  async #place(staged: readonly StagedWrite[], folders: readonly string[]): Promise<void> {
    const steps = new Map(staged.map((write) => [write.file, buildPlaceStep(write)]));
    const finish = folders.map((folder) => ({ folder, actions: [REMOVE_STAGED, runProgram('sync', '.')] }));
    this.#isOutcomeUnknown = true;
    const results = await this.#writer.run([...steps.values(), ...finish]);
    const getOutcome = (file: FileToWrite) => results.getOutcome(steps.get(file)!);
    const blocked: FileToWrite[] = [];
    let hasFailed = false;
    await this.#view.inspect(
      staged.map((write) => ({ ...write, path: write.file.path })),
      async ({ file, existing }, state) => {
        const outcome = getOutcome(file);
        if (outcome === 'skipped' || (outcome === 'failed' && existing === null && state.kind === 'present'))
          blocked.push(file);
        else if (outcome === 'failed') hasFailed = true;
        else if (state.kind === 'present') {
          // A service may have written to the file already. Its metadata must not be recorded as that of git's content.
          const isIntact = !file.keepsEdits || (await this.#view.hash(state.location, state.stats)) === file.oid;
          this.#written[file.path] = isIntact ? formatFileRecord(file, state.stats) : formatUnownedLine(file);
          this.#changed.set(file.path, this.#written[file.path]!);
        }
      },
    );
    this.#isOutcomeUnknown = false;
    if (hasFailed) throw results.createFault();
    for (const file of blocked) this.#reportConflict(file, new PathBlockedError(file.path, CHANGED_CONCURRENTLY));
  }

  // --- removing

  /** Removes the files that are still as Windlass wrote them, and then the folders that became empty. */
  async #remove(paths: readonly string[]): Promise<void> {
    const { before, writable = [] } = this.#input;
    const steps = new Map<string, WriteStep>();
    const folders = new Set<string>();
    await this.#view.inspect(
      paths.map((path) => ({ path })),
      async ({ path }, state) => {
        if (state.kind === 'blocked') return;
        for (const folder of listPathChain(path).slice(1, -1)) folders.add(folder);
        const known = parseLine(before[path]!);
        if (state.kind !== 'present' || !isWrittenByWindlass(known) || !hasKind(state.stats, known.mode)) return;
        const { location, stats } = state;
        if (!(await isUnchanged(location, stats, known, this.#view.hash))) return;
        const name = getBaseName(path);
        steps.set(path, {
          folder: getParentPath(path),
          expects: { name, stats },
          actions: [runProgram('rm', '-f', `./${name}`)],
        });
      },
    );
    // The source folder of a writable bind mount stays even if it is empty. A container may still use it, and its owner
    // and mode are the service's.
    const removeFolders = [...folders]
      .filter((folder) => !writable.some((mount) => mount.path === folder))
      .sort()
      .reverse()
      .map((folder) => ({ folder: getParentPath(folder), actions: [runProgram('rmdir', `./${getBaseName(folder)}`)] }));
    const results = await this.#writer.run([...steps.values(), ...removeFolders]);
    for (const [path, step] of steps) if (results.getOutcome(step) === 'done') this.#changed.set(path, null);
    if ([...steps.values()].some((step) => results.getOutcome(step) === 'failed')) throw results.createFault();
  }
}

function chooseMethod({ file, existing, modeOnly }: PlannedWrite, permissions: number): StagedWrite['method'] {
  // A file with several hard links is never overwritten in place, because another of its names may not be the stack's.
  const keepsInode =
    (file.inPlace || modeOnly) && file.mode !== '120000' && existing?.isFile() && existing.nlink === 1n;
  if (!keepsInode || existing === null) return 'rename';
  return (Number(existing.mode) & 0o100) === (permissions & 0o100) ? 'overwrite' : 'overwrite-with-mode';
}

function buildPlaceStep({ file, existing, force, copy, method, sizeBytes }: StagedWrite): WriteStep {
  const name = getBaseName(file.path);
  const [from, to, source] = [`./${copy}`, `./${name}`, `${HELPER_TMP}/${copy}`];
  const step = (...actions: Action[]): WriteStep => ({
    folder: getParentPath(file.path),
    expects: existing && !force ? { name, stats: existing } : undefined,
    actions,
  });
  if (existing !== null && method !== 'rename') {
    // Unlike chmod, tar sets the mode without following a link.
    const extract = runProgram('tar', '-xpmf', `${source}.tar`, '--overwrite', '--no-same-owner');
    const write = method === 'overwrite' ? overwrite(source, to, sizeBytes) : [...extract, ...runProgram('sync', to)];
    return step(runProgram('rm', from), restoreOnFailure(to, existing.size, write));
  }
  if (existing !== null) return step(runProgram('mv', '-fT', from, to));
  // The engine creates an empty folder in place of a missing mount source. `rmdir` removes nothing else.
  return step(ignoreFailure([...runProgram('test', '-d', to), ...runProgram('rmdir', to)]), moveIfAbsent(from, to));
}

function returnBlocked(error: unknown): PathBlockedError {
  if (error instanceof PathBlockedError) return error;
  throw error;
}

const omitBlocked = (folders: readonly string[] | PathBlockedError): readonly string[] =>
  folders instanceof PathBlockedError ? [] : folders;
