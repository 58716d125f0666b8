// The Source port on a bare git mirror of one ref. A fetched commit becomes the tip only after it is validated.

import { Fault, getErrorMessage } from '../../core/fault.ts';
import type { Listing } from '../../core/state/listing.ts';
import type { Clock } from '../../ports/clock.ts';
import type {
  CommitFacts,
  ListedTag,
  MirroredTag,
  SelectTags,
  SignedObject,
  Source,
  SourceSpec,
  SubmodulePin,
} from '../../ports/source.ts';
import { ProcessError, type Programs, run, spawnStream } from '../process/run.ts';
import { listUncommitted, snapshotWorktree } from './clone/worktree.ts';
import { exportMirror } from './export-mirror.ts';
import { ClientFetcher } from './fetch/client-fetch.ts';
import { CoalescedCall } from './fetch/coalesced-call.ts';
import { fetchInProcess, type InProcessFetchInput, listRefsInProcess } from './fetch/in-process-fetch.ts';
import { Remote } from './fetch/remote.ts';
import { buildGitEnvironment, type Credentials, writeGlobalConfig } from './git-command.ts';
import { toGitProcessFault } from './git-fault.ts';
import { MAX_COMMIT_BYTES, MAX_OUTPUT_BYTES, MirrorHistory } from './history.ts';
import { FETCHED_REF, Mirror, PIN_REFS, PREVIOUS_REF, TIP_REF } from './mirror.ts';
import { CatFileReader } from './objects/cat-file-reader.ts';
import { InProcessReader } from './objects/in-process-reader.ts';
import { type ObjectReader, readBlob, requireOid } from './objects/object-reader.ts';
import { streamBlobs } from './objects/stream-blobs.ts';
import { findRepository, readRef, writeRef } from './ref-files.ts';
import { parseAddress, type SourceAddress } from './source-address.ts';
import type { SubmoduleStore } from './submodules/submodule-store.ts';
import {
  chooseRef,
  findKnownRef,
  listCandidates,
  type RefHints,
  type RemoteRefs,
  refuseRenamedTag,
  withChosenRef,
} from './tracked-ref.ts';

export interface SourceLimits {
  /** The maximum download size of one fetch. */
  readonly fetchBytes: number;
  readonly fetchMs: number;
  /** The maximum size of a blob that can be read. */
  readonly blobBytes: number;
  /** The memory budget for expanded packs. A larger mirror is read through the git client. */
  readonly packBytes: number;
}

export const DEFAULT_SOURCE_LIMITS: SourceLimits = {
  fetchBytes: 1024 * 1024 * 1024,
  fetchMs: 5 * 60_000,
  blobBytes: 50 * 1024 * 1024,
  packBytes: 64 * 1024 * 1024,
};

export interface SourceOptions extends RefHints {
  readonly spec: SourceSpec;
  /** The absolute path of a directory used only by this source. It is created if needed. */
  readonly mirrorDir: string;
  readonly clock: Clock;
  readonly limits?: SourceLimits;
  /** Called for each fetch, so that rotating a credential needs no restart. */
  readonly credentials?: () => Promise<Credentials>;
  /** Says how to replace the credentials. It ends the message of a fetch whose login was refused. */
  readonly loginAdvice?: string;
  readonly programs?: Programs;
  readonly submodules?: SubmoduleStore;
  /** Also fetches the tags under `refs/tags/windlass/`, which may contain signed statements. */
  readonly tags?: boolean;
  /** If the tracked ref is a signed tag, refuses one that was signed under another name. */
  readonly verifiesTagName?: boolean;
  /** Proxy and certificate variables for HTTP(S). They default to those of this process. */
  readonly network?: Readonly<Record<string, string>>;
  /** `none` behaves as if git were not installed. The default is `detect`. */
  readonly client?: 'detect' | 'none';
  /** Reads one commit, which may be shallow or detached, or the working tree. History is incomplete, so the mirror must be temporary. */
  readonly snapshot?: 'commit' | 'worktree';
}

