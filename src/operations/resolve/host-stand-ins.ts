// Plans the stand-ins that the sandboxed copy of a stack gets for mounted host paths that are not in its archive: an
// empty folder for a folder, and a copy for a permitted file. It also copies those files.
import { once } from 'node:events';
import { dirname, extname, isAbsolute, join, resolve } from 'node:path';
import { SYSTEM_PATHS } from '../../core/archive/coverage.ts';
import type { ComposeProject } from '../../core/compose/project.ts';
import { ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import { isGranted } from '../../core/host-access/grants.ts';
import { listGrants } from '../../core/host-access/policy.ts';
import { isWithin } from '../../core/paths.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import { type StandIns, toEmptyVolumeKey } from '../../core/render/sandbox.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { HostPaths } from '../../ports/host-files.ts';
import type { Dependencies } from '../dependencies.ts';
import { listContainerJobs } from '../mounted-files/stack-mounts.ts';
import { getStacksDir } from '../stack-paths.ts';
import type { Resolution } from './resolution.ts';

const TIME_ZONE_FILES = ['/etc/localtime', '/etc/timezone'];
/** A network share that hangs must not hold up the sandboxed stack, which does not use the share. */
const INSPECT_TIMEOUT_MS = 5_000;

export const getStandInDir = (stateDir: string, copy: string): string =>
  join(getStacksDir(stateDir), copy, 'host-files');

/** Paths below `ownFolder` belong to the sandboxed stack itself, and need no stand-in. */
export async function planStandIns(
  resolution: Resolution,
  project: ComposeProject,
  ownFolder: string,
): Promise<StandIns & { readonly copiedFiles: Readonly<Record<string, string>> }> {
  const { deps, stack } = resolution;
  const folders: string[] = [];
  const files: Record<string, string> = {};
  const copiedFiles: Record<string, string> = {};
  const sources = listMountSources(project).filter(({ kind, path }) => kind !== 'device' && !isWithin(path, ownFolder));
  for (const [path, uses] of Map.groupBy(sources, ({ path }) => path)) {
    const isTimeZone = TIME_ZONE_FILES.includes(path);
    if (SYSTEM_PATHS.test(path) && !isTimeZone) continue;
    const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
    const { info, isFolder } = await inspectPath(host, path);
    if (isFolder && !isTimeZone) folders.push(path);
    // Swarm gets no copied files, because a task may run on another host than the one that has them.
    if (info?.kind !== 'file' || stack.runtime === 'swarm') continue;
    const isReadOnly = uses.every(({ isWritable }) => !isWritable);
    if (!isTimeZone && !(isReadOnly && (await isPermitted(resolution, host, path, info.realPath)))) continue;
    if (!(await isReadable(host, info.realPath).catch(ignoreFault))) continue;
    const copy = join(getStandInDir(deps.settings.stateDir, stack.name), digestParts(path).slice(-16));
    files[path] = copy;
    copiedFiles[copy] = info.realPath;
  }
  return { folders, files, copiedFiles };
}

/** Plans the empty volumes for the host folders that the stack's jobs mount, apart from those of the system. */
export async function planJobFolders({ deps, stack, snapshot }: Resolution): Promise<Readonly<Record<string, string>>> {
  const volumes = listContainerJobs({ stack, snapshot }).flatMap((job) => job.volumes ?? []);
  const folders: Record<string, string> = {};
  for (const path of new Set(volumes.flatMap((volume) => parseJobMount(volume)?.source ?? []))) {
    if (!isAbsolute(path) || SYSTEM_PATHS.test(path)) continue;
    const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
    if (!(await inspectPath(host, path)).isFolder) continue;
    // A named volume that only a Swarm job has used would stay behind on the job's node.
    folders[path] = stack.runtime === 'swarm' ? '' : toEmptyVolumeKey(resolve(path));
  }
  return folders;
}

async function inspectPath(host: HostPaths, path: string) {
  const info = await Promise.race([
    host.inspect(path).catch(ignoreFault),
    once(AbortSignal.timeout(INSPECT_TIMEOUT_MS), 'abort').then(() => null),
  ]);
  // The engine may see a path that this process does not. Its name must then tell whether it is a folder.
  return { info, isFolder: info ? info.kind === 'directory' : extname(path) === '' && !isWithin(path, '/etc') };
}

/**
 * Whether the host file may be copied, which only windlass.yaml can permit. Links are resolved first, because a
 * container may have made one.
 */
async function isPermitted(
  { deps, variant }: Resolution,
  host: HostPaths,
  path: string,
  real: string,
): Promise<boolean> {
  const { stateDir, hostRoots = [], hostAccess } = deps.settings;
  const isBelow = async (folders: readonly string[]): Promise<boolean> => {
    const found = await Promise.all(folders.map((folder) => host.inspect(folder).catch(ignoreFault)));
    return folders.some((folder, index) => isWithin(real, found[index]?.realPath ?? folder));
  };
  if (await isBelow([stateDir, deps.archives?.directory ?? stateDir])) return false;
  const grants = hostAccess && variant.imitation ? listGrants(hostAccess, variant.imitation.original) : [];
  if (isGranted(grants, { kind: 'paths', name: resolve(path), mode: 'r' })) return true;
  return isBelow([...hostRoots, ...deps.hostFiles.allowedDirectories]);
}

/** A file that is too large for a project folder does not count as readable. */
async function isReadable(host: HostPaths, path: string): Promise<boolean> {
  for await (const entry of host.walk(path)) return (await entry.blobId()) !== null;
  return false;
}

/**
 * Lists the copies of host files that the sandboxed stack still lacks, each as a pair of its path and the original's.
 */
export async function listMissingStandIns({ files }: Dependencies, { sandbox }: Desired) {
  const all = Object.entries(sandbox?.copiedFiles ?? {});
  const existing = await Promise.all(all.map(([copy]) => files.exists(copy)));
  return all.filter((_entry, index) => !existing[index]);
}

export async function writeStandIns(deps: Dependencies, desired: Desired, signal: AbortSignal): Promise<void> {
  const locate = (path: string) => ({ kind: 'file', path, within: dirname(path) }) as const;
  for (const [copy, source] of await listMissingStandIns(deps, desired)) {
    // Close the stack's folder to other users, because the original file may have been protected by the folders above
    // it.
    await deps.plaintextFiles.protect(join(getStacksDir(deps.settings.stateDir), desired.stack));
    await deps.files.ensureFolder(dirname(copy));
    // Without root, the copied file gets another owner and fails verification, which does no harm here.
    await deps.payloads?.copyData(locate(source), locate(copy), signal).catch(ignoreCodes('PAYLOAD_UNVERIFIED'));
  }
}
