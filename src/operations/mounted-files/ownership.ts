// Decides which files from git belong to a service once they change. A file stays the service's after its mount is
// dropped or made read-only, so the state lists the files that a container can write to or has written to.

import { join, relative } from 'node:path';
import { isWithin } from '../../core/paths.ts';
import { getRealSource } from '../../core/state/desired.ts';
import { isWrittenByWindlass, parseLine } from '../../core/state/file-record.ts';
import {
  findWritableTargets,
  listBindSources,
  listContainerMounts,
  listWritableSources,
} from '../../core/state/service-mounts.ts';
import type { ChangedFile, FileOwnership } from '../../ports/files.ts';
import type { WritableFiles } from '../../state/records/files.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir } from '../stack-paths.ts';
import { followTrackedLinks, listStackMounts, type ResolvedStack, type StackMounts } from './stack-mounts.ts';

export interface ServiceFile extends ChangedFile {
  readonly hostPath: string;
}

const canWrite = (containers: StackMounts, hostPath: string): boolean =>
  containers.some((mounts) => findWritableTargets(mounts, hostPath).length > 0);

/** Tests whether an earlier revision, deployed or failed, let a container write to a file. */
export function loadWasWritable(
  { store, state }: Pick<Dependencies, 'store' | 'state'>,
  stack: string,
  directory: string,
): (path: string) => boolean {
  const recorded = new Set(state.stack.writableFiles.get(stack)?.paths);
  const written = store.written(stack);
  const deployed = store.applied(stack)?.desired.services.map(listContainerMounts) ?? [];
  return (path) => {
    const known = parseLine(written[path] ?? '');
    return (
      recorded.has(path) ||
      (known.facts !== '' && !isWrittenByWindlass(known)) ||
      canWrite(deployed, join(directory, path))
    );
  };
}

/** Returns a function that says, for a path relative to `directory`, whether edits to that file are kept. */
export async function loadOwnership(
  { store, state, source, settings }: Dependencies,
  subject: ResolvedStack,
  directory = getTreeDir(settings.stateDir, subject.stack.name),
): Promise<(path: string) => FileOwnership> {
  const { stack, resolved } = subject;
  const containers = await followTrackedLinks(source, stack, directory, listStackMounts(subject));
  const innermostFirst = listBindSources(containers.flat()).sort((a, b) => b.length - a.length);
  const contents = resolved.desired.services.flatMap((service) => service.mounts);
  // Loaded on first use, so that a reconcile that finds no changed file does not read these records.
  let wasWritable: ((path: string) => boolean) | undefined;
  return (path) => {
    const hostPath = join(directory, path);
    if (canWrite(containers, hostPath)) {
      const mount = innermostFirst.find((folder) => isWithin(hostPath, folder)) ?? hostPath;
      const mayDelete = mount !== hostPath && isWithin(mount, directory);
      return { keepsEdits: true, ...(mayDelete ? { mountFolder: relative(directory, mount) } : {}) };
    }
    wasWritable ??= loadWasWritable({ store, state }, stack.name, directory);
    const readers = contents.filter((mount) => isWithin(hostPath, getRealSource(mount)));
    const isIgnored = readers.length > 0 && readers.every(({ onChange }) => onChange.kind === 'ignore');
    return isIgnored || wasWritable(path) ? { keepsEdits: true, resetsMode: true } : {};
  };
}

export function areWritableFilesRecorded({ state, settings }: Dependencies, subject: ResolvedStack): boolean {
  const { stack, resolved } = subject;
  const directory = getTreeDir(settings.stateDir, stack.name);
  const hasWritableMount = listWritableSources(listStackMounts(subject).flat()).some((source) =>
    isWithin(source, directory),
  );
  return !hasWritableMount || state.stack.writableFiles.get(stack.name)?.digest === resolved.desired.digest;
}

/**
 * Records which files from git a container can write to. It runs before a revision's containers start, and again once
 * the revision is `deployed`. Only then are the old containers gone, which may write as they stop, and files that they
 * left unchanged return to git's control.
 */
export async function recordWritableFiles(
  deps: Dependencies,
  subject: ResolvedStack,
  { deployed = false } = {},
): Promise<void> {
  const { store, state, files, settings } = deps;
  const { name } = subject.stack;
  const ownership = await loadOwnership(deps, subject);
  const records = Object.entries(store.written(name)).filter(([path]) => ownership(path).keepsEdits);
  const paths = new Set(records.map(([path]) => path));
  if (deployed) {
    const readOnly = records.filter(([path]) => ownership(path).resetsMode);
    for (const [path] of readOnly) paths.delete(path);
    for (const { path } of await files.changed(getTreeDir(settings.stateDir, name), Object.fromEntries(readOnly)))
      paths.add(path);
  }
  const stored = state.stack.writableFiles.get(name);
  if (stored === null && paths.size === 0 && areWritableFilesRecorded(deps, subject)) return;
  const next: WritableFiles = { digest: subject.resolved.desired.digest, paths: [...paths] };
  if (JSON.stringify(next) !== JSON.stringify(stored)) state.stack.writableFiles.put(name, next);
}

/** The tracked files that a service has changed. Needs neither git nor the engine. */
export async function listServiceFiles(
  { store, state, files, settings }: Dependencies,
  stack: string,
): Promise<readonly ServiceFile[]> {
  const directory = getTreeDir(settings.stateDir, stack);
  const wasWritable = loadWasWritable({ store, state }, stack, directory);
  const records = Object.entries(store.written(stack)).filter(([path]) => wasWritable(path));
  const changed = await files.changed(directory, Object.fromEntries(records));
  return changed
    .map((file) => ({ ...file, hostPath: join(directory, file.path) }))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
}
