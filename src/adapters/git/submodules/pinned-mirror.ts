// A mirror of the commits that the fleet has pinned as submodules from one repository, without their history. No commit
// is ever dropped, so that a heal or a rollback works while that repository is unreachable.

import { Semaphore } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import type { Listing } from '../../../core/state/listing.ts';
import { hasWording } from '../../../core/wording.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Programs } from '../../process/run.ts';
import { ClientFetcher } from '../fetch/client-fetch.ts';
import { Remote } from '../fetch/remote.ts';
import { writeGlobalConfig } from '../git-command.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import { MAX_COMMIT_BYTES } from '../history.ts';
import { Mirror, PIN_REFS } from '../mirror.ts';
import { CatFileReader } from '../objects/cat-file-reader.ts';
import { InProcessReader } from '../objects/in-process-reader.ts';
import { readBlob, requireOid } from '../objects/object-reader.ts';
import { TreeReader } from '../objects/tree-reader.ts';
import { writeRef } from '../ref-files.ts';
import type { Origin } from './origins.ts';

/** The value of `git fetch --depth` that means the whole history. */
const UNLIMITED_DEPTH = 2 ** 31 - 1;
const ALL_REFS = ['+refs/heads/*:refs/windlass/upstream/heads/*', '+refs/tags/*:refs/windlass/upstream/tags/*'];

export interface PinnedMirrorOptions {
  readonly clock: Clock;
  readonly programs: Programs;
  readonly limits: Readonly<Record<'fetchBytes' | 'fetchMs' | 'blobBytes' | 'packBytes', number>>;
}

export class PinnedMirror {
  readonly #options: PinnedMirrorOptions;
  readonly #mirror: Mirror;
  readonly #reader: InProcessReader;
  readonly #fetchLock = new Semaphore(1);
  readonly #closing = new AbortController();

  constructor(dir: string, options: PinnedMirrorOptions) {
    this.#options = options;
    this.#mirror = new Mirror(dir, options.clock);
    const open = async (): Promise<CatFileReader> => new CatFileReader(dir, options.programs);
    this.#reader = new InProcessReader(dir, { maxPackBytes: options.limits.packBytes, open });
  }

  /** Returns null unless the commit was fetched completely. */
  async list(commit: string): Promise<Listing | null> {
    if ((await this.#mirror.readRef(`${PIN_REFS}/${requireOid(commit)}`)) !== commit) return null;
    const { type, bytes } = await this.#reader.read(commit, MAX_COMMIT_BYTES);
    if (type !== 'commit') throw new Fault('GIT_REFUSED', `${commit} is a ${type}, not a commit`);
    const tree = /^tree (\w{40})\n/.exec(Buffer.from(bytes).toString('latin1', 0, 50))?.[1] ?? '';
    return new TreeReader(this.#reader).list(commit, tree);
  }

  blob(oid: string, maxBytes: number): Promise<Uint8Array> {
    return readBlob(this.#reader, oid, Math.min(maxBytes, this.#options.limits.blobBytes));
  }

  fetch(origin: Origin, commit: string): Promise<void> {
    return this.#fetchLock.run(async () => {
      const { clock, programs, limits } = this.#options;
      const [{ run }, { dir }, { signal }, { address }] = [programs, this.#mirror, this.#closing, origin];
      await this.#mirror.open(null);
      await writeGlobalConfig(dir, address);
      const remote = new Remote({ ...origin, mirrorDir: dir, run });
      const name = address.kind === 'local' ? address.path : address.url;
      const options = { ...limits, name, remote, run, clock, tags: false, allowShallow: true, closing: signal };
      const fetcher = new ClientFetcher(this.#mirror, options);
      try {
        await fetcher.fetch(commit, signal, { depth: 1 });
      } catch (error) {
        // A server that speaks only git's first protocol, such as a plain sshd, refuses to send a commit by its ID. All
        // its branches and tags are then fetched with their history, which should include the commit.
        if (!(error instanceof Fault) || !hasWording(GIT_WORDINGS.unadvertised, String(error.data['said'])))
          throw error;
        await fetcher.fetch('HEAD', signal, { depth: UNLIMITED_DEPTH, refspecs: ALL_REFS });
        await fetcher.fetch(commit, signal);
      }
      await writeRef(dir, `${PIN_REFS}/${commit}`, commit);
      await fetcher.waitForGc();
    });
  }

  async close(): Promise<void> {
    this.#closing.abort(new Error('the mirror of the submodule is closed'));
    await this.#fetchLock.run(() => this.#reader.close());
    await this.#mirror.close();
  }
}
