// For a mount inside a mounted folder, the engine creates an empty file or folder on the host, and leaves it behind.
// Replacing such a mount point takes the mount away from the containers that run.

import { join, relative } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { isStrictlyWithin, isWithin } from '../../core/paths.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { parseLine } from '../../core/state/file-record.ts';
import { type ContainerMount, listContainerMounts } from '../../core/state/service-mounts.ts';
import type { FilesInput } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir } from '../stack-paths.ts';

interface MountPoint {
  /** The absolute path on the host. */
  readonly path: string;
  readonly mount: ContainerMount;
}

/** `mounts` are those of one container. */
export const listMountPoints = (mounts: readonly ContainerMount[]): readonly MountPoint[] =>
  mounts.flatMap((mount) => {
    const [outer] = mounts
      .filter(({ target }) => isStrictlyWithin(mount.target, target))
      .toSorted((a, b) => b.target.length - a.target.length);
    return outer?.kind === 'bind' ? { path: join(outer.path, relative(outer.target, mount.target)), mount } : [];
  });

/**
 * Lists the mount points of existing containers that new files from git replace. If the deploy then fails, those
 * containers must be recreated to get their mounts back.
 */
export async function listReplacedMountPoints(
  { hostFiles }: Dependencies,
  { index, resolved }: EvaluatedStack,
  { directory, files, before }: FilesInput,
): Promise<readonly string[]> {
  const points = listProjectContainers(index, resolved.desired.project).flatMap(({ mounts }) =>
    listMountPoints(
      mounts.map(({ source: path, destination: target }) => ({ kind: 'bind', path, target, isWritable: false })),
    ),
  );
  const added = files
    .filter(({ path, inPlace }) => !inPlace && parseLine(before[path] ?? '').facts === '')
    .map(({ path }) => join(directory, path));
  const replaced: string[] = [];
  for (const { path } of points) {
    const isParent = added.some((file) => isStrictlyWithin(file, path));
    const becomesFolder = isParent && (await hostFiles.stat(path).catch(() => null))?.kind !== 'directory';
    if (becomesFolder || added.some((file) => isWithin(path, file))) replaced.push(path);
  }
  return replaced;
}

/**
 * Lists the empty mount points in the stack's tree that are a file where the service now mounts a folder, or the
 * reverse. The engine cannot start a container on those. The paths are relative to the tree.
 */
export async function listUnfitMountPoints(
  { hostFiles, settings, store }: Dependencies,
  stack: string,
  service: DesiredService,
): Promise<readonly string[]> {
  const tree = getTreeDir(settings.stateDir, stack);
  const unfit: string[] = [];
  for (const { path, mount } of listMountPoints(listContainerMounts(service))) {
    if (!isStrictlyWithin(path, tree) || Object.hasOwn(store.written(stack), relative(tree, path))) continue;
    if (mount.kind !== 'bind' && mount.kind !== 'other' && (mount.kind !== 'volume' || mount.subpath)) continue;
    // The engine reports a mount that cannot be made.
    const point = await hostFiles.inspect(path).catch(() => null);
    if (
      !point?.isEmpty ||
      point.realPath !== join((await hostFiles.inspect(tree))?.realPath ?? tree, relative(tree, path))
    )
      continue;
    // A missing source may be a file that comes back, or one that the controller cannot see.
    const kind = mount.kind === 'bind' ? (await hostFiles.stat(mount.path).catch(() => null))?.kind : 'directory';
    if (kind && (kind === 'directory') !== (point.kind === 'directory')) unfit.push(relative(tree, path));
  }
  return [...new Set(unfit)];
}

/** The mount point first leaves the mounted folder, by a rename that follows no link which a service may have made. */
export async function removeMountPoint({ files, settings }: Dependencies, stack: string, path: string): Promise<void> {
  const tree = getTreeDir(settings.stateDir, stack);
  const aside = '.windlass-mount-point';
  await files.removeFolder(join(tree, aside));
  await files.move(tree, path, `${aside}/old`);
  await files.removeFolder(join(tree, aside));
}
