// Resolves revisions and reads exact object bytes for signature verification, ignoring replace refs and grafts.

import fs from 'node:fs';
import path from 'node:path';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { ProcessError } from '../../process/process-error.ts';
import { type FallbackReader, InProcessReader } from './in-process-reader.ts';
import { InvalidObjectError } from './object-reader.ts';
import { loadIsomorphicGit } from './packed-objects.ts';
import { readRegular } from './regular-file.ts';

export interface RawObject {
  readonly kind: 'object';
  /** The full ID that the revision resolved to. A tag is peeled only if the revision asks for it. */
  readonly oid: string;
  readonly type: string;
  readonly bytes: Uint8Array;
  /** The full ref, if the revision is just the name of one. */
  readonly ref?: string;
}

export interface RawObjectRefusal {
  readonly kind: 'refused';
  readonly reason:
    | 'unknown-rev'
    | 'ambiguous-rev'
    | 'unreadable-object'
    | 'unreadable-repository'
    | 'sha256-repository'
    | 'not-commit-or-tag'
    | 'object-too-large';
  readonly detail: string;
  readonly oid: string | null;
}

export interface RawObjectReader {
  /** Resolves a revision and reads its object. Failures are returned, not thrown. */
  readonly read: (rev: string) => Promise<RawObject | RawObjectRefusal>;
}

const MAX_OBJECT_BYTES = 64 * 1024 * 1024;
/**
 * The memory budget for expanded packs, beyond which the git client reads them. It is larger than that of the
 * controller's mirror, because verification is short-lived and should rarely need git installed.
 */
const MAX_PACK_BYTES = 256 * 1024 * 1024;
/** How soon an idle `git cat-file` process is stopped. While it runs, it keeps the Windlass command from exiting. */
const CLIENT_IDLE_MS = 200;
const MAX_TEXT_BYTES = 1024 * 1024;
const OID = /^[0-9a-f]{40}$/;

interface Repository {
  /** The directory that contains HEAD. A linked worktree has its own. */
  readonly gitDir: string;
  /** The directory that contains the objects, refs and config. */
  readonly commonDir: string;
  readonly objects: InProcessReader;
}

interface ResolvedRev {
  readonly oid: string;
  readonly ref?: string;
}

class RevisionError extends Error {
  readonly reason: RawObjectRefusal['reason'];
  readonly oid: string | null;

  constructor(reason: RawObjectRefusal['reason'], detail: string, oid: string | null = null) {
    super(detail);
    this.reason = reason;
    this.oid = oid;
  }
}

/** Opens a bare repository, a `.git` directory or file, or a working tree. If that fails, each read reports it. */
export function openRawObjects(directory: string): RawObjectReader {
  let repository: Repository | RevisionError | undefined;
  return {
    read: async (rev) => {
      try {
        repository ??= openRepository(directory);
        if (repository instanceof RevisionError) throw repository;
        const { oid, ref } = await resolveRev(repository, rev);
        return { ...(await readRaw(repository, oid)), ...(ref === undefined ? {} : { ref }) };
      } catch (error) {
        if (error instanceof RevisionError)
          return { kind: 'refused', reason: error.reason, detail: error.message, oid: error.oid };
        const detail = describeError(error);
        return { kind: 'refused', reason: 'unreadable-object', detail, oid: null };
      }
    },
  };
}

/** Returns the read function for `verifyRevs`. It keeps one reader, with its caches, for each directory. */
export function createRawObjectSource(): (gitDir: string, rev: string) => Promise<RawObject | RawObjectRefusal> {
  const readers = new Map<string, RawObjectReader>();
  return (gitDir, rev) => {
    let reader = readers.get(gitDir);
    if (!reader) {
      reader = openRawObjects(gitDir);
      readers.set(gitDir, reader);
    }
    return reader.read(rev);
  };
}

const readText = (file: string): string => readRegular(file, MAX_TEXT_BYTES).toString('utf8');

function openRepository(directory: string): Repository | RevisionError {
  try {
    const gitDir = findGitDir(path.resolve(directory));
    if (!gitDir) return new RevisionError('unreadable-repository', 'not a git repository');
    const commonFile = path.join(gitDir, 'commondir');
    const commonDir = fs.existsSync(commonFile) ? path.resolve(gitDir, readText(commonFile).trim()) : gitDir;
    const format = readObjectFormat(path.join(commonDir, 'config'));
    if (format !== 'sha1') return new RevisionError('sha256-repository', `object format ${format}`);
    const objects = new InProcessReader(commonDir, { maxPackBytes: MAX_PACK_BYTES, open: () => openClient(commonDir) });
    return { gitDir, commonDir, objects };
  } catch (error) {
    return new RevisionError('unreadable-repository', getErrorMessage(error));
  }
}

