// Matches the globs of the backup settings against volumes and mounted folders.

import { matchGlob } from './glob.ts';
import type { Backup, BackupConfig } from './kinds/backup.ts';

/** A volume or mounted folder that a backup glob can match. */
export type BackupDataSource =
  /** `name` is the volume's key in the Compose file. */
  | { readonly kind: 'volume'; readonly name: string }
  /**
   * `name` is the declared path relative to the stack's tree, even if a restore has relocated the folder. `written` is
   * relative to the Compose file's folder, without the leading `./`.
   */
  | { readonly kind: 'bind'; readonly name: string; readonly written: string };

/** A glob that starts with `./` or `../` is relative to the Compose file, like a bind mount source. */
const isRelativeToCompose = (glob: string): boolean => /^\.\.?(?:\/|$)/.test(glob);

const matchesSource = (glob: string, source: BackupDataSource): boolean =>
  source.kind === 'volume'
    ? !isRelativeToCompose(glob) && matchGlob(glob, source.name)
    : matchGlob(glob, source.name) || (isRelativeToCompose(glob) && matchGlob(glob, source.written));

/** Everything is backed up unless `volumes.include` or `volumes.exclude` restricts it. */
export function isIncludedInBackup(backup: BackupConfig | null, source: BackupDataSource): boolean {
  const { include, exclude } = backup?.volumes ?? {};
  const isNamed = (globs: readonly string[]): boolean => globs.some((glob) => matchesSource(glob, source));
  return (include === undefined || isNamed(include)) && !(exclude !== undefined && isNamed(exclude));
}

/** Lists the globs that are excluded inside a volume or folder, relative to its root. */
export const listExcludedPaths = (backup: BackupConfig | null, source: BackupDataSource): readonly string[] =>
  Object.entries(backup?.exclude ?? {}).flatMap(([glob, paths]) => (matchesSource(glob, source) ? paths : []));

/** Whether the data is stored in the restic repository. */
export const isForRestic = (settings: Pick<BackupConfig, 'restic'>, source: BackupDataSource): boolean =>
  (settings.restic ?? []).some((glob) => matchesSource(glob, source));

export interface UnmatchedGlob {
  readonly glob: string;
  readonly path: readonly (string | number)[];
}

/** Finds mistyped or outdated globs, which match no volume or folder. Catch-all globs such as `**` are not reported. */
export function findUnmatchedGlobs(
  backup: Pick<Backup, 'volumes' | 'exclude' | 'restic'>,
  sources: readonly BackupDataSource[],
): readonly UnmatchedGlob[] {
  const withPaths = (globs: readonly string[] = [], path: readonly string[]): readonly UnmatchedGlob[] =>
    globs.map((glob, index) => ({ glob, path: [...path, index] }));
  return [
    ...withPaths(backup.volumes?.include, ['volumes', 'include']),
    ...withPaths(backup.volumes?.exclude, ['volumes', 'exclude']),
    ...Object.keys(backup.exclude ?? {}).map((glob) => ({ glob, path: ['exclude', glob] })),
    ...withPaths(backup.restic, ['restic']),
  ].filter(({ glob }) => !/^(?:\.\/)?[*/]+$/.test(glob) && !sources.some((source) => matchesSource(glob, source)));
}

/** Returns the glob that selects this volume or folder. */
export const formatSourceGlob = (source: BackupDataSource): string =>
  source.kind === 'volume' ? source.name : isRelativeToCompose(source.written) ? source.written : `./${source.written}`;
