// Loads the fleet that a commit declares, and caches the last few results.

import { addMountedCopies } from '../../core/archive/mounted-copies.ts';
import { awaitAll } from '../../core/async/concurrency.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { listStacksOnNode } from '../../core/spec/fleet-index.ts';
import { type LoadCache, load } from '../../core/spec/load.ts';
import type { FileRole, LoadedFleet, LoadInput, LoadRequest, Text } from '../../core/spec/loaded.ts';
import type { Listing } from '../../core/state/listing.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import type { Revision } from '../../core/state/revision.ts';
import type { Dependencies } from '../dependencies.ts';
import { ComposeQueries } from './compose-queries.ts';
import { listEarlierDeploys, recordAcceptedFiles, recordFileRoles } from './file-roles.ts';
import { RequestReader } from './request-reader.ts';
import { getRepositoryName, listDeployedStacks, storeNameRecords } from './stack-names.ts';
import { SubmoduleReader } from './submodule-reader.ts';

/** The size limit for a declaration file. */
export const MAX_SPEC_BYTES = 1024 * 1024;

const MAX_CACHED_SNAPSHOTS = 3;

/** An old commit that can never be read again must not keep a new one out. */
const ignoreLostCommit = ignoreCodes('GIT_OBJECT_MISSING', 'GIT_TOO_LARGE', 'GIT_REFUSED');

export interface FleetSnapshot {
  /**
   * `archive` marks a synthetic commit, which Windlass builds for a restored stack or for the copy of a drill or
   * rehearsal. Such a stack brings its own files, data and secrets, so many checks of a commit from git do not apply.
   */
  readonly origin: 'git' | 'archive';
  readonly revision: Revision;
  readonly listing: Listing;
  readonly fleet: LoadedFleet;
}

