// Reads files, commits and tags from the object store of the operator's clone.
import { Fault } from '../../../core/fault.ts';
import type { CloneFile } from '../../../ports/clone.ts';
import { isOid } from '../objects/object-reader.ts';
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
 * Each object and each path of a commit is read only once. The results cannot become stale, because they are kept by
 * object ID, which is the hash of the content. A missing object is not remembered, because a fetch may bring it.
 */
export class CloneObjects {
  readonly #git: CloneGit;
  readonly #objects = new Map<string, BatchObject>();
  readonly #files = new Map<string, readonly CloneFile[]>();

  constructor(git: CloneGit) {
    this.#git = git;
  }

  /**
   * Reads the regular files at `path`. Throws CLONE_REFUSED if a blob is missing, so that its file does not appear
   * deleted.
   */
  async readFiles(commit: string, path: string): Promise<readonly CloneFile[]> {
    const key = `${commit}:${path}`;
    const known = this.#files.get(key);
    if (known) return known;
    const { stdout } = await this.#git.run(['ls-tree', '-lz', '--full-tree', commit, '--', path]);
    const entries = stdout.split('\0').flatMap((line) => {
      const [, mode = '', oid = '', size = '', name = ''] =
        /^(\d{6}) blob ([0-9a-f]{40}) +(\S+)\t(.+)$/s.exec(line) ?? [];
      if (REGULAR_FILE_MODE.test(mode) && !/^\d+$/.test(size)) throw createMissingBlobFault(name);
      return REGULAR_FILE_MODE.test(mode) && Number(size) <= MAX_FILE_BYTES ? [{ oid, path: name }] : [];
    });
    await this.#load(entries.map(({ oid }) => oid).filter((oid) => !this.#objects.has(oid)));
    const files = entries.map(({ oid, path: name }) => {
      const blob = this.#objects.get(oid);
      if (blob?.type !== 'blob') throw createMissingBlobFault(name);
      return { path: name, bytes: blob.bytes };
    });
    if (isOid(commit)) this.#files.set(key, files);
    return files;
  }

  /** `name` is an object ID or a ref. Returns null if there is no such object. */
  async readObject(name: string): Promise<BatchObject | null> {
    return this.#objects.get(name) ?? (await this.#load([name]))[0] ?? null;
  }

  /** Leaves out oversized objects, so that one of them cannot make the whole batch fail. */
  async readStatements(oids: readonly string[]): Promise<readonly BatchObject[]> {
    const unread = oids.filter((oid) => !this.#objects.has(oid));
    await this.#load(await this.#dropOversized(unread));
    const objects = oids.flatMap((oid) => this.#objects.get(oid) ?? []);
    return objects.filter(({ bytes }) => bytes.length <= MAX_STATEMENT_BYTES);
  }

  async #load(names: readonly string[]): Promise<readonly BatchObject[]> {
    if (names.length === 0) return [];
    const { stdout } = await this.#git.readBytes(['cat-file', '--batch'], `${names.join('\n')}\n`, MAX_OBJECTS_BYTES);
    const objects = [...parseBatchOutput(Buffer.from(stdout))];
    for (const object of objects) this.#objects.set(object.oid, object);
    return objects;
  }

  async #dropOversized(oids: readonly string[]): Promise<readonly string[]> {
    if (oids.length === 0) return [];
    const { stdout } = await this.#git.run(['cat-file', '--batch-check'], Buffer.from(`${oids.join('\n')}\n`));
    return stdout.split('\n').flatMap((line) => {
      const [, oid = '', size = ''] = /^([0-9a-f]{40}) [a-z]+ (\d+)$/.exec(line) ?? [];
      return oid !== '' && Number(size) <= MAX_STATEMENT_BYTES ? [oid] : [];
    });
  }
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
