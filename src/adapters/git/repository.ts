// The Source port on a bare git mirror of one ref. A fetched commit becomes the tip only after it is validated.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { Listing } from '../../core/state/listing.ts';
import type { Clock } from '../../ports/clock.ts';
import type { CommitFacts, SignedObject, Source, SourceSpec } from '../../ports/source.ts';
import { ProcessError, type Programs, type RunOutput, run, spawnStream } from '../process/run.ts';
import { CatFileReader } from './cat-file-reader.ts';
import { parseCommitFacts, walkedParents } from './commit-reader.ts';
import {
  type Credentials,
  fetchArguments,
  gitEnvironment,
  listRefsArguments,
  mirrorArguments,
  writeGlobalConfig,
} from './git-command.ts';
import { faultOfFetch, faultOfProcess, isLockTrouble, isNothingTaken, oddHeader } from './git-fault.ts';
import { fetchInProcess, type InProcessFetchInput, listRefsInProcess } from './in-process-fetch.ts';
import { InProcessReader } from './in-process-reader.ts';
import { FETCHED_REF, Mirror, PINS, PREVIOUS_REF, TIP_REF } from './mirror.ts';
import { isOid, type ObjectReader, requireOid } from './object-reader.ts';
import { type PackWatch, watchPacks } from './pack-watch.ts';
import { findRepository, readRef, removeLooseRef, replaceFile, writeRef } from './ref-files.ts';
import { Remote } from './remote.ts';
import { SharedCall } from './shared-call.ts';
import { parseAddress, type SourceAddress } from './source-address.ts';
import {
  chooseRef,
  findKnownRef,
  listCandidates,
  parseRemoteRefs,
  type RefHints,
  type RemoteRefs,
  withChosenRef,
} from './tracked-ref.ts';
import { TreeReader } from './tree-reader.ts';
import { listUncommitted, snapshotWorktree } from './worktree.ts';

export type { Credentials } from './git-command.ts';

export interface SourceLimits {
  /** The maximum download size of one fetch. */
  readonly fetchBytes: number;
  readonly fetchMs: number;
  /** The maximum size of a blob that can be read. */
  readonly blobBytes: number;
}

export const DEFAULT_SOURCE_LIMITS: SourceLimits = {
  fetchBytes: 1024 * 1024 * 1024,
  fetchMs: 5 * 60_000,
  blobBytes: 50 * 1024 * 1024,
};

export interface SourceOptions extends RefHints {
  readonly spec: SourceSpec;
  /** The absolute path of a directory used only by this source. It is created if needed. */
  readonly mirrorDir: string;
  readonly clock: Clock;
  readonly limits?: SourceLimits;
  /** Called for each fetch, so that rotating a credential needs no restart. */
  readonly credentials?: () => Promise<Credentials>;
  readonly programs?: Programs;
  /** Also fetches the tags under `refs/tags/windlass/`, which may contain signed statements. */
  readonly tags?: boolean;
  /** Proxy and certificate variables for HTTP(S). They default to those of this process. */
  readonly network?: Readonly<Record<string, string>>;
  /** `none` behaves as if git were not installed. The default is `detect`. */
  readonly client?: 'detect' | 'none';
  /** Reads one commit, which may be shallow or detached, or the working tree. History is incomplete, so the mirror must be temporary. */
  readonly snapshot?: 'commit' | 'worktree';
}

const MAX_COMMIT_BYTES = 8 * 1024 * 1024;
const MAX_TAG_DEPTH = 5;
const TAG_REFS = 'refs/windlass/tags/';
const TAG_REFSPEC = `+refs/tags/windlass/*:${TAG_REFS}*`;
const MAX_TAGS = 10_000;
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;
const LOCK_TRIES = 6;
/** The number of ancestors to walk in process before asking git. A push rarely adds more than a few commits. */
const MAX_WALK_WITH_CLIENT = 300;
const MAX_WALK_WITHOUT_CLIENT = 500_000;
const MAX_CACHED_LISTINGS = 4;
/** Each skipped object restarts the fetch, so their number is limited. */
const MAX_FSCK_SKIPS = 20;
const FSCK_SKIP_FILE = 'passed-over';
/** Every fetch adds a pack, and `git gc` runs when there are more than this. */
const GC_PACK_THRESHOLD = 50;
const GC_DEADLINE_MS = 15 * 60_000;
const PIN_NAME = /^(?!.*\.\.)(?!.*\.lock$)[A-Za-z0-9_][A-Za-z0-9._-]{0,199}(?<!\.)$/;

