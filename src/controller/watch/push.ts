// Watches the ref files of a local repository. A change only triggers a fetch, which finds out what was pushed.
import { stat } from 'node:fs/promises';
import { join } from 'node:path';

/** Returns the git directory of a bare or non-bare repository, or null if `path` is not a repository. */
export async function findGitDirectory(path: string): Promise<string | null> {
  for (const candidate of [join(path, '.git'), path]) {
    const has = (name: string): Promise<boolean> => stat(join(candidate, name)).then(Boolean, () => false);
    if ((await has('HEAD')) && (await has('objects'))) return candidate;
  }
  return null;
}

/** Resolves, once the watch is active, to a function that stops it. One push may call `onPush` several times. */
export async function watchPushes(gitDir: string, onPush: () => void): Promise<() => Promise<void>> {
  const { watch } = await import('chokidar');
  const watcher = watch(
    [
      join(gitDir, 'refs', 'heads'),
      join(gitDir, 'refs', 'tags'),
      join(gitDir, 'packed-refs'),
      join(gitDir, 'HEAD'),
      join(gitDir, 'reftable'),
    ],
    {
      ignoreInitial: true,
      ignored: (path) => path.endsWith('.lock'),
    },
  );
  watcher.on('all', () => onPush());
  // If the watch breaks, polling still finds the push, only later.
  watcher.on('error', () => {});
  await new Promise<void>((resolve) => watcher.once('ready', resolve));
  return () => watcher.close();
}
