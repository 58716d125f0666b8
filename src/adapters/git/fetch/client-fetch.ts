// Fetches into the mirror with the git client, which streams packs to disk and checks them, and keeps the packs compact.
import { readdir, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { hasWording, matchWording } from '../../../core/wording.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Run } from '../../process/run.ts';
import { buildFetchArguments, buildMirrorCommand, type FetchExtras } from '../git-command.ts';
import { toFetchFault, toGitProcessFault } from '../git-fault.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import { FETCHED_REF, type Mirror, TAG_REFS } from '../mirror.ts';
import { isOid } from '../objects/object-reader.ts';
import { replaceFile, writeRef } from '../ref-files.ts';
import type { Remote } from './remote.ts';

const TAG_REFSPEC = `+refs/tags/windlass/*:${TAG_REFS}*`;
const LOCK_TRIES = 6;
/**
 * The most malformed commits or tags that git's fsck is told to skip. The limit exists because each one restarts the
 * fetch.
 */
const MAX_FSCK_SKIPS = 20;
const FSCK_SKIP_FILE = 'passed-over';
/** Every fetch adds a pack, and `git gc` runs when there are more than this. */
const GC_PACK_THRESHOLD = 50;
const GC_DEADLINE_MS = 15 * 60_000;

export interface ClientFetchOptions {
  /** The source's name, for messages. */
  readonly name: string;
  readonly remote: Remote;
  readonly run: Run;
  readonly clock: Clock;
  readonly fetchBytes: number;
  readonly fetchMs: number;
  readonly tags: boolean;
  readonly allowShallow: boolean;
  /** Aborts a background `git gc` when the source closes. */
  readonly closing: AbortSignal;
}

export class ClientFetcher {
  readonly #mirror: Mirror;
  readonly #options: ClientFetchOptions;
  #gc: Promise<unknown> = Promise.resolve();
  #isGcRunning = false;
  readonly #fsckSkips = new Set<string>();

  constructor(mirror: Mirror, options: ClientFetchOptions) {
    this.#mirror = mirror;
    this.#options = options;
  }

  /** Fetches `ref` into FETCHED_REF and returns its object ID. */
  async fetch(ref: string, signal: AbortSignal, more: FetchExtras = {}): Promise<string> {
    const previous = await this.#mirror.readRef(FETCHED_REF);
    const tooLarge = new AbortController();
    const { fetchBytes } = this.#options;
    // A concurrent `git gc` also writes new packs. They contain the whole repository and must not be discarded.
    const mayCleanUp = !this.#isGcRunning;
    const watch = await watchPacks(this.#mirror.dir, fetchBytes, () => tooLarge.abort(this.#createTooLargeFault()));
    try {
      await this.#runFetch(ref, AbortSignal.any([signal, tooLarge.signal]), more);
      if ((await watch.sizeBytes()) > fetchBytes) tooLarge.abort(this.#createTooLargeFault());
      tooLarge.signal.throwIfAborted();
      const fetched = await this.#mirror.readRef(FETCHED_REF);
      if (fetched === null) throw new Fault('GIT_REF_MISSING', `${this.#options.name}: nothing was fetched`);
      await this.#startGcIfNeeded(watch);
      return fetched;
    } catch (error) {
      // The cleanup would also delete the temporary files of a concurrent `git gc`.
      if (mayCleanUp) await this.#mirror.cleanUpFailedFetch();
      if (tooLarge.signal.aborted) {
        // Git may have finished the pack and updated the ref before it was stopped.
        await this.#undoFetch(previous);
        if (mayCleanUp) await watch.discard();
        if (!signal.aborted) throw this.#createTooLargeFault();
      }
      throw toGitProcessFault(this.#options.name, error);
    } finally {
      watch.stop();
    }
  }

  /** Resolves when no background `git gc` is running. */
  async waitForGc(): Promise<void> {
    await this.#gc;
  }

  async #runFetch(ref: string, signal: AbortSignal, more: FetchExtras): Promise<void> {
    const { dir } = this.#mirror;
    const { name } = this.#options;
    const until = performance.now() + this.#options.fetchMs;
    for (let tries = 1; ; tries += 1) {
      const extras = {
        refspecs: this.#options.tags ? [TAG_REFSPEC] : [],
        fsckSkipList: this.#fsckSkips.size > 0 ? this.#fsckSkipPath : null,
        allowShallow: this.#options.allowShallow,
        ...more,
      };
      const { exitCode, stderr } = await this.#options.remote.run(
        (address) => buildFetchArguments(dir, address, ref, FETCHED_REF, extras),
        {
          deadlineMs: Math.max(1, until - performance.now()),
          signal,
          onStart: (pid) => void this.#mirror.recordChild(pid).catch(() => {}),
        },
      );
      // Git exits with 0 when it refuses to update the ref from a shallow repository.
      if (exitCode === 0 && !hasWording(GIT_WORDINGS.shallowRoots, stderr)) return;
      // Another process holds such a lock only briefly.
      if (hasWording(GIT_WORDINGS.lockHeld, stderr) && tries < LOCK_TRIES) {
        await this.#options.clock.sleep(tries * 50, signal);
        continue;
      }
      // fsck cannot be configured to ignore some errors in the header of a commit or tag. Such an object in history must
      // not block the fetch; the parsers reject it if it is ever used.
      if (await this.#skipInFsck(matchWording(GIT_WORDINGS.malformedHeader, stderr)?.[1] ?? null)) continue;
      throw toFetchFault(name, stderr);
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

  async #undoFetch(previous: string | null): Promise<void> {
    if (previous !== null) await writeRef(this.#mirror.dir, FETCHED_REF, previous);
    else await rm(join(this.#mirror.dir, FETCHED_REF), { force: true });
  }

  #createTooLargeFault(): Fault {
    const { fetchBytes } = this.#options;
    return new Fault('GIT_TOO_LARGE', `${this.#options.name}: the fetch exceeds the limit of ${fetchBytes} bytes`, {
      data: { source: this.#options.name, fetchBytes },
    });
  }

  /** Runs `git gc` in the background when there are many packs. If it fails, the next fetch tries again. */
  async #startGcIfNeeded(watch: PackWatch): Promise<void> {
    if ((await watch.count()) <= GC_PACK_THRESHOLD) return;
    const { dir } = this.#mirror;
    if (this.#isGcRunning) return;
    this.#isGcRunning = true;
    this.#gc = this.#options
      .run({
        ...buildMirrorCommand(dir, ['gc', '--quiet', '--prune=2.weeks.ago']),
        deadlineMs: GC_DEADLINE_MS,
        signal: this.#options.closing,
      })
      .catch(() => {})
      .finally(() => {
        this.#isGcRunning = false;
      });
  }
}

const POLL_MS = 100;

interface PackWatch {
  /** Returns the number of bytes received since the watch started. */
  sizeBytes(): Promise<number>;
  /** Deletes the packs received since the watch started. */
  discard(): Promise<void>;
  /** Returns the total number of packs in the mirror. */
  count(): Promise<number>;
  stop(): void;
}

/** Git has no download limit of its own. Calls `onLimitExceeded` once when more than `maxBytes` have been received. */
async function watchPacks(mirrorDir: string, maxBytes: number, onLimitExceeded: () => void): Promise<PackWatch> {
  const folder = join(mirrorDir, 'objects', 'pack');
  const before = new Set(await readdir(folder).catch(() => []));
  const listNewFiles = async (): Promise<readonly string[]> =>
    (await readdir(folder).catch(() => [])).filter((name) => !before.has(name));
  const sizeBytes = async (): Promise<number> => {
    let sum = 0;
    for (const name of await listNewFiles()) {
      if (!/^tmp_pack|\.pack$|\.temp$/.test(name)) continue;
      sum += (await stat(join(folder, name)).catch(() => null))?.size ?? 0;
    }
    return sum;
  };
  const timer = setInterval(() => {
    void sizeBytes().then((size) => {
      if (size <= maxBytes) return;
      clearInterval(timer);
      onLimitExceeded();
    });
  }, POLL_MS).unref();
  return {
    sizeBytes,
    discard: async () => {
      for (const name of await listNewFiles()) await rm(join(folder, name), { force: true });
    },
    count: async () => (await readdir(folder).catch(() => [])).filter((name) => name.endsWith('.pack')).length,
    stop: () => clearInterval(timer),
  };
}
