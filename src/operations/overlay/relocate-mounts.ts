// The resolve stage that points mount sources at the overlay, or at the folder of another stack.

import { join, relative, resolve } from 'node:path';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { parseProject } from '../../core/compose/project.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { listMountSources, type MountSource, rewriteMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { OverlayContent } from '../../core/render/project-context.ts';
import { MIN_FILE_SECRET_LENGTH } from '../../core/render/secrets/secret-values.ts';
import type { Desired, RootedMount } from '../../core/state/desired.ts';
import { listServiceMounts } from '../../core/state/service-mounts.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolution, ResolveRequest } from '../resolve/resolution.ts';
import { getProjectPath, getTreeDir, pathWithin } from '../stack-paths.ts';
import type { RootChoice } from './choose-root.ts';
import { areCopies, describeUser, listOtherUsers } from './folder-users.ts';
import { leavesRepository, toOutsidePath, toTreeName, trackedBelow } from './paths.ts';
import { isWrittenTo, type Placement, placeMounts } from './placement.ts';
import { requireOverlay } from './setting.ts';

/** A larger secret or config file is compared by its metadata. */
const MAX_CONTENT_BYTES = 1024 * 1024;

interface OverlayMount extends MountSource {
  /** The mount's path in the overlay. It differs from `path` if that leads through a symlink in git. */
  readonly overlayPath: string;
  readonly location: string;
  readonly isTracked: boolean;
  /** Changes whenever the content may have changed. Null when a change needs no new container. */
  readonly fingerprint: string | null;
}

/**
 * Caches the mount locations, because `relocateMounts` runs twice while a stack is resolved. Both runs must agree, even
 * if the overlay changes in between.
 */
const locationsByResolution = new WeakMap<Resolution, ReadonlyMap<string, string>>();

/**
 * Rewrites the mount sources in the Compose model that are used from the overlay. In `model`, a source outside the
 * repository must be spelled `TREE/../path`, where TREE is `resolution.treeDir`.
 */
export async function relocateMounts(resolution: Resolution, model: string): Promise<string> {
  const { treeDir, stack } = resolution;
  // A Swarm stack mounts nothing in place: the overlay's files are sent to the cluster.
  if (stack.runtime === 'swarm') return model;
  const locations = locationsByResolution.get(resolution) ?? (await planLocations(resolution, model));
  locationsByResolution.set(resolution, locations);
  if (locations.size === 0) return model;
  return rewriteMountSources(model, ({ path }) =>
    isWithin(path, treeDir) ? locations.get(relative(treeDir, path)) : undefined,
  );
}

/**
 * Whether a cached result still matches the overlay, which must be available. Throws when its mounts are no longer safe
 * to use.
 */
export async function isPlacementCurrent(
  deps: Dependencies,
  request: ResolveRequest,
  desired: Desired,
): Promise<boolean> {
  const { placement, mountRoots = [], stack, swarm } = desired;
  // Without an overlay, only other stacks decide about a mount, and only until it is deployed.
  if (!placement && (swarm || deps.store.applied(stack)?.desired.digest === desired.digest)) return true;
  const { mounts, roots } = await findOverlayMounts(deps, request, placement?.sources ?? listOwnBinds(deps, desired));
  return (
    JSON.stringify(toRootedMounts(getTreeDir(deps.settings.stateDir, stack), roots)) === JSON.stringify(mountRoots) &&
    (!placement || placement.digest === sha256Hex(JSON.stringify(mounts)))
  );
}

/** Lists the relative binds of a result that has all of them in its own project folder. */
function listOwnBinds({ settings }: Dependencies, { stack, services }: Desired): readonly MountSource[] {
  return services.flatMap(listServiceMounts).flatMap((mount) => {
    const path = mount.kind === 'bind' ? pathWithin(getTreeDir(settings.stateDir, stack), mount.path) : null;
    return path === null ? [] : { kind: 'bind', path, isWritable: mount.isWritable };
  });
}

