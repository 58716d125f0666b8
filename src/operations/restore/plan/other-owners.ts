// Compares an archive with what the other stacks mount: which of its data a restore leaves alone, and who else sees
// the rest change. It reads no payload, so it also serves the summary for approvers.
import { dirname, join } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import type { ReplacedData } from '../../../core/request/discard.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import {
  descend,
  formatLocation,
  getHostPath,
  isHostResource,
  type Location,
  overlaps,
  readBacking,
} from '../../../core/storage/location.ts';
import {
  type ArchivedPlace,
  type KeptPart,
  listKeptParts,
  listOtherUsers,
  type StackMounts,
} from '../../../core/storage/ownership.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import type { KeptData } from '../../../state/records/restore-plan.ts';
import { createLinkResolver, type LinkResolver, resolveMountLinks } from '../../backup/capture/resolve-links.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { listBorrowedFolders } from '../../overlay/mount-roots.ts';
import { readPins } from '../../overlay/pins.ts';
import { isUnrestoredHold } from '../../reconcile/request-holds.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { listFleetMounts } from '../../storage/fleet-mounts.ts';
import { isExcludedPath, listArchivedGlobs } from '../switch/excluded-paths.ts';
import { mayHoldData } from '../switch/kept-data.ts';
import { isPathPayload, listSharedFolders, toTreePath } from './archived-paths.ts';
import { toRepositoryPath } from './overlay-data.ts';
import { mayKeepName } from './private-data.ts';

export interface RestoredArchive {
  readonly target: string;
  readonly manifest: Manifest;
}

export interface Sharing {
  readonly kept: readonly KeptData[];
  /** The volumes that other stacks of the recovery restore under the same name. */
  readonly jointVolumes: readonly string[];
  readonly lines: readonly string[];
}

interface Located {
  readonly location: Location;
  /** The paths within `location` that the archived version could write, where '' means all of it. */
  readonly written: readonly string[];
}

/** `members` are the archives of a recovery, which may include this one. */
export async function reviewSharing(
  parent: OperationContext,
  { target, manifest }: RestoredArchive,
  members: readonly RestoredArchive[],
  signal: AbortSignal,
): Promise<Sharing> {
  const ctx = parent.forStack(target);
  const { deps } = ctx;
  const resolve = createLinkResolver(ctx);
  const peers = members.filter((member) => member.target !== target);
  // A stack that is restored under a new name or on a new node is not compared with the deployed stacks. Its volumes
  // and folders must be empty, which another check ensures.
  const isInPlace = target === manifest.stack || deps.store.applied(target) !== null;
  const deployed = listFleetMounts(deps);
  const lost = listLostMounts(deps, peers).filter(
    ({ stack }) => stack !== target && deployed.every((other) => other.stack !== stack),
  );
  const stored = isInPlace ? [...deployed, ...lost] : [];
  const locations = manifest.payloads.flatMap((payload) => locate(deps, { target, manifest }, payload) ?? []);
  const hasHostPath = locations.some(({ location }) => getHostPath(location) !== null);
  const fleet = hasHostPath ? await resolveMountLinks(stored, resolve) : stored;
  const others = fleet.filter(({ stack }) => stack !== target);
  const rivals = (await Promise.all(peers.map((peer) => listPlaces(deps, peer, fleet, resolve)))).flat();
  const [kept, jointVolumes, lines]: [KeptData[], string[], string[]] = [[], [], []];
  for (const place of await listPlaces(deps, { target, manifest }, fleet, resolve)) {
    const { location, payload } = place;
    const name = location.kind === 'volume' ? location.name : location.path;
    const parts: KeptPart[] = [];
    for (const part of listKeptParts(place, others, rivals)) {
      // A stack that waits for its recovery may start before this one's data is in place. If the shared location is
      // empty now, what that stack writes there must not keep the archived data out.
      const isLost = part.reason === 'writer' && lost.some(({ stack }) => stack === part.stack);
      const live = location.kind === 'volume' ? { kind: location.kind, name } : toFolder(join(name, part.path));
      if (!isLost || (manifest.runtime !== 'swarm' && (await mayHoldData(deps, live, signal)))) parts.push(part);
    }
    kept.push(...parts.map((part) => ({ ...part, kind: payload.kind, payload: payload.name, name })));
    lines.push(...parts.map((part) => describeKeptData(formatLocation(descend(location, part.path)), part)));
    for (const { stack, isWriter } of listOtherUsers(place, parts, others))
      lines.push(
        `stack ${stack} also ${isWriter ? 'writes' : 'reads'} data in ${formatLocation(location)} that is replaced`,
      );
    if (parts.every(({ path }) => path !== ''))
      for (const stack of new Set(parts.flatMap(({ stack, reason }) => (reason === 'writer' ? stack : []))))
        lines.push(`stack ${stack} is stopped while the rest of ${formatLocation(location)} is switched`);
    if (location.kind === 'volume' && rivals.some((rival) => overlaps(rival.location, location)))
      jointVolumes.push(name);
  }
  return { kept, jointVolumes, lines };
}

const toFolder = (path: string): DataLocation => ({ kind: 'folder', path, within: dirname(path) });

/** Lists what the stacks that wait for a recovery used to mount. Their data may have outlived the host, as on a share. */
function listLostMounts({ state, store }: Dependencies, peers: readonly RestoredArchive[]): readonly StackMounts[] {
  const recorded = [...state.stack.storage.entries()].flatMap(([stack, { uses }]) =>
    store.holds(stack).some(isUnrestoredHold) ? { stack, uses } : [],
  );
  const archived = peers.flatMap(({ target: stack, manifest }) => {
    if (stack !== manifest.stack || recorded.some((other) => other.stack === stack)) return [];
    const node = getNodeName(stack);
    const locate = (source: string): Location =>
      source.startsWith('/') ? { kind: 'path', node, path: source } : { kind: 'volume', node, name: source };
    const sources = (manifest.mounts ?? []).map(({ source }) => source).filter((source) => !isHostResource(source));
    return { stack, uses: sources.map((source) => ({ location: locate(source), isWritable: true })) };
  });
  return [...recorded, ...archived];
}

