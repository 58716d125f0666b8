// Reads files, commits and tags from the object store of the operator's clone.
import { Fault } from '../../../core/fault.ts';
import type { CloneFile } from '../../../ports/clone.ts';
import type { CloneGit } from './run-git.ts';

export const MAX_FILE_BYTES = 1024 * 1024;
/**
 * The size limit for a statement, which is a signed commit or tag about a request or policy. Larger objects are
 * ignored.
 */
const MAX_STATEMENT_BYTES = 1024 * 1024;
const MAX_OBJECTS_BYTES = 256 * 1024 * 1024;
const REGULAR_FILE_MODE = /^100(?:644|755)$/;

export interface BatchObject {
  readonly oid: string;
  readonly type: string;
  readonly bytes: Uint8Array;
}

/**
 * Reads the regular files at `path`. Throws CLONE_REFUSED if a blob is missing, so that its file does not appear
 * deleted.
 */
export async function readFiles(git: CloneGit, commit: string, path: string): Promise<readonly CloneFile[]> {
  const { stdout } = await git.run(['ls-tree', '-lz', '--full-tree', commit, '--', path]);
  const entries = stdout.split('\0').flatMap((line) => {
    const [, mode = '', oid = '', size = '', name = ''] =
      /^(\d{6}) blob ([0-9a-f]{40}) +(\S+)\t(.+)$/s.exec(line) ?? [];
    if (REGULAR_FILE_MODE.test(mode) && !/^\d+$/.test(size)) throw createMissingBlobFault(name);
    return REGULAR_FILE_MODE.test(mode) && Number(size) <= MAX_FILE_BYTES ? [{ oid, path: name }] : [];
  });
  const blobs = await readObjects(
    git,
    entries.map(({ oid }) => oid),
  );
  return entries.map(({ oid, path: name }) => {
    const blob = blobs.find((object) => object.oid === oid && object.type === 'blob');
    if (!blob) throw createMissingBlobFault(name);
    return { path: name, bytes: blob.bytes };
  });
}

export async function readObjects(git: CloneGit, oids: readonly string[]): Promise<readonly BatchObject[]> {
  if (oids.length === 0) return [];
  const { stdout } = await git.readBytes(['cat-file', '--batch'], `${oids.join('\n')}\n`, MAX_OBJECTS_BYTES);
  return [...parseBatchOutput(Buffer.from(stdout))];
}

/** Drops oversized objects, so that one of them cannot make the whole batch fail. */
export async function dropOversized(git: CloneGit, oids: readonly string[]): Promise<readonly string[]> {
  if (oids.length === 0) return [];
  const { stdout } = await git.run(['cat-file', '--batch-check'], Buffer.from(`${oids.join('\n')}\n`));
  return stdout.split('\n').flatMap((line) => {
    const [, oid = '', size = ''] = /^([0-9a-f]{40}) [a-z]+ (\d+)$/.exec(line) ?? [];
    return oid !== '' && Number(size) <= MAX_STATEMENT_BYTES ? [oid] : [];
  });
}

const createMissingBlobFault = (path: string): Fault =>
  new Fault('CLONE_REFUSED', `the content of ${path} is missing from this clone; run \`git fetch --refetch\``);

/** Parses `cat-file --batch` output (`OID TYPE SIZE LF bytes LF`) and skips missing objects. */
function* parseBatchOutput(bytes: Buffer): Generator<BatchObject> {
  let offset = 0;
  while (offset < bytes.length) {
    const end = bytes.indexOf(0x0a, offset);
    if (end < 0) return;
    const [, oid = '', type = '', size = ''] =
      /^([0-9a-f]{40}) ([a-z]+) (\d+)$/.exec(bytes.toString('latin1', offset, end)) ?? [];
    offset = end + 1;
    if (oid === '') continue;
    const content = bytes.subarray(offset, offset + Number(size));
    offset += Number(size) + 1;
    yield { oid, type, bytes: Uint8Array.from(content) };
  }
}
