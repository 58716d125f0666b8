// Writes git's changes into the mounts that are used directly from the overlay, as `git pull` would. Local changes are
// never overwritten.
import { join } from 'node:path';
import { isWithin } from '../../core/paths.ts';
import { isUpToDate, parseLine, recordIntent } from '../../core/state/file-record.ts';
import { listContainerMounts, listWritableSources } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { FilesInput, FileToWrite, Written } from '../../ports/files.ts';
import type { OverlayRecord } from '../../state/records/files.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectIgnored } from '../mounted-files/ignored-files.ts';
import { loadOwnership, type ServiceFile } from '../mounted-files/ownership.ts';
import { listStackMounts, type ResolvedStack } from '../mounted-files/stack-mounts.ts';
import { getSavedDir } from '../mounted-files/tracked-files.ts';
import { withholdWritableFiles } from '../mounted-files/withheld-files.ts';
import { filesToWrite, MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { findLocalData, hasBlob } from './local-data.ts';
import { createNewFolders } from './new-folders.ts';
import { isAtOrBelow, leavesRepository, trackedBelow } from './paths.ts';
import { arePinned, pinMounts } from './pins.ts';
import { rememberOverlay } from './setting.ts';

export interface WriteOptions {
  readonly signal?: AbortSignal | undefined;
  readonly onConflict?: (path: string, detail: string) => void;
  /** Set before the update's backup, until which no file under a writable mount is overwritten or removed. */
  readonly awaitsBackup?: boolean;
}

export class OverlayRoot {
  readonly #deps: Dependencies;
  readonly #stack: string;
  readonly #directory: string;

  constructor(deps: Dependencies, stack: string, directory: string) {
    this.#deps = deps;
    this.#stack = stack;
    this.#directory = directory;
  }

  async describe(subject: ResolvedStack): Promise<FilesInput> {
    const deps = this.#deps;
    const directory = this.#directory;
    const paths = listManagedPaths(subject);
    const tracked = listTrackedFiles(subject, paths);
    const before = this.#relevantRecords(paths, tracked);
    const ownership = await loadOwnership(deps, subject, directory);
    for (const path of await this.#listReleased(subject, before, tracked)) delete before[path];
    const deployed = deps.store.applied(this.#stack)?.desired.overlay?.paths ?? [];
    const files: FileToWrite[] = [];
    for (const file of tracked) {
      if (await this.#wasCheckedOut(file, before[file.path])) delete before[file.path];
      files.push({
        ...file,
        ...ownership(file.path),
        keepsEdits: true,
        isNew: parseLine(before[file.path] ?? '').facts === '' && deployed.some((path) => isAtOrBelow(file.path, path)),
        // Overwrite a file that is mounted by itself, because the mount holds on to the inode and would miss a rename.
        inPlace: file.mode === '100644' && paths.includes(file.path),
      });
    }
    return { directory, files, before, isKnown: (oid) => hasBlob(deps.source, oid) };
  }

  putWritten(written: Written): void {
    this.#deps.state.stack.overlayFiles.put(this.#stack, { ...this.#read(), written });
  }

  async listServiceFiles(): Promise<readonly ServiceFile[]> {
    const { store, files, hostFiles } = this.#deps;
    if (!store.applied(this.#stack)?.desired.overlay || !(await hostFiles.stat(this.#directory))) return [];
    const changed = await files.changed(this.#directory, this.#read().written);
    return changed.map((file) => ({ ...file, hostPath: join(this.#directory, file.path) }));
  }

  /** Whether git's files have been written to the overlay, judged by the stored records and not by the disk. */
  isWritten(subject: ResolvedStack): boolean {
    const paths = listManagedPaths(subject);
    if (paths.length === 0) return true;
    const tracked = listTrackedFiles(subject, paths);
    const written = this.#relevantRecords(paths, tracked);
    return (
      arePinned(this.#deps.state, subject.resolved.desired) &&
      tracked.length === Object.keys(written).length &&
      tracked.every((file) => isUpToDate(written[file.path], file))
    );
  }

  async write(subject: ResolvedStack, { signal, onConflict, awaitsBackup }: WriteOptions = {}): Promise<void> {
    const deps = this.#deps;
    await rememberOverlay(deps);
    const paths = listManagedPaths(subject);
    if (paths.length === 0) return;
    const created = await createNewFolders(deps, subject, this.#directory, paths, signal);
    await pinMounts(deps, subject.resolved.desired, created);
    const { input, withheld } = withholdWritableFiles(deps, this.#stack, await this.describe(subject), awaitsBackup);
    const record = this.#read();
    const preexisting: string[] = [];
    for (const { path, isNew } of input.files) {
      const isFound = isNew && !record.written[path] && (await deps.files.exists(join(this.#directory, path)));
      if (isFound || record.preexisting.includes(path)) preexisting.push(path);
    }
    preexisting.push(...record.preexisting.filter((path) => Object.hasOwn(withheld, path)));
    const intent = { ...recordIntent(input.before, input.files), ...withheld };
    deps.state.stack.overlayFiles.put(this.#stack, { written: intent, preexisting });
    if (input.files.length + Object.keys(input.before).length === 0) return;
    const written = await deps.files.materialize({
      ...input,
      // This keeps a mounted folder from being removed with its last tracked file.
      writable: paths
        .filter((path) => !leavesRepository(path))
        .map((path) => ({ path, user: null, createsFolder: false })),
      saveTo: getSavedDir(deps.settings.stateDir, this.#stack),
      read: (oid) => deps.source.blob(oid, MAX_PROJECT_FILE_BYTES),
      onPartialWrite: (placed) => this.putWritten({ ...placed, ...withheld }),
      ...(onConflict ? { onConflict } : {}),
      ...(signal ? { signal } : {}),
    });
    this.putWritten({ ...written, ...withheld });
  }

  /** Lists the files that the revision has stopped tracking and ignores, and that this or another stack can write to. */
  async #listReleased(
    subject: ResolvedStack,
    before: Written,
    tracked: readonly FileToWrite[],
  ): Promise<readonly string[]> {
    const { store, source } = this.#deps;
    const wanted = new Set(tracked.map(({ path }) => path));
    const dropped = Object.keys(before).filter((path) => !wanted.has(path));
    if (dropped.length === 0) return [];
    const deployed = store.allApplied().filter(({ stack }) => getNodeName(stack) === subject.stack.node);
    const folders = listWritableSources([
      ...listStackMounts(subject).flat(),
      ...deployed.flatMap(({ desired }) => desired.services.flatMap(listContainerMounts)),
    ]).filter((folder) => isWithin(folder, this.#directory));
    const writable = dropped.filter((path) => folders.some((folder) => isWithin(join(this.#directory, path), folder)));
    return selectIgnored(source, subject.snapshot.listing, writable);
  }

  #read(): OverlayRecord {
    return this.#deps.state.stack.overlayFiles.get(this.#stack) ?? { written: {}, preexisting: [] };
  }

  /**
   * Selects the records of written files that a deploy acts on. A recorded file that git no longer tracks gets deleted,
   * which is right only inside a folder that is still mounted.
   */
  #relevantRecords(paths: readonly string[], tracked: readonly FileToWrite[]): Record<string, string> {
    const { written, preexisting } = this.#read();
    const wanted = new Set(tracked.map(({ path }) => path));
    const mayDelete = (file: string): boolean =>
      !paths.includes(file) && !preexisting.includes(file) && paths.some((path) => isAtOrBelow(file, path));
    return Object.fromEntries(Object.entries(written).filter(([file]) => wanted.has(file) || mayDelete(file)));
  }

  /**
   * Whether git, run in the overlay, left another committed version of a file that is about to change. That is no
   * conflict.
   */
  async #wasCheckedOut({ path, oid }: FileToWrite, line: string | undefined): Promise<boolean> {
    if (line === undefined) return false;
    const known = parseLine(line);
    if (known.oid === oid || known.declined.includes(oid)) return false;
    const [changed] = await this.#deps.files.changed(this.#directory, { [path]: line });
    if (changed?.change !== 'modified') return false;
    const query = { location: join(this.#directory, path), path, files: [{ path, oid }], isWritable: true };
    return (await findLocalData(this.#deps, query)).length === 0;
  }
}

export function openOverlayRoot(deps: Dependencies, stack: string): OverlayRoot | null {
  const { overlay } = deps.hostFiles;
  return overlay === null ? null : new OverlayRoot(deps, stack, overlay);
}

/** The files of an archive are never written to the overlay. */
function listManagedPaths({ snapshot, resolved }: ResolvedStack): readonly string[] {
  return snapshot.origin === 'archive' ? [] : (resolved.desired.overlay?.paths ?? []);
}

function listTrackedFiles({ stack }: ResolvedStack, paths: readonly string[]): readonly FileToWrite[] {
  const files = filesToWrite(stack);
  return [...new Set(paths.flatMap((path) => trackedBelow(files, path)))];
}
