// A disposable repository for the heads of pull requests. It borrows the objects of the source's mirror and never writes
// to it, so an unmerged branch can neither fill that mirror nor delay its fetches.

import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { PullRequestMirror } from '../../ports/pull-request-mirror.ts';
import { READ_ONLY_METHODS, type Source } from '../../ports/source.ts';
import type { Programs } from '../process/run.ts';
import { ClientFetcher } from './fetch/client-fetch.ts';
import { Remote } from './fetch/remote.ts';
import { buildMirrorCommand, type Credentials, writeGlobalConfig } from './git-command.ts';
import { toGitProcessFault } from './git-fault.ts';
import { DEFAULT_SOURCE_LIMITS } from './git-source.ts';
import { MirrorHistory } from './history.ts';
import { Mirror } from './mirror.ts';
import { CatFileReader } from './objects/cat-file-reader.ts';
import { isOid, readBlob, requireOid } from './objects/object-reader.ts';
import { replaceFile } from './ref-files.ts';
import { parseAddress } from './source-address.ts';
import type { SubmoduleStore } from './submodules/submodule-store.ts';

const MIB = 1024 * 1024;
/** The most that one pull request may add to the tracked branch. */
const MAX_FETCH_BYTES = 64 * MIB;
const MAX_TOTAL_BYTES = 512 * MIB;
const DEADLINE_MS = 2 * 60_000;
/**
 * The ref names that may be fetched. A name comes from the forge, and git must not read it as a pattern or as a second
 * refspec.
 */
const REF_NAME = /^refs\/(?!.*\.\.)[\w./-]{1,200}$/;

export interface PullRequestMirrorOptions {
  readonly upstream: Source;
  /** The configured URL, which may contain a login. */
  readonly url: string;
  readonly upstreamDir: string;
  readonly mirrorDir: string;
  readonly clock: Clock;
  readonly programs: Programs;
  readonly credentials?: () => Promise<Credentials>;
  readonly network?: Readonly<Record<string, string>>;
  readonly submodules?: SubmoduleStore;
  readonly maxFetchBytes?: number;
  readonly maxTotalBytes?: number;
}

interface Repository {
  readonly mirror: Mirror;
  readonly remote: Remote;
  readonly fetcher: ClientFetcher;
  readonly reader: CatFileReader;
  readonly history: MirrorHistory;
  readonly submodules: SubmoduleStore | undefined;
  readonly closing: AbortController;
}

export class GitPullRequestMirror implements PullRequestMirror {
  readonly source: Source;
  readonly #options: PullRequestMirrorOptions;
  #repository: Promise<Repository> | null = null;

