// Decides whether a volume hides files that a new image changed. Docker fills a volume from the image only once.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';

export interface FileDigest {
  readonly digest: string;
  /** In seconds. Docker keeps this time when it fills a volume. */
  readonly modifiedAt: number;
}

/** By absolute path in the container. */
export type FileDigests = ReadonlyMap<string, FileDigest>;

/** The most files to compare, since each costs a call to the engine. */
const MAX_COMPARED = 20;
/** Placeholders, and the files that `useradd` puts into a home folder, which is often a server's data folder. */
const INCIDENTAL = ['.gitkeep', '.keep', '.gitignore', '.bashrc', '.bash_logout', '.bash_profile', '.profile'];

/** Returns a sample of the paths that the new image changes or adds, apart from those in the `covered` mounts. */
export function sampleChangedFiles(before: FileDigests, after: FileDigests, covered: readonly string[]): string[] {
  const paths = [...after.keys()].filter(
    (path) =>
      before.get(path)?.digest !== after.get(path)?.digest &&
      !INCIDENTAL.includes(posix.basename(path)) &&
      !covered.some((target) => isWithin(path, target)),
  );
  // Only a file that both images have can show that the service writes here, so those come first.
  return paths.sort((a, b) => Number(before.has(b)) - Number(before.has(a))).slice(0, MAX_COMPARED);
}

/**
 * `seen` is what the container has at each sampled path. If the service has rewritten one of the files, the image only
 * seeds the volume, as with a database, and nobody wants the new image's files there.
 */
export function selectHiddenFiles(
  before: FileDigests,
  after: FileDigests,
  seen: ReadonlyMap<string, FileDigest | null>,
): string[] {
  const stale = [...seen].filter(([path, file]) => file?.digest !== after.get(path)?.digest);
  const isRewritten = stale.some(([path, file]) => {
    const old = before.get(path);
    // A file that is older than the previous image's comes from an even earlier image.
    return file !== null && file.digest !== old?.digest && file.modifiedAt > (old?.modifiedAt ?? 0);
  });
  return isRewritten ? [] : stale.map(([path]) => path);
}
