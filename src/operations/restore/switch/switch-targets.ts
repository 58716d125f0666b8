// Decides where each staged volume and folder goes: under its declared name, unless that would harm other data.

import { dirname } from 'node:path';
import { isStoredOutsideDocker, isTmpfsVolume } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { ComposeProject, ComposeResource } from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { matchesResourceHash } from '../../../core/render/desired-digest.ts';
import { describeDeclaredVolume, type Generation } from '../../../core/render/variant.ts';
import type { DesiredVolume } from '../../../core/state/desired.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { NAMESPACE_LABEL } from '../../../core/swarm/objects.ts';
import { type DataLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { NewVolume } from '../../../ports/payloads.ts';
import { mergeGenerations, setApart, toRetainedVolumeName } from '../../../state/data-generations.ts';
import type { SparedData, SwitchTarget } from '../../../state/records/data-switch.ts';
import type {
  KeptData,
  RestorePlan,
  StagedFolder,
  StagedVolume,
  StayingData,
} from '../../../state/records/restore-plan.ts';
import { resolveBackupSettings } from '../../archive/backup-settings.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { escapeTarGlob } from '../../backup/capture/data-location.ts';
import { getNodePaths } from '../../backup/capture/host-roots.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getRetainedDir, getTreeDir } from '../../stack-paths.ts';
import { assertChosenNotKept } from '../partial/check-chosen.ts';
import { listMountedPaths, locateLivePath } from '../plan/archived-paths.ts';
import { getFolderHost } from '../swarm/folder-nodes.ts';
import { type Exclusions, isExcludedPath, listFolderExclusions, listVolumeExclusions } from './excluded-paths.ts';
import { listKeptData, listUnchosenData, toInnerLocation } from './kept-data.ts';
import { placeUndeclaredVolume } from './undeclared-volumes.ts';
import { findVolumeAliases, listStagedVolumes } from './volume-aliases.ts';

export interface SwitchPlan {
  /** A folder comes before the targets inside it. */
  readonly targets: readonly SwitchTarget[];
  /** The stack's data locations after the switch. */
  readonly generation: Generation | null;
  /** Explains each volume and folder that stays where it was staged, or is left with its excluded paths. */
  readonly lines: readonly string[];
  /** Why a volume stays where it was staged, by its key. */
  readonly volumeObstacles: ReadonlyMap<string, string>;
  /** The volumes and folders whose excluded paths stay behind, because the restored data is mounted from elsewhere. */
  readonly unkept: readonly string[];
  /** The data of other stacks that stays as it is. `spared` has the volumes and folders that stay as a whole. */
  readonly kept: readonly KeptData[];
  readonly spared: readonly SparedData[];
}

/** What the planning of a switch reads, and what it has decided so far. */
interface Draft extends Exclusions {
  readonly plan: RestorePlan;
  readonly model: ComposeProject;
  readonly desiredVolumes: readonly DesiredVolume[];
  readonly aliases: ReadonlyMap<string, StagedVolume>;
  readonly before: Generation | null;
  /** Starts with all data where it was staged. Data that goes to its declared place loses its entry. */
  readonly after: Record<keyof Generation, Record<string, string>>;
  readonly targets: SwitchTarget[];
  readonly lines: string[];
  readonly volumeObstacles: Map<string, string>;
  readonly kept: KeptData[];
  readonly spared: SparedData[];
  /** The live volumes and folders that have excluded paths. */
  readonly partial: string[];
}

type InnerPath = Pick<StayingData, 'path'>;

export const retainedVolume = (stagedName: string): DataLocation => ({
  kind: 'volume',
  name: toRetainedVolumeName(stagedName),
});

/** `name` is a relative path that no other restore of the stack uses, such as a staging path. */
export function retainedPath(
  { settings }: Dependencies,
  { target }: Pick<RestorePlan, 'target'>,
  name: string,
  kind: 'folder' | 'file' = 'folder',
): DataLocation {
  const within = getRetainedDir(settings.stateDir, target);
  return { kind, path: `${within}/${name.replace(/^\./, '')}`, within };
}

/** Plans where the staged data goes, and changes nothing. The git source of `ctx` must serve the plan's commit. */
export async function listSwitchTargets(
  ctx: OperationContext,
  plan: RestorePlan,
  manifest: Manifest,
  signal: AbortSignal,
): Promise<SwitchPlan> {
  const { deps } = ctx;
  const before = deps.state.stack.generations.get(plan.target);
  const aliases = findVolumeAliases(deps, plan, manifest);
  const staged = mergeGenerations(before, { ...plan.generation, volumes: listStagedVolumes(plan, aliases) });
  const empty = { targets: [], lines: [], volumeObstacles: new Map<string, string>(), kept: [], spared: [] };
  // Nothing else mounts the data of a drill, which is removed again.
  if (plan.made.enclosed) return { ...empty, generation: staged, unkept: [] };
  const snapshot = await ctx.reader.read(plan.commit);
  const stack = snapshot.fleet.stacks.get(plan.target);
  if (!stack) throw new Error(`the commit of the restore does not declare ${plan.target}`);
  const resolved = await ctx.resolver.resolve(stack, snapshot, signal, {
    generation: { volumes: {}, folders: plan.only ? { ...before?.folders } : staged.folders },
  });
  const model = await resolved.project(signal);
  const settings = await resolveBackupSettings(ctx, stack);
  const desiredVolumes = resolved.desired.volumes;
  const after = { volumes: { ...staged.volumes }, folders: { ...staged.folders }, declared: { ...staged.declared } };
  const draft: Draft = {
    ...empty,
    plan,
    manifest,
    stack,
    settings,
    model,
    desiredVolumes,
    aliases,
    before,
    after,
    partial: [],
  };

  for (const volume of plan.volumes) if (!aliases.has(volume.key)) await placeVolume(ctx, draft, volume, signal);
  for (const [key, volume] of aliases) placeAlias(draft, key, volume);
  const copies = plan.folders.filter(({ to }) => !plan.folders.some((outer) => isStrictlyWithin(to, outer.to)));
  const countOuter = ({ path }: StagedFolder): number => copies.filter((outer) => isWithin(path, outer.path)).length;
  for (const folder of copies.toSorted((a, b) => countOuter(a) - countOuter(b)))
    await placeFolder(deps, draft, folder, signal);

  const { targets, lines, volumeObstacles, kept, spared, partial } = draft;
  const unkept = plan.replaced
    .map(({ name }) => name)
    .filter((name) => partial.includes(name) && !targets.some(({ live }) => getLocationName(live) === name));
  for (const name of unkept) lines.push(`the excluded paths stay in ${name}, which is kept until you remove it`);
  if (plan.only) assertChosenNotKept(plan, kept);
  return { targets, generation: toGeneration(after), lines, volumeObstacles, unkept, kept, spared };
}

/** Returns null if all data is in its declared place. */
function toGeneration({ volumes, folders, declared }: Draft['after']): Generation | null {
  if (Object.keys(volumes).length + Object.keys(folders).length === 0) return null;
  return Object.keys(declared).length > 0 ? { volumes, folders, declared } : { volumes, folders };
}

/** Spares the live volume, replaces its contents, or leaves the restored data under its staged name. */
async function placeVolume(
  ctx: OperationContext,
  draft: Draft,
  volume: StagedVolume,
  signal: AbortSignal,
): Promise<void> {
  const { plan, manifest, model, before, after, targets, lines } = draft;
  const desired = draft.desiredVolumes.find(({ key }) => key === volume.key);
  const name = volume.live ?? before?.volumes[volume.key] ?? desired?.name ?? volume.name;
  const live = { kind: 'volume', name } as const;
  const foreign = await listKeptData(ctx.deps, plan, { kind: 'volume', name: volume.payload }, live, signal);
  draft.kept.push(...foreign);
  const unchosen = listUnchosenData(plan, volume.anonymous ? 'anonymous' : 'volume', volume.payload ?? volume.key);
  if ([...foreign, ...unchosen].some(({ path }) => path === '')) {
    draft.spared.push({ live, staged: { kind: 'volume', name: volume.name } });
    resetEntry(after.volumes, volume.key, before?.volumes);
    resetEntry(after.declared, volume.key, before?.declared);
    return;
  }
  // A part of a volume cannot be moved by itself, so it is copied back like an excluded path.
  const excluded = [...listVolumeExclusions(draft, volume), ...foreign.map(({ path }) => escapeTarGlob(path))];
  const mounted = ctx.deps.store.applied(plan.target)?.desired.volumes.find(({ key }) => key === volume.key);
  if (excluded.length > 0) draft.partial.push(volume.live ?? mounted?.name ?? '');
  if (volume.live !== undefined || volume.anonymous) {
    const placed = await placeUndeclaredVolume(ctx, plan, manifest, volume, signal);
    if (placed.obstacle !== undefined) {
      lines.push(`volume ${volume.key} is restored as ${volume.name} instead of ${volume.live}: ${placed.obstacle}`);
      return;
    }
    if (placed.create) targets.push(toVolumeTarget(volume, placed.create, excluded));
    delete after.volumes[volume.key];
    return;
  }
  if (!desired) throw new Error(`volume ${volume.key} is in the plan but not in the stack`);
  const create = defineVolume(getProjectName(plan.target), desired, model.volumes?.[volume.key] ?? {});
  const obstacle =
    findKeyObstacle(ctx.deps, draft, desired) ?? (await findVolumeObstacle(ctx, draft, desired, create, signal));
  if (obstacle === null) {
    targets.push(toVolumeTarget(volume, create, excluded));
    delete after.volumes[volume.key];
    delete after.declared[volume.key];
  } else {
    lines.push(`volume ${volume.key} is restored as ${volume.name} instead of ${desired.name}: ${obstacle}`);
    draft.volumeObstacles.set(volume.key, obstacle);
    after.declared[volume.key] = describeDeclaredVolume(desired);
  }
}

/** Points the key at the place that `volume` has got, and leaves the key's own staged volume unused. */
function placeAlias(draft: Draft, key: string, volume: StagedVolume): void {
  const { plan, before, after, targets, spared } = draft;
  const isOfVolume = ({ staged }: SparedData): boolean => getLocationName(staged) === volume.name;
  const { live = { kind: 'volume', name: volume.name } as const } = [...targets, ...spared].find(isOfVolume) ?? {};
  const desired = draft.desiredVolumes.find((declared) => declared.key === key);
  if (!desired || spared.some(isOfVolume)) {
    resetEntry(after.volumes, key, before?.volumes);
    resetEntry(after.declared, key, before?.declared);
  } else if (desired.name === getLocationName(live)) {
    delete after.volumes[key];
    delete after.declared[key];
  } else {
    after.volumes[key] = getLocationName(live);
    after.declared[key] = describeDeclaredVolume(desired);
    draft.lines.push(`volume ${key} is restored as ${getLocationName(live)}, which it shares with ${volume.key}`);
  }
  const unused = plan.volumes.find((staged) => staged.key === key);
  if (unused) spared.push({ live, staged: { kind: 'volume', name: unused.name } });
}

/** Spares the live folder, replaces it, or leaves the restored data at its staged path. */
async function placeFolder(deps: Dependencies, draft: Draft, folder: StagedFolder, signal: AbortSignal): Promise<void> {
  const { plan, before, after, targets, lines } = draft;
  const tree = getTreeDir(deps.settings.stateDir, plan.target);
  const { isOnHost, ...live } = await locateLivePath(deps, plan, folder);
  const copy = { kind: live.kind, path: `${tree}/${folder.to}`, within: tree };
  const mounts = Object.entries(plan.generation.folders).flatMap(([mount, to]) =>
    isWithin(to, folder.to) ? mount : [],
  );
  const foreign = await listKeptData(deps, plan, { kind: folder.kind ?? 'bind', name: folder.payload }, live, signal);
  draft.kept.push(...foreign);
  const globs = listFolderExclusions(draft, folder);
  const unchosen = listUnchosenData(plan, folder.kind ?? 'bind', folder.payload);
  const staying = [...foreign, ...unchosen];
  const hasMovedMount = mounts.some((mount) => before?.folders[mount] !== undefined);
  if (unchosen.some(({ path, except }) => path !== '' || except.length > 0))
    await assertDivisible(deps, live, hasMovedMount, signal);
  const own = Object.entries(folder.inner ?? {}).flatMap(([mount, path]) =>
    mounts.includes(mount) && isRestoredPart(path, staying, globs) ? path : [],
  );
  const moved = live.within === tree ? await findPartsInOverlay(deps, draft, folder, own) : new Map<string, string>();
  const listParts = (paths: readonly string[]): Promise<readonly SwitchTarget[]> =>
    listPartTargets(deps, plan, folder, { live, staged: copy }, { paths, moved, staying, globs });
  // These parts leave the staged folder before that is moved.
  targets.push(...(await listParts([...moved.keys()])));
  const isMoved = (path: string): boolean => [...moved.keys()].some((part) => isWithin(path, part));
  if (staying.some(({ path }) => path === '')) {
    draft.spared.push({ live, staged: copy });
    for (const mount of mounts) resetEntry(after.folders, mount, before?.folders);
    targets.push(...(await listParts(own.filter((path) => !isMoved(path)))));
    return;
  }
  for (const [mount, path] of Object.entries(folder.inner ?? {})) if (isMoved(path)) delete after.folders[mount];
  const relocated = before?.folders[folder.path];
  if (globs.length > 0) draft.partial.push(relocated === undefined ? live.path : `${tree}/${relocated}`);
  const obstacle = await findFolderObstacle(deps, live, signal);
  if (obstacle !== null) {
    // Only a mount inside the repository can be pointed to the staged copy.
    if (isOnHost) throw new Fault('PAYLOAD_NO_WAY', `cannot restore ${live.path}: ${obstacle}`);
    lines.push(`${live.kind} ${folder.path} is restored to ${tree}/${folder.to}: ${obstacle}`);
    return;
  }
  for (const mount of mounts) delete after.folders[mount];
  const hostFiles = live.within === tree ? [] : listHostFiles(plan, folder);
  const vacated = [...moved.keys()].map((path) => ({ path }));
  const keeps = [...staying, ...vacated, ...(await listUnarchivedMounts(deps, draft, folder)), ...hostFiles];
  const excluded = globs.filter((glob) => !keeps.some(({ path }) => escapeTarGlob(path) === glob));
  targets.push({
    live,
    staged: copy,
    retained: retainedPath(deps, plan, folder.to, live.kind),
    keeps: [...new Set(listOutermost(keeps).map(({ path }) => path))],
    ...(excluded.length > 0 && { excluded }),
  });
}

/** A mount inside the folder that has no payload, such as an excluded media library, keeps its current data. */
async function listUnarchivedMounts(deps: Dependencies, draft: Draft, folder: StagedFolder): Promise<InnerPath[]> {
  const { plan, stack, model } = draft;
  const staged = `${getTreeDir(deps.settings.stateDir, plan.target)}/${folder.to}`;
  const mounts: InnerPath[] = [];
  for (const { path, isReadOnly } of listMountedPaths(deps, plan.target, model)) {
    if (!isStrictlyWithin(path, folder.path) || Object.hasOwn(folder.inner ?? {}, path)) continue;
    if (stack.files.some((tracked) => tracked.path === path)) continue;
    const inner = path.slice(folder.path.length + 1);
    if (isReadOnly && (await getFolderHost(deps, plan, folder.path).files.exists(`${staged}/${inner}`))) continue;
    mounts.push({ path: inner });
  }
  return mounts;
}

/** Lists the operator's own env and secret files inside the folder, which stay as they are. */
const listHostFiles = ({ made }: RestorePlan, folder: StagedFolder): InnerPath[] =>
  made.files
    .filter(({ path, sealed }) => sealed && isStrictlyWithin(path, folder.path))
    .map(({ path }) => ({ path: path.slice(folder.path.length + 1) }));

function resetEntry<T>(entries: Record<string, T>, key: string, before: Readonly<Record<string, T>> = {}): void {
  if (Object.hasOwn(before, key)) entries[key] = before[key]!;
  else delete entries[key];
}

/** Only a folder that is switched in its declared place can get some of its mounts back and keep the others. */
async function assertDivisible(
  deps: Dependencies,
  live: Exclude<DataLocation, { kind: 'volume' }>,
  isRelocated: boolean,
  signal: AbortSignal,
): Promise<void> {
  const obstacle = isRelocated ? 'an earlier restore has moved it' : await findFolderObstacle(deps, live, signal);
  if (obstacle !== null)
    throw new Fault(
      'PAYLOAD_NO_WAY',
      `cannot restore only a part of ${live.path}: ${obstacle}; name that folder and all mounts inside it`,
    );
}

const isRestoredPart = (path: string, staying: readonly StayingData[], globs: readonly string[]): boolean =>
  !isExcludedPath(globs, path) &&
  staying.every((part) => (part.path !== '' && !isWithin(path, part.path)) || part.except.includes(path));

/**
 * Finds the mounts among `parts` that were archived with this folder of the stack's tree, and have since moved to the
 * overlay. Maps the path of each in the folder to its absolute path.
 */
async function findPartsInOverlay(
  deps: Dependencies,
  { plan, manifest }: Draft,
  folder: StagedFolder,
  parts: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const tree = getTreeDir(deps.settings.stateDir, plan.target);
  const found = new Map<string, string>();
  for (const part of folder.kind === 'host' ? [] : parts.toSorted()) {
    const path = `${folder.path}/${part}`;
    const isArchived = manifest.mounts?.some(
      ({ reason, source }) => reason === 'in-folder' && source.endsWith(`/${path}`),
    );
    if (!isArchived || [...found.keys()].some((outer) => isWithin(part, outer))) continue;
    const live = await locateLivePath(deps, plan, { path, to: `${folder.to}/${part}`, payload: folder.payload });
    if (live.within !== tree) found.set(part, live.path);
  }
  return found;
}

interface FolderParts {
  /** The mounts that are switched by themselves, by their paths in the folder. */
  readonly paths: readonly string[];
  /** The absolute paths of those that do not lie in the live folder. */
  readonly moved: ReadonlyMap<string, string>;
  readonly staying: readonly StayingData[];
  readonly globs: readonly string[];
}

async function listPartTargets(
  deps: Dependencies,
  plan: RestorePlan,
  folder: StagedFolder,
  { live, staged }: SparedData,
  { paths, moved, staying, globs }: FolderParts,
): Promise<readonly SwitchTarget[]> {
  const [liveFolder, stagedFolder] = [getLocationName(live), getLocationName(staged)];
  const hostFiles = plan.only ? listHostFiles(plan, folder) : [];
  const targets: SwitchTarget[] = [];
  for (const { path } of listOutermost([...new Set(paths)].map((path) => ({ path })))) {
    const elsewhere = moved.get(path);
    const host = await getNodePaths(getFolderHost(deps, plan, folder.path));
    const kind = (await host.stat(elsewhere ?? `${liveFolder}/${path}`))?.kind === 'file' ? 'file' : 'folder';
    const inner = listOutermost([...staying, ...hostFiles].filter((part) => isStrictlyWithin(part.path, path)));
    const prefix = `${escapeTarGlob(path)}/`;
    const excluded = globs.flatMap((glob) => (glob.startsWith(prefix) ? glob.slice(prefix.length) : []));
    targets.push({
      live: elsewhere ? { kind, path: elsewhere, within: dirname(elsewhere) } : toInnerLocation(liveFolder, path, kind),
      staged: toInnerLocation(stagedFolder, path, kind),
      retained: retainedPath(deps, plan, `${elsewhere ? setApart(folder.to) : folder.to}/${path}`, kind),
      keeps: [...new Set(inner.map((part) => part.path.slice(path.length + 1)))],
      ...(excluded.length > 0 && { excluded }),
    });
  }
  return targets;
}

const listOutermost = <Entry extends { readonly path: string }>(entries: readonly Entry[]): readonly Entry[] =>
  entries.filter(({ path }) => !entries.some((outer) => isStrictlyWithin(path, outer.path)));

const toVolumeTarget = ({ name }: StagedVolume, create: NewVolume, excluded: readonly string[]): SwitchTarget => ({
  live: { kind: 'volume', name: create.name },
  staged: { kind: 'volume', name },
  retained: retainedVolume(name),
  create,
  ...(excluded.length > 0 && { excluded }),
});

/** Defines the volume as Compose would create it. */
export function defineVolume(
  project: string,
  { key, name, hash }: DesiredVolume,
  definition: ComposeResource,
): NewVolume {
  return {
    kind: 'volume',
    name,
    driver: definition.driver ?? 'local',
    driverOpts: definition.driver_opts ?? {},
    labels: {
      ...definition.labels,
      'com.docker.compose.project': project,
      'com.docker.compose.volume': key,
      'com.docker.compose.config-hash': hash,
    },
  };
}

/** Lists the keys under which the deployed stack declares the volume as its own. */
const listKeysOf = ({ store }: Dependencies, stack: string, name: string): readonly string[] =>
  store
    .applied(stack)
    ?.desired.volumes.flatMap((volume) => (volume.name === name && !volume.external ? volume.key : [])) ?? [];

/** Returns why the declared volume is that of another key's data, or null if it is not. */
function findKeyObstacle(
  deps: Dependencies,
  { plan, manifest, aliases, targets }: Draft,
  { key, name }: DesiredVolume,
): string | null {
  const keys = listKeysOf(deps, plan.target, name);
  // Git has renamed the key since the backup, and has kept the volume.
  const isRenamed =
    plan.target === plan.stack &&
    manifest.volumes.some((archived) => archived.key === key && archived.name === name) &&
    manifest.volumes.every((archived) => !keys.includes(archived.key));
  if (keys.length > 0 && !isRenamed && !keys.some((other) => (aliases.get(other)?.key ?? other) === key))
    return `it now holds the data of volume ${keys[0]}`;
  return targets.some(({ live }) => getLocationName(live) === name)
    ? 'it gets the data of another archived volume'
    : null;
}

/** Returns why the declared volume must not get the restored data, or null if it may. */
async function findVolumeObstacle(
  { deps, observer }: OperationContext,
  { plan: { stack, target, jointVolumes }, manifest }: Draft,
  desired: DesiredVolume,
  { driver = 'local', driverOpts = {} }: NewVolume,
  signal: AbortSignal,
): Promise<string | null> {
  const { payloads } = requireArchiveTools(deps);
  const { key, name } = desired;
  const { runtime } = manifest;
  const node = getNodeName(target);
  const isDeployed = listKeysOf(deps, target, name).length > 0;
  const existing = await payloads.inspectVolume(name, signal);
  const creator =
    existing?.labels['com.docker.compose.project'] ??
    (runtime === 'swarm' ? existing?.labels[NAMESPACE_LABEL] : undefined);
  const archived = manifest.volumes.find((volume) => volume.key === key);
  const isOutside = isStoredOutsideDocker({ driver, driverOpts });
  if (isTmpfsVolume({ driverOpts })) return 'a tmpfs volume loses its contents when no container uses it';
  if (!isDeployed) {
    const declaring = deps.store
      .allApplied()
      .filter((other) => getNodeName(other.stack) === node)
      .find((other) => other.desired.volumes.some((used) => used.name === name && !used.external));
    const { containers } = (await observer.observe('known')).observed;
    // A stack may keep using the volume that it created under a former name.
    const isClaimed = target !== stack || containers.some((container) => container.project === creator);
    const owner =
      declaring?.stack ??
      (isClaimed && creator !== undefined ? formatStackId(creator, node) : undefined) ??
      (getNodeName(stack) === node && archived?.name === name ? stack : target);
    if (owner !== target && !jointVolumes?.includes(name)) return `that name belongs to ${owner}`;
    if (isOutside && (target !== stack || !archived || !isStoredOutsideDocker(archived)))
      return 'its driver options point to the data of the original stack';
  }
  const hash = existing?.labels['com.docker.compose.config-hash'] ?? '';
  if (creator === getProjectName(target) && hash !== '' && !matchesResourceHash(desired, hash))
    return 'it exists with another configuration';
  const method = await payloads.findMoveMethod({ kind: 'volume', name }, signal, { isMountedOnDemand: isOutside });
  return typeof method === 'string' ? null : `replacing its contents needs a helper container, and ${method.obstacle}`;
}

async function findFolderObstacle(
  deps: Dependencies,
  live: Exclude<DataLocation, { kind: 'volume' }>,
  signal: AbortSignal,
): Promise<string | null> {
  if (isWithin(deps.settings.stateDir, live.path)) return `${live.path} holds the state directory`;
  const method = await requireArchiveTools(deps).payloads.findMoveMethod(live, signal);
  return typeof method === 'string' ? null : method.obstacle;
}
