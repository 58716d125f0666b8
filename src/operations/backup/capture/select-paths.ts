// Decides which mounted folders and files a backup reads: those of the project, of the overlay and of the host.

import { once } from 'node:events';
import { basename, dirname, join, relative } from 'node:path';
import { SYSTEM_PATHS } from '../../../core/archive/coverage.ts';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import {
  type BackupDataSource,
  isIncludedInBackup,
  listExcludedPaths,
  matchesAnyGlob,
} from '../../../core/spec/backup-selection.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import { listAllServiceFiles } from '../../mounted-files/roots.ts';
import { listBorrowedFolders } from '../../overlay/mount-roots.ts';
import { leavesRepository, toTreeName } from '../../overlay/paths.ts';
import { readPins } from '../../overlay/pins.ts';
import { getDecryptedDir } from '../../sops/plaintext.ts';
import { getProjectDir, getTreeDir } from '../../stack-paths.ts';
import { hasOtherOwner } from '../../storage/fleet-mounts.ts';
import {
  type BackupSource,
  CAPTURED,
  type CaptureInput,
  type DataLocation,
  escapeTarGlob,
  excluded,
  leaveUncovered,
  unchosen,
} from './data-location.ts';
import { findHostPathObstacle, getNodePaths, resolveRealPath } from './host-roots.ts';
import { cleanPath, type LiveMount, listLiveMounts, listServices, listWriters } from './live-mounts.ts';

const STAT_TIMEOUT_MS = 5_000;

interface MountedPath {
  readonly type: 'project-path' | 'overlay-path' | 'host-path';
  readonly hostPath: string;
  /** Relative to the stack's tree or to the overlay. It is absolute for a host path. */
  readonly path: string;
  /** The project folder of another stack, if the path is shared from there. */
  readonly root?: string;
  readonly location: BackupDataSource;
  readonly mounts: readonly LiveMount[];
}

type Decision = Pick<DataLocation, 'verdict' | 'inclusion'>;

export async function selectPaths(input: CaptureInput): Promise<readonly DataLocation[]> {
  const decrypted = getDecryptedDir(input.deps.settings.stateDir, input.subject.stack.name);
  const tree = getTreeDir(input.deps.settings.stateDir, input.subject.stack.name);
  const { folders = {} } = input.deps.state.stack.generations.get(input.subject.stack.name) ?? {};
  // Skip decrypted files, and any folder whose data has been replaced by a new folder (a generation), as after a
  // restore. A container may still mount the old folder, and both would be restored to the same path.
  const binds = input.mounts.filter(
    ({ kind, source }) =>
      kind === 'bind' && !isWithin(source, decrypted) && !Object.hasOwn(folders, relative(tree, source)),
  );
  const hostPaths = [...new Set(binds.map(({ source }) => source))];
  const locations = new Map<string, DataLocation>();
  // Sorting puts a folder before the mounts inside it, which its payload holds too.
  for (const hostPath of hostPaths.toSorted()) {
    const mounted = describePath(input, hostPath, binds);
    const hostFiles = input.deps.hostFiles.forMount(hostPath) ?? input.deps.hostFiles;
    if (hostFiles instanceof Fault) {
      locations.set(hostPath, { ...pick(mounted), ...classifyUnlocated(input, mounted, hostFiles) });
      continue;
    }
    const onNode = { ...input, deps: { ...input.deps, hostFiles } };
    const [outerPath, outer] = [...locations].find(([path, { capture }]) => capture && isWithin(hostPath, path)) ?? [];
    if (outerPath === undefined || !outer?.capture) {
      locations.set(hostPath, await selectPath(onNode, mounted));
      continue;
    }
    const inside = relative(outerPath, hostPath);
    // A mount below an excluded mount counts as excluded too, because the outer folder's payload lacks that whole
    // subtree.
    const [, skipped] =
      [...locations].find(
        ([path, { verdict }]) =>
          verdict?.status === 'excluded' && isWithin(path, outerPath) && isWithin(hostPath, path),
      ) ?? [];
    const inner = skipped ? { verdict: skipped.verdict } : await classifyInner(onNode, mounted, outerPath);
    const prefix = escapeTarGlob(inside);
    const isExcluded = inner.verdict?.status === 'excluded';
    const exclude = isExcluded
      ? [prefix]
      : listExcludedPaths(input.settings, mounted.location).map((glob) => `${prefix}/${glob}`);
    locations.set(outerPath, {
      ...outer,
      capture: { ...outer.capture, exclude: [...outer.capture.exclude, ...exclude] },
    });
    locations.set(hostPath, { ...pick(mounted), ...inner });
  }
  return hostPaths.flatMap((hostPath) => locations.get(hostPath) ?? []);
}

