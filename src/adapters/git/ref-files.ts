// Reads and writes loose and packed refs directly, so that polling a local repository needs no subprocess.
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isOid } from './objects/object-reader.ts';
import { readRegular } from './objects/regular-file.ts';

export interface Repository {
  /** The directory that contains HEAD. */
  readonly gitDir: string;
  /** The directory that contains refs and objects. It differs from `gitDir` only in a linked worktree. */
  readonly commonDir: string;
}

const MAX_REF_BYTES = 4_096;
const MAX_PACKED_BYTES = 64 * 1024 * 1024;
const MAX_SYMREF_DEPTH = 5;
const LOCK_TRIES = 40;
const LOCK_WAIT_MS = 25;

/** Returns the bare repository, working tree or linked worktree at `path`, or null if there is none. */
export async function findRepository(path: string): Promise<Repository | null> {
  const dotGit = join(path, '.git');
  const stats = await stat(dotGit).catch(() => null);
  if (stats?.isDirectory()) return { gitDir: dotGit, commonDir: dotGit };
  if (stats?.isFile()) {
    const target = /^gitdir: (.+)$/m.exec((await readSmallFile(dotGit)) ?? '')?.[1];
    if (target === undefined) return null;
    const gitDir = resolve(path, target);
    const common = (await readSmallFile(join(gitDir, 'commondir')))?.trim();
    return { gitDir, commonDir: common === undefined ? gitDir : resolve(gitDir, common) };
  }
  const isBare = await stat(join(path, 'objects')).then(
    (folder) => folder.isDirectory(),
    () => false,
  );
  return isBare && (await readSmallFile(join(path, 'HEAD'))) !== null ? { gitDir: path, commonDir: path } : null;
}

/** Returns the object ID of a full ref, null if it does not exist, or 'unknown' if the caller must ask git. */
export async function readRef(repository: Repository, ref: string): Promise<string | null | 'unknown'> {
  // The reftable format is not supported here.
  if ((await stat(join(repository.commonDir, 'reftable')).catch(() => null)) !== null) return 'unknown';
  let name = ref;
  for (let depth = 0; depth <= MAX_SYMREF_DEPTH; depth += 1) {
    const text = (await readSmallFile(join(repository.commonDir, name)))?.trim();
    if (text === undefined) return readPackedRef(repository, name);
    if (isOid(text)) return text;
    const target = /^ref: (refs\/\S+)$/.exec(text)?.[1];
    if (target === undefined || target.split('/').includes('..')) return 'unknown';
    name = target;
  }
  return 'unknown';
}

async function readPackedRef(repository: Repository, ref: string): Promise<string | null | 'unknown'> {
  const path = join(repository.commonDir, 'packed-refs');
  const stats = await stat(path).catch(() => null);
  if (stats === null) return null;
  if (stats.size > MAX_PACKED_BYTES) return 'unknown';
  const text = await readFile(path, 'latin1').catch(() => null);
  if (text === null) return 'unknown';
  // Names in this file are UTF-8 bytes; both sides are compared as latin1.
  const name = Buffer.from(ref, 'utf8').toString('latin1');
  const offset = text.indexOf(` ${name}\n`);
  if (offset < 40) return offset < 0 ? null : 'unknown';
  const oid = text.slice(offset - 40, offset);
  return isOid(oid) ? oid : 'unknown';
}

/** Points `ref` at `oid` atomically and flushes the file to disk. */
export async function writeRef(gitDir: string, ref: string, oid: string): Promise<void> {
  const path = join(gitDir, ref);
  if ((await readSmallFile(path))?.trim() === oid) return;
  await mkdir(dirname(path), { recursive: true });
  const lock = await lockRef(path);
  try {
    await lock.writeFile(`${oid}\n`);
    await lock.sync();
  } catch (error) {
    await lock.close();
    await rm(`${path}.lock`, { force: true });
    throw error;
  }
  await lock.close();
  await rename(`${path}.lock`, path);
}

/**
 * Removes the loose refs that hold no object ID. A power cut can leave a new ref file empty or filled with zeros, and
 * git then refuses every fetch. The next fetch writes such a ref again.
 */
export async function removeBrokenRefs(gitDir: string): Promise<void> {
  const entries = await readdir(join(gitDir, 'refs'), { recursive: true, withFileTypes: true }).catch(() => []);
  for (const entry of entries) {
    const path = join(entry.parentPath, entry.name);
    if (!entry.isFile() || path.endsWith('.lock') || !isBrokenRef(path)) continue;
    // Another process may be replacing the ref. In that case, the ref needs no repair.
    const lock = await lockRef(path).catch(() => null);
    if (lock === null) continue;
    try {
      if (isBrokenRef(path)) await rm(path, { force: true });
    } finally {
      await lock.close();
      await rm(`${path}.lock`, { force: true });
    }
  }
}

/**
 * A file that cannot be read does not count as broken. The read is synchronous because every command checks one ref for
 * each stack, and asynchronous reads of such small files take several times as long.
 */
function isBrokenRef(path: string): boolean {
  try {
    const text = readRegular(path, MAX_REF_BYTES).toString('utf8').trim();
    return !isOid(text) && !text.startsWith('ref: ');
  } catch {
    return false;
  }
}

async function lockRef(path: string) {
  for (let tries = 0; ; tries += 1) {
    try {
      return await open(`${path}.lock`, 'wx', 0o600);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EEXIST' || tries >= LOCK_TRIES) {
        const reason = code === 'EEXIST' ? 'another process holds its lock' : String(error);
        throw new Fault('FILES_FAILED', `cannot write ${path}: ${reason}`, { data: { path }, cause: error });
      }
    }
    await new Promise((done) => setTimeout(done, LOCK_WAIT_MS));
  }
}

async function readSmallFile(path: string): Promise<string | null> {
  await using file = await open(path, 'r').catch(() => null);
  if (file === null) return null;
  try {
    const { bytesRead, buffer } = await file.read(Buffer.alloc(MAX_REF_BYTES), 0, MAX_REF_BYTES, 0);
    return buffer.toString('utf8', 0, bytesRead);
  } catch {
    return null;
  }
}

/** Replaces a small file atomically. */
export async function replaceFile(path: string, text: string): Promise<void> {
  if (!isAbsolute(path)) throw new Error(`${path} is not absolute`);
  const temporary = `${path}.${randomBytes(6).toString('hex')}.new`;
  await writeFile(temporary, text, { flag: 'wx', mode: 0o600, flush: true });
  await rename(temporary, path);
}
