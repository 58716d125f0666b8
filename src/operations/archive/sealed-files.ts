// Collects the env, secret, config and Compose files that a stack takes from the host. An archive holds these files
// encrypted ("sealed"), and keeps them out of its unencrypted payloads.
import { join } from 'node:path';
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { SyntheticCommit } from '../../state/records/synthetic-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { readAbsoluteFile } from '../resolve/read-absolute-file.ts';
import { type HostFileContent, readFilesOnHost } from '../resolve/running-inputs.ts';
import { getStacksDir, getTreeDir, MAX_PROJECT_FILE_BYTES, pathWithin } from '../stack-paths.ts';
import { sealContent } from './sealed-content.ts';

export interface SealedFile extends Omit<HostFileContent, 'bytes' | 'isSecret'> {
  readonly ciphertext: Uint8Array;
}

export async function sealHostFiles(
  deps: Dependencies,
  subject: HookSubject,
  signal: AbortSignal,
  onHost?: readonly HostFileContent[],
): Promise<readonly SealedFile[]> {
  const sealed: SealedFile[] = [];
  const files = await addAbsoluteFiles(deps, subject, await readHostFiles(deps, subject, signal, onHost));
  for (const { bytes, isSecret, ...file } of files)
    sealed.push({ ...file, ciphertext: await sealContent(deps, bytes, isSecret, file.isMounted) });
  return sealed;
}

/** Adds the secrets and configs with an absolute path as they are now, because no deploy copies them. */
async function addAbsoluteFiles(
  deps: Dependencies,
  { resolved }: HookSubject,
  others: readonly HostFileContent[],
): Promise<readonly HostFileContent[]> {
  const files = new Map(others.map((file) => [file.path, file]));
  for (const { path: hostPath, kind } of resolved.absoluteFiles ?? []) {
    const path = archivedHostPath(hostPath);
    const known = files.get(path);
    // A file that is also an env file is archived as that.
    if (known?.hostPath) continue;
    const read = await readAbsoluteFile(deps, hostPath);
    const file = 'bytes' in read ? { path, hostPath, ...known, ...read } : known;
    if (file) files.set(path, { ...file, isSecret: kind === 'secret', isMounted: true });
  }
  return [...files.values()];
}

/** Lists the files that an archive brought, and those on the host. `onHost` replaces the latter. */
export async function readHostFiles(
  deps: Dependencies,
  { stack, snapshot, resolved }: Pick<HookSubject, 'stack' | 'snapshot' | 'resolved'>,
  signal: AbortSignal,
  onHost?: readonly HostFileContent[],
): Promise<readonly HostFileContent[]> {
  const { source, settings } = deps;
  const files = new Map<string, HostFileContent>();
  const treeDir = getTreeDir(settings.stateDir, stack.name);
  for (const { path, mode, oid, isMounted } of snapshot.listing.entries.filter(({ isSealed }) => isSealed)) {
    const mounts = listMountSources(await resolved.project(signal));
    const isSecret = mounts.some((mount) => mount.kind === 'secret' && mount.path === join(treeDir, path));
    const bytes = await source.blob(oid, MAX_PROJECT_FILE_BYTES);
    files.set(path, { path, hostPath: null, realPath: null, mode, bytes, isSecret, ...(isMounted && { isMounted }) });
  }
  for (const file of onHost ?? (await readFilesOnHost(deps, resolved.hostFiles))) files.set(file.path, file);
  return [...files.values()];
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