const toRootedMounts = (treeDir: string, roots: Placement['roots']): readonly RootedMount[] =>
  [...roots].map(([path, { root, isCopy }]) => ({
    root,
    path,
    ...(isCopy && { isCopy }),
    declared: join(treeDir, path),
    location: join(root, toTreeName(path)),
  }));

/** Warns of a data folder of which another stack has a separate one, because both were deployed that way. */
function reportSplitFolder(resolution: Resolution, path: string, choice: RootChoice | undefined): void {
  const { deps, stack, snapshot, treeDir } = resolution;
  const isData = (folder: string): boolean => trackedBelow(snapshot.listing.entries, folder).length === 0;
  const root = choice?.root ?? treeDir;
  const self = describeUser(stack, path, []);
  const other = listOtherUsers(deps, snapshot.fleet, stack, path, true).find(
    (user) => !areCopies(self, user) && user.places.some((place) => !isWithin(place.root, root) && isData(place.path)),
  );
  if (other && !choice?.isCopy && isData(path))
    resolution.warn({
      code: 'MOUNT_NOT_SHARED',
      summary: `${other.name} and ${stack.name} do not see each other's files in ${path}`,
      detail: 'each has a folder of its own in the state directory, and a deployed mount never moves',
      help: 'move the data to one folder on the host, and mount that by its absolute path',
    });
}

/** Says what a new copy of an application does not get from the overlay. */
async function reportPrivateMounts(resolution: Resolution, roots: Placement['roots']): Promise<void> {
  const { deps, stack } = resolution;
  const { overlay } = deps.hostFiles;
  for (const [path, { root, keeper }] of roots) {
    if (overlay === null || keeper === undefined || trackedBelow(stack.files, path).length > 0) continue;
    const found = await deps.hostFiles.stat(join(overlay, path));
    if (found === null) continue;
    const own = join(root, toTreeName(path));
    const summary = `${keeper} writes to ${join(overlay, path)}, so ${stack.name} mounts ${own} instead`;
    const help = 'mount it with `:ro` if it is only read, or by its absolute path if both stacks are to write there';
    // The engine would create a folder in place of a missing file.
    if (found.kind === 'file' && (await resolution.statHost(own)) === null)
      resolution.block({ code: 'REFERENCE_MISSING', summary, help: `create that file; or ${help}` });
    else resolution.warn({ code: 'MOUNT_NOT_SHARED', summary, help });
  }
}

async function planLocations(resolution: Resolution, model: string): Promise<ReadonlyMap<string, string>> {
  const { deps, treeDir } = resolution;
  await requireOverlay(deps);
  const sources = listMountSources(parseProject(model))
    .filter(({ path }) => isWithin(path, treeDir))
    .map((source) => ({ ...source, path: relative(treeDir, source.path) }));
  const { mounts, roots } = await findOverlayMounts(deps, resolution, sources);
  const mountRoots = toRootedMounts(treeDir, roots);
  if (mountRoots.length > 0) {
    const placement = { sources, digest: sha256Hex(JSON.stringify(mounts)) };
    resolution.desiredFields = { ...resolution.desiredFields, placement, mountRoots };
  }
  await recordMounts(resolution, sources, mounts);
  await reportPrivateMounts(resolution, roots);
  for (const { path } of sources.filter(
    ({ kind, path }) => kind === 'bind' && !mounts.some((mount) => mount.path === path),
  ))
    reportSplitFolder(resolution, path, roots.get(path));
  const locations = new Map(mounts.map(({ path, location }) => [path, location]));
  for (const { path, declared, location } of mountRoots) if (location !== declared) locations.set(path, location);
  for (const { path } of sources) {
    if (!leavesRepository(path) || locations.has(path)) continue;
    // A clone gets a private folder instead of the original's.
    locations.set(path, join(treeDir, toOutsidePath(path)));
    if (resolution.snapshot.origin === 'archive') continue;
    const { overlay } = deps.hostFiles;
    resolution.blockUnlessSupplied({
      code: 'PATH_OUTSIDE',
      summary: `the mount source ${path} is outside the repository${overlay ? `, and ${resolve(overlay, path)} does not exist` : ''}`,
      help: `${overlay ? 'create it' : 'pass the checkout that it is relative to as `--overlay`'}, or use an absolute path`,
    });
  }
  return locations;
}

