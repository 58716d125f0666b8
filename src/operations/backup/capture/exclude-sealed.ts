// Keeps the host files that an archive encrypts out of the payloads of the folders that hold them.

import { toByteString } from '../../../core/archive/archive-tree.ts';
import { compileExcludeGlobs } from '../../../core/archive/exclude-glob.ts';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import { findSealedIn, type SealedFile } from '../../archive/sealed-files.ts';
import { pathWithin } from '../../stack-paths.ts';
import { type BackupSource, escapeTarGlob } from './data-location.ts';

/**
 * Excludes the encrypted host files from each folder's payload. The returned `sealed` has each such file under every
 * repository path at which a restore must write it.
 */
export function excludeSealedFiles(
  sources: readonly BackupSource[],
  files: readonly SealedFile[],
): { readonly captured: readonly BackupSource[]; readonly sealed: ReadonlyMap<string, SealedFile> } {
  const hostFiles = files.filter((file) => !sources.some((source) => isBackedUpAsData(file, source)));
  const sealed = new Map(hostFiles.map((file) => [file.path, file]));
  const captured = sources.map((capture) => {
    const { source, location, exclude } = capture;
    const identity = exclude.length > 0 ? { ...capture.identity, exclude } : capture.identity;
    if (source.kind !== 'folder') return { ...capture, identity };
    const folder = location.kind === 'host' ? archivedHostPath(location.name) : stripGenerationPrefix(identity.name);
    const inside = findSealedIn(hostFiles, folder, source.path);
    for (const [path, file] of inside) sealed.set(`${folder}/${path}`, file);
    return {
      ...capture,
      identity,
      exclude: [...exclude, ...[...inside.keys()].map(escapeTarGlob)],
    };
  });
  return { captured, sealed };
}

/** A secret or config in `backup.hostPaths` stays in that payload, which keeps its owner and mode. */
function isBackedUpAsData(
  { isMounted, hostPath, realPath }: SealedFile,
  { source, location, exclude }: BackupSource,
): boolean {
  if (!isMounted || !hostPath || !realPath || location.kind !== 'host' || source.kind === 'volume') return false;
  const inside = pathWithin(source.path, realPath);
  if (inside === null || pathWithin(location.name, hostPath) === null) return false;
  return !compileExcludeGlobs(exclude)(toByteString(inside));
}
