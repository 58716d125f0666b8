// Looks whether a location holds data. It only reads, and what it cannot read counts as data.

import { join } from 'node:path';
import { asFault, ignoreFault } from '../../core/fault.ts';
import { getHostPath, type Location } from '../../core/storage/location.ts';
import type { Contents } from '../../core/storage/review.ts';
import type { Dependencies } from '../dependencies.ts';
import { findLocalData, type LocalDataQuery, listWrittenFiles } from '../overlay/local-data.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

const LOOK_TIMEOUT_MS = 30_000;
const MAX_MOUNT_POINT_ENTRIES = 100;
export const MAX_FILES_SHOWN = 5;

export const holdsData = ({ state }: Contents): boolean => state === 'filled' || state === 'unreadable';

export const formatFiles = (files: readonly string[]): string =>
  `${files.join(', ')}${files.length < MAX_FILES_SHOWN ? '' : ' and more'}`;

export interface InspectOptions {
  /** The stack whose deployed files are no data, in its project folder and in the overlay. */
  readonly stack: string;
  /** Relative paths to ignore in a folder, as in `Finding.except`. */
  readonly except?: readonly string[];
  /** The relative paths in a volume at which its container has other mounts. */
  readonly mountPoints?: readonly string[];
  /** The files from git and the repository path of a folder that is somewhere else, such as in an old checkout. */
  readonly tracked?: Pick<LocalDataQuery, 'path' | 'files'> | undefined;
  /** In a read-only mount, an edited file from git is no data. Default: true. */
  readonly isWritable?: boolean;
  /** The preview of a pull request may not read the host. With this, it assumes data instead of throwing. */
  readonly guessesInPreview?: boolean | undefined;
}

/** `deps` are those of the node that has the location, or null if it is not configured. Throws only NOT_PREVIEWED. */
export async function inspectLocation(
  deps: Dependencies | null,
  location: Location,
  options: InspectOptions,
): Promise<Contents> {
  if (deps === null) return toUnreadable(`node ${location.swarmNode ?? location.node} cannot be reached`);
  try {
    const path = getHostPath(location);
    if (path !== null) return await inspectPath(deps, path, options);
    return await inspectVolume(deps, location.kind === 'volume' ? location.name : '', options);
  } catch (error) {
    const fault = asFault(error, 'FILES_FAILED');
    if (fault.code === 'NOT_PREVIEWED' && !options.guessesInPreview) throw fault;
    if (fault.code === 'NOT_PREVIEWED') return guessContents(deps, location, options.stack);
    return fault.code === 'PAYLOAD_MISSING' ? { state: 'missing', files: [] } : toUnreadable(fault.message);
  }
}

const toUnreadable = (problem: string): Contents => ({ state: 'unreadable', files: [], problem });

/** Guesses whether a location holds data, in a pull request's preview. That may only list names in a project folder. */
async function guessContents({ files, settings, store }: Dependencies, location: Location, stack: string) {
  const [directory, folder] = [getTreeDir(settings.stateDir, stack), getHostPath(location)];
  if (folder === null || pathWithin(directory, folder) === null)
    return toUnreadable('a preview does not read the host');
  const names = await files.listUntracked({
    directory,
    written: store.written(stack),
    folder,
    except: join(directory, '.git'),
    limit: 1,
  });
  return { state: names.length > 0 ? 'filled' : 'empty', files: [] } as const;
}

async function inspectVolume(deps: Dependencies, name: string, options: InspectOptions): Promise<Contents> {
  const { payloads } = deps;
  const contents =
    payloads && name !== ''
      ? await payloads.findContents({ kind: 'volume', name }, AbortSignal.timeout(LOOK_TIMEOUT_MS))
      : 'unknown';
  if (contents === 'unknown') return toUnreadable('Windlass cannot look into the volume');
  const isUnused = contents === 'filled' && (await holdsOnlyMountPoints(deps, name, options).catch(ignoreFault));
  return { state: isUnused ? 'empty' : contents, files: [] };
}

/** The engine creates an empty folder or file for each mount inside a volume. It stays when that mount is gone. */
async function holdsOnlyMountPoints(
  { payloads, hostFiles }: Dependencies,
  name: string,
  { mountPoints = [] }: InspectOptions,
): Promise<boolean> {
  const volume = await payloads?.inspectVolume(name, AbortSignal.timeout(LOOK_TIMEOUT_MS));
  if (!volume) return false;
  const host = (await hostFiles.getSides())?.node ?? hostFiles;
  let count = 0;
  for await (const { kind, path } of host.walk(volume.mountpoint)) {
    const absolute = join(volume.mountpoint, path);
    // The walk leaves out `.git`.
    const isData =
      kind === 'directory'
        ? (await host.stat(join(absolute, '.git'))) !== null
        : !(mountPoints.includes(path) && (await host.inspect(absolute))?.isEmpty);
    if (isData || ++count > MAX_MOUNT_POINT_ENTRIES) return false;
  }
  // The first entry is the volume's own folder.
  return count > 1;
}

async function inspectPath(deps: Dependencies, location: string, options: InspectOptions): Promise<Contents> {
  const { stack, except = [], isWritable = true } = options;
  const { hostFiles, settings, store } = deps;
  // A mount's source is on the node, even if the controller's overlay has the same path.
  const host = (await hostFiles.getSides())?.node ?? hostFiles;
  if ((await host.inspect(location)) === null) return { state: 'missing', files: [] };
  const path =
    pathWithin(getTreeDir(settings.stateDir, stack), location) ??
    (hostFiles.overlay === null ? null : pathWithin(hostFiles.overlay, location));
  const tracked = options.tracked ?? { path: path ?? '', files: path === null ? [] : listWrittenFiles(store, stack) };
  const files = await findLocalData(deps, { ...tracked, location, isWritable, host, except }, MAX_FILES_SHOWN);
  return { state: files.length > 0 ? 'filled' : 'empty', files };
}
