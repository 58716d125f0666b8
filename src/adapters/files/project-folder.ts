// The Files port on the local file system.

import { mkdir, opendir, rm, stat } from 'node:fs/promises';
import { join, relative, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { ChangedFile, FileConflict, Files, FilesInput, Written } from '../../ports/files.ts';
import { closeInBackground, listFromDisk, openFromDisk, readFromDisk, setStateDirectory } from './disk-calls.ts';
import { nullIfAbsent } from './errno.ts';
import { FileDrift } from './file-drift.ts';
import { listConflicts } from './file-plan.ts';
import { asFilesFault } from './files-fault.ts';
import { STAGED_FILE_NAME } from './folder-entries.ts';
import { findChangedFiles, openLocalView } from './inspect-paths.ts';
import { Materialization } from './materialization.ts';
import { copyToSaved, moveWithin } from './saved-copies.ts';
import { ScratchFolders } from './scratch-folders.ts';
import { checkPath, getBaseName } from './tree-paths.ts';

type MaterializeInput = Parameters<Files['materialize']>[0];
type EditedInput = Parameters<Files['edited']>[0];
type OthersInput = Parameters<Files['listUntracked']>[0];

export class ProjectFolders implements Files {
  readonly #stateDir: string;
  readonly #scratchDir: string;
  readonly #scratch: ScratchFolders;
  readonly #drift = new FileDrift();

  constructor(stateDir: string) {
    this.#stateDir = resolve(stateDir);
    setStateDirectory(this.#stateDir);
    this.#scratchDir = join(stateDir, 'scratch');
    this.#scratch = new ScratchFolders(this.#scratchDir);
    // Start the cleanup in the background. `scratch()` waits for it and reports a failure.
    this.#scratch.clean().catch(() => {});
  }

  async materialize(input: MaterializeInput): Promise<Written> {
    try {
      for (const file of input.files) checkPath(file.path);
      const isDurable = !isStrictlyWithin(input.directory, this.#scratchDir);
      const isPrivate = input.writable !== undefined && (await this.#isPrivate(input.directory));
      return await new Materialization(input, { isDurable, isPrivate }).run();
    } catch (error) {
      throw asFilesFault(input.directory, error, input.signal);
    }
  }

  scratch(): Promise<{ readonly directory: string; dispose(): Promise<void> }> {
    return withFault(this.#scratchDir, this.#scratch.create());
  }

  async #isPrivate(directory: string): Promise<boolean> {
    return isStrictlyWithin(resolve(directory), this.#stateDir) && ((await stat(this.#stateDir)).mode & 0o001) === 0;
  }

  edited(input: EditedInput): Promise<readonly string[]> {
    return this.#drift.findEditedMounts(input);
  }

  conflicts(input: FilesInput): Promise<readonly FileConflict[]> {
    return withFault(input.directory, listConflicts(input, openLocalView(input.directory)));
  }

  changed(directory: string, written: Written): Promise<readonly ChangedFile[]> {
    return withFault(directory, findChangedFiles(openLocalView(directory), written));
  }

  saveCopy(directory: string, path: string, saveTo: string): Promise<string | null> {
    return withFault(directory, copyToSaved(directory, path, saveTo));
  }

  move(directory: string, from: string, to: string): Promise<void> {
    return withFault(directory, moveWithin(directory, from, to));
  }

  async listUntracked({ directory, written, folder, except, limit: most }: OthersInput): Promise<readonly string[]> {
    const found: string[] = [];
    const pending = [folder];
    try {
      for (let current = pending.pop(); current !== undefined && found.length < most; current = pending.pop()) {
        if (current === except) continue;
        const location = current;
        const entries = await openFromDisk(location, () => opendir(location)).catch((error: NodeJS.ErrnoException) => {
          if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') throw error;
          if (error.code === 'ENOTDIR' && written[relative(directory, current)] === undefined)
            found.push(getBaseName(current));
          return null;
        });
        if (entries === null) continue;
        try {
          for await (const entry of listFromDisk(entries)) {
            const path = join(current, entry.name);
            if (entry.isDirectory()) pending.push(path);
            else if (!STAGED_FILE_NAME.test(entry.name) && written[relative(directory, path)] === undefined)
              found.push(relative(folder, path));
            if (found.length >= most) break;
          }
        } finally {
          closeInBackground(entries);
        }
      }
      return found;
    } catch (error) {
      throw asFilesFault(folder, error, undefined);
    }
  }

  async ensureFolder(path: string): Promise<void> {
    await withFault(path, mkdir(path, { recursive: true, mode: 0o755 }));
  }

  async exists(path: string): Promise<boolean> {
    const reading = readFromDisk(path, () => stat(path));
    // Other errors mean that the path could not be checked, which must not be reported as missing.
    return (await withFault(path, reading.catch(nullIfAbsent))) !== null;
  }

  async removeFolder(path: string): Promise<void> {
    if (!isStrictlyWithin(resolve(path), join(this.#stateDir, 'stacks')))
      throw new Fault('FILES_FAILED', `refusing to remove ${path}: it is not a stack folder`, { data: { path } });
    await withFault(path, rm(path, { recursive: true, force: true }));
  }
}

function withFault<Result>(directory: string, work: Promise<Result>): Promise<Result> {
  return work.catch((error: unknown) => Promise.reject(asFilesFault(directory, error, undefined)));
}