/** Throws USAGE for an invalid URL or ref. The mirror is not opened until the first call. */
export function openSource(options: SourceOptions): Source {
  const address = parseAddress(options.spec.url);
  const url = address.kind === 'http' && address.login ? address.url : options.spec.url;
  return new GitSource({ ...options, spec: { ...options.spec, url } }, address);
}

class GitSource implements Source {
  readonly #options: SourceOptions;
  readonly #address: SourceAddress;
  readonly #remote: Remote;
  /** Null until the first fetch, if the remote has to be asked. */
  #chosenRef: string | null;
  readonly #limits: SourceLimits;
  readonly #programs: Programs;
  readonly #mirror: Mirror;
  readonly #fetches = new SharedCall((signal) => this.#fetchOnce(signal));
  readonly #listings = new Map<string, Listing>();
  readonly #commits = new Map<string, CommitFacts>();
  readonly #closing = new AbortController();
  #ready: Promise<OpenedMirror> | null = null;
  /** The ref's last value and the commit that it resolved to. They differ for an annotated tag. */
  #accepted: { readonly raw: string; readonly tip: string } | null = null;
  #listingQueue: Promise<unknown> = Promise.resolve();
  #gc: Promise<unknown> = Promise.resolve();
  #isGcRunning = false;
  readonly #fsckSkips = new Set<string>();

  constructor(options: SourceOptions, address: SourceAddress) {
    this.#options = options;
    this.#address = address;
    // A CI checkout has no branch. A remote's HEAD is never followed, because it can move to another branch.
    const isHead = options.spec.ref === 'HEAD' && address.kind === 'local';
    this.#chosenRef = isHead ? 'HEAD' : findKnownRef(options.spec, options);
    this.#limits = options.limits ?? DEFAULT_SOURCE_LIMITS;
    this.#programs = options.programs ?? { run, spawnStream };
    this.#mirror = new Mirror(options.mirrorDir, options.clock);
    const { mirrorDir, credentials, network } = options;
    this.#remote = new Remote({ address, mirrorDir, credentials, network, run: this.#programs.run });
  }

  get spec(): SourceSpec {
    return withChosenRef(this.#options.spec, this.#ref);
  }

  get #ref(): string {
    return this.#chosenRef ?? listCandidates(this.#options.spec.ref)[0];
  }