async function openClient(gitDir: string): Promise<FallbackReader> {
  const { CatFileReader } = await import('./cat-file-reader.ts');
  return new CatFileReader(gitDir, await import('../../process/run.ts'), CLIENT_IDLE_MS);
}

function findGitDir(directory: string): string | null {
  if (!fs.existsSync(directory)) return null;
  if (fs.statSync(directory).isFile()) return followGitFile(directory);
  const isGitDir =
    fs.existsSync(path.join(directory, 'HEAD')) &&
    (fs.existsSync(path.join(directory, 'objects')) || fs.existsSync(path.join(directory, 'commondir')));
  if (isGitDir) return directory;
  const inner = path.join(directory, '.git');
  return fs.existsSync(inner) ? findGitDir(inner) : null;
}

/** Follows the `gitdir: PATH` line in the `.git` file of a linked worktree or submodule. */
function followGitFile(file: string): string | null {
  const match = /^gitdir: (.+?)\s*$/.exec(readText(file));
  return match ? path.resolve(path.dirname(file), match[1]!) : null;
}

/** Reads `extensions.objectFormat`, which git takes only from the repository's own config. */
function readObjectFormat(configFile: string): string {
  if (!fs.existsSync(configFile)) return 'sha1';
  let section = '';
  let format = 'sha1';
  for (const line of readText(configFile).split('\n')) {
    const header = /^\s*\[\s*([^\]\s"]+)[^\]]*\](.*)$/.exec(line);
    if (header) section = header[1]!.toLowerCase();
    const setting = /^\s*objectformat\s*=\s*"?([^\s"#;]*)/i.exec(header ? header[2]! : line);
    if (setting && section === 'extensions') format = setting[1]!.toLowerCase();
  }
  return format;
}

/** Supports full and abbreviated IDs, HEAD and ref names, followed by any of `~N`, `^N`, `^{}` and `^{commit}`. */
async function resolveRev(repository: Repository, rev: string): Promise<ResolvedRev> {
  const split = /^(.*?)((?:~[0-9]*|\^[0-9]*|\^\{(?:commit)?\})*)$/s.exec(rev)!;
  const named = await resolveName(repository, split[1]!);
  if (split[2] === '') return named;
  let { oid } = named;
  for (const [step] of split[2]!.matchAll(/~[0-9]*|\^\{(?:commit)?\}|\^[0-9]*/g)) {
    const isPeel = step.startsWith('^{');
    const count = step.length === 1 || isPeel ? 1 : Number(step.slice(1));
    oid = await peelTags(repository, oid);
    if (isPeel || (step[0] === '^' && count === 0)) continue;
    if (step[0] === '^') oid = await readParent(repository, oid, count);
    else for (let back = 0; back < count; back++) oid = await readParent(repository, oid, 1);
  }
  return { oid };
}

async function resolveName(repository: Repository, name: string): Promise<ResolvedRev> {
  if (OID.test(name)) return { oid: name };
  if (/^[0-9A-Fa-f]{40}$/.test(name)) return { oid: name.toLowerCase() };
  if (/^[0-9A-Fa-f]{64}$/.test(name))
    throw new RevisionError('sha256-repository', 'SHA-256 object IDs are not supported');
  if (isRefName(name)) {
    const resolved = await resolveRefName(repository, name === '@' ? 'HEAD' : name);
    if (resolved !== null) return resolved;
  }
  if (/^[0-9A-Fa-f]{4,39}$/.test(name)) return { oid: await expandPrefix(repository, name.toLowerCase()) };
  throw new RevisionError('unknown-rev', 'no such object or ref');
}

/** Applies the rules of git-check-ref-format, so that a revision cannot name a file outside the refs. */
function isRefName(name: string): boolean {
  if (name === '' || name.startsWith('-') || name.endsWith('/') || name.endsWith('.')) return false;
  if (/[\0-\x20\x7f~^:?*[\\]|\.\.|@\{|\/\//.test(name)) return false;
  return name.split('/').every((part) => part !== '' && !part.startsWith('.') && !part.endsWith('.lock'));
}

async function resolveRefName(repository: Repository, name: string): Promise<ResolvedRev | null> {
  let ref = name;
  if (name === 'HEAD') {
    const head = readText(path.join(repository.gitDir, 'HEAD')).trim();
    ref = head.startsWith('ref: ') ? head.slice('ref: '.length).trim() : head;
    if (OID.test(ref)) return { oid: ref };
    if (!isRefName(ref)) return null;
  }
  // Only upper-case names such as FETCH_HEAD are refs at the top level; `config` and `description` are not.
  const isTopLevel = /^[A-Z_]+$/.test(ref);
  const candidates = ref.startsWith('refs/')
    ? [ref, `refs/tags/${ref}`, `refs/heads/${ref}`]
    : [
        ...(isTopLevel ? [ref] : []),
        `refs/${ref}`,
        `refs/tags/${ref}`,
        `refs/heads/${ref}`,
        `refs/remotes/${ref}`,
        `refs/remotes/${ref}/HEAD`,
      ];
  const { resolveRef } = await loadIsomorphicGit();
  const isSpecialFile = (name: string): boolean => {
    const stats = fs.statSync(path.join(repository.commonDir, name), { throwIfNoEntry: false });
    return stats !== undefined && !stats.isFile() && !stats.isDirectory();
  };
  if (isSpecialFile('packed-refs')) return null;
  for (const candidate of candidates) {
    try {
      if (isSpecialFile(candidate)) continue;
      const oid = await resolveRef({ fs, gitdir: repository.commonDir, ref: candidate });
      if (OID.test(oid)) return candidate.startsWith('refs/') ? { oid, ref: candidate } : { oid };
    } catch {
      // This candidate does not resolve, so try the next one.
    }
  }
  return null;
}

async function expandPrefix(repository: Repository, short: string): Promise<string> {
  const [oid, ...more] = await repository.objects.findByPrefix(short);
  if (oid === undefined) throw new RevisionError('unknown-rev', 'no such object or ref');
  if (more.length > 0) throw new RevisionError('ambiguous-rev', 'the prefix matches more than one object');
  return oid;
}

async function readRaw(repository: Repository, oid: string): Promise<RawObject> {
  try {
    return { kind: 'object', oid, ...(await repository.objects.read(oid, MAX_OBJECT_BYTES)) };
  } catch (error) {
    if (!(error instanceof Fault)) throw new RevisionError('unreadable-object', describeError(error), oid);
    // The verifier checks the hash and type itself, and has a specific reason for each.
    if (error.cause instanceof InvalidObjectError) return { kind: 'object', oid, ...error.cause.object };
    if (error.code === 'GIT_TOO_LARGE') throw new RevisionError('object-too-large', error.message, oid);
    if (error.data['oid'] === oid) throw new RevisionError('unknown-rev', 'no such object', oid);
    // The Fault's own message is about a mirror, and its advice does not apply to this repository.
    throw new RevisionError('unreadable-object', describeError(error.cause ?? 'the object is damaged'), oid);
  }
}

function describeError(error: unknown): string {
  if (error instanceof ProcessError && error.kind === 'missing')
    return 'a pack is damaged or too large to read in memory; install git to read it';
  return getErrorMessage(error);
}

async function peelTags(repository: Repository, oid: string): Promise<string> {
  let current = oid;
  for (let depth = 0; depth < 16; depth++) {
    const { type, bytes } = await readRaw(repository, current);
    if (type !== 'tag') return current;
    const match = /^object ([0-9a-f]{40})\n/.exec(Buffer.from(bytes).toString('latin1', 0, 48));
    if (!match) throw new RevisionError('unreadable-object', 'malformed tag', current);
    current = match[1]!;
  }
  throw new RevisionError('unreadable-object', 'tags are nested too deeply', oid);
}

async function readParent(repository: Repository, oid: string, position: number): Promise<string> {
  const { type, bytes } = await readRaw(repository, await peelTags(repository, oid));
  const head = Buffer.from(bytes).toString('latin1', 0, 48 * (position + 2));
  const parents = type === 'commit' ? [...head.matchAll(/(?<=\n)parent ([0-9a-f]{40})(?=\n)/g)] : [];
  const parent = parents[position - 1]?.[1];
  if (!parent) throw new RevisionError('unknown-rev', 'no such parent');
  return parent;
}
