// Collects the env, secret, config and Compose files that a stack takes from the host. An archive holds these files
// encrypted ("sealed"), and keeps them out of its unencrypted payloads.
import { join } from 'node:path';
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { SyntheticCommit } from '../../state/records/synthetic-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { isInNodeOverlay, leavesRepository } from '../overlay/paths.ts';
import { getStacksDir, getTreeDir, MAX_PROJECT_FILE_BYTES, pathWithin } from '../stack-paths.ts';
import { sealContent } from './sealed-content.ts';

export interface SealedFile {
  /** The file's repository path in a restored stack. */
  readonly path: string;
  /** Null if the file came from an earlier archive. */
  readonly hostPath: string | null;
  /** `hostPath` with its links resolved. */
  readonly realPath: string | null;
  readonly mode: string;
  readonly ciphertext: Uint8Array;
}

export interface HostFileContent extends Omit<SealedFile, 'ciphertext'> {
  readonly bytes: Uint8Array;
  readonly isSecret: boolean;
}

export async function sealHostFiles(
  deps: Dependencies,
  subject: HookSubject,
  signal: AbortSignal,
): Promise<readonly SealedFile[]> {
  const sealed: SealedFile[] = [];
  for (const { bytes, isSecret, ...file } of await readHostFiles(deps, subject, signal))
    sealed.push({ ...file, ciphertext: await sealContent(deps, bytes, isSecret) });
  return sealed;
}

export async function readHostFiles(
  deps: Dependencies,
  { stack, snapshot, resolved }: Pick<HookSubject, 'stack' | 'snapshot' | 'resolved'>,
  signal: AbortSignal,
): Promise<readonly HostFileContent[]> {
  const { hostFiles, source, settings } = deps;
  const files = new Map<string, HostFileContent>();
  const treeDir = getTreeDir(settings.stateDir, stack.name);
  for (const { path, mode, oid } of snapshot.listing.entries.filter(({ isSealed }) => isSealed)) {
    const mounts = listMountSources(await resolved.project(signal));
    const isSecret = mounts.some((mount) => mount.kind === 'secret' && mount.path === join(treeDir, path));
    const bytes = await source.blob(oid, MAX_PROJECT_FILE_BYTES);
    files.set(path, { path, hostPath: null, realPath: null, mode, bytes, isSecret });
  }
  const { overlay } = hostFiles;
  for (const { path: hostPath, repositoryPath, kind } of resolved.hostFiles) {
    const path =
      repositoryPath === null ? archivedHostPath(hostPath) : findRestoredPath(hostPath, repositoryPath, kind);
    if (leavesRepository(path)) continue;
    const bytes = await hostFiles.read(hostPath, MAX_PROJECT_FILE_BYTES);
    const host =
      (await hostFiles.getSides())?.[isInNodeOverlay(hostFiles, hostPath) ? 'node' : 'controller'] ?? hostFiles;
    const realPath = (await host.inspect(hostPath))?.realPath ?? hostPath;
    let mode = '100644';
    for await (const entry of host.walk(realPath)) if (entry.mode & 0o100) mode = '100755';
    files.set(path, { path, hostPath, realPath, mode, bytes, isSecret: kind === 'secret' });
  }
  return [...files.values()];

  /**
   * A mount may be declared through a committed link, which the archive keeps. The file belongs at the link's target.
   */
  function findRestoredPath(hostPath: string, repositoryPath: string, kind: string): string {
    return (
      (overlay !== null && (kind === 'secret' || kind === 'config') && pathWithin(overlay, hostPath)) || repositoryPath
    );
  }
}

/**
 * Finds the encrypted host files inside a backed-up folder, keyed by their path in that folder. `folder` is the
 * folder's path in the repository, and `location` its path on the host.
 */
export function findSealedIn(
  sealed: readonly SealedFile[],
  folder: string,
  location: string,
): ReadonlyMap<string, SealedFile> {
  const found = new Map<string, SealedFile>();
  for (const file of sealed)
    for (const path of [pathWithin(folder, file.path), file.realPath && pathWithin(location, file.realPath)])
      if (path) found.set(path, file);
  return found;
}

/**
 * Restricts access to the stack's directory if the restored commit has encrypted host files. Call this before their
 * plaintext is written, because a state directory that the operator created may be open to other users.
 */
export async function protectSealed(
  { plaintextFiles, settings }: Dependencies,
  synthetic: SyntheticCommit,
): Promise<void> {
  if (synthetic.files.some(({ sealed }) => sealed))
    await plaintextFiles.protect(join(getStacksDir(settings.stateDir), synthetic.stack));
}

/**
 * Restores the encrypted host files that belong in `folder`, whose payload leaves them out. They count as data, so they
 * stay when the stack follows git again.
 */
export async function restoreSealedIn(
  { files, source }: Dependencies,
  synthetic: SyntheticCommit,
  folder: string,
  directory: string,
): Promise<void> {
  const missing = synthetic.files.flatMap(({ path, mode, oid, sealed }) => {
    const inside = sealed && pathWithin(folder, path);
    return inside ? [{ path: inside, mode, oid }] : [];
  });
  if (missing.length > 0)
    await files.materialize({
      directory,
      files: missing,
      before: {},
      read: (oid) => source.blob(oid, MAX_PROJECT_FILE_BYTES),
    });
}
