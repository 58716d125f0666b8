// Archives the folders that a restore fills from a database dump as empty folders. The restore then prepares and
// replaces them like any other data.
import { join, relative } from 'node:path';
import { withoutRebuiltPaths } from '../../../core/databases/data-directory.ts';
import { isWithin } from '../../../core/paths.ts';
import { type BackupSource, type DataLocation, escapeTarGlob } from './data-location.ts';

export interface RebuiltFolder {
  /** The `source` of a captured location. */
  readonly source: string;
  /** The folder's path below `source`, or '' for `source` itself. */
  readonly inside: string;
  /** The services that keep writing to it. */
  readonly servers: readonly string[];
  /** What the replay is expected to write, or 0 if that is unknown. */
  readonly sizeBytes: number;
}

/**
 * Whether the backup of `data` includes `source`. A mount inside another mount is archived as a part of the outer one.
 */
const holdsSource = (data: DataLocation, source: string): boolean =>
  data.capture !== undefined && isWithin(source, data.source);

export const withRebuiltFolders = (
  locations: readonly DataLocation[],
  folders: readonly RebuiltFolder[],
): readonly DataLocation[] =>
  locations.map((data) => {
    const held = folders.filter(({ source }) => holdsSource(data, source));
    if (!data.capture || held.length === 0) return data;
    const { identity, exclude, services } = data.capture;
    const paths = [
      ...(identity.rebuilt?.paths ?? []),
      ...held.map(({ source, inside }) => relative(join('/', data.source), join('/', source, inside))),
    ];
    const sizeBytes = held.reduce((sum, folder) => sum + folder.sizeBytes, identity.rebuilt?.sizeBytes ?? 0);
    return {
      ...data,
      verdict: { status: 'captured', reason: 'dumped', detail: "in the archive, with a dump for the server's files" },
      capture: {
        ...data.capture,
        identity: { ...identity, rebuilt: { paths, sizeBytes } },
        exclude: withoutRebuiltPaths(exclude, paths),
        services: paths.includes('')
          ? []
          : services.filter((name) => !held.some(({ servers }) => servers.includes(name))),
      },
    };
  });

/**
 * Lists the paths that the backup does not read: the excluded ones, and the contents of the rebuilt folders. The
 * archive does not record those contents as excluded, because a restore would then keep the live files there.
 */
export const listUnreadPaths = ({ exclude, identity }: BackupSource): readonly string[] => [
  ...exclude,
  ...(identity.rebuilt?.paths ?? []).map((path) => join(escapeTarGlob(path), '*')),
];
