// Names the volumes and folders into which a restore stages data, and tracks those that a stack uses in place of its
// declared ones. Each restore numbers them, and such a numbered set is called a generation.

import { listProjectContainers } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { isStrictlyWithin } from '../core/paths.ts';
import type { Generation } from '../core/render/variant.ts';
import { getProjectName } from '../core/state/stack-id.ts';
import type { RetainedData } from './records/volume.ts';
import { toVolumeKey } from './scopes/volume.ts';
import type { State } from './state.ts';

export const NO_GENERATION: Generation = { volumes: {}, folders: {} };

/** Null resets the stack to the volumes and folders that its Compose files declare. */
export function putGeneration(state: State, stack: string, generation: Generation | null): void {
  if (generation === null) state.stack.generations.delete(stack);
  else state.stack.generations.put(stack, generation);
}

/** Call this after the stack's volumes are removed. Folder entries stay, because the folders may still hold data. */
export function clearGenerationVolumes(state: State, stack: string): void {
  const { folders } = state.stack.generations.get(stack) ?? NO_GENERATION;
  putGeneration(state, stack, Object.keys(folders).length === 0 ? null : { volumes: {}, folders });
}

/** Volumes and folders that `after` does not list keep their location. */
export const mergeGenerations = (before: Generation | null, after: Generation): Generation => ({
  volumes: { ...before?.volumes, ...after.volumes },
  folders: { ...before?.folders, ...after.folders },
  ...(before?.declared
    ? {
        declared: Object.fromEntries(
          Object.entries(before.declared).filter(([key]) => !Object.hasOwn(after.volumes, key)),
        ),
      }
    : {}),
});

/** Each generation has its own directory inside the stack's tree, where backups can find it. */
export const GENERATION_FOLDER = /^\.generation-\d+\//;
export const generationFolder = (number: number, path: string): string => `.generation-${number}/${path}`;
/**
 * Moves a path to a further directory of the same generation, whose number has one more leading zero. Data that lies
 * apart from the folder around its declared path is staged and retained there, so that neither overwrites the other.
 */
export const setApart = (path: string): string => path.replace(/^\.generation-/, '$&0');
/** Returns the folder's declared path, without a generation prefix. */
export const stripGenerationPrefix = (path: string): string => path.replace(GENERATION_FOLDER, '');
export const generationVolume = (stack: string, key: string, number: number): string =>
  `${getProjectName(stack)}_${key}_g${number}`;

/** Names the volume that receives the contents that a staged volume replaces. */
export const toRetainedVolumeName = (staged: string): string => staged.replace(/(_g\d+)?$/, '_before$1');

/** Names the volume that keeps the restored data of a failed restore. `word` is `undone`, or that with a number. */
export const toUndoneVolumeName = (staged: string, word: string): string => staged.replace(/(_g\d+)?$/, `_${word}$1`);

/** Returns the highest generation number among the stack's live and retained data, or 0 if there is none. */
export function findNewestGeneration(state: State, stack: string): number {
  const live = state.stack.generations.get(stack) ?? NO_GENERATION;
  const names = [
    ...Object.values(live.volumes),
    ...Object.values(live.folders),
    ...state.volume.retained
      .list()
      .filter((retained) => retained.stack === stack)
      .map((retained) => retained.name),
  ];
  return Math.max(0, ...names.map(parseGenerationNumber));
}

/** Returns 0 if the volume or folder name has no generation number. */
const parseGenerationNumber = (name = ''): number => Number(/(?:_g|[./]generation-)(\d+)(?:\/|$)/.exec(name)?.[1] ?? 0);

/**
 * Rebuilds the generation record from Docker after the state was lost or replaced by an older copy. Otherwise the next
 * deploy would revert to the pre-restore data or to an empty volume.
 */
