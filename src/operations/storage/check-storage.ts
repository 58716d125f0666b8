// Compares a stack's mounts before and after a change. Each finding, such as a volume that is no longer mounted, is
// then checked for data. Without a finding, nothing is read from a node.

import { join } from 'node:path';
import { type Carried, compareStorage, type Finding } from '../../core/storage/compare-storage.ts';
import { getHostPath, type Location } from '../../core/storage/location.ts';
import type { Contents, DataFinding } from '../../core/storage/review.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';
import { pathWithin } from '../stack-paths.ts';
import { holdsData, type InspectOptions, inspectLocation } from './inspect-location.ts';

export interface StorageCheck extends Pick<InspectOptions, 'guessesInPreview'> {
  /** The stack that has the data now. */
  readonly stack: string;
  readonly before: readonly Use[];
  readonly after: readonly Use[];
  readonly carried?: readonly Carried[];
  readonly others?: readonly Use[];
  /** Returns the dependencies of the node that has the location, or null if it cannot be reached. */
  readonly locate: (location: Location) => Dependencies | null | Promise<Dependencies | null>;
  /** Selects the findings to look into. By default, those about storage that a service can write to. */
  readonly isRelevant?: (finding: Finding) => boolean;
  readonly findTracked?: (finding: Finding) => InspectOptions['tracked'];
}

/**
 * Returns the findings whose locations hold data, and those about storage that would get a second writer. Throws only
 * NOT_PREVIEWED.
 */
export async function checkStorage(check: StorageCheck): Promise<readonly DataFinding[]> {
  return (await inspectFindings(check)).filter(({ kind, contents }) => kind === 'second-writer' || holdsData(contents));
}

/** Like `checkStorage`, but also returns the findings whose locations are empty or missing. */
export async function inspectFindings(check: StorageCheck): Promise<readonly DataFinding[]> {
  const { stack, before, after, carried, others, locate, isRelevant = ({ use }) => use.isWritable } = check;
  const { guessesInPreview } = check;
  const found: DataFinding[] = [];
  for (const finding of compareStorage(before, after, carried, others).filter(isRelevant)) {
    const { use, except } = finding;
    const deps = await locate(use.location);
    if (deps && (await leadsToSameData(deps, finding))) continue;
    const mounts = before.filter(({ service }) => service === use.service);
    const mountPoints = mounts.flatMap(({ target }) => pathWithin(use.target, target) || []);
    const options = { stack, except, mountPoints, isWritable: use.isWritable, tracked: check.findTracked?.(finding) };
    const contents = await inspectLocation(deps, use.location, { ...options, guessesInPreview });
    if (!deps || !(await isOnSharedDisk(deps, locate, finding, contents))) found.push({ ...finding, contents });
  }
  return found;
}

/** Whether a mount's old and new host path lead to the same data, because one is a link to the other. */
async function leadsToSameData({ hostFiles }: Dependencies, { use, replacement }: Finding): Promise<boolean> {
  const [from, to] = [use.location, replacement?.location];
  if (!to || from.node !== to.node || from.swarmNode !== to.swarmNode) return false;
  const [oldPath, newPath] = [getHostPath(from), getHostPath(to)];
  if (oldPath === null || newPath === null) return false;
  try {
    const host = (await hostFiles.getSides())?.node ?? hostFiles;
    const [old, next] = await Promise.all([host.inspect(oldPath), host.inspect(newPath)]);
    return old !== null && old.realPath === next?.realPath;
  } catch {
    // `inspectLocation` runs next, and reports the failure.
    return false;
  }
}

/**
 * Whether a mount's old and new Swarm node show the very same file at its path. Nodes often mount one network file
 * system at the same path.
 */
async function isOnSharedDisk(
  deps: Dependencies,
  locate: StorageCheck['locate'],
  { use, replacement }: Finding,
  { files: [file] }: Contents,
): Promise<boolean> {
  const [from, to] = [use.location, replacement?.location];
  const path = getHostPath(from);
  if (!to?.swarmNode || !from.swarmNode || file === undefined || path === null || path !== getHostPath(to))
    return false;
  const identify = async (node: Dependencies | null): Promise<string | undefined> => {
    const stat = await ((await node?.hostFiles.getSides())?.node ?? node?.hostFiles)?.stat(join(path, file));
    return stat?.kind === 'file' ? stat.fingerprint : undefined;
  };
  const [old, next] = await Promise.all([identify(deps), identify(await locate(to))]).catch(() => []);
  return old !== undefined && old === next;
}
