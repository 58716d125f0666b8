// Finds the encrypted files that a mount source exposes, in git or on the host.
import { dirname, join } from 'node:path';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { computeBlobOid } from '../../core/blob-oid.ts';
import { Fault } from '../../core/fault.ts';
import { detectEncryption } from '../../core/spec/encrypted-file.ts';
import { isInNodeOverlay } from '../overlay/paths.ts';
import type { Resolution } from '../resolve/resolution.ts';
import { filesToWrite, pathWithin } from '../stack-paths.ts';
import type { EncryptedFile } from './decrypt.ts';
import { MAX_ENCRYPTED_BYTES } from './plaintext.ts';

export interface MountedCiphertext extends EncryptedFile {
  /** Relative to the mount source; empty when the file itself is mounted. */
  readonly subpath: string;
  /** Null for content that is not in git. */
  readonly oid: string | null;
  readonly executable: boolean;
}

const MAX_LINK_HOPS = 40;
/** A host folder may be a database or a media library, so the search in it is bounded. */
const MAX_SEARCHED_ENTRIES = 1000;
const MAX_SEARCHED_BYTES = 256 * 1024;
/** Matches the files of PostgreSQL's tables, of which even an empty server has about a thousand. */
const TABLE_FILE = /(?:^|\/)(?:base\/\d+|global)\/\d+(?:_[a-z]+)?(?:\.\d+)?$/;

/** How many files are read from a remote node at once. Concurrent reads share one round trip. */
const NODE_CONCURRENCY = 100;

/** `isData` marks a mount whose untracked files are never decrypted, because a container can write them. */
export async function findEncrypted(
  resolution: Resolution,
  source: string,
  isData = false,
): Promise<readonly MountedCiphertext[]> {
  const path = pathWithin(resolution.treeDir, source);
  if (path !== null) return findInGit(resolution, path, 0);
  const isAllowed = resolution.deps.hostFiles.allowedDirectories.some((root) => pathWithin(root, source) !== null);
  return isAllowed ? findOnHost(resolution, source, isData) : [];
}

async function findInGit(resolution: Resolution, path: string, hops: number): Promise<readonly MountedCiphertext[]> {
  const { tracked, scan } = resolution;
  const candidates = scan && new Set(scan.paths);
  const found: MountedCiphertext[] = [];
  for (const { path: name, mode, oid } of filesToWrite(resolution.stack)) {
    if (mode === '120000') {
      // The engine follows links in the source. Links inside a mounted folder are resolved in the container.
      const rest = pathWithin(name, path);
      if (rest === null || hops === MAX_LINK_HOPS) continue;
      const target = await tracked.readText(oid);
      return findInGit(resolution, join(dirname(name), target, rest, '.').replace(/^\.$/, ''), hops + 1);
    }
    if (candidates?.has(name) === false) continue;
    const subpath = path === '' ? name : pathWithin(path, name);
    if (subpath === null) continue;
    const bytes = await tracked.read(oid);
    const encryption = detectEncryption(name, bytes);
    if (encryption) found.push({ name, bytes, encryption, subpath, oid, executable: mode === '100755' });
  }
  return found;
}

async function findOnHost(resolution: Resolution, source: string, isData: boolean): Promise<MountedCiphertext[]> {
  const { hostFiles, store } = resolution.deps;
  const deployed = store.applied(resolution.stack.name)?.desired.decrypted ?? [];
  const found: MountedCiphertext[] = [];
  const isOnNode = isInNodeOverlay(hostFiles, source);
  // Do not search a writable data folder on a remote node. Finding an encrypted file there would only lead to an error,
  // which is not worth fetching a database from the node at every resolve.
  const files = await listHostFiles(resolution, source, isOnNode && isData ? 1 : MAX_SEARCHED_ENTRIES);
  await forEachConcurrently([...files], isOnNode ? NODE_CONCURRENCY : 1, async ([subpath, executable]) => {
    const name = join(source, subpath);
    try {
      const stat = await hostFiles.stat(name);
      if (stat?.kind !== 'file') return;
      const bytes = await hostFiles.read(name, subpath === '' ? MAX_ENCRYPTED_BYTES : MAX_SEARCHED_BYTES);
      const encryption = detectEncryption(name, bytes);
      if (encryption === null) return;
      resolution.fingerprints.set(name, stat.fingerprint);
      // The overlay also holds copies of tracked files, so recognize those by their git blob ID.
      const blobId = computeBlobOid(bytes);
      const oid = resolution.stack.files.some((file) => file.oid === blobId) ? blobId : null;
      found.push({ name, bytes, encryption, subpath, oid, executable });
    } catch (error) {
      if (!isInaccessible(error) || deployed.some((file) => file.source === name)) throw error;
    }
  });
  return found.sort((a, b) => (a.subpath < b.subpath ? -1 : 1));
}

/** Lists the files to check below `source`, as a map from the relative path to whether the file is executable. */
async function listHostFiles(
  { deps, stack }: Resolution,
  source: string,
  maxEntries: number,
): Promise<ReadonlyMap<string, boolean>> {
  const { hostFiles, store } = deps;
  const files = new Map<string, boolean>();
  const include = (path: string, executable: boolean): void => {
    const subpath = pathWithin(source, path);
    if (subpath !== null) files.set(subpath, executable);
  };
  // Tracked and already deployed files must be found however large the folder has grown.
  for (const file of store.applied(stack.name)?.desired.decrypted ?? []) include(file.source, file.executable);
  if (hostFiles.overlay !== null)
    for (const { path, mode } of stack.files)
      if (mode !== '120000') include(join(hostFiles.overlay, path), mode === '100755');
  let visited = 0;
  try {
    for await (const { path, kind, mode } of hostFiles.walk(source)) {
      if (kind === 'file' && !TABLE_FILE.test(path)) files.set(path, (mode & 0o100) !== 0);
      if (++visited === maxEntries) break;
    }
  } catch (error) {
    if (!isInaccessible(error)) throw error;
  }
  return files;
}

/** Large files, and those that only the container's user can read, are data and must not stop the stack. */
const isInaccessible = (error: unknown): boolean =>
  error instanceof Fault && (error.code === 'HOST_FILE_REFUSED' || error.code === 'HOST_FILE_UNREADABLE');

/**
 * Whether Windlass must decrypt the file. Inside a mounted folder, only SOPS files and tracked git-crypt files count:
 * it may also hold documents that quote SOPS values, or vaults for an Ansible that runs in the container.
 */
export const needsDecryption = ({ encryption, subpath, oid }: MountedCiphertext): boolean =>
  subpath === '' || encryption === 'sops' || (encryption === 'git-crypt' && oid !== null);