async function recordMounts(
  resolution: Resolution,
  sources: readonly MountSource[],
  mounts: readonly OverlayMount[],
): Promise<void> {
  const directory = resolution.deps.hostFiles.overlay;
  if (directory === null) return;
  const paths = [...new Set(mounts.map(({ overlayPath }) => overlayPath))].sort();
  resolution.desiredFields = {
    ...resolution.desiredFields,
    placement: { sources, digest: sha256Hex(JSON.stringify(mounts)) },
    ...(paths.length > 0 ? { overlay: { directory, projectPath: getProjectPath(resolution.stack), paths } } : {}),
  };
  const overlayContent = new Map<string, OverlayContent>();
  for (const mount of mounts) {
    const { kind, location, fingerprint } = mount;
    if (mount.isTracked) overlayContent.set(location, { trackedPath: mount.overlayPath });
    if (fingerprint === null) continue;
    const content = await readContent(resolution.deps, location);
    if (kind === 'bind') {
      if (!overlayContent.has(location)) overlayContent.set(location, { version: fingerprint });
    } else overlayContent.set(location, { version: sha256Hex(content ?? fingerprint) });
    if (content === null) continue;
    resolution.hostFiles.set(location, {
      path: location,
      repositoryPath: mount.path,
      kind: kind === 'secret' ? kind : 'config',
    });
    const text = Buffer.from(content).toString().trim();
    if (kind === 'secret' && text.length >= MIN_FILE_SECRET_LENGTH) resolution.hide(text, `secret ${mount.path}`);
  }
  resolution.contextFields = { ...resolution.contextFields, overlayContent };
}

/** `sources` are relative to the repository root. */
async function findOverlayMounts(
  deps: Dependencies,
  request: ResolveRequest,
  sources: readonly MountSource[],
): Promise<{ readonly mounts: readonly OverlayMount[]; readonly roots: Placement['roots'] }> {
  const { stack, snapshot, variant } = request;
  const treeDir = getTreeDir(deps.settings.stateDir, stack.name);
  const { fleet, listing } = snapshot;
  const { inOverlay, roots } = await placeMounts(
    { deps, stack, fleet, listing, treeDir, variant, isFromArchive: snapshot.origin === 'archive' },
    sources,
  );
  const { overlay } = deps.hostFiles;
  const mounts: OverlayMount[] = [];
  for (const source of sources) {
    const overlayPath = inOverlay.get(source.path);
    if (overlay === null || overlayPath === undefined) continue;
    const location = join(overlay, overlayPath);
    const isTracked = trackedBelow(stack.files, overlayPath).length > 0;
    const isData = source.kind === 'device' || (source.kind === 'bind' && isWrittenTo(source.path, sources));
    const fingerprint = isTracked || isData ? null : await fingerprintFile(deps, source.kind, location);
    mounts.push({ ...source, overlayPath, location, isTracked, fingerprint });
  }
  return { mounts, roots };
}

async function fingerprintFile(
  { hostFiles }: Dependencies,
  kind: MountSource['kind'],
  location: string,
): Promise<string | null> {
  const stat = await hostFiles.stat(location);
  if (stat?.kind !== 'file') return null;
  // A bound file may be a growing log. The container sees such writes, and only misses a replacement of the file.
  return kind === 'bind' ? ((await hostFiles.inspect(location))?.inode ?? null) : stat.fingerprint;
}

/** Null for a file that the engine can mount but Windlass may not read. */
async function readContent({ hostFiles }: Dependencies, location: string): Promise<Uint8Array | null> {
  return hostFiles.read(location, MAX_CONTENT_BYTES).catch(ignoreCodes('HOST_FILE_REFUSED', 'HOST_FILE_UNREADABLE'));
}