const pick = ({ type, location, hostPath, mounts }: MountedPath) => ({ type, location, source: hostPath, mounts });

function describePath({ deps, subject }: CaptureInput, hostPath: string, binds: readonly LiveMount[]): MountedPath {
  const { stack, resolved } = subject;
  const { stateDir } = deps.settings;
  const tree = getTreeDir(stateDir, stack.name);
  const mounts = binds.filter(({ source }) => source === hostPath);
  const inRepository = (type: MountedPath['type'], path: string): MountedPath => {
    const name = stripGenerationPrefix(path);
    const written = relative(getProjectDir(stateDir, stack), join(tree, name));
    return { type, hostPath, path, location: { kind: 'bind', name, written }, mounts };
  };
  const { overlay } = deps.hostFiles;
  // A deploy records ("pins") the overlay paths that it uses before it starts containers, so these records also cover a
  // deploy that failed.
  const pinned = [...(resolved.desired.overlay?.paths ?? []), ...readPins(deps.state, stack.name).keys()];
  const inOverlay = pinned.find((path) => overlay !== null && cleanPath(join(overlay, path)) === hostPath);
  if (inOverlay !== undefined) return inRepository('overlay-path', inOverlay);
  const borrowed = listBorrowedFolders(deps, stack.name, resolved.desired).find(
    ({ root, path }) => join(root, path) === hostPath,
  );
  if (borrowed) return { ...inRepository('project-path', borrowed.path), root: borrowed.root };
  const copies = join(tree, archivedHostPath('/'));
  // A stack made from another stack's archive keeps that stack's host paths inside its own project files. Its backup
  // settings still name the original host path, so that is the name to match.
  if (hostPath.startsWith(copies)) {
    const location = { kind: 'host', name: `/${relative(copies, hostPath)}` } as const;
    return { type: 'project-path', hostPath, path: relative(tree, hostPath), location, mounts };
  }
  if (isWithin(hostPath, tree)) return inRepository('project-path', relative(tree, hostPath));
  return { type: 'host-path', hostPath, path: hostPath, location: { kind: 'host', name: hostPath }, mounts };
}

const isListedPath = ({ settings }: CaptureInput, path: string): boolean =>
  (settings.hostPaths ?? []).some((listed) => isWithin(path, cleanPath(listed)));

/** Decides about a path of a Swarm stack that is not on exactly one configured node. */
function classifyUnlocated(input: CaptureInput, { hostPath, location }: MountedPath, fault: Fault): Decision {
  if (SYSTEM_PATHS.test(hostPath) && !isListedPath(input, location.name)) return { verdict: null };
  if (matchesAnyGlob(input.optOuts, location))
    return { verdict: excluded('excluded', `${location.kind} ${location.name} is excluded`) };
  // An outage must fail the backup, or partial archives would displace the complete ones.
  const isOutage = fault.code === 'ENGINE_UNREACHABLE' || fault.data['cause'] === 'not-running';
  if (isOutage && isListedPath(input, location.name)) throw fault;
  const inclusion = `keep its services on one of the \`nodes\` in windlass.yaml and list it in \`backup.hostPaths\``;
  return leaveUncovered(location, 'node-unknown', fault.message, inclusion);
}

/**
 * Decides about a mount inside the backed-up folder `outerPath`. If the mount leads out of that folder through a
 * symlink, it is not covered, because the folder's payload holds only the link.
 */
async function classifyInner(input: CaptureInput, mounted: MountedPath, outerPath: string): Promise<Decision> {
  const { deps } = input;
  const { hostPath, location } = mounted;
  if ((await (await getNodePaths(deps)).stat(hostPath).catch(() => null))?.kind === 'other') return { verdict: null };
  if (!input.isChosen(hostPath)) return { verdict: unchosen(location) };
  // A cold backup, which uses no dumps, ignores `volumes.exclude` for the stack's own data, but not for host paths.
  const optOuts = location.kind === 'host' ? input.optOuts : (input.settings.volumes?.exclude ?? []);
  if (matchesAnyGlob(optOuts, location))
    return { verdict: excluded('excluded', `${location.kind} ${location.name} is excluded`) };
  const real = await resolveRealPath(deps, hostPath).catch(() => hostPath);
  if (real === hostPath || isWithin(real, await resolveRealPath(deps, outerPath)))
    return { verdict: { status: 'captured', reason: 'in-folder', detail: `in the archive as a part of ${outerPath}` } };
  return describeLink(mounted, real);
}