  constructor(options: PullRequestMirrorOptions) {
    this.#options = options;
    const { upstream } = options;
    this.source = {
      ...READ_ONLY_METHODS,
      get spec() {
        return upstream.spec;
      },
      tip: () => upstream.tip(),
      tags: () => upstream.tags(),
      commit: async (id) => (await this.#open()).history.commit(id),
      descends: async (descendant, ancestor) => (await this.#open()).history.descends(descendant, ancestor),
      commitsSince: async (tip, without, limit) => (await this.#open()).history.commitsSince(tip, without, limit),
      history: async (commit, folder) => (await this.#open()).history.listChanges(commit, folder),
      list: async (commit) => (await this.#open()).history.listFiles(commit),
      submodule: async (pin) => (await this.#open()).submodules?.list(pin) ?? null,
      blob: async (oid, maxBytes) => {
        const { reader, submodules } = await this.#open();
        const readOwn = (): Promise<Uint8Array> =>
          readBlob(reader, oid, Math.min(maxBytes, DEFAULT_SOURCE_LIMITS.blobBytes));
        return submodules?.blob(oid, maxBytes, readOwn) ?? readOwn();
      },
      object: async (oid) => (await this.#open()).history.object(oid),
    };
  }

  async fetch(ref: string, commit: string, signal: AbortSignal): Promise<void> {
    if (!REF_NAME.test(ref)) throw new Fault('GIT_REFUSED', `cannot fetch ${JSON.stringify(ref)}: invalid ref name`);
    if (await this.#has(commit)) return;
    if ((await this.#measure()) > (this.#options.maxTotalBytes ?? MAX_TOTAL_BYTES)) await this.clear();
    await (await this.#open()).fetcher.fetch(ref, signal);
    if (!(await this.#has(commit)))
      throw new Fault('GIT_REF_MISSING', `${ref} does not contain ${commit.slice(0, 12)} yet`);
  }

  /** Fetches a full ref, `HEAD` or a commit ID, which the caller has validated, and returns the object that it names. */
  async fetchObject(name: string, signal: AbortSignal): Promise<string> {
    return (await this.#open()).fetcher.fetch(name, signal);
  }

  /** Returns those of the full refs that the source has. */
  async findRefs(refs: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    const { remote } = await this.#open();
    const limits = { deadlineMs: DEADLINE_MS, maxOutputBytes: MIB, signal };
    const { names } = await remote.listRefs(this.#options.upstream.spec.name, refs, limits);
    return refs.filter((ref) => names.includes(ref));
  }

  async findMergeBase(a: string, b: string, signal: AbortSignal): Promise<string | null> {
    const { mirrorDir, programs, upstream } = this.#options;
    await this.#open();
    const command = buildMirrorCommand(mirrorDir, ['merge-base', requireOid(a), requireOid(b)]);
    const { exitCode, stdout, stderr } = await programs
      .run({ ...command, deadlineMs: DEADLINE_MS, signal })
      .catch((error: unknown) => {
        throw toGitProcessFault(upstream.spec.name, error);
      });
    if (exitCode === 1) return null;
    if (exitCode === 0 && isOid(stdout.trim())) return stdout.trim();
    throw new Fault('GIT_OBJECT_MISSING', `${upstream.spec.name}: ${stderr.split('\n')[0] ?? ''}`);
  }

  async clear(): Promise<void> {
    await this.close();
    await rm(this.#options.mirrorDir, { recursive: true, force: true });
  }

  async close(): Promise<void> {
    const repository = await this.#repository?.catch(() => null);
    this.#repository = null;
    repository?.closing.abort(new Error('the mirror of pull requests is closed'));
    await repository?.fetcher.waitForGc();
    await repository?.submodules?.close();
    await repository?.reader.close();
    await repository?.mirror.close();
  }

  #open(): Promise<Repository> {
    this.#repository ??= this.#create().catch((error: unknown) => {
      this.#repository = null;
      throw error;
    });
    return this.#repository;
  }

  async #create(): Promise<Repository> {
    const { mirrorDir, upstreamDir, clock, programs, credentials, network, upstream } = this.#options;
    const { name } = upstream.spec;
    const { run } = programs;
    const address = parseAddress(this.#options.url);
    // The repository starts empty, because objects that an earlier process fetched may depend on ones that the source's
    // mirror no longer has.
    await rm(mirrorDir, { recursive: true, force: true });
    const mirror = new Mirror(mirrorDir, clock);
    await mirror.open(null);
    await writeGlobalConfig(mirrorDir, address);
    await replaceFile(join(mirrorDir, 'objects/info/alternates'), `${join(upstreamDir, 'objects')}\n`);
    const closing = new AbortController();
    const { signal } = closing;
    const reader = new CatFileReader(mirrorDir, programs);
    const remote = new Remote({ address, mirrorDir, credentials, network, run });
    const fetchBytes = this.#options.maxFetchBytes ?? MAX_FETCH_BYTES;
    return {
      mirror,
      remote,
      reader,
      closing,
      submodules: this.#options.submodules?.borrow(join(mirrorDir, 'submodules'), fetchBytes, DEADLINE_MS),
      history: new MirrorHistory({ name, mirrorDir, reader, hasClient: true, run, deadlineMs: DEADLINE_MS, signal }),
      fetcher: new ClientFetcher(mirror, {
        name,
        remote,
        run,
        clock,
        fetchBytes,
        fetchMs: DEADLINE_MS,
        tags: false,
        allowShallow: false,
        closing: signal,
      }),
    };
  }

  async #has(commit: string): Promise<boolean> {
    return (await this.source.commit(commit).catch(ignoreCodes('GIT_OBJECT_MISSING'))) !== null;
  }

  async #measure(): Promise<number> {
    const folder = this.#options.mirrorDir;
    let bytes = 0;
    for (const name of await readdir(folder, { recursive: true }))
      if (name.includes('objects/pack/')) bytes += (await stat(join(folder, name)).catch(() => null))?.size ?? 0;
    return bytes;
  }
}
