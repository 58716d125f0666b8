// Reads the content of a config or secret from git or the controller's disk, and decrypts it in memory.
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { Fault } from '../../../core/fault.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import { detectEncryption } from '../../../core/spec/encrypted-file.ts';
import { isBelow } from '../../../core/spec/repository-path.ts';
import type { TreeEntry } from '../../../core/state/listing.ts';
import type { SwarmFileKind } from '../../../core/swarm/desired.ts';
import { decryptOrBlock } from '../../sops/decrypt.ts';
import { needsDecryption } from '../../sops/find-encrypted.ts';
import { MAX_ENCRYPTED_BYTES } from '../../sops/plaintext.ts';
import { stageSealed } from '../inputs/sealed-inputs.ts';
import { pathWithin } from '../paths.ts';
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

/** The readers return null once the stack is blocked. `path` is absolute, as in the model. */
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
  const isFolder = tracked.list(target).length > 0;
  // The path checks have reported a file that exists nowhere.
  if (isFolder || (await resolution.statHost(path)) !== null)
    resolution.block({
      code: 'SWARM_FILE_INVALID',
      summary: `a ${options.kind} must be a file in git or the overlay, and ${written} is ${isFolder ? 'a folder' : 'in neither'}`,
      help: isFolder ? 'name one file, or mount the folder under `volumes` with `:ro`' : 'move the file to the overlay',
      place: options.place,
    });
  return null;
}

export async function readTrackedFile(
  resolution: Resolution,
  { path, oid, isSealed }: TreeEntry,
  options: ReadOptions,
): Promise<FileContent | null> {
  const bytes = await resolution.tracked.read(oid);
  // The path checks report these.
  if ([...resolution.tracked.unusable.keys()].some((unusable) => isBelow(path, unusable))) return null;
  return decode(resolution, path, bytes, isSealed ? null : oid, options);
}

/** Like `docker stack deploy`, it reads on the client's side: the content is sent to the cluster. */
export async function readHostFile(
  resolution: Resolution,
  path: string,
  options: ReadOptions,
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
    if (!resolution.hostFiles.has(path)) resolution.hostFiles.set(path, { path, repositoryPath: null, kind });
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