const describeLink = ({ hostPath, location }: MountedPath, real: string): Decision =>
  leaveUncovered(
    location,
    'behind-link',
    `${hostPath} is mounted through a symlink to ${real}`,
    `mount ${real} itself`,
  );

async function selectPath(input: CaptureInput, mounted: MountedPath): Promise<DataLocation> {
  const found = await inspectPath(input, mounted);
  if (found === null) return { ...pick(mounted), verdict: null };
  const omission = findOmission(input, mounted, found);
  if (omission) return { ...pick(mounted), ...omission };
  const { hostPath, location } = mounted;
  const real = await resolveRealPath(input.deps, hostPath);
  const obstacle = found.isOnHost ? await findHostPathObstacle(input.deps, real) : null;
  if (obstacle)
    return {
      ...pick(mounted),
      ...leaveUncovered(location, obstacle.reason, `${hostPath} ${obstacle.detail}`, obstacle.help),
    };
  const name = await findPayloadName(input, mounted, real);
  if (name === null) return { ...pick(mounted), ...describeLink(mounted, real) };
  return { ...pick(mounted), verdict: CAPTURED, capture: await describeCapture(input, mounted, found, real, name) };
}

interface PathFacts {
  readonly exists: boolean;
  readonly isFile: boolean;
  readonly isOnHost: boolean;
  /** Whether `backup.hostPaths` names the path. */
  readonly isListed: boolean;
  /** Set for a file from git. */
  readonly tracked: CaptureInput['subject']['stack']['files'][number] | undefined;
}

/** Returns null for a path that holds no data, such as a socket or a folder of the operating system. */
async function inspectPath(input: CaptureInput, mounted: MountedPath): Promise<PathFacts | null> {
  const { type, hostPath, path, location } = mounted;
  const isOnHost = type === 'host-path' || leavesRepository(path);
  const isListed = isListedPath(input, hostPath);
  if (isOnHost && !isListed && SYSTEM_PATHS.test(hostPath)) return null;
  const isRead = !isOnHost || (isListed && !matchesAnyGlob(input.optOuts, location));
  const stat = isRead ? await (await getNodePaths(input.deps)).stat(hostPath) : await tryStat(input, hostPath);
  if (stat?.kind === 'other') return null;
  const tracked = input.subject.stack.files.find((file) => file.path === path && file.mode !== '120000');
  const isFile = stat ? stat.kind === 'file' : tracked !== undefined;
  return { exists: Boolean(stat), isFile, isOnHost, isListed, tracked };
}

/** Returns why the backup does not read the path, or null if it does. */
function findOmission(
  { deps, subject, settings, optOuts, skipsMissing, isChosen }: CaptureInput,
  { hostPath, path, root, location, mounts }: MountedPath,
  { exists, isFile, isOnHost, isListed, tracked }: PathFacts,
): Decision | null {
  const isOnlyRead = !mounts.some((mount) => mount.isWritable);
  if (root !== undefined && isOnlyRead && hasOtherOwner(deps, subject.stack, hostPath)) return { verdict: null };
  const isSealed =
    tracked?.isSealed === true || (!isOnHost && subject.resolved.hostFiles.some((file) => file.path === hostPath));
  if (isSealed) return { verdict: { status: 'captured', reason: 'encrypted', detail: 'in the archive, encrypted' } };
  // A secret or config with an absolute path is encrypted, or else reported with its own reason.
  const isAbsoluteFile = isFile && !isListed && subject.resolved.absoluteFiles?.some((file) => file.path === hostPath);
  if ((tracked || isAbsoluteFile) && isOnlyRead) return { verdict: null };
  if (!isChosen(hostPath)) return { verdict: unchosen(location) };
  const isExcluded =
    isOnHost || location.kind === 'host' ? matchesAnyGlob(optOuts, location) : !isIncludedInBackup(settings, location);
  if (isExcluded) return { verdict: excluded('excluded', `${location.kind} ${location.name} is excluded`) };
  if (isOnHost && !isListed) {
    const detail = `${hostPath}, mounted by ${listServices(mounts).join(', ')}, is outside the project`;
    const inclusion = `add ${hostPath} to \`backup.hostPaths\` and allow it in \`archives.hostRoots\` of windlass.yaml`;
    return leaveUncovered(location, 'not-included', detail, inclusion);
  }
  if (path === '') {
    const inclusion = 'mount the data from a folder of its own';
    return leaveUncovered(location, 'whole-repository', `${hostPath} is the whole repository`, inclusion);
  }
  if (!exists && (skipsMissing || (isFile && !isOnHost)))
    return { verdict: excluded('missing', `${isFile ? 'file' : 'folder'} ${location.name} does not exist`) };
  return null;
}

