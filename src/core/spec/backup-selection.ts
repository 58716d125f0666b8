// Matches the globs of the backup settings against volumes and mounted folders.

import { isWithin } from '../paths.ts';
import { trimSlashes } from '../state/service-mounts.ts';
import { matchGlob } from './glob.ts';
import type { Backup, BackupConfig } from './kinds/backup.ts';

/** A volume or mounted folder that a backup glob can match. */
export type BackupDataSource =
  /** `name` is the volume's key in the Compose file. */
  | { readonly kind: 'volume'; readonly name: string }
  /** `name` is `SERVICE:TARGET`. */
  | { readonly kind: 'anonymous'; readonly name: string }
  /** `name` is an absolute path, which only an absolute glob matches. */
  | { readonly kind: 'host'; readonly name: string }
  /**
   * `name` is the declared path relative to the stack's tree, even if a restore has relocated the folder. `written` is
   * relative to the Compose file's folder, without the leading `./`.
   */
  | { readonly kind: 'bind'; readonly name: string; readonly written: string };

/** A glob that starts with `./` or `../` is relative to the Compose file, like a bind mount source. */
const isRelativeToCompose = (glob: string): boolean => /^\.\.?(?:\/|$)/.test(glob);

function matchesSource(glob: string, source: BackupDataSource): boolean {
  if (source.kind === 'host') return (glob === '**' || glob.startsWith('/')) && matchGlob(glob, source.name);
  if (source.kind !== 'bind') return !isRelativeToCompose(glob) && matchGlob(glob, source.name);
  return matchGlob(glob, source.name) || (isRelativeToCompose(glob) && matchGlob(glob, source.written));
}

export const matchesAnyGlob = (globs: readonly string[], source: BackupDataSource): boolean =>
  globs.some((glob) => matchesSource(glob, source));

/** Everything is backed up unless `volumes.include` or `volumes.exclude` restricts it. */
export function isIncludedInBackup(backup: BackupConfig | null, source: BackupDataSource): boolean {
  const { include, exclude } = backup?.volumes ?? {};
  return (include === undefined || matchesAnyGlob(include, source)) && !matchesAnyGlob(exclude ?? [], source);
}

/** Lists the globs that are excluded inside a volume or folder, relative to its root. */
export const listExcludedPaths = (backup: BackupConfig | null, source: BackupDataSource): readonly string[] =>
  Object.entries(backup?.exclude ?? {}).flatMap(([glob, paths]) => (matchesSource(glob, source) ? paths : []));

/** Whether the data is stored in the restic repository. A bare `**` also covers paths with a leading dot. */
export const isForRestic = (settings: Pick<BackupConfig, 'restic'>, source: BackupDataSource): boolean =>
  (settings.restic ?? []).some((glob) => glob === '**' || matchesSource(glob, source));

/**
 * Lists the folders of a volume or mounted folder that `backup.bulk` names, where '' is its root. An entry is a glob,
 * which a plain path may follow.
 */
export function listBulkFolders(
  { bulk = [] }: Pick<BackupConfig, 'bulk'>,
  source: BackupDataSource,
): readonly string[] {
  return bulk.flatMap((entry) => {
    const parts = entry.split('/');
    for (let length = parts.length; length > 0; length--) {
      const [glob, inside] = [parts.slice(0, length).join('/'), parts.slice(length)];
      if (glob === '' || inside.some((part) => part === '..' || /[*?]/.test(part))) break;
      if (matchesSource(glob, source)) return inside.filter((part) => part !== '' && part !== '.').join('/');
    }
    return [];
  });
}

export interface UnmatchedGlob {
  readonly glob: string;
  readonly path: readonly (string | number)[];
}

/** Finds mistyped or outdated globs, which match no volume or folder. Catch-all globs such as `**` are not reported. */
export function findUnmatchedGlobs(
  backup: Pick<Backup, 'volumes' | 'exclude' | 'restic' | 'bulk'>,
  sources: readonly BackupDataSource[],
): readonly UnmatchedGlob[] {
  const withPaths = (globs: readonly string[] = [], path: readonly string[]): readonly UnmatchedGlob[] =>
    globs.map((glob, index) => ({ glob, path: [...path, index] }));
  return [
    ...withPaths(backup.volumes?.include, ['volumes', 'include']),
    ...withPaths(backup.volumes?.exclude, ['volumes', 'exclude']),
    ...Object.keys(backup.exclude ?? {}).map((glob) => ({ glob, path: ['exclude', glob] })),
    ...withPaths(backup.restic, ['restic']),
    ...withPaths(backup.bulk, ['bulk']).filter(
      ({ glob }) => !sources.some((source) => listBulkFolders({ bulk: [glob] }, source).length > 0),
    ),
  ].filter(({ glob }) => !/^(?:\.\/)?[*/]+$/.test(glob) && !sources.some((source) => matchesSource(glob, source)));
}

/** Finds the entries of `externalVolumes` and `hostPaths` that name none of the stack's external volumes or mounts. */
export function findUnmatchedInclusions(
  { externalVolumes = [], hostPaths = [] }: BackupConfig,
  externalKeys: readonly string[],
  mountSources: readonly string[],
): readonly UnmatchedGlob[] {
  const isMounted = (path: string): boolean => mountSources.some((source) => isWithin(source, trimSlashes(path)));
  return [
    ...externalVolumes.flatMap((glob, index) =>
      externalKeys.includes(glob) ? [] : { glob, path: ['externalVolumes', index] },
    ),
    ...hostPaths.flatMap((glob, index) => (isMounted(glob) ? [] : { glob, path: ['hostPaths', index] })),
  ];
}

/** Returns the glob that selects this volume or folder. */
export const formatSourceGlob = (source: BackupDataSource): string =>
  source.kind !== 'bind' ? source.name : isRelativeToCompose(source.written) ? source.written : `./${source.written}`;
