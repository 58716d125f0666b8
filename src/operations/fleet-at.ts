// Loads the fleet that a commit declares, and caches the last few results.
import { type LoadCache, load } from '../core/spec/load.ts';
import type { LoadedFleet, LoadInput, LoadRequest, Text } from '../core/spec/loaded.ts';
import type { Listing } from '../core/state/listing.ts';
import type { Revision } from '../core/state/revision.ts';
import type { House } from './house.ts';
import { ComposeQueries } from './load/compose-queries.ts';
import { RequestReader } from './load/request-reader.ts';
import { listDeployedStacks, readNameRecords, repositoryNameOf, storeNameRecords } from './load/stack-names.ts';

/** Specs larger than this are refused. Source: SPEC 2. */
export const SPEC_BYTES = 1024 * 1024;

const REVISIONS_KEPT = 3;

export interface FleetAt {
  readonly revision: Revision;
  readonly listing: Listing;
  readonly fleet: LoadedFleet;
}

export class FleetReader {
  readonly #house: House;
  readonly #compose: ComposeQueries;
  readonly #cache: LoadCache = new Map();
  readonly #kept = new Map<string, FleetAt>();
  readonly #readers = new WeakMap<FleetAt, RequestReader>();

  constructor(house: House) {
    this.#house = house;
    this.#compose = new ComposeQueries(house);
  }

  async read(commit: string): Promise<FleetAt> {
    const known = this.#kept.get(commit);
    return known && (await this.#readers.get(known)?.isCurrent()) ? known : this.#load(commit);
  }

  /** Whether the same commit now declares something else, for example because an untracked `.env` selects other profiles. */
  async hasChanged(snapshot: FleetAt): Promise<boolean> {
    if (await this.#readers.get(snapshot)?.isCurrent()) return false;
    // A failure counts as a change, so that the caller reads again and reports it.
    const current = await this.read(snapshot.revision.commit).catch(() => null);
    return current === null || summarize(current.fleet) !== summarize(snapshot.fleet);
  }

  async #load(commit: string): Promise<FleetAt> {
    const { source, store, settings, hostFiles } = this.#house;
    const facts = await source.commit(commit);
    const listing = await source.list(commit);
    const reader = new RequestReader(this.#house, hostFiles, this.#compose, listing);
    const input: LoadInput = {
      listing,
      bundled: settings.bundled,
      repositoryName: repositoryNameOf(source.spec.url),
      // An archive may come from a machine with an overlay.
      hasOverlay: hostFiles.overlay !== null || Boolean(source.variant?.(commit)),
      deployed: listDeployedStacks(store),
      nameRecords: readNameRecords(store),
    };
    const loading = load(input, this.#cache);
    let step = loading.next();
    while (!step.done) {
      const texts = new Map<LoadRequest, Text>();
      for (const request of step.value) texts.set(request, await reader.read(request));
      step = loading.next(texts);
    }
    storeNameRecords(store, step.value);
    const at: FleetAt = {
      revision: {
        source: source.spec.name,
        ref: source.spec.ref.startsWith('refs/') ? source.spec.ref : `refs/heads/${source.spec.ref}`,
        commit,
        tree: facts.tree,
        subject: facts.subject,
        author: facts.author,
        committedAtMs: facts.committedAtMs,
        signer: null,
      },
      listing,
      fleet: step.value,
    };
    this.#readers.set(at, reader);
    this.#kept.set(commit, at);
    const [oldest] = this.#kept.keys();
    if (this.#kept.size > REVISIONS_KEPT && oldest !== undefined) this.#kept.delete(oldest);
    return at;
  }
}

const summarize = ({ stacks, broken, diagnostics }: LoadedFleet): string =>
  JSON.stringify([
    [...stacks.values()].map(({ sourceDigest, extensions }) => [sourceDigest, extensions]),
    [...broken],
    diagnostics,
  ]);