/** `real` is the path without links, and `name` is the name under which it is archived. */
async function describeCapture(
  input: CaptureInput,
  mounted: MountedPath,
  { isFile, tracked }: PathFacts,
  real: string,
  name: string,
): Promise<BackupSource> {
  const { deps, subject, settings } = input;
  const { type, hostPath, path, location } = mounted;
  const overlapping = input.mounts.filter(
    ({ kind, source }) => kind === 'bind' && (isWithin(source, hostPath) || isWithin(hostPath, source)),
  );
  // Most files from git lack `:ro` by oversight, and that is no reason to stop their services.
  const isUnchanged =
    tracked !== undefined &&
    (await listAllServiceFiles(deps, subject.stack.name)).every((file) => file.hostPath !== hostPath);
  return {
    location,
    identity: {
      kind: type === 'host-path' ? 'host' : isFile ? 'file' : 'bind',
      name,
      ...(isFile ? { file: basename(real) } : {}),
      ...((await isDeclared(input, mounted)) && name === path ? {} : { undeclared: true }),
    },
    source: {
      kind: isFile ? 'file' : 'folder',
      ...locateSource(input, mounted, real, name),
      ...(subject.resolved.desired.swarm && { mount: hostPath }),
    },
    exclude: isFile ? [] : listExcludedPaths(settings, location),
    services: isUnchanged ? [] : listWriters(overlapping),
  };
}

/** A path that the backup does not read must not fail or block it, even if it is on a share that hangs. */
const tryStat = ({ deps }: CaptureInput, path: string) =>
  Promise.race([
    getNodePaths(deps)
      .then((paths) => paths.stat(path))
      .catch(() => null),
    once(AbortSignal.timeout(STAT_TIMEOUT_MS), 'abort').then(() => null),
  ]);

/**
 * Returns the name under which a mounted path is archived. The operator may link a host or overlay path to another
 * disk, and git may link a project path to another project path. Returns null for a path behind any other symlink,
 * because a container could have made that link.
 */
async function findPayloadName(input: CaptureInput, mounted: MountedPath, real: string): Promise<string | null> {
  const { deps, subject } = input;
  const { type, hostPath, path, root = getTreeDir(deps.settings.stateDir, subject.stack.name) } = mounted;
  for (const { kind, source, isWritable } of input.mounts)
    if (kind === 'bind' && isWritable && source !== hostPath && isWithin(hostPath, source))
      if (real !== join(await resolveRealPath(deps, source), relative(source, hostPath))) return null;
  if (type !== 'project-path') return toTreeName(path);
  const inTree = relative(await resolveRealPath(deps, root), real);
  if (inTree === path) return path;
  const isCommitted = subject.stack.files.some((file) => file.mode === '120000' && isWithin(path, file.path));
  return isCommitted && inTree !== '' && !leavesRepository(inTree) ? inTree : null;
}

function locateSource({ deps, subject }: CaptureInput, { type, root }: MountedPath, real: string, name: string) {
  const tree = root ?? getTreeDir(deps.settings.stateDir, subject.stack.name);
  return type === 'project-path' ? { path: join(tree, name), within: tree } : { path: real, within: dirname(real) };
}

async function isDeclared({ subject, signal }: CaptureInput, { type, hostPath, path }: MountedPath): Promise<boolean> {
  const { resolved } = subject;
  if (type === 'overlay-path') return resolved.desired.placement?.sources.some((mount) => mount.path === path) === true;
  return listLiveMounts(await resolved.project(signal), []).some(({ source }) => source === hostPath);
}
