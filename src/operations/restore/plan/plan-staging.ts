// Plans where each payload is staged, and matches the payloads with what the restored revision mounts.

import { isStoredOutsideDocker, listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import { type PrivateData, toAnonymousKey } from '../../../core/render/private-data.ts';
import type { Generation } from '../../../core/render/variant.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import {
  findNewestGeneration,
  generationFolder,
  generationVolume,
  setApart,
  toRetainedVolumeName,
} from '../../../state/data-generations.ts';
import type { RestoreOverrides, RestorePlan, StagedFolder, StagedVolume } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { readPins } from '../../overlay/pins.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { getRetainedDir, getTreeDir } from '../../stack-paths.ts';
import { listFolderHosts } from '../swarm/folder-nodes.ts';
import {
  findFolderPayload,
  isPathPayload,
  listMountedPaths,
  listStagedMounts,
  toTreePath,
  withInnerMounts,
} from './archived-paths.ts';
import { findAnonymousVolume, keepsVolumeName } from './private-data.ts';

export interface Staging {
  readonly volumes: readonly StagedVolume[];
  readonly folders: readonly StagedFolder[];
}

export const toGeneration = ({ volumes, folders }: Staging): Generation => ({
  volumes: Object.fromEntries(volumes.map(({ key, name }) => [key, name])),
  folders: listStagedMounts(folders),
});

/** Approvers sign which data goes where, and not whether a folder is staged apart from the one around it. */
export function toSignedStaging({
  folders,
  generation,
}: Pick<RestorePlan, 'folders' | 'generation'>): Pick<RestorePlan, 'folders' | 'generation'> {
  const toSigned = (to: string): string => to.replace(/^\.generation-0+/, '.generation-');
  const mounts = Object.entries(generation.folders).map(([mount, to]) => [mount, toSigned(to)]);
  return {
    folders: folders.map((folder) => ({ ...folder, to: toSigned(folder.to) })),
    generation: { ...generation, folders: Object.fromEntries(mounts) },
  };
}

/** Picks unused names for the staged volumes and folders. The volumes have no `hash` yet. */
export async function allocateStaging(
  ctx: OperationContext,
  manifest: Manifest,
  placed: Pick<RestorePlan, 'target' | 'volumeNodes'>,
  privateData: PrivateData | undefined,
  signal: AbortSignal,
): Promise<Staging> {
  const { target } = placed;
  const archived = listVolumesToCreate(manifest);
  const anonymous = manifest.payloads.flatMap(({ name, anonymous: mount }) => (mount ? { name, mount } : []));
  const paths = manifest.payloads.filter(isPathPayload);
  const keys = [...archived.map(({ key }) => key), ...anonymous.map(({ mount }) => toAnonymousKey(mount))];
  const number = await findUnusedGeneration(
    ctx,
    target,
    keys,
    paths.map(toTreePath),
    signal,
    listFolderHosts(ctx.deps, placed),
  );
  const volumes = archived.map((volume): StagedVolume => {
    const { key, payload, external } = volume;
    const isOriginal = keepsVolumeName(manifest.stack, target, volume, privateData);
    const isUndeclared = manifest.payloads.some((p) => p.kind === 'volume' && p.name === payload && p.undeclared);
    return {
      key,
      name: generationVolume(target, key, number),
      payload,
      hash: '',
      driverOpts: isStoredOutsideDocker(volume) ? {} : { ...volume.driverOpts },
      labels: Object.fromEntries(
        Object.entries(volume.labels).filter(([name]) => !/^(com\.docker\.compose|dev\.windlass)\./.test(name)),
      ),
      ...(isUndeclared || (external && isOriginal)
        ? { live: isOriginal ? volume.name : `${getProjectName(target)}_${key}` }
        : {}),
    };
  });
  for (const { name: payload, mount } of anonymous) {
    const key = toAnonymousKey(mount);
    const base = { key, payload, hash: '', driverOpts: {}, labels: {}, anonymous: { ...mount } };
    // A new anonymous volume replaces nothing, so it is staged under its final name.
    const created = privateData?.anonymous?.find((other) => toAnonymousKey(other) === key);
    const live = created ? null : await findAnonymousVolume(ctx, target, mount);
    if (created) volumes.push({ ...base, name: created.name });
    else if (live !== null) volumes.push({ ...base, name: generationVolume(target, key, number), live });
    else throw new Fault('PLAN_STALE', `the containers of ${target} changed while its restore was being planned`);
  }
  const pins = readPins(ctx.deps.state, target);
  // A mount inside an archived folder has a payload of its own only if it lay elsewhere, such as in the overlay. Before
  // version 4, every mount had one.
  const listSeparateOuters = (path: string): readonly string[] =>
    paths
      .map(toTreePath)
      .filter(
        (outer) => isStrictlyWithin(path, outer) && (manifest.version >= 4 || pins.has(outer) !== pins.has(path)),
      );
  const folders = paths.map((payload): StagedFolder => {
    const path = toTreePath(payload);
    return {
      path,
      to: listSeparateOuters(path).reduce(setApart, generationFolder(number, path)),
      payload: payload.name,
      ...(payload.kind === 'file' || payload.kind === 'host' ? { kind: payload.kind } : {}),
      ...(payload.file === undefined ? {} : { isFile: true }),
    };
  });
  return { volumes, folders };
}