export class FleetReader {
  /** How long a load waits for a submodule before it goes on without it. By default, until the fetch has ended. */
  submoduleWaitMs: number | undefined;
  readonly #deps: Dependencies;
  readonly #compose: ComposeQueries;
  readonly #cache: LoadCache = new Map();
  readonly #snapshots = new Map<string, FleetSnapshot>();
  readonly #readers = new WeakMap<FleetSnapshot, RequestReader>();
  #catchingUp: Promise<void> | undefined;

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.#compose = new ComposeQueries(deps);
  }

  async read(commit: string): Promise<FleetSnapshot> {
    const cached = this.#snapshots.get(commit);
    if (cached && (await this.#readers.get(cached)?.isCurrent())) return cached;
    if (!this.#deps.source.variant(commit)) {
      this.#catchingUp ??= this.#catchUpOnFileRoles().finally(() => {
        this.#catchingUp = undefined;
      });
      await this.#catchingUp;
    }
    const snapshot = await this.#load(commit, this.#deps.state.source.fileRoles.entries());
    storeNameRecords(this.#deps.state, snapshot.fleet);
    this.#snapshots.set(commit, snapshot);
    const [oldest] = this.#snapshots.keys();
    if (this.#snapshots.size > MAX_CACHED_SNAPSHOTS && oldest !== undefined) this.#snapshots.delete(oldest);
    return snapshot;
  }

  /** Whether the same commit now declares something else, for example because an untracked `.env` selects other profiles. */
  async hasChanged(snapshot: FleetSnapshot): Promise<boolean> {
    if (await this.#readers.get(snapshot)?.isCurrent()) return false;
    // A failure counts as a change, so that the caller reads again and reports it.
    const current = await this.read(snapshot.revision.commit).catch(() => null);
    return current === null || summarize(current.fleet) !== summarize(snapshot.fleet);
  }

  /** Whether one of the commits that were read last declares a Swarm stack on the node. */
  declaresSwarm(node: string): boolean {
    for (const { fleet } of this.#snapshots.values())
      if (listStacksOnNode(fleet, node).some(({ runtime }) => runtime === 'swarm')) return true;
    return false;
  }

  /** Records the roles of Compose files that an earlier release, or a process that crashed, has not recorded. */
  async #catchUpOnFileRoles(): Promise<void> {
    const { source, state } = this.#deps;
    const { acceptedCommits, acceptedFiles, fileRoles } = state.source;
    const accepted = acceptedCommits.get(source.spec.name);
    const recorded = acceptedFiles.get();
    if (accepted === null || recorded?.commit === accepted) return;
    for (const [commit, stacks] of recorded ? [] : listEarlierDeploys(this.#deps)) {
      const earlier = await this.#load(commit, new Map()).catch(ignoreLostCommit);
      if (earlier) recordFileRoles(state, earlier.fleet, stacks);
    }
    const current = await this.#load(accepted, fileRoles.entries()).catch(ignoreLostCommit);
    // Another process may have accepted and recorded a newer commit in the meantime.
    if (current && acceptedCommits.get(source.spec.name) === accepted) recordAcceptedFiles(this.#deps, current.fleet);
  }

  async #load(
    commit: string,
    fileRoles: ReadonlyMap<string, FileRole>,
    earlier?: SubmoduleReader,
  ): Promise<FleetSnapshot> {
    const { source, state, settings, hostFiles, nodePorts } = this.#deps;
    const facts = await source.commit(commit);
    const origin = source.variant(commit) ? 'archive' : 'git';
    const submodules = earlier ?? new SubmoduleReader(this.#deps, await source.list(commit), this.submoduleWaitMs);
    const { listing } = submodules;
    const reader = new RequestReader(this.#deps, hostFiles, this.#compose, submodules);
    const input: LoadInput = {
      listing,
      bundled: settings.bundled,
      repositoryName: getRepositoryName(source.spec.url),
      // Assume an overlay for a commit built from an archive, because the archive may come from a host that had one.
      hasOverlay:
        (hostFiles.overlay !== null && !hostFiles.isOverlayOnNode) ||
        origin === 'archive' ||
        Boolean(settings.lacksHost),
      // Unread files are not reported for a commit that was built from an archive, because nobody could correct them.
      reportsUnreadFiles: origin === 'git',
      overlayNodes: [...(nodePorts ?? [])].flatMap(([node, ports]) => (ports.hostFiles.isOverlayOnNode ? node : [])),
      ...(settings.acceptsAnyNode
        ? {}
        : { nodes: [...new Set([LOCAL_NODE, ...Object.keys(settings.nodes), ...(nodePorts?.keys() ?? [])])] }),
      secretSchemes: settings.secretSchemes,
      deployed: listDeployedStacks(this.#deps),
      nameRecords: state.source.nameRecords.entries(),
      ...(origin === 'git' ? { fileRoles } : {}),
    };
    const loading = load(input, this.#cache);
    let step = loading.next();
    while (!step.done) {
      const texts = new Map<LoadRequest, Text>();
      const read = async (request: LoadRequest): Promise<unknown> => texts.set(request, await reader.read(request));
      // Read host files and submodules concurrently, so that the stacks on a hung disk or server wait for one time
      // limit and not for one each.
      await awaitAll(step.value.filter(mayHang).map(read));
      for (const request of step.value) if (!mayHang(request)) await read(request);
      step = loading.next(texts);
    }
    if (submodules.listing !== listing) return this.#load(commit, fileRoles, submodules);
    const snapshot: FleetSnapshot = {
      origin,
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
      fleet: origin === 'archive' ? addMountedCopies(step.value, listing) : step.value,
    };
    this.#readers.set(snapshot, reader);
    return snapshot;
  }
}

const mayHang = (request: LoadRequest): boolean =>
  typeof request !== 'string' && (request.kind === 'host-file' || request.kind === 'submodule');

const summarize = ({ stacks, broken, diagnostics }: LoadedFleet): string =>
  JSON.stringify([
    [...stacks.values()].map(({ sourceDigest, extensions }) => [sourceDigest, extensions]),
    [...broken],
    diagnostics,
  ]);
