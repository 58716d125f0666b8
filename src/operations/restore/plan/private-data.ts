// Decides which archived data gets a place of its own instead of the one that the Compose file names.

import { isStoredOutsideDocker } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { type AnonymousMount, type PrivateData, toAnonymousName } from '../../../core/render/private-data.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { listVolumesOfPruned } from '../../../core/storage/stack-uses.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';

/** The host paths and external volumes of an archive. Only a restore under the stack's project name may write to them. */
export function listSharedData({ payloads, volumes }: Manifest): Required<Pick<PrivateData, 'volumes' | 'paths'>> {
  return {
    volumes: volumes.filter(({ external, payload }) => external && payload !== null).map(({ key }) => key),
    paths: payloads.filter(({ kind }) => kind === 'host').map(({ name }) => name),
  };
}

/**
 * Whether the restored volume may have its archived name. The name is free on another node, but a network share that
 * the volume points to would still hold the original's data.
 */
export const mayKeepName = (stack: string, target: string, volume: Manifest['volumes'][number], isSuccessor = false) =>
  target === stack ||
  ((isSuccessor || getProjectName(target) === getProjectName(stack)) && !isStoredOutsideDocker(volume));

/** Whether the volume is restored under its archived name. For an external one, `planPrivateData` has decided that. */
export const keepsVolumeName = (
  stack: string,
  target: string,
  volume: Manifest['volumes'][number],
  data: PrivateData | undefined,
): boolean => (volume.external ? !data?.volumes?.includes(volume.key) : mayKeepName(stack, target, volume));

/** Returns undefined if the stack needs no private data, so that the plans of older archives keep their digests. */
export async function planPrivateData(
  ctx: OperationContext,
  archive: string,
  manifest: Manifest,
  target: string,
  isSuccessor: boolean,
  signal: AbortSignal,
): Promise<PrivateData | undefined> {
  const { payloads } = requireArchiveTools(ctx.deps);
  const all = listSharedData(manifest);
  const shared = {
    volumes: manifest.volumes.flatMap((volume) =>
      all.volumes.includes(volume.key) && !mayKeepName(manifest.stack, target, volume, isSuccessor) ? volume.key : [],
    ),
    paths: isSuccessor || getProjectName(target) === getProjectName(manifest.stack) ? [] : all.paths,
  };
  const volumes = [...(manifest.privateVolumes ?? []), ...shared.volumes];
  const paths = [...(manifest.privatePaths ?? []), ...shared.paths];
  const anonymous: (AnonymousMount & { name: string })[] = [];
  for (const mount of manifest.payloads.flatMap((payload) => payload.anonymous ?? [])) {
    if ((await findAnonymousVolume(ctx, target, mount)) !== null) continue;
    // An earlier restore of this archive may have left its volume behind, with newer data in it.
    let name = toAnonymousName(target, archive, mount);
    while (await payloads.inspectVolume(name, signal)) name = toAnonymousName(target, name, mount);
    anonymous.push({ ...mount, name });
  }
  return volumes.length + paths.length + anonymous.length === 0 ? undefined : { volumes, paths, anonymous };
}

/**
 * Returns the name of the anonymous volume that the service's first container mounts there, or that it passed on with
 * `volumes_from` before it was pruned. Returns null if there is none.
 */
export async function findAnonymousVolume(
  ctx: OperationContext,
  stack: string,
  { service, target }: AnonymousMount,
): Promise<string | null> {
  const { store, state } = ctx.deps;
  const containers = await observeProjectContainers(ctx, getProjectName(stack));
  const desired = store.applied(stack)?.desired;
  const pruned = desired ? listVolumesOfPruned(desired, containers, state.stack.storage.get(stack)?.uses) : [];
  const passedOn = pruned.find((use) => use.service === service && use.target === target);
  if (passedOn) return passedOn.location.name;
  const mounts = containers
    .filter((container) => container.service === service)
    .sort((a, b) => a.number - b.number)
    .flatMap((container) => container.mounts);
  return mounts.find(({ name, destination }) => destination === target && /^[0-9a-f]{64}$/.test(name))?.name ?? null;
}

export const describePrivateData = (data: PrivateData | undefined, target: string): readonly string[] => [
  ...(data?.volumes ?? []).map(
    (key) => `${target} gets its own copy of the external volume ${key}, until it follows git`,
  ),
  ...(data?.paths ?? []).map(
    (path) => `${target} gets its own copy of ${path} in the state directory, until it follows git`,
  ),
];