/**
 * Returns a generation number, which goes into the names of the volumes and folders that a restore stages. It is higher
 * than those of the stack's other data, and all names with it are free.
 */
export async function findUnusedGeneration(
  { deps }: OperationContext,
  target: string,
  keys: readonly string[],
  paths: readonly string[],
  signal: AbortSignal,
  hosts: readonly Dependencies[] = [deps],
): Promise<number> {
  const { settings, state } = deps;
  const { payloads } = requireArchiveTools(deps);
  const tree = getTreeDir(settings.stateDir, target);
  for (let number = findNewestGeneration(state, target) + 1; ; number++) {
    // Staging empties its folder, so it must not exist yet: after a loss of the state database, it may hold the
    // unrecorded data of an earlier restore.
    const folders = [
      ...paths.map((path) => `${tree}/${generationFolder(number, path)}`),
      `${tree}/${setApart(generationFolder(number, ''))}`,
      `${getRetainedDir(settings.stateDir, target)}/generation-${number}`,
      `${getRetainedDir(settings.stateDir, target)}/generation-0${number}`,
    ];
    const existing = await Promise.all(hosts.flatMap(({ files }) => folders.map((folder) => files.exists(folder))));
    if (existing.includes(true)) continue;
    const found = await Promise.all(
      keys
        .map((key) => generationVolume(target, key, number))
        .flatMap((name) => [name, toRetainedVolumeName(name)])
        .map((name) => payloads.inspectVolume(name, signal)),
    );
    if (found.every((volume) => volume === null)) return number;
  }
}

/** Keeps the staged data that the restored stack needs. Throws ARCHIVE_INVALID for a payload that nothing mounts. */
export async function matchStaging(
  { deps }: OperationContext,
  staged: Staging,
  manifest: Manifest,
  evaluated: EvaluatedStack,
  overrides: RestoreOverrides,
  signal: AbortSignal,
): Promise<Staging & { readonly lines: readonly string[] }> {
  const lines: string[] = [];
  const volumes: StagedVolume[] = [];
  for (const volume of staged.volumes) {
    const declared = evaluated.resolved.desired.volumes.find(({ key }) => key === volume.key);
    if (volume.live !== undefined) volumes.push(volume);
    else if (declared && !declared.external) volumes.push({ ...volume, hash: declared.hash });
    else if (volume.payload !== null && !volume.anonymous && !mayChangeMounts(overrides))
      throw unmountedPayloadFault('volume', volume.payload);
    else
      lines.push(
        `skipping archived volume ${volume.anonymous ? volume.payload : volume.key}: the stack does not mount it`,
      );
  }
  const model = await evaluated.resolved.project(signal);
  const mounted = new Set(listMountedPaths(deps, evaluated.name, model).map(({ path }) => path));
  const folders: StagedFolder[] = [];
  for (const folder of staged.folders) {
    const { kind, undeclared } = findFolderPayload(manifest, folder);
    if (undeclared || mounted.has(folder.to) || (kind === 'host' && mounted.has(folder.path)))
      folders.push(await withInnerMounts(deps, evaluated, model, manifest, folder));
    else if (!mayChangeMounts(overrides)) throw unmountedPayloadFault(kind, folder.payload);
    else lines.push(`skipping archived folder ${folder.path}: the stack does not mount it`);
  }
  return { volumes, folders, lines };
}

/** These overrides may change the mounts, so the plan reports an unmounted payload instead of rejecting it. */
const mayChangeMounts = ({ vars = {}, integrate = {}, skipIntegration = [] }: RestoreOverrides): boolean =>
  Object.keys(vars).length + Object.keys(integrate).length + skipIntegration.length > 0;

/** Skipping such a payload silently would let the operator believe that it was restored. */
const unmountedPayloadFault = (kind: string, name: string): Fault =>
  new Fault('ARCHIVE_INVALID', `cannot restore ${kind} payload ${JSON.stringify(name)}: no service mounts it`, {
    data: { payload: name },
  });
