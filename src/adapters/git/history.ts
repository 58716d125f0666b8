// Answers questions about the mirror's commits, their files, ancestry and tags. Long walks are left to the git client.

import { Semaphore } from '../../core/async/concurrency.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Listing } from '../../core/state/listing.ts';
import { hasWording } from '../../core/wording.ts';
import type { FileChange } from '../../ports/clone.ts';
import type { CommitFacts, ListedTag, MirroredTag, SignedObject } from '../../ports/source.ts';
import type { Run, RunOutput } from '../process/run.ts';
import { FOLDER_HISTORY_ARGUMENTS, parseFolderHistory } from './folder-history.ts';
import { buildMirrorCommand } from './git-command.ts';
import { toGitProcessFault } from './git-fault.ts';
import { GIT_WORDINGS } from './git-wordings.ts';
import { TAG_REFS } from './mirror.ts';
import { isOid, type ObjectReader, requireOid } from './objects/object-reader.ts';
import { parseCommitFacts, parseParentsLeniently } from './objects/parse-commit.ts';
import { TreeReader } from './objects/tree-reader.ts';
import { parseTagListing, TAG_LISTING_FORMAT } from './tag-listing.ts';

export const MAX_COMMIT_BYTES = 8 * 1024 * 1024;
const MAX_TAGS = 10_000;
const MAX_CACHED_HISTORIES = 8;
const MAX_CACHED_LISTINGS = 4;
export const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;
/** The number of ancestors to walk in process before asking git. A push rarely adds more than a few commits. */
const MAX_WALK_WITH_CLIENT = 300;
const MAX_WALK_WITHOUT_CLIENT = 500_000;

type TagRef = Pick<MirroredTag, 'name' | 'oid'>;

export interface HistoryOptions {
  /** The source's name, for messages. */
  readonly name: string;
  readonly mirrorDir: string;
  readonly reader: ObjectReader;
  readonly hasClient: boolean;
  readonly run: Run;
  readonly deadlineMs: number;
  readonly signal: AbortSignal;
}

export class MirrorHistory {
  readonly #options: HistoryOptions;
  readonly #commits = new Map<string, CommitFacts>();
  readonly #changes = new Map<string, readonly FileChange[]>();
  readonly #listings = new Map<string, Listing>();
  readonly #listingLock = new Semaphore(1);
  readonly #trees: TreeReader;

  constructor(options: HistoryOptions) {
    this.#options = options;
    this.#trees = new TreeReader(options.reader);
  }

  async commit(id: string): Promise<CommitFacts> {
    const cached = this.#commits.get(id);
    if (cached !== undefined) return cached;
    const facts = await this.#readCommit(requireOid(id));
    if (this.#commits.size > 1_000) this.#commits.clear();
    this.#commits.set(id, facts);
    return facts;
  }

  async listFiles(commit: string): Promise<Listing> {
    const cached = this.#listings.get(commit);
    if (cached !== undefined) return cached;
    // Listings run one at a time. Concurrent ones would load the same trees twice and evict each other's cache entries.
    return this.#listingLock.run(async () => {
      const { tree } = await this.commit(commit);
      this.#trees.trim();
      const listing = await this.#trees.list(commit, tree);
      if (this.#listings.size >= MAX_CACHED_LISTINGS) this.#listings.delete(this.#listings.keys().next().value!);
      this.#listings.set(commit, listing);
      return listing;
    });
  }

  async object(oid: string): Promise<SignedObject> {
    const { type, bytes } = await this.#options.reader.read(oid, MAX_COMMIT_BYTES);
    if (type !== 'commit' && type !== 'tag')
      throw new Fault('GIT_REFUSED', `${oid} is a ${type}, not a commit or tag`, { data: { oid } });
    return { oid, type, bytes };
  }

