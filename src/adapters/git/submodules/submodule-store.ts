// Keeps a mirror for each submodule URL, and fetches a pinned commit when it is first needed. A mirror is named after the URL
// as `.gitmodules` spells it, so it still serves after the source has moved, as it does to a standby repository.
import { createHash } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { waitAtMost } from '../../../core/async/race.ts';
import { asFault, Fault, ignoreCodes } from '../../../core/fault.ts';
import type { Listing } from '../../../core/state/listing.ts';
import type { Source, SubmodulePin } from '../../../ports/source.ts';
import type { Origin } from './origins.ts';
import { PinnedMirror, type PinnedMirrorOptions } from './pinned-mirror.ts';

/**
 * How long to wait for a fetch that has failed before, so that a broken server does not delay all stacks on every poll.
 */
const RETRY_WAIT_MS = 3_000;

export interface SubmoduleStoreOptions extends PinnedMirrorOptions {
  readonly dir: string;
  readonly findOrigin: (pin: SubmodulePin) => Promise<Origin>;
}

interface Attempt {
  readonly ended: Promise<void>;
  readonly startedAtMs: number;
  /**
   * Set once the fetch has failed, to the store's `#round` at that moment. The fetch is tried again after
   * `permitRetries` has increased that counter.
   */
  round?: number;
  /** Why the attempt failed. While it is still running, this is the failure of the previous attempt. */
  failure: Fault | undefined;
}

export class SubmoduleStore {
  readonly #options: SubmoduleStoreOptions;
  readonly #parent: SubmoduleStore | undefined;
  readonly #mirrors = new Map<string, PinnedMirror>();
  readonly #attempts = new Map<string, Attempt>();
  #round = 0;
  #lastHit: PinnedMirror | undefined;

  constructor(options: SubmoduleStoreOptions, parent?: SubmoduleStore) {
    this.#options = options;
    this.#parent = parent;
  }

  /**
   * Returns a store for the submodules of unmerged commits. It reads this store's mirrors too, but fetches only into
   * `dir`.
   */
  borrow(dir: string, fetchBytes: number, fetchMs: number): SubmoduleStore {
    const limits = { ...this.#options.limits, fetchBytes, fetchMs };
    return new SubmoduleStore({ ...this.#options, dir, limits }, this);
  }

  /** Lets each failed fetch be tried once more. */
  permitRetries(): void {
    this.#round++;
  }

  /** Lists the files of a submodule's commit, and fetches that commit first if needed. See `Source.submodule`. */
  async list(pin: SubmodulePin, waitMs?: number): Promise<Listing> {
    const known = await this.#find(pin);
    if (known) return known;
    const attempt = this.#startAttempt(pin, await this.#options.findOrigin(pin));
    if (waitMs === undefined) await attempt.ended;
    else await this.#waitFor(attempt, attempt.failure ? RETRY_WAIT_MS : waitMs);
    const listing = await this.#find(pin);
    if (listing) return listing;
    throw attempt.failure ?? new Fault('SUBMODULE_PENDING', 'its fetch has not finished yet');
  }

  /**
   * Reads a file of the repository or of any submodule. Asking a mirror that lacks the file is slow, so the mirror that
   * had the previous file is asked first.
   */
  async blob(oid: string, maxBytes: number, readOwn: Source['blob']): Promise<Uint8Array> {
    // A mirror that is still being created throws GIT_UNREACHABLE, which counts as not having the file.
    const read = (mirror?: PinnedMirror) =>
      mirror?.blob(oid, maxBytes).catch(ignoreCodes('GIT_OBJECT_MISSING', 'GIT_UNREACHABLE'));
    const likely = await read(this.#lastHit);
    if (likely) return likely;
    this.#lastHit = undefined;
    try {
      return await (this.#parent?.blob(oid, maxBytes, readOwn) ?? readOwn(oid, maxBytes));
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'GIT_OBJECT_MISSING')) throw error;
      for (const name of await readdir(this.#options.dir).catch(() => [])) {
        const bytes = await read(this.#getMirror(name));
        if (!bytes) continue;
        this.#lastHit = this.#getMirror(name);
        return bytes;
      }
      throw error;
    }
  }

  async close(): Promise<void> {
    for (const mirror of this.#mirrors.values()) await mirror.close();
  }

  async #find(pin: SubmodulePin): Promise<Listing | null> {
    return (this.#parent && (await this.#parent.#find(pin))) ?? this.#getMirror(nameMirror(pin)).list(pin.commit);
  }

  #getMirror(name: string): PinnedMirror {
    const mirror = this.#mirrors.get(name) ?? new PinnedMirror(join(this.#options.dir, name), this.#options);
    this.#mirrors.set(name, mirror);
    return mirror;
  }

  #startAttempt(pin: SubmodulePin, origin: Origin): Attempt {
    const key = `${pin.commit} ${pin.url}`;
    const root = this.#parent ?? this;
    const last = this.#attempts.get(key);
    if (last && (last.round ?? root.#round) === root.#round) return last;
    const fetching = this.#getMirror(nameMirror(pin)).fetch(origin, pin.commit);
    const attempt: Attempt = {
      startedAtMs: this.#options.clock.nowMs(),
      failure: last?.failure,
      ended: fetching.then(
        () => void this.#attempts.delete(key),
        (error: unknown) => {
          const fault = asFault(error, 'FILES_FAILED');
          // The first failure with each code is kept. Git's messages contain timings, and each new text would count as
          // a change of the fleet.
          if (fault.code !== attempt.failure?.code) attempt.failure = fault;
          attempt.round = root.#round;
        },
      ),
    };
    this.#attempts.set(key, attempt);
    return attempt;
  }

  async #waitFor({ ended, startedAtMs }: Attempt, waitMs: number): Promise<void> {
    const { clock } = this.#options;
    await waitAtMost(clock, Math.max(0, startedAtMs + waitMs - clock.nowMs()), ended);
  }
}

const nameMirror = ({ url }: SubmodulePin): string => `${createHash('sha256').update(url).digest('hex')}.git`;