const MAX_TAG_DEPTH = 5;
const PIN_NAME = /^(?!.*\.\.)(?!.*\.lock$)[A-Za-z0-9_][A-Za-z0-9._@-]{0,199}(?<!\.)$/;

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
  readonly #fetcher: ClientFetcher;
  /**
   * The full name of the ref that the source follows. It is null until the first fetch if only the remote can tell
   * which ref the configured name means.
   */
  #chosenRef: string | null;
  readonly #limits: SourceLimits;
  readonly #programs: Programs;
  readonly #mirror: Mirror;
  readonly #fetches = new CoalescedCall((signal) => this.#fetchOnce(signal));
  readonly #closing = new AbortController();
  #ready: Promise<OpenedMirror> | null = null;
  /** The ref's last value and the commit that it resolved to. They differ for an annotated tag. */
  #accepted: { readonly raw: string; readonly tip: string } | null = null;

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
    this.#fetcher = new ClientFetcher(this.#mirror, {
      name: options.spec.name,
      remote: this.#remote,
      run: this.#programs.run,
      clock: options.clock,
      fetchBytes: this.#limits.fetchBytes,
      fetchMs: this.#limits.fetchMs,
      tags: options.tags === true,
      allowShallow: options.snapshot !== undefined,
      closing: this.#closing.signal,
    });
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

  variant(): null {
    return null;
  }

  async listUncommitted(): Promise<readonly string[]> {
    return this.#address.kind === 'local' ? listUncommitted(this.#address.path, this.#programs.run) : [];
  }

  async fetch(signal?: AbortSignal): Promise<string> {
    this.#options.submodules?.permitRetries();
    try {
      return await this.#fetches.call(signal);
    } catch (error) {
      if (signal?.aborted && !(error instanceof Fault)) {
        throw new Fault('CANCELLED', `${this.spec.name}: the fetch was cancelled`, { cause: error });
      }
      const { loginAdvice } = this.#options;
      if (loginAdvice && error instanceof Fault && error.data['refused'] === 'login')
        throw new Fault(error.code, `${error.message}; ${loginAdvice}`, { data: error.data });
      throw error;
    }
  }

  async tip(): Promise<string | null> {
    await this.#open();
    if (this.#chosenRef === null && (await this.#mirror.readSource()) !== this.#describeSource(this.#ref)) return null;
    return this.#mirror.readRef(TIP_REF);
  }

  async commit(id: string): Promise<CommitFacts> {
    return (await this.#open()).history.commit(id);
  }

  async descends(descendant: string, ancestor: string): Promise<boolean> {
    return (await this.#open()).history.descends(descendant, ancestor);
  }

  async list(commit: string): Promise<Listing> {
    return (await this.#open()).history.listFiles(commit);
  }

  async submodule(pin: SubmodulePin, waitMs?: number): Promise<Listing | null> {
    return this.#options.submodules?.list(pin, waitMs) ?? null;
  }

  blob(oid: string, maxBytes: number): Promise<Uint8Array> {
    const readOwn = async (): Promise<Uint8Array> =>
      readBlob((await this.#open()).reader, oid, Math.min(maxBytes, this.#limits.blobBytes));
    return this.#options.submodules?.blob(oid, maxBytes, readOwn) ?? readOwn();
  }

  async *streamBlobs(oids: readonly string[], maxBytes: number): AsyncGenerator<Uint8Array> {
    if ((await this.#open()).hasClient)
      yield* streamBlobs(this.#mirror.dir, this.#programs, oids, Math.min(maxBytes, this.#limits.blobBytes));
  }

  async object(oid: string): Promise<SignedObject> {
    return (await this.#open()).history.object(requireOid(oid));
  }

  async commitsSince(tip: string, since: string | null, maxCommits: number): Promise<readonly string[]> {
    return (await this.#open()).history.commitsSince(tip, since, maxCommits);
  }

  async history(commit: string, folder: string): ReturnType<Source['history']> {
    return (await this.#open()).history.listChanges(commit, folder);
  }

  async tags(): Promise<readonly ListedTag[]> {
    return this.#options.tags ? (await this.#open()).history.listStatementTags() : [];
  }

  async dropDeletedTags(select: SelectTags, signal: AbortSignal): Promise<void> {
    const { hasClient, history } = await this.#open();
    if (!this.#options.tags || !hasClient) return;
    // The mirror is listed first. Otherwise, a tag that another process fetches meanwhile would look deleted.
    const mirrored = await history.listTagRefs();
    if (mirrored.length === 0) return;
    const stop = AbortSignal.any([signal, this.#closing.signal]);
    const markDeleted = async (tags: typeof mirrored): Promise<readonly MirroredTag[]> => {
      const present = new Set((await this.#listRefs(['refs/tags/windlass/*'], stop)).names);
      return tags.map((tag) => ({ ...tag, isDeleted: !present.has(`refs/tags/${tag.name}`) }));
    };
    const tags = await markDeleted(mirrored);
    const selected = tags.some(({ isDeleted }) => isDeleted) ? await select(tags) : [];
    if (selected.length === 0) return;
    // The repository is asked again, because one answer may come from a replica that lags behind.
    await history.deleteTagRefs((await markDeleted(selected)).filter(({ isDeleted }) => isDeleted));
  }

  async pin(name: string, commit: string): Promise<void> {
    if (!PIN_NAME.test(name)) throw new Error(`invalid pin name ${JSON.stringify(name)}`);
    await this.commit(commit);
    await writeRef(this.#mirror.dir, `${PIN_REFS}/${name}`, commit);
  }

  async exportTo(folder: string, commit: string): Promise<void> {
    if (!this.#ref.startsWith('refs/heads/'))
      throw new Fault('USAGE', `the source tracks ${this.#ref}, which is not a branch`);
    await this.commit(commit);
    const branch = this.#ref.slice('refs/heads/'.length);
    const { run } = this.#programs;
    await exportMirror({ mirrorDir: this.#mirror.dir, folder, commit, branch, run, deadlineMs: this.#limits.fetchMs });
  }

  async close(): Promise<void> {
    this.#closing.abort(new Error('the source is closed'));
    await this.#fetches.stop(this.#closing.signal.reason);
    await this.#fetcher.waitForGc();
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
      throw new Fault('FILES_FAILED', `cannot open the mirror of ${this.spec.name}: ${getErrorMessage(error)}`, {
        cause: error,
      });
    });
    return this.#ready;
  }

  async #openOnce(): Promise<OpenedMirror> {
    const { dir } = this.#mirror;
    await this.#mirror.open(this.#chosenRef === null ? null : this.#describeSource(this.#chosenRef));
    const hasClient = this.#options.client !== 'none' && (await this.#findClient());
    if (hasClient) await writeGlobalConfig(dir, this.#address);
    const fallback = { maxPackBytes: this.#limits.packBytes, open: async () => new CatFileReader(dir, this.#programs) };
    const reader = new InProcessReader(dir, hasClient ? fallback : undefined);
    const history = new MirrorHistory({
      name: this.spec.name,
      mirrorDir: dir,
      reader,
      hasClient,
      run: this.#programs.run,
      deadlineMs: this.#limits.fetchMs,
      signal: this.#closing.signal,
    });
    return { hasClient, reader, history };
  }

  async #findClient(): Promise<boolean> {
    try {
      const { stdout } = await this.#programs.run({
        program: 'git',
        args: ['--version'],
        cwd: this.#mirror.dir,
        env: buildGitEnvironment(this.#mirror.dir),
        deadlineMs: 20_000,
      });
      const [, major = '0', minor = '0'] = /(\d+)\.(\d+)/.exec(stdout) ?? [];
      // Versions before 2.31 lack some of the options that make a fetch safe, such as --atomic.
      return Number(major) * 1_000 + Number(minor) >= 2_031;
    } catch (error) {
      if (error instanceof ProcessError && (error.kind === 'missing' || error.kind === 'refused')) return false;
      throw toGitProcessFault(this.spec.name, error);
    }
  }

  // --- fetching

  async #fetchOnce(signal: AbortSignal): Promise<string> {
    const opened = await this.#open();
    const stop = AbortSignal.any([signal, this.#closing.signal]);
    if (this.#options.snapshot === 'worktree') return this.#snapshotWorktree(stop);
    this.#chosenRef ??= await this.#chooseRef(stop);
    const tip = await this.#mirror.readRef(TIP_REF);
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
    return this.#remote.listRefs(this.spec.name, patterns, {
      deadlineMs: this.#limits.fetchMs,
      maxOutputBytes: MAX_OUTPUT_BYTES,
      signal,
      onStart: (pid) => void this.#mirror.recordChild(pid).catch(() => {}),
    });
  }

  /**
   * Checks whether `raw`, a value of the source's ref, has already been validated and made the mirror's `tip`.
   * Comparing with the last fetched value would not do, because a crash can occur between fetching and validating.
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
    try {
      return await this.#fetcher.fetch(this.#ref, signal);
    } catch (error) {
      throw error instanceof Fault && error.code === 'GIT_REF_MISSING'
        ? await this.#createRefMissingFault(signal)
        : error;
    }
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
    const previous = await this.#mirror.readRef(FETCHED_REF);
    if (this.#address.kind !== 'http') {
      throw new Fault(
        'GIT_UNREACHABLE',
        `${this.spec.name}: install git (2.31 or newer) to fetch over ${this.#address.kind}`,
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
        if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') await this.commit(oid);
        else throw error;
      });
      if (!read || read.type === 'commit') break;
      const { type, bytes } = read;
      const target = /^object ([0-9a-f]{40})\n/.exec(Buffer.from(bytes).toString('latin1', 0, 60))?.[1];
      if (type !== 'tag' || target === undefined || depth >= MAX_TAG_DEPTH) {
        throw new Fault('GIT_REFUSED', `${this.spec.name}: ${this.#ref} points to a ${type}, not a commit`);
      }
      if (depth === 0 && this.#options.verifiesTagName) await refuseRenamedTag(this.spec.name, this.#ref, bytes);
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
}

interface OpenedMirror {
  readonly hasClient: boolean;
  readonly reader: ObjectReader;
  readonly history: MirrorHistory;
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