  async descends(descendant: string, ancestor: string): Promise<boolean> {
    if (requireOid(descendant) === requireOid(ancestor)) return true;
    const { hasClient } = this.#options;
    const isAncestor = await this.#searchAncestors(
      descendant,
      ancestor,
      hasClient ? MAX_WALK_WITH_CLIENT : MAX_WALK_WITHOUT_CLIENT,
    );
    if (isAncestor !== 'unknown') return isAncestor;
    if (!hasClient)
      throw new Fault('GIT_TOO_LARGE', `the history of ${descendant} is too long to search without the git client`);
    return this.#checkAncestryWithGit(descendant, ancestor);
  }

  async commitsSince(tip: string, since: string | null, maxCommits: number): Promise<readonly string[]> {
    const { hasClient } = this.#options;
    const tooMany = () =>
      new Fault('GIT_TOO_LARGE', `${this.#options.name}: more than ${maxCommits} new commits arrived in one fetch`, {
        data: { tip },
      });
    if (!hasClient) {
      const seen = new Set([requireOid(tip)]);
      for (const id of seen) {
        if (seen.size > maxCommits) throw tooMany();
        if (id !== since) for (const parent of await this.#readParents(id)) seen.add(parent);
      }
      if (since !== null) seen.delete(since);
      return [...seen];
    }
    const range = [requireOid(tip), ...(since === null ? [] : [`^${requireOid(since)}`])];
    const listed = await this.#queryGit(['rev-list', `--max-count=${maxCommits + 1}`, ...range, '--']);
    if (listed.length > maxCommits) throw tooMany();
    return listed.filter(isOid);
  }

  async listChanges(commit: string, folder: string): Promise<readonly FileChange[]> {
    const key = `${requireOid(commit)} ${folder}`;
    const cached = this.#changes.get(key);
    if (cached !== undefined) return cached;
    const changes = parseFolderHistory(await this.#queryGit([...FOLDER_HISTORY_ARGUMENTS, commit, '--', folder]));
    if (this.#changes.size >= MAX_CACHED_HISTORIES) this.#changes.clear();
    this.#changes.set(key, changes);
    return changes;
  }

  async listStatementTags(): Promise<readonly ListedTag[]> {
    const { hasClient } = this.#options;
    // Any of these tags may hold the signed rejection of a request, so fail instead of returning an incomplete list.
    if (!hasClient)
      throw new Fault('GIT_UNREACHABLE', `${this.#options.name}: install git (2.31 or newer) to fetch statement tags`);
    const listed = await this.#queryGit([
      'for-each-ref',
      `--count=${MAX_TAGS + 1}`,
      TAG_LISTING_FORMAT,
      '--',
      TAG_REFS,
    ]);
    if (listed.length > MAX_TAGS)
      throw new Fault(
        'GIT_TOO_LARGE',
        `${this.#options.name}: there are more than ${MAX_TAGS} tags under refs/tags/windlass/; delete those of finished requests from the repository`,
      );
    return parseTagListing(listed, (ref) => `refs/tags/windlass/${ref.slice(TAG_REFS.length)}`);
  }

  /** Lists the refs of all fetched tags, even if there are too many for `listStatementTags`. */
  async listTagRefs(): Promise<readonly TagRef[]> {
    const listed = await this.#queryGit(['for-each-ref', '--format=%(objectname) %(refname)', '--', TAG_REFS]);
    return listed.map((line) => ({ oid: line.slice(0, 40), name: `windlass/${line.slice(41 + TAG_REFS.length)}` }));
  }

  /** Deletes all the refs, or none if a fetch has moved one of them since it was listed. */
  async deleteTagRefs(tags: readonly TagRef[]): Promise<void> {
    // A name that is not UTF-8 was changed by its decoding, and would fail the deletion of all the others.
    const commands = tags
      .filter(({ name }) => !name.includes('\uFFFD'))
      .map(({ name, oid }) => `delete ${TAG_REFS}${name.slice('windlass/'.length)} ${oid}\n`);
    if (commands.length === 0) return;
    const { exitCode, stderr } = await this.#runGit(['update-ref', '--stdin'], commands.join(''));
    if (exitCode !== 0) throw new Fault('FILES_FAILED', `${this.#options.name}: ${stderr.split('\n')[0] ?? ''}`);
  }

  async #readCommit(id: string): Promise<CommitFacts> {
    const { reader } = this.#options;
    try {
      const { type, bytes } = await reader.read(id, MAX_COMMIT_BYTES);
      if (type !== 'commit') throw new Fault('GIT_REFUSED', `${id} is a ${type}, not a commit`, { data: { oid: id } });
      return parseCommitFacts(id, bytes);
    } catch (error) {
      if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') return this.#readOversizedCommit(id, error);
      throw error;
    }
  }

  /**
   * Reads only the tree, parents and date of an oversized commit, which anyone with push access can create. Such a
   * commit never counts as a signed request or approval, but history must stay readable through it.
   */
  async #readOversizedCommit(id: string, tooLarge: Fault): Promise<CommitFacts> {
    const { hasClient, reader } = this.#options;
    if (!hasClient) {
      // Without the git client, the only way to get the headers is to read the whole commit.
      const { type, bytes } = await reader.read(id, Number.MAX_SAFE_INTEGER);
      if (type !== 'commit') throw tooLarge;
      return parseCommitFacts(id, bytes);
    }
    const [type] = await this.#queryGit(['cat-file', '-t', id]);
    if (type !== 'commit') throw tooLarge;
    const lines = await this.#queryGit(['rev-list', '--max-count=1', '--format=%T %P%n%ct', id, '--']);
    const [tree = '', ...parents] = (lines[1] ?? '').trim().split(' ');
    if (![tree, ...parents].every(isOid)) throw tooLarge;
    const seconds = /^\d{1,12}$/.test(lines[2] ?? '') ? Number(lines[2]) : 0;
    return { id, tree, parents, subject: '(too large to be shown)', author: '', committedAtMs: seconds * 1000 };
  }

  /** Searches breadth first, so that a recent ancestor is found without reading the rest of the history. */
  async #searchAncestors(descendant: string, ancestor: string, maxCommits: number): Promise<boolean | 'unknown'> {
    const seen = new Set([descendant]);
    let level = [descendant];
    while (level.length > 0) {
      if (seen.size > maxCommits) return 'unknown';
      const parents = await Promise.all(level.map((id) => this.#readParents(id)));
      level = [];
      for (const parent of parents.flat()) {
        if (parent === ancestor) return true;
        if (seen.has(parent)) continue;
        seen.add(parent);
        level.push(parent);
      }
    }
    return false;
  }

  /** Falls back to lenient parsing, because a malformed commit must not stop a history walk. */
  async #readParents(id: string): Promise<readonly string[]> {
    const facts = await this.commit(id).catch(ignoreCodes('GIT_REFUSED'));
    if (facts) return facts.parents;
    const { reader } = this.#options;
    const { type, bytes } = await reader.read(id, MAX_COMMIT_BYTES);
    return type === 'commit' ? parseParentsLeniently(bytes) : [];
  }

  async #checkAncestryWithGit(descendant: string, ancestor: string): Promise<boolean> {
    const result = await this.#runGit(['merge-base', '--is-ancestor', ancestor, descendant]);
    if (result.exitCode === 0) return true;
    if (result.exitCode === 1) return false;
    // A commit that the mirror lacks is not an ancestor. Git reports a damaged commit in the same way, so check which
    // it is.
    if (!hasWording(GIT_WORDINGS.noObject, result.stderr)) throw this.#toQueryFault(result);
    try {
      await this.commit(ancestor);
    } catch (error) {
      if (error instanceof Fault && error.code === 'GIT_OBJECT_MISSING' && error.data['oid'] === ancestor) return false;
      throw error;
    }
    throw this.#toQueryFault(result);
  }

  /** Runs a read-only git command and returns its output lines. */
  async #queryGit(args: readonly string[]): Promise<readonly string[]> {
    const result = await this.#runGit(args);
    if (result.exitCode !== 0) throw this.#toQueryFault(result);
    return result.stdout.split('\n').filter((line) => line !== '');
  }

  #runGit(args: readonly string[], input = ''): Promise<RunOutput> {
    const { name, mirrorDir, run, deadlineMs, signal } = this.#options;
    const command = buildMirrorCommand(mirrorDir, args);
    return run({ ...command, input, deadlineMs, maxOutputBytes: MAX_OUTPUT_BYTES, signal }).catch((error: unknown) => {
      throw toGitProcessFault(name, error);
    });
  }

  /** A git process that was killed is a transient failure and does not mean that an object is missing. */
  #toQueryFault({ signal, stderr }: Pick<RunOutput, 'signal' | 'stderr'>): Fault {
    const { name } = this.#options;
    if (signal !== null)
      return new Fault('GIT_UNREACHABLE', `${name}: git was killed by ${signal} while reading the mirror`);
    return new Fault('GIT_OBJECT_MISSING', `${name}: ${stderr.split('\n')[0] ?? ''}`);
  }
}
