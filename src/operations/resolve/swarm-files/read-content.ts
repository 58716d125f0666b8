// Reads the content of a config or secret from git or the controller's disk, and decrypts it in memory.
import { resolve } from 'node:path';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import { detectEncryption } from '../../../core/spec/encrypted-file.ts';
import type { TreeEntry } from '../../../core/state/listing.ts';
import type { SwarmFileKind } from '../../../core/swarm/desired.ts';
import { decryptOrBlock } from '../../sops/decrypt.ts';
import { needsDecryption } from '../../sops/find-encrypted.ts';
import { MAX_ENCRYPTED_BYTES } from '../../sops/plaintext.ts';
import { pathWithin } from '../../stack-paths.ts';
import { stageSealed } from '../inputs/sealed-inputs.ts';
import type { Resolution } from '../resolution.ts';

export interface FileContent {
  /** What to call the source in a diagnostic. */
  readonly origin: string;
  readonly bytes: Uint8Array;
  /** What git shows of it: the same bytes, or their ciphertext. Null if the content comes from elsewhere. */
  readonly committed: Uint8Array | null;
  readonly isDecrypted: boolean;
}

export interface ReadOptions {
  readonly kind: SwarmFileKind;
  readonly decrypts: boolean;
  readonly place: Place;
  /** The path below a mounted folder. */
  readonly subpath?: string;
}

/**
 * Reads the `file` of a config or secret. `path` is absolute, as in the model. Like the other readers in this file, it
 * returns null after an error that blocks the stack.
 */
export async function readDeclaredFile(
  resolution: Resolution,
  path: string,
  options: ReadOptions,
): Promise<FileContent | null> {
  const { tracked, treeDir } = resolution;
  const written = pathWithin(treeDir, path);
  if (written === null) return readHostFile(resolution, path, options);
  const target = (await tracked.followLinks(written)) ?? written;
  const entry = tracked.get(target);
  if (entry) return readTrackedFile(resolution, entry, options);
  const overlayFile = await findOverlayFile(resolution, written);
  if (overlayFile !== null) return readHostFile(resolution, overlayFile, options, written);
  const { kind, place } = options;
  if (tracked.list(target).length > 0)
    resolution.block({
      code: 'SWARM_FILE_INVALID',
      summary: `a ${kind} must be a file, and ${written || 'the repository'} is a folder`,
      help: 'name one file, or mount the folder under `volumes` with `:ro`',
      place,
    });
  else
    resolution.block({
      code: 'REFERENCE_MISSING',
      summary: `a ${kind} needs ${written}, which is not in git${resolution.deps.hostFiles.overlay === null ? '' : ' or the overlay'}`,
      help: 'put the file into the overlay (`overlay` in windlass.yaml), or commit it, encrypted with SOPS if it is secret',
      place,
    });
  return null;
}

/** The absolute path of the file that the overlay has for an untracked repository path; null if it has none. */
export async function findOverlayFile(resolution: Resolution, repositoryPath: string): Promise<string | null> {
  const { overlay } = resolution.deps.hostFiles;
  // The overlay's copy of a tracked file may be outdated, so it is never a substitute.
  if (overlay === null || resolution.snapshot.listing.entries.some(({ path }) => path === repositoryPath)) return null;
  const path = resolve(overlay, repositoryPath);
  return (await resolution.statHost(path, { isControllers: true }))?.kind === 'file' ? path : null;
}

export async function readTrackedFile(
  resolution: Resolution,
  { path, oid, isSealed }: TreeEntry,
  options: ReadOptions,
): Promise<FileContent | null> {
  const bytes = await resolution.tracked.read(oid);
  // An unusable file, such as a Git LFS pointer, is reported by check-paths.ts.
  if ([...resolution.tracked.unusable.keys()].some((unusable) => isWithin(path, unusable))) return null;
  return decode(resolution, path, bytes, isSealed ? null : oid, options);
}

/**
 * Reads a file on the controller's host and not on a node, as `docker stack deploy` reads it on the client. The content
 * is sent to the cluster.
 */
export async function readHostFile(
  resolution: Resolution,
  path: string,
  options: ReadOptions,
  repositoryPath: string | null = null,
): Promise<FileContent | null> {
  const { hostFiles } = resolution.deps;
  const { kind, place } = options;
  const archived = await stageSealed(resolution, archivedHostPath(path));
  if (archived) return decode(resolution, path, archived, null, options);
  try {
    if ((await resolution.statHost(path, { isControllers: true })) === null) {
      resolution.block({
        code: 'REFERENCE_MISSING',
        summary: `${path} does not exist on the host that runs Windlass`,
        help: `create the file there, or create the ${kind} in the cluster and declare it with \`external: true\``,
        place,
      });
      return null;
    }
    const bytes = await hostFiles.read(path, MAX_ENCRYPTED_BYTES);
    if (!resolution.hostFiles.has(path)) resolution.hostFiles.set(path, { path, repositoryPath, kind });
    return await decode(resolution, path, bytes, null, options);
  } catch (error) {
    if (!(error instanceof Fault) || error.code !== 'HOST_FILE_REFUSED') throw error;
    resolution.block({ code: error.code, summary: error.message, help: error.help, place });
    return null;
  }
}

async function decode(
  resolution: Resolution,
  name: string,
  bytes: Uint8Array,
  oid: string | null,
  { decrypts, subpath = '' }: ReadOptions,
): Promise<FileContent | null> {
  const content = { origin: name, bytes, committed: oid === null ? null : bytes, isDecrypted: false };
  const encryption = decrypts ? detectEncryption(name, bytes) : null;
  if (encryption === null || !needsDecryption({ name, bytes, encryption, subpath, oid, executable: false }))
    return content;
  const plaintext = await decryptOrBlock(resolution, { name, bytes, encryption }, 'mount');
  return plaintext && { ...content, bytes: plaintext, isDecrypted: true };
}
