// Finds a database server whose files stay mounted, although its next container would look for them in another place.

import { join, relative } from 'node:path';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { findDeclaredServer, getCommandLine, listDataFolders } from '../../core/databases/data-folders.ts';
import { POSTGRES } from '../../core/databases/postgres.ts';
import { parseMajor } from '../../core/databases/upgrade.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { descend, findPathWithin, isAnonymous, isSameLocation, type Location } from '../../core/storage/location.ts';
import type { Use } from '../../core/storage/uses.ts';
import { readServiceSettings } from '../../core/takeover/settings.ts';
import { findNextServer, readDataDirectory } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { holdsData, inspectLocation } from '../storage/inspect-location.ts';
import { createLocator } from '../storage/swarm-nodes.ts';

const READ_TIMEOUT_MS = 60_000;
const CONFIGURATION_FILE = /\.(?:conf|cnf|ini|toml|xml|ya?ml)\b/;

export interface ServiceChange {
  /** The mounts of the deployed service. */
  readonly before: readonly Use[];
  /** The mounts that it will keep beyond its next container. */
  readonly after: readonly Use[];
  readonly hasSameImage: boolean;
  readonly hadOwnDirectory: boolean;
  /** Whether the mount in question gets another target. */
  readonly isMoved: boolean;
}

export interface MissedData {
  readonly cause: string;
  readonly cure?: string;
}

const locate = ({ location, target }: Use, path: string): Location => descend(location, relative(target, path));

/** Returns the path at which a container with these mounts sees the place. */
const findPath = (mounts: readonly Use[], place: Location): string | undefined =>
  mounts.flatMap(({ location, target }) => {
    const path = findPathWithin(location, place);
    return path === null ? [] : join(target, path);
  })[0];

/** Returns null unless `use` has the files of a PostgreSQL that would start without them. */
export async function findMissedFiles(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  use: Use,
  { before, after, hasSameImage, hadOwnDirectory, isMoved }: ServiceChange,
): Promise<MissedData | null> {
  const server = await findNextServer(deps, evaluated, use.service);
  if (!server) return null;
  const signal = AbortSignal.timeout(READ_TIMEOUT_MS);
  const unmounted = `PostgreSQL looks in ${server.dataDirectory}, which no mount in git would hold`;
  const container = evaluated.index.observed.containers.find(({ id }) => id === use.container);
  const directory =
    container && (await readDataDirectory(deps, container.id, signal).catch(ignoreCodes('NOT_PREVIEWED')));
  if (!container || !directory) {
    const usual = [server.dataDirectory, POSTGRES.findDataDirectory({})];
    const mayHaveFiles = hadOwnDirectory || usual.some((path) => isWithin(path, use.target));
    return isMoved && mayHaveFiles && !server.mount ? { cause: unmounted } : null;
  }

  const own = before.filter((other) => other.container === container.id);
  const place = locate(use, directory);
  // The comparison of mounts finds the files that are no longer mounted.
  const nextPath = findHoldingMount(own, directory) === use ? findPath(after, place) : undefined;
  // Without a mount in git, only an anonymous volume can have the directory.
  const holders = server.mount ? after : after.filter(({ location }) => isAnonymous(location));
  const mount = findHoldingMount(holders, server.dataDirectory);
  const next = mount && locate(mount, server.dataDirectory);
  if (nextPath === undefined || (next && isSameLocation(next, place))) return null;

  const readMajor = async (path: string): Promise<number | null> =>
    parseMajor(await deps.engine.readFile(container.id, `${path}/PG_VERSION`, signal));
  const major = await readMajor(directory);
  // An upgrade, by a request or by the new image, puts the files of another version into their new place.
  if (major === null || (server.mount && !hasSameImage && server.major !== major)) return null;
  if (next) {
    const path = findPath(own, next);
    const node = await createLocator(deps, evaluated.index)(next);
    const hasCopy =
      path === undefined
        ? holdsData(await inspectLocation(node, next, { stack: evaluated.name }))
        : (await readMajor(path)) !== null;
    if (hasCopy) return null;
  }
  return {
    cause: server.mount ? `PostgreSQL would find no files in ${server.dataDirectory}` : unmounted,
    cure: `revert the change, or set PGDATA to ${nextPath}, where the files will be`,
  };
}

/**
 * Judges a mount that moves from `from` to `to`, for a known server whose image and configuration files can explain no new
 * path. PostgreSQL is left to `findMissedFiles`, because the folder of its images changes with their version.
 */
export async function findMissedFolder(
  { resolved }: EvaluatedStack,
  { service, target: from }: Use,
  { target: to }: Use,
): Promise<MissedData | null> {
  const settings = readServiceSettings(await resolved.project(), service);
  const server = findDeclaredServer(settings);
  if (!server || server.product === 'PostgreSQL') return null;
  const line = getCommandLine(settings);
  const texts = [line, settings.working_dir, ...Object.values(settings.environment ?? {})];
  if (CONFIGURATION_FILE.test(line) || texts.some((text) => text?.includes(to))) return null;
  const moved = server.folders.flatMap((folder) => (isWithin(folder, from) ? join(to, relative(from, folder)) : []));
  const isFound = listDataFolders(server, [line], settings).some((folder) => moved.includes(folder));
  return moved.length === 0 || isFound ? null : { cause: `no setting tells ${server.product} to look there` };
}
