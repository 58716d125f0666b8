// The tracked files that a stack's project folder should hold, each with the rules for writing it.

import { dirname, join } from 'node:path';
import { isWithin } from '../../core/paths.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { getRealSource } from '../../core/state/desired.ts';
import { formatUnownedLine, isUpToDate, parseLine, recordIntent } from '../../core/state/file-record.ts';
import { listContainerMounts } from '../../core/state/service-mounts.ts';
import type { FilesInput, FileToWrite, Written } from '../../ports/files.ts';
import { addGenerationCopies, stripGenerationPrefix } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import { hasBlob } from '../overlay/local-data.ts';
import { listLentFolders } from '../overlay/mount-roots.ts';
import { filesToWrite, getTreeDir } from '../stack-paths.ts';
import { selectIgnored } from './ignored-files.ts';
import { listMountPoints } from './mount-points.ts';
import { listServiceFiles, loadOwnership } from './ownership.ts';
import type { ResolvedStack } from './stack-mounts.ts';

/**
 * Returns the folder in which a service's version of a file is saved before git's replaces it. The folder is beside the
 * project folder, where no relative mount reaches it.
 */
export const getSavedDir = (stateDir: string, stack: string): string =>
  join(dirname(getTreeDir(stateDir, stack)), 'saved');

export const listWantedFiles = (state: Dependencies['state'], stack: LoadedStack): readonly FileToWrite[] =>
  addGenerationCopies(filesToWrite(stack), state.stack.generations.get(stack.name));

/**
 * Whether the stack's files have been written, judged by the stored record and not by the disk. The record may also
 * hold the `retained` files, which are kept for old containers.
 */
export function areFilesWritten(
  { store, state }: Pick<Dependencies, 'store' | 'state'>,
  stack: LoadedStack,
  retained: Written = {},
): boolean {
  const written = store.written(stack.name);
  const wanted = listWantedFiles(state, stack);
  const recorded = Object.keys(written).filter((path) => retained[path] !== written[path]);
  return wanted.length === recorded.length && wanted.every((file) => isUpToDate(written[file.path], file));
}

export async function describeFiles(deps: Dependencies, subject: ResolvedStack): Promise<FilesInput> {
  const { store, state, settings, source } = deps;
  const { stack, snapshot, resolved } = subject;
  const directory = getTreeDir(settings.stateDir, stack.name);
  const before = store.written(stack.name);
  const ownership = await loadOwnership(deps, subject);
  const generation = state.stack.generations.get(stack.name);
  const replacedByRestore = Object.keys(generation?.folders ?? {});
  const isFromArchive = snapshot.origin === 'archive';
  const isDeployedHere = store.applied(stack.name)?.desired.projectDir === resolved.desired.projectDir;
  const mounts = resolved.desired.services.flatMap((service) => service.mounts);
  const mountPoints = resolved.desired.services.flatMap((service) => listMountPoints(listContainerMounts(service)));

  const tracked = filesToWrite(stack).map((file) => ({
    ...file,
    isNew: isDeployedHere && parseLine(before[file.path] ?? '').facts === '',
  }));
  const files = addGenerationCopies(tracked, generation).map((file): FileToWrite => {
    const rules = ownership(file.path);
    const hostPath = join(directory, file.path);
    const reactions = mounts.filter((mount) => getRealSource(mount) === hostPath).map(({ onChange }) => onChange.kind);
    // A single-file mount holds on to the inode: after a rename, the running service's writes would be lost.
    // Executables are still renamed, because they may be running.
    const isChosen = parseLine(before[file.path] ?? '').chosen === file.oid;
    const keepsWrites =
      rules.keepsEdits === true && file.mode === '100644' && reactions.some((kind) => kind === 'ignore' || !isChosen);
    // Renaming over a mount point detaches the mount, and the running container would see the ciphertext, or
    // whatever else the mount hides.
    const isUnderPlaintext = resolved.desired.decrypted?.some(({ oid }) => oid === file.oid) ?? false;
    const isMountPoint = file.mode === '100644' && mountPoints.some(({ path }) => path === hostPath);
    return {
      ...file,
      ...rules,
      inPlace: isUnderPlaintext || isMountPoint || keepsWrites || reactions.includes('signal'),
      isDeclaration: file.path === stack.place.file,
      winsConflicts:
        isFromArchive || replacedByRestore.some((folder) => file.path !== folder && isWithin(file.path, folder)),
    };
  });
  return { directory, files, before, isKnown: (oid) => hasBlob(source, oid) };
}

/** Forgets the files under writable mounts that the revision has stopped tracking and ignores, so that they stay. */
export async function releaseIgnoredFiles(deps: Dependencies, subject: ResolvedStack): Promise<void> {
  const { store, state, source } = deps;
  const { stack, snapshot } = subject;
  const written = store.written(stack.name);
  const wanted = new Set(listWantedFiles(state, stack).map(({ path }) => path));
  const dropped = Object.keys(written).filter((path) => !wanted.has(path));
  if (dropped.length === 0 || snapshot.origin === 'archive') return;
  const ownership = await loadOwnership(deps, subject);
  const writable = dropped.filter((path) => ownership(path).keepsEdits);
  const ignored = new Set(await selectIgnored(source, snapshot.listing, writable.map(stripGenerationPrefix)));
  const released = new Set(writable.filter((path) => ignored.has(stripGenerationPrefix(path))));
  if (released.size > 0)
    store.putWritten(stack.name, Object.fromEntries(Object.entries(written).filter(([path]) => !released.has(path))));
}

/** Removes the unmodified files. Returns records for the service's files, by which a reinstall detects conflicts. */
export async function removeTrackedFiles(deps: Dependencies, stack: string, signal: AbortSignal): Promise<Written> {
  const { store, files, settings } = deps;
  const before = store.written(stack);
  store.putWritten(stack, recordIntent(before, []));
  await files.materialize({
    directory: getTreeDir(settings.stateDir, stack),
    files: [],
    before,
    writable: listLentFolders(deps, stack),
    read: () => Promise.reject(new Error('an uninstall writes no file')),
    signal,
  });
  const remaining = (await listServiceFiles(deps, stack)).filter(({ change }) => change !== 'deleted');
  // Record the files as still to be removed, so that a reinstall writes any that the operator has deleted in between.
  return recordIntent(
    Object.fromEntries(remaining.map(({ path }) => [path, formatUnownedLine(parseLine(before[path] ?? ''))])),
    [],
  );
}
