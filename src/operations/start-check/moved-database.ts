// Finds a database server whose files stay mounted, although its next container would look for them in another place.

import { join, relative } from 'node:path';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { findDeclaredServer, getCommandLine, listDataFolders } from '../../core/databases/data-folders.ts';
import { POSTGRES } from '../../core/databases/postgres.ts';
import { parseMajor, readTagMajor } from '../../core/databases/upgrade.ts';
import { ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import {
  cleanPath,
  descend,
  findPathWithin,
  getHostPath,
  isAnonymous,
  isSameLocation,
  type Location,
} from '../../core/storage/location.ts';
import type { Use } from '../../core/storage/uses.ts';
import { readServiceSettings } from '../../core/takeover/settings.ts';
import { findNextServer, readDataDirectory } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { createLocator } from '../storage/swarm-nodes.ts';

const READ_TIMEOUT_MS = 60_000;
const MAX_VERSION_BYTES = 100;
const DIRECTORY_OPTION = /(?:^|\s)(?:-D\s*|(?:-c\s*|--)data[-_]directory=)["']?(\/[^\s"';]*)/;
const CONFIGURATION_FILE = /\.(?:conf|cnf|ini|toml|xml|ya?ml)\b/;

export interface ServiceChange {
  /** The mounts of the deployed service. */
  readonly before: readonly Use[];
  /** The mounts that it will keep beyond its next container. */
  readonly after: readonly Use[];
  /** The mounts that the other services will have. */
  readonly others: readonly Use[];
  readonly hasSameImage: boolean;
  /** The `PGDATA` in the deployed Compose file, which is masked if it contains a secret value. */
  readonly ownDirectory: string | undefined;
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

/** Returns null if the place has no files of a PostgreSQL, and undefined if Windlass cannot look there. */
async function readMajorOnHost(
  deps: Dependencies,
  place: Location,
  signal: AbortSignal,
): Promise<number | null | undefined> {
  const { hostFiles, payloads } = deps;
  const host = (await hostFiles.getSides())?.node ?? hostFiles;
  let folder = getHostPath(place);
  if (folder === null) {
    if (place.kind !== 'volume' || !payloads || place.share !== undefined) return undefined;
    const volume = await payloads.inspectVolume(place.name, signal);
    if (!volume) return null;
    if (!(await host.inspect(volume.mountpoint))) return undefined;
    folder = join(volume.mountpoint, place.subpath ?? '');
  }
  const file = join(folder, 'PG_VERSION');
  if (!(await host.inspect(file))) return null;
  return parseMajor(new TextDecoder().decode(await hostFiles.readOnNode(folder, file, MAX_VERSION_BYTES)));
}

/** Returns null unless `use` has the files of a PostgreSQL that would start without them. */
export async function findMissedFiles(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  use: Use,
  { before, after, others, hasSameImage, ownDirectory, isMoved }: ServiceChange,
): Promise<MissedData | null> {
  const server = await findNextServer(deps, evaluated, use.service);
  if (!server) return null;
  const signal = AbortSignal.timeout(READ_TIMEOUT_MS);
  const container = evaluated.index.observed.containers.find(({ id }) => id === use.container);
  const own = before.filter((other) => other.container === use.container);
  const running =
    container && (await readDataDirectory(deps, container.id, signal).catch(ignoreCodes('NOT_PREVIEWED')));
  const isUnknown = !running && ownDirectory?.startsWith('~') === true;
  const known = running || (isUnknown ? use.target : ownDirectory);
  const directory = (known ? [known] : [server.imageDirectory, POSTGRES.findDataDirectory({})]).find(
    (path) => findHoldingMount(own, path) === use,
  );
  const place = directory && locate(use, directory);
  const nextPath = place && findPath(after, place);
  // The comparison of mounts finds the files that are no longer mounted.
  if (!place || !nextPath) return null;
  // Without a mount in git, only an anonymous volume can have the directory.
  const holders = server.mount ? after : after.filter(({ location }) => isAnonymous(location));
  const mount = findHoldingMount(holders, server.dataDirectory);
  const next = mount && locate(mount, server.dataDirectory);
  const project = await evaluated.resolved.project(signal);
  const settings = readServiceSettings(project, use.service);
  const option = DIRECTORY_OPTION.exec(getCommandLine(settings))?.[1];
  if ((!isUnknown && next && isSameLocation(next, place)) || (option && cleanPath(option) === nextPath)) return null;
  // A tool may have the server's image, and share its files or only its settings.
  const isServer = ({ service }: Use): boolean =>
    findDeclaredServer(readServiceSettings(project, service))?.product === 'PostgreSQL';
  const isShared = others.some((other) => findPath([other], place) && isServer(other));
  if (!isServer(use) && (isShared || (isUnknown && !server.mount))) return null;

  const readMajor = async (location: Location): Promise<number | null | undefined> => {
    const path = findPath(own, location);
    if (container && running && path !== undefined)
      return parseMajor(await deps.engine.readFile(container.id, `${path}/PG_VERSION`, signal));
    const node = await createLocator(deps, evaluated.index)(location);
    if (!node) return undefined;
    return readMajorOnHost(node, location, signal).catch((error: unknown) => ignoreFault(error) ?? undefined);
  };
  const cause = `PostgreSQL would find no files in ${server.dataDirectory}`;
  // Wherever the files were, the same server must find them in its next directory.
  if (isUnknown)
    return hasSameImage && (!next || (await readMajor(next)) === null)
      ? { cause, cure: 'revert the change, or set PGDATA to the folder that has the files' }
      : null;
  const cure = `revert the change, or set PGDATA to ${nextPath}, where the files will be`;
  const unmounted = { cause: `PostgreSQL looks in ${server.dataDirectory}, which no mount in git would hold`, cure };
  const major = await readMajor(place);
  if (major === undefined) return isMoved && !server.mount ? unmounted : null;
  // An upgrade, by a request or by the new image, puts the files of another version into their new place. An image of an
  // unknown version may be one, if that place is its own choice.
  const nextMajor = server.major ?? readTagMajor(settings.image ?? '');
  const isOtherVersion = nextMajor === null ? server.dataDirectory === server.imageDirectory : nextMajor !== major;
  const mayUpgrade = server.mount && !hasSameImage && isOtherVersion;
  if (major === null || mayUpgrade || (next && (await readMajor(next)) !== null)) return null;
  return server.mount ? { cause, cure } : unmounted;
}

/** Whether a mount may bring the configuration that tells a server its new path. */
export const mayConfigure = ({ target, isWritable }: Use): boolean =>
  !isWritable || /\/etc(?:\/|$)|conf/.test(target) || CONFIGURATION_FILE.test(target);

/**
 * Judges a moved mount of a known server whose image and configuration files can explain no new path. PostgreSQL is left
 * to `findMissedFiles`, because the folder of its images changes with their version.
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
