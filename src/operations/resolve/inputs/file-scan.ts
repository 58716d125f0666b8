// Finds the few files of a large stack whose content matters to a resolve: those that are unusable or encrypted.
import { createHash } from 'node:crypto';
import { detectEncryption } from '../../../core/spec/encrypted-file.ts';
import type { FileScan } from '../../../state/records/resolve.ts';
import { withBlobReader } from '../../source/blob-reader.ts';
import { filesToWrite } from '../../stack-paths.ts';
import type { Resolution } from '../resolution.ts';

const MAX_STORED_PATHS = 1_000;

/**
 * Reads the stack's files to find the unusable ones, which go into `tracked.unusable`, and the encrypted ones. The
 * Compose model is not stored, so each command that needs it resolves the stack again. The scan is therefore stored,
 * and reused while the files and the version of Windlass are the same.
 */
export async function scanFiles(resolution: Resolution): Promise<void> {
  const { deps, stack, tracked, signal } = resolution;
  const all = filesToWrite(stack);
  const digest = createHash('sha256')
    .update(`${deps.settings.version}\0${all.map(({ path, oid }) => `${oid} ${path}\0`).join('')}`)
    .digest('hex');
  const stored = deps.state.stack.resolveMetadata.get(stack.name)?.scan;
  const known = stored?.digest === digest ? new Set(stored.paths) : null;
  const files = known ? all.filter(({ path }) => known.has(path)) : all;
  const paths: string[] = [];
  await withBlobReader(deps.source, async (reader) => {
    reader.readAhead(files.map(({ oid }) => oid));
    for (const { path, oid } of files) {
      signal?.throwIfAborted();
      const bytes = await tracked.read(oid, reader);
      if (tracked.unusable.has(path) || detectEncryption(path, bytes)) paths.push(path);
    }
  });
  resolution.scan = { digest, paths };
}

export const toStoredScan = (scan: FileScan | null): { readonly scan?: FileScan } =>
  scan && scan.paths.length <= MAX_STORED_PATHS ? { scan } : {};