export function rediscoverGeneration(state: State, stack: string, treeDir: string, index: ObservedIndex): void {
  const observed = listRestoredData(stack, treeDir, index);
  if (observed.length === 0) return;
  const stored = state.stack.generations.get(stack) ?? NO_GENERATION;
  const newer = observed.filter(
    ({ kind, key, name }) => parseGenerationNumber(name) > parseGenerationNumber(stored[kind][key]),
  );
  if (newer.length === 0) return;
  // Ignore the data of restores that have a record: they may still be staging or rolling back.
  const restores = state.request.restores.list();
  if (restores.some(({ plan, endedAtMs }) => plan.target === stack && endedAtMs === 0)) return;
  // A later restore has replaced such data, and returned the stack to its declared name.
  const isReplaced = (key: string, name: string): boolean =>
    state.volume.retained.get(toVolumeKey(stack, name)) !== null ||
    state.volume.retained.get(toVolumeKey(stack, `${treeDir}/${name}`)) !== null ||
    index.observed.volumes.some(
      (volume) =>
        volume.name.startsWith(`${getProjectName(stack)}_${key}_before_g`) &&
        parseGenerationNumber(volume.name) >= parseGenerationNumber(name),
    );
  const unknown = newer
    .filter(({ key, name }) => !isReplaced(key, name))
    .filter(
      ({ kind, key, name }) =>
        !restores.some(({ plan }) => plan.target === stack && plan.generation[kind][key] === name),
    )
    .sort((a, b) => parseGenerationNumber(a.name) - parseGenerationNumber(b.name));
  const newest = (kind: 'volumes' | 'folders') =>
    Object.fromEntries(unknown.filter((entry) => entry.kind === kind).map(({ key, name }) => [key, name]));
  if (unknown.length > 0)
    putGeneration(state, stack, mergeGenerations(stored, { volumes: newest('volumes'), folders: newest('folders') }));
}

/**
 * Lists the restored data that the stack mounts. If it has no containers, lists all restored volumes of its project.
 */
function listRestoredData(stack: string, treeDir: string, index: ObservedIndex) {
  const project = getProjectName(stack);
  const containers = listProjectContainers(index, project);
  const mounts = containers.flatMap((container) => container.mounts);
  const volumes =
    containers.length === 0 ? index.observed.volumes : mounts.flatMap(({ name }) => index.volumes.get(name) ?? []);
  return [
    ...volumes
      .filter((volume) => volume.isRestored && volume.project === project)
      .map(({ key, name }) => ({ kind: 'volumes' as const, key, name })),
    ...mounts
      .flatMap(({ source }) => (isStrictlyWithin(source, treeDir) ? [source.slice(treeDir.length + 1)] : []))
      .filter((path) => GENERATION_FOLDER.test(path))
      .map((name) => ({ kind: 'folders' as const, key: stripGenerationPrefix(name), name })),
  ];
}

/** Returns the files to write. A file inside a restored folder is also written to that folder's current generation. */
export function addGenerationCopies<File extends { readonly path: string; readonly isSealed?: boolean }>(
  files: readonly File[],
  generation: Generation | null,
): readonly File[] {
  // Skip absolute paths. They belong to a restore's trial start (its first boot), which mounts the staged folders of
  // another stack, and those have their files from the archive.
  const folders = Object.entries(generation?.folders ?? {}).filter(([, to]) => !to.startsWith('/'));
  return files.flatMap((file) => [
    file,
    ...folders.flatMap(([path, to]) =>
      // Skip the files that came from the host and are encrypted in the archive. A restore writes those once, as data.
      !file.isSealed && isStrictlyWithin(file.path, path) ? [{ ...file, path: to + file.path.slice(path.length) }] : [],
    ),
  ]);
}

export const putRetainedData = (state: State, retained: RetainedData): void =>
  state.volume.retained.put(toVolumeKey(retained.stack, retained.name), retained);

/** Whether the volume or folder keeps the data of a failed restore. A new stack of that name does not mount it. */
export const isUndoneData = (state: State, stack: string, name: string): boolean =>
  state.volume.retained.get(toVolumeKey(stack, name))?.isUndone === true;
