// Relates a database server's data directory to mounts and to the paths that backups exclude.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';
import { matchGlob } from '../spec/glob.ts';

/** Returns the innermost of a container's mounts that holds the directory. Of two at one target, the later wins. */
export const findHoldingMount = <Mount extends { readonly target: string }>(
  mounts: readonly Mount[],
  directory: string,
): Mount | undefined =>
  mounts
    .filter(({ target }) => isWithin(posix.resolve('/', directory), posix.resolve('/', target)))
    .sort((a, b) => a.target.length - b.target.length)
    .at(-1);

/**
 * Drops the globs of `backup.exclude` that reach into one of the `folders` that the replay of a dump fills. A restore
 * keeps excluded files, so it would mix the previous server's files into the new data. The root folder is ''.
 */
export const withoutRebuiltPaths = (globs: readonly string[], folders: readonly string[] = []): readonly string[] =>
  globs.filter((glob) => {
    const patterns = glob.split('/').filter((part) => part !== '' && part !== '.');
    const matches = (name: string, index: number): boolean =>
      name === '' || index >= patterns.length || matchGlob(patterns[index]!, name);
    return !folders.some((folder) => folder.split('/').every(matches));
  });
