// Creates a restic repository without a password, and copies snapshots between such repositories.
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { useQuickKey } from '../repository-key.ts';
import type { ResticSource } from '../restic.ts';
import { type SessionOptions, StoreSession, unusableRepositoryFault } from '../store-session.ts';
import { openMemoryFiles } from './memory-files.ts';

/**
 * The files are prepared in memory and the config is written last, so a crash leaves no half-made repository. The new
 * repository takes the chunker parameters of `model`, so that a backup shares data with snapshots copied from there.
 */
export async function createRepository(
  options: SessionOptions,
  model: RepositoryFiles | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { files } = options;
  for (const folder of ['data/', 'index/', 'snapshots/'])
    if ((await files.list(folder)).length > 0) throw unusableRepositoryFault(files);
  await options.beforeCreating?.(files.url);
  const contents = new Map<string, Uint8Array>();
  const draft = { ...options, cacheDirectory: null, files: openMemoryFiles(files.url, contents) };
  const init = (source?: ResticSource) => StoreSession.use(draft, signal, ({ restic }) => restic.init(signal, source));
  await (model ? StoreSession.use({ ...draft, files: model }, signal, ({ source }) => init(source)) : init());
  await useQuickKey(draft.files);
  // Another controller may have created the repository in the meantime.
  if ((await files.getSize('config')) !== null) return;
  // A key without a config is from an interrupted attempt, and restic would try to open the repository with it.
  for (const { name } of await files.list('keys/')) await files.remove(`keys/${name}`);
  for (const [path, bytes] of contents) if (path !== 'config') await files.write(path, bytes);
  await files.write('config', contents.get('config')!);
}

/**
 * Copies snapshots from one repository to another, sending only the data that `to` lacks. Returns how many bytes that
 * was. An error names the repository that has failed.
 */
export function copySnapshots(
  to: SessionOptions,
  from: RepositoryFiles,
  snapshots: readonly string[],
  signal: AbortSignal,
): Promise<number> {
  return StoreSession.use({ ...to, files: from }, signal, (origin) =>
    StoreSession.use(to, origin.signal, async (session) => {
      await session.runLocking(() => session.restic.copyFrom(origin.source, snapshots, session.signal));
      return session.sentBytes;
    }),
  );
}