export const explainKeptData = ({ stack, reason }: Pick<KeptData, 'stack' | 'reason'>): string =>
  reason === 'writer' ? `stack ${stack} writes it` : `the archive of ${stack} has a newer or more complete copy`;

const describeKeptData = (label: string, part: Pick<KeptData, 'stack' | 'reason' | 'except'>): string =>
  `${label}${part.except.length > 0 ? `, apart from ${part.except.join(', ')},` : ''} is not taken from this archive unless it is empty: ${explainKeptData(part)}`;

export const isKeptWhole = (kept: readonly KeptData[] = [], data: ReplacedData): boolean =>
  kept.some(
    ({ kind, payload, name, path, except }) =>
      path === '' && except.length === 0 && (name === data.name || (kind === 'host' && payload === data.name)),
  );

async function listPlaces(
  deps: Dependencies,
  archive: RestoredArchive,
  fleet: readonly StackMounts[],
  resolve: LinkResolver,
): Promise<readonly (ArchivedPlace & { readonly payload: PayloadRecord })[]> {
  const { target, manifest } = archive;
  const mounts = fleet.find(({ stack }) => stack === target)?.uses ?? [];
  const places = [];
  for (const payload of manifest.payloads) {
    const found = locate(deps, archive, payload);
    if (!found) continue;
    const location = await resolve(found.location);
    const current = mounts.filter((use) => overlaps(use.location, location));
    const excludedGlobs = listArchivedGlobs(manifest, payload);
    places.push({
      stack: target,
      payload,
      location,
      // The stack counts as a mere reader if the archived or the deployed version only reads the location.
      writes:
        current.length > 0 && found.written.length > 0
          ? current.flatMap((use) => (use.isWritable ? use.location : []))
          : found.written.map((path) => descend(location, path)),
      madeAtMs: manifest.madeAtMs,
      excludedGlobs,
      holds: (path: string) => path === '' || !isExcludedPath(excludedGlobs, path),
      hasDump: payload.rebuilt !== undefined,
      isTorn: (payload.live?.changedFiles ?? 0) > 0,
    });
  }
  return places;
}

/** Returns where a payload will be restored, or null if no other stack can know that place. */
function locate(deps: Dependencies, { target, manifest }: RestoredArchive, payload: PayloadRecord): Located | null {
  const swarmNode = target === manifest.stack ? manifest.swarm?.nodes[payload.name] : undefined;
  const host = { node: getNodeName(target), ...(swarmNode && { swarmNode }) };
  const hasSameName = getProjectName(target) === getProjectName(manifest.stack);
  const applied = deps.store.applied(target);
  // An archive before version 4 does not list its mounts, and holds only data of its own stack.
  const listWritten = (findPath: (source: string) => string | null): readonly string[] =>
    manifest.mounts?.flatMap(({ source }) => findPath(source) ?? []) ?? [''];
  if (payload.kind === 'volume') {
    const volume = manifest.volumes.find((other) => other.payload === payload.name);
    if (!volume || manifest.privateVolumes?.includes(volume.key)) return null;
    const own = volume.external ? undefined : applied?.desired.volumes.find(({ key }) => key === volume.key);
    const keepsName = mayKeepName(manifest.stack, target, volume);
    if (!own && !keepsName) return null;
    const backing = keepsName ? readBacking(volume.driver, volume.driverOpts) : null;
    return {
      location: { kind: 'volume', ...host, name: own?.name ?? volume.name, ...backing },
      written: listWritten((source) => (source === volume.name ? '' : null)),
    };
  }
  if (!isPathPayload(payload)) return null;
  if (payload.kind === 'host') {
    if (!hasSameName || manifest.privatePaths?.includes(payload.name)) return null;
    const written = listWritten((source) => (source.startsWith(payload.name) ? findBelow(source, payload.name) : null));
    return { location: { kind: 'path', ...host, path: payload.name }, written };
  }
  const treePath = toTreePath(payload);
  const path = toRepositoryPath(treePath);
  // Match by the end of the path, because the manifest has absolute paths below the old state directory and overlay,
  // which may both have been elsewhere.
  const suffix = `/${path.replace(/^(?:\.\.\/)+/, '')}`;
  const wasInTree = manifest.mounts?.some(
    ({ type, source }) => type === 'project-path' && findBelow(source, suffix) === '',
  );
  const { overlay } = deps.hostFiles;
  const isInOverlay = readPins(deps.state, target).has(path) || (!applied && hasSameName && !wasInTree);
  const folder = deps.state.stack.generations.get(target)?.folders[treePath] ?? treePath;
  const borrowed = [...listSharedFolders(deps, target, manifest), ...listBorrowedFolders(deps, target)];
  const root = borrowed.find((place) => place.path === path)?.root ?? getTreeDir(deps.settings.stateDir, target);
  const live = overlay !== null && isInOverlay ? join(overlay, path) : join(root, folder);
  return {
    location: { kind: 'path', ...host, path: live },
    written: listWritten((source) => findBelow(source, suffix)),
  };
}

/** Returns what follows the first `folder` in `path`, or null if `path` has no such folder. */
function findBelow(path: string, folder: string): string | null {
  const index = `${path}/`.indexOf(`${folder}/`);
  return index < 0 ? null : path.slice(index + folder.length + 1);
}