  #describeSource(ref: string): string {
    return `${this.#address.kind === 'local' ? this.#address.path : this.#address.url}\n${ref}\n`;
  }

  async listUncommitted(): Promise<readonly string[]> {
    return this.#address.kind === 'local' ? listUncommitted(this.#address.path, this.#programs.run) : [];
  }

  async fetch(signal?: AbortSignal): Promise<string> {
    try {
      return await this.#fetches.call(signal);
    } catch (error) {
      if (signal?.aborted && !(error instanceof Fault)) {
        throw new Fault('CANCELLED', `${this.spec.name}: the fetch was cancelled`, { cause: error });
      }
      throw error;
    }
  }

  async tip(): Promise<string | null> {
    await this.#open();
    if (this.#chosenRef === null && (await this.#mirror.readSource()) !== this.#describeSource(this.#ref)) return null;
    return this.#readMirrorRef(TIP_REF);
  }

  async commit(id: string): Promise<CommitFacts> {
    const cached = this.#commits.get(id);
    if (cached !== undefined) return cached;
    const facts = await this.#readCommit(requireOid(id));
    if (this.#commits.size > 1_000) this.#commits.clear();
    this.#commits.set(id, facts);
    return facts;
  }

  async descends(descendant: string, ancestor: string): Promise<boolean> {
    if (requireOid(descendant) === requireOid(ancestor)) return true;
    const { hasClient } = await this.#open();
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

  async list(commit: string): Promise<Listing> {
    const cached = this.#listings.get(commit);
    if (cached !== undefined) return cached;
    // Listings run one at a time. Concurrent ones would load the same trees twice and evict each other's cache entries.
    const queued = this.#listingQueue.then(
      () => this.#list(commit),
      () => this.#list(commit),
    );
    this.#listingQueue = queued.catch(() => {});
    return queued;
  }

  async blob(oid: string, maxBytes: number): Promise<Uint8Array> {
    const { reader } = await this.#open();
    const { type, bytes } = await reader.read(requireOid(oid), Math.min(maxBytes, this.#limits.blobBytes));
    if (type !== 'blob') throw new Fault('GIT_REFUSED', `${oid} is a ${type}, not a file`, { data: { oid } });
    return bytes;
  }

  async object(oid: string): Promise<SignedObject> {
    const { reader } = await this.#open();
    const { type, bytes } = await reader.read(requireOid(oid), MAX_COMMIT_BYTES);
    if (type !== 'commit' && type !== 'tag')
      throw new Fault('GIT_REFUSED', `${oid} is a ${type}, not a commit or tag`, { data: { oid } });
    return { oid, type, bytes };
  }

  async commitsSince(tip: string, since: string | null, maxCommits: number): Promise<readonly string[]> {
    const { hasClient } = await this.#open();
    const tooMany = () =>
      new Fault('GIT_TOO_LARGE', `${this.spec.name}: more than ${maxCommits} new commits arrived in one fetch`, {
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

  async tags(): Promise<readonly string[]> {
    const { hasClient } = await this.#open();
    if (this.#options.tags !== true) return [];
    // Any tag may contain a rejection, so fail instead of returning an incomplete list.
    if (!hasClient)
      throw new Fault('GIT_UNREACHABLE', `${this.spec.name}: install git (2.29 or newer) to fetch statement tags`);
    const format = '--format=%(objecttype) %(objectname)';
    const listed = await this.#queryGit(['for-each-ref', `--count=${MAX_TAGS + 1}`, format, '--', TAG_REFS]);
    if (listed.length > MAX_TAGS)
      throw new Fault(
        'GIT_TOO_LARGE',
        `${this.spec.name}: there are more than ${MAX_TAGS} tags under refs/tags/windlass/; delete those of finished requests`,
      );
    return listed.flatMap((line) => /^tag ([0-9a-f]{40})$/.exec(line)?.[1] ?? []);
  }

  async pin(name: string, commit: string): Promise<void> {
    if (!PIN_NAME.test(name)) throw new Error(`invalid pin name ${JSON.stringify(name)}`);
    await this.commit(commit);
    await writeRef(this.#mirror.dir, `${PINS}/${name}`, commit);
  }

  async close(): Promise<void> {
    this.#closing.abort(new Error('the source is closed'));
    await this.#fetches.stop(this.#closing.signal.reason);
    await this.#gc;
    const opened = await this.#ready?.catch(() => null);
    await opened?.reader.close();
    await this.#mirror.close();
  }

  // --- opening

  #open(): Promise<OpenedMirror> {
    if (this.#closing.signal.aborted) return Promise.reject(new Error(`the source ${this.spec.name} is closed`));
    this.#ready ??= this.#openOnce().catch((error: unknown) => {
      this.#ready = null;
      if (error instanceof Fault) throw error;
      const message = error instanceof Error ? error.message : String(error);
      throw new Fault('FILES_FAILED', `cannot open the mirror of ${this.spec.name}: ${message}`, { cause: error });
    });
    return this.#ready;
  }

  async #openOnce(): Promise<OpenedMirror> {
    const { dir } = this.#mirror;
    await this.#mirror.open(this.#chosenRef === null ? null : this.#describeSource(this.#chosenRef));
    const hasClient = this.#options.client !== 'none' && (await this.#findClient());
    if (hasClient) await writeGlobalConfig(dir, this.#address);
    const reader: ObjectReader = hasClient ? new CatFileReader(dir, this.#programs) : new InProcessReader(dir);
    return { hasClient, reader, trees: new TreeReader(reader) };
  }

  async #findClient(): Promise<boolean> {
    try {
      const { stdout } = await this.#programs.run({
        program: 'git',
        args: ['--version'],
        cwd: this.#mirror.dir,
        env: gitEnvironment(this.#mirror.dir),
        deadlineMs: 20_000,
      });
      const [, major = '0', minor = '0'] = /(\d+)\.(\d+)/.exec(stdout) ?? [];
      // Versions before 2.29 lack some of the options that make a fetch safe.
      return Number(major) * 1_000 + Number(minor) >= 2_029;
    } catch (error) {
      if (error instanceof ProcessError && (error.kind === 'missing' || error.kind === 'refused')) return false;
      throw faultOfProcess(this.spec.name, error);
    }
  }

  // --- fetching

  async #fetchOnce(signal: AbortSignal): Promise<string> {
    const opened = await this.#open();
    const stop = AbortSignal.any([signal, this.#closing.signal]);
    if (this.#options.snapshot === 'worktree') return this.#snapshotWorktree(stop);
    this.#chosenRef ??= await this.#chooseRef(stop);
    const tip = await this.#readMirrorRef(TIP_REF);
    // A tag can be pushed without a new commit, so an unchanged ref does not allow skipping a fetch of tags.
    const canSkipFetch = this.#address.kind === 'local' && this.#options.tags !== true;
    if (tip !== null && canSkipFetch && this.#isAccepted(await this.#readLocalSourceRef(), tip)) return tip;
    const fetched = opened.hasClient ? await this.#fetchByClient(stop) : await this.#fetchInProcess(stop);
    if (tip !== null && this.#isAccepted(fetched, tip)) return tip;
    const accepted = await this.#accept(fetched, tip);
    this.#accepted = { raw: fetched, tip: accepted };
    return accepted;
  }

  async #snapshotWorktree(signal: AbortSignal): Promise<string> {
    if (this.#address.kind !== 'local')
      throw new Fault('USAGE', `--worktree needs a local checkout, but the source is ${this.spec.url}`);
    const commit = await snapshotWorktree({
      folder: this.#address.path,
      mirrorDir: this.#mirror.dir,
      run: this.#programs.run,
      maxBytes: this.#limits.fetchBytes,
      deadlineMs: this.#limits.fetchMs,
      signal,
    });
    return this.#accept(commit, null);
  }

  async #chooseRef(signal: AbortSignal): Promise<string> {
    const candidates = listCandidates(this.#options.spec.ref);
    const hasLocalBranch = (await this.#readLocalSourceRef()) !== null;
    const ref = hasLocalBranch ? candidates[0] : chooseRef(candidates, await this.#listRefs(candidates, signal));
    if (ref === null || (ref === 'HEAD' && !this.#options.snapshot)) throw await this.#createRefMissingFault(signal);
    await this.#mirror.setSource(this.#describeSource(ref));
    return ref;
  }

  async #listRefs(patterns: readonly string[], signal: AbortSignal): Promise<RemoteRefs> {
    const { hasClient } = await this.#open();
    if (!hasClient) return listRefsInProcess(await this.#prepareInProcess(signal));
    const { exitCode, stdout, stderr } = await this.#remote
      .run((address) => listRefsArguments(this.#mirror.dir, address, patterns), {
        deadlineMs: this.#limits.fetchMs,
        maxOutputBytes: 1024 * 1024,
        signal,
        onStart: (pid) => void this.#mirror.noteChild(pid).catch(() => {}),
      })
      .catch((error: unknown) => {
        throw faultOfProcess(this.spec.name, error);
      });
    if (exitCode !== 0) throw faultOfFetch(this.spec.name, stderr);
    return parseRemoteRefs(stdout);
  }

  /**
   * Checks whether the ref value `raw` was accepted as `tip`. It does not use the last fetched value, because a crash
   * can occur between fetching and accepting.
   */
  #isAccepted(raw: string | null, tip: string): boolean {
    return raw === tip || (raw !== null && raw === this.#accepted?.raw && tip === this.#accepted.tip);
  }

  /**
   * Reads the ref of a local source without a subprocess, which keeps polling cheap. Returns null if git must be asked.
   */
  async #readLocalSourceRef(): Promise<string | null> {
    if (this.#address.kind !== 'local' || this.#ref === 'HEAD') return null;
    const repository = await findRepository(this.#address.path);
    const oid = repository === null ? null : await readRef(repository, this.#ref);
    return oid === 'unknown' ? null : oid;
  }

  async #fetchByClient(signal: AbortSignal): Promise<string> {
    const previous = await this.#readMirrorRef(FETCHED_REF);
    const tooLarge = new AbortController();
    const { fetchBytes } = this.#limits;
    // A concurrent `git gc` also writes new packs. They contain the whole repository and must not be discarded.
    const mayCleanUp = !this.#isGcRunning;
    const watch = await watchPacks(this.#mirror.dir, fetchBytes, () => tooLarge.abort(this.#createTooLargeFault()));
    try {
      await this.#runFetch(AbortSignal.any([signal, tooLarge.signal]));
      if ((await watch.sizeBytes()) > fetchBytes) tooLarge.abort(this.#createTooLargeFault());
      tooLarge.signal.throwIfAborted();
      const fetched = await this.#readMirrorRef(FETCHED_REF);
      if (fetched === null) throw new Fault('GIT_REF_MISSING', `${this.spec.name}: nothing was fetched`);
      await this.#startGcIfNeeded(watch);
      return fetched;
    } catch (error) {
      // The cleanup would also delete the temporary files of a concurrent `git gc`.
      if (mayCleanUp) await this.#mirror.clearFetch();
      if (tooLarge.signal.aborted) {
        // Git may have finished the pack and updated the ref before it was stopped.
        await this.#undoFetch(previous);
        if (mayCleanUp) await watch.discard();
        if (!signal.aborted) throw this.#createTooLargeFault();
      }
      throw faultOfProcess(this.spec.name, error);
    } finally {
      watch.stop();
    }
  }

  async #runFetch(signal: AbortSignal): Promise<void> {
    const { dir } = this.#mirror;
    const { name } = this.spec;
    const until = performance.now() + this.#limits.fetchMs;
    for (let tries = 1; ; tries += 1) {
      const extras = {
        refspecs: this.#options.tags ? [TAG_REFSPEC] : [],
        fsckSkipList: this.#fsckSkips.size > 0 ? this.#fsckSkipPath : null,
        allowShallow: this.#options.snapshot !== undefined,
      };
      const { exitCode, stderr } = await this.#remote.run(
        (address) => fetchArguments(dir, address, this.#ref, FETCHED_REF, extras),
        {
          deadlineMs: Math.max(1, until - performance.now()),
          signal,
          onStart: (pid) => void this.#mirror.noteChild(pid).catch(() => {}),
        },
      );
      // Git exits with 0 when it refuses to update the ref from a shallow repository.
      if (exitCode === 0 && !isNothingTaken(stderr)) return;
      if (isLockTrouble(stderr) && tries < LOCK_TRIES) {
        await this.#options.clock.sleep(tries * 50, signal);
        continue;
      }
      if (await this.#skipInFsck(oddHeader(stderr))) continue;
      const fault = faultOfFetch(name, stderr);
      throw fault.code === 'GIT_REF_MISSING' ? await this.#createRefMissingFault(signal) : fault;
    }
  }

  /** Adds an object to the fsck skip list. Returns false if nothing was added, so that a retry would not help. */
  async #skipInFsck(oid: string | null): Promise<boolean> {
    if (oid === null || this.#fsckSkips.has(oid) || this.#fsckSkips.size >= MAX_FSCK_SKIPS) return false;
    this.#fsckSkips.add(oid);
    // Keep the entries of other processes that use this mirror.
    const others = await readFile(this.#fsckSkipPath, 'utf8').catch(() => '');
    const all = new Set([...this.#fsckSkips, ...others.split('\n').filter(isOid)]);
    await replaceFile(this.#fsckSkipPath, [...all, ''].join('\n'));
    return true;
  }

  get #fsckSkipPath(): string {
    return join(this.#mirror.dir, FSCK_SKIP_FILE);
  }

  async #createRefMissingFault(signal: AbortSignal): Promise<Fault> {
    const listed = await this.#listRefs(['refs/heads/*'], signal).catch(() => null);
    const branches = (listed?.names ?? [])
      .flatMap((name) => /^refs\/heads\/([\x21-\x7e]{1,100})$/.exec(name)?.[1] ?? [])
      .slice(0, 10);
    const hint = branches.length > 0 ? `it has ${branches.join(', ')}` : listed ? 'it has no branches' : '';
    const summary = `${this.spec.name}: the source has no ${this.#ref}${hint === '' ? '' : `; ${hint}`}`;
    return new Fault('GIT_REF_MISSING', summary, { data: { source: this.spec.name, ref: this.#ref, branches } });
  }

  async #prepareInProcess(signal: AbortSignal): Promise<InProcessFetchInput> {
    const previous = await this.#readMirrorRef(FETCHED_REF);
    if (this.#address.kind !== 'http') {
      throw new Fault(
        'GIT_UNREACHABLE',
        `${this.spec.name}: install git (2.29 or newer) to fetch over ${this.#address.kind}`,
      );
    }
    return {
      source: this.spec.name,
      mirrorDir: this.#mirror.dir,
      url: this.#address.url.replace(/\/+$/, ''),
      ref: this.#ref,
      known: { ref: FETCHED_REF, oid: previous },
      credentials: await this.#remote.readCredentials(),
      maxBytes: this.#limits.fetchBytes,
      signal: AbortSignal.any([signal, createDeadlineSignal(this.spec.name, this.#limits.fetchMs)]),
    };
  }

  async #fetchInProcess(signal: AbortSignal): Promise<string> {
    const input = await this.#prepareInProcess(signal);
    const fetched = await fetchInProcess(input);
    const opened = await this.#open();
    await opened.reader.close();
    if (fetched !== input.known.oid) await writeRef(this.#mirror.dir, FETCHED_REF, fetched);
    return fetched;
  }

  /** Peels tags, validates the commit's tree and then makes the commit the tip. */
  async #accept(fetched: string, previousTip: string | null): Promise<string> {
    const { reader } = await this.#open();
    let oid = fetched;
    for (let depth = 0; ; depth += 1) {
      const read = await reader.read(oid, MAX_COMMIT_BYTES).catch(async (error: unknown) => {
        // An oversized commit is accepted on its headers alone. Any other oversized object is an error.
        if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') await this.#readOversizedCommit(oid, error);
        else throw error;
      });
      if (!read || read.type === 'commit') break;
      const { type, bytes } = read;
      const target = /^object ([0-9a-f]{40})\n/.exec(Buffer.from(bytes).toString('latin1', 0, 60))?.[1];
      if (type !== 'tag' || target === undefined || depth >= MAX_TAG_DEPTH) {
        throw new Fault('GIT_REFUSED', `${this.spec.name}: ${this.#ref} points to a ${type}, not a commit`);
      }
      oid = target;
    }
    if (oid === previousTip) return oid;
    await this.list(oid).catch((error: unknown) => {
      if (!(error instanceof Fault && error.code === 'GIT_REFUSED')) throw error;
      const summary = `${this.spec.name}: commit ${oid.slice(0, 12)} is malformed: ${error.message}`;
      throw new Fault('GIT_REFUSED', summary, { data: { cure: 'push a new commit that fixes it' }, cause: error });
    });
    if (previousTip !== null) await writeRef(this.#mirror.dir, PREVIOUS_REF, previousTip);
    await writeRef(this.#mirror.dir, TIP_REF, oid);
    return oid;
  }

  async #undoFetch(previous: string | null): Promise<void> {
    if (previous !== null) await writeRef(this.#mirror.dir, FETCHED_REF, previous);
    else await removeLooseRef(this.#mirror.dir, FETCHED_REF);
  }

  #createTooLargeFault(): Fault {
    const { fetchBytes } = this.#limits;
    return new Fault('GIT_TOO_LARGE', `${this.spec.name}: the fetch exceeds the limit of ${fetchBytes} bytes`, {
      data: { source: this.spec.name, fetchBytes },
    });
  }

  /** Runs `git gc` in the background when there are many packs. If it fails, the next fetch tries again. */
  async #startGcIfNeeded(watch: PackWatch): Promise<void> {
    if ((await watch.count()) <= GC_PACK_THRESHOLD) return;
    const { dir } = this.#mirror;
    if (this.#isGcRunning) return;
    this.#isGcRunning = true;
    this.#gc = this.#programs
      .run({
        program: 'git',
        args: [...mirrorArguments(dir), 'gc', '--quiet', '--prune=2.weeks.ago'],
        cwd: dir,
        env: gitEnvironment(dir),
        deadlineMs: GC_DEADLINE_MS,
        signal: this.#closing.signal,
      })
      .catch(() => {})
      .finally(() => {
        this.#isGcRunning = false;
      });
  }

  // --- reading

  async #readCommit(id: string): Promise<CommitFacts> {
    const { reader } = await this.#open();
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
   * Reads only the tree, parents and date of an oversized commit. Anyone with push access can create one. It cannot
   * contain a statement, but history must stay readable through it.
   */
  async #readOversizedCommit(id: string, tooLarge: Fault): Promise<CommitFacts> {
    const { hasClient, reader } = await this.#open();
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

  async #list(commit: string): Promise<Listing> {
    const { trees } = await this.#open();
    const { tree } = await this.commit(commit);
    trees.trim();
    const listing = await trees.list(commit, tree);
    for (const oldest of this.#listings.keys()) {
      if (this.#listings.size < MAX_CACHED_LISTINGS) break;
      this.#listings.delete(oldest);
    }
    this.#listings.set(commit, listing);
    return listing;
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
    try {
      return (await this.commit(id)).parents;
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'GIT_REFUSED')) throw error;
    }
    const { reader } = await this.#open();
    const { type, bytes } = await reader.read(id, MAX_COMMIT_BYTES);
    return type === 'commit' ? walkedParents(bytes) : [];
  }

  async #checkAncestryWithGit(descendant: string, ancestor: string): Promise<boolean> {
    const { dir } = this.#mirror;
    const result = await this.#programs
      .run({
        program: 'git',
        args: [...mirrorArguments(dir), 'merge-base', '--is-ancestor', ancestor, descendant],
        cwd: dir,
        env: gitEnvironment(dir),
        deadlineMs: this.#limits.fetchMs,
        signal: this.#closing.signal,
      })
      .catch((error: unknown) => {
        throw faultOfProcess(this.spec.name, error);
      });
    if (result.exitCode === 0) return true;
    if (result.exitCode === 1) return false;
    // A commit that the mirror lacks is not an ancestor. Git reports a damaged commit in the same way, so check which
    // it is.
    if (!/Not a valid (commit|object) name/i.test(result.stderr)) throw this.#toQueryFault(result);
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
    const { dir } = this.#mirror;
    const result = await this.#programs
      .run({
        program: 'git',
        args: [...mirrorArguments(dir), ...args],
        cwd: dir,
        env: gitEnvironment(dir),
        deadlineMs: this.#limits.fetchMs,
        maxOutputBytes: MAX_OUTPUT_BYTES,
        signal: this.#closing.signal,
      })
      .catch((error: unknown) => {
        throw faultOfProcess(this.spec.name, error);
      });
    if (result.exitCode !== 0) throw this.#toQueryFault(result);
    return result.stdout.split('\n').filter((line) => line !== '');
  }

  /** A git process that was killed is a transient failure and does not mean that an object is missing. */
  #toQueryFault({ signal, stderr }: Pick<RunOutput, 'signal' | 'stderr'>): Fault {
    const { name } = this.spec;
    if (signal !== null)
      return new Fault('GIT_UNREACHABLE', `${name}: git was killed by ${signal} while reading the mirror`);
    return new Fault('GIT_OBJECT_MISSING', `${name}: ${stderr.split('\n')[0] ?? ''}`);
  }

  async #readMirrorRef(ref: string): Promise<string | null> {
    const { dir } = this.#mirror;
    const oid = await readRef({ gitDir: dir, commonDir: dir }, ref);
    return oid === 'unknown' ? null : oid;
  }
}

interface OpenedMirror {
  readonly hasClient: boolean;
  readonly reader: ObjectReader;
  readonly trees: TreeReader;
}

function createDeadlineSignal(source: string, ms: number): AbortSignal {
  const controller = new AbortController();
  setTimeout(() => {
    controller.abort(
      new Fault('GIT_UNREACHABLE', `${source}: the source did not respond within ${Math.round(ms / 1000)} s`),
    );
  }, ms).unref();
  return controller.signal;
}
