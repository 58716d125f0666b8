// Fetches the git repository, accepts or rejects its newest commit (the tip), and starts the work that follows. That
// includes a resync, which compares the stacks with git and queues those that need work.

import { isDeepStrictEqual } from 'node:util';
import { Semaphore } from '../core/async/concurrency.ts';
import { asFault, type Fault } from '../core/fault.ts';
import { FLEET } from '../core/state/stack-id.ts';
import { bindRestoreHolds } from '../operations/reconcile/bound-holds.ts';
import { acceptRevision, recordRewrittenTip } from '../operations/source/accept-revision.ts';
import { checkRevision } from '../operations/source/check-revision.ts';
import { recordAcceptedFiles } from '../operations/source/file-roles.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { getRevisionVerification } from '../operations/source/verify-revision.ts';
import { withSteps } from '../state/current-steps.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import { reportFleetDiagnostics } from './fleet-diagnostics.ts';
import type { FleetStatus } from './fleet-status.ts';
import type { Nodes } from './nodes.ts';
import { RequestRunner } from './request-runner.ts';
import { type ControllerScope, RETRY_MS } from './scope.ts';

/**
 * How long reading a commit waits for the fetch of a submodule, so that a slow one does not hold up the other stacks.
 */
const SUBMODULE_WAIT_MS = 20_000;

/** Finding deleted tags takes another request to the git server, so it does not follow every fetch. */
const PRUNE_TAGS_MS = 60_000;

export interface SourceReconcilerParts {
  readonly fleetStatus: FleetStatus;
  readonly deploys: ActiveDeploys;
  readonly nodes: Nodes;
}

/**
 * How many fetches may join one resync, which is a check of the stacks against git. Requests and host files are checked
 * only after a resync, so a series of pushes must not prolong it forever.
 */
const MAX_FETCHES_PER_RESYNC = 10;

export class SourceReconciler {
  readonly requests: RequestRunner;
  readonly #lock = new Semaphore(1);
  readonly #scope: ControllerScope;
  readonly #parts: SourceReconcilerParts;
  #fetching: Promise<void> | null = null;
  #fetchAgain = false;
  #onFetchAgain: (() => void) | null = null;
  #isReachable = false;
  #fetchedAtMs: number | null = null;
  #prunedTagsAtMs = Number.NEGATIVE_INFINITY;
  /** Whether the last fetch succeeded and its tip was accepted. */
  #isSourceCurrent = false;

  constructor(scope: ControllerScope, parts: SourceReconcilerParts) {
    this.#scope = scope;
    this.#parts = parts;
    scope.ctx.reader.submoduleWaitMs = SUBMODULE_WAIT_MS;
    const { deploys, nodes } = parts;
    this.requests = new RequestRunner(
      scope,
      { deploys, recovery: nodes, resync: { run: (trigger) => nodes.resync(trigger) } },
      {
        lock: this.#lock,
        isCurrent: () => this.#isSourceCurrent,
        refresh: (trigger) => this.refresh(trigger),
      },
    );
  }

  /** Fetches the source, and resyncs if the tip moved. Calls made during a refresh are merged into one more refresh. */
  refresh(trigger: string): Promise<void> {
    if (this.#fetching) {
      this.#fetchAgain = true;
      this.#onFetchAgain?.();
      return this.#fetching;
    }
    this.#fetching = (async () => {
      try {
        do {
          await this.#lock.run(() => this.#fetchAndResync(trigger)).finally(() => this.#parts.nodes.endWaitForSource());
          await this.#parts.nodes.reconcileHostChanges();
          await this.#pruneTags();
          await this.requests.start(trigger);
        } while (this.#fetchAgain && !this.#scope.stop.aborted);
      } catch (error) {
        this.#scope.reporter.logInternalError('refreshing the source', error);
        this.#scope.deps.clock.sleep(RETRY_MS, this.#scope.stop, true).then(
          () => this.refresh('retry'),
          () => {},
        );
      } finally {
        this.#fetching = null;
      }
    })();
    return this.#fetching;
  }

  get isRunning(): boolean {
    return this.#fetching !== null;
  }

  /** Whether the last fetch succeeded, even if its tip was rejected. */
  get isReachable(): boolean {
    return this.#isReachable;
  }

  get fetchedAtMs(): number | null {
    return this.#fetchedAtMs;
  }

  async idle(): Promise<void> {
    await this.#fetching;
  }

  /**
   * Fetches, and checks the stacks against a new commit. A commit that arrives during that resync is fetched at once.
   */
  async #fetchAndResync(trigger: string): Promise<void> {
    const { headStart, stop } = this.#scope;
    const resyncs: Promise<void>[] = [];
    for (let fetches = 1; ; fetches++) {
      this.#fetchAgain = false;
      if (await headStart.giveToFetch(this.#fetch())) resyncs.push(this.#parts.nodes.resync(trigger));
      const resynced = Promise.all(resyncs).then(() => 'resynced');
      const asked = new Promise<void>((resolve) => {
        this.#onFetchAgain = resolve;
        if (this.#fetchAgain) resolve();
      });
      const mayFetchAgain = resyncs.length > 0 && fetches < MAX_FETCHES_PER_RESYNC;
      if (!mayFetchAgain || (await Promise.race([resynced, asked])) === 'resynced' || stop.aborted)
        return void (await resynced);
    }
  }

  /** Runs even if the tip was not accepted, because too many tags can be the reason for that. */
  async #pruneTags(): Promise<void> {
    const { deps, reporter, stop } = this.#scope;
    if (!deps.trust?.anchor || !this.#isReachable || stop.aborted) return;
    if (Math.abs(deps.clock.nowMs() - this.#prunedTagsAtMs) < PRUNE_TAGS_MS) return;
    this.#prunedTagsAtMs = deps.clock.nowMs();
    const { pruneTags } = await import('../operations/trust/prune-tags.ts');
    await pruneTags(deps, stop).catch((error: unknown) => {
      if (stop.aborted) return;
      const { message } = asFault(error, 'GIT_UNREACHABLE');
      reporter.log(`cannot drop deleted tags from the mirror: ${message}`, { level: 'warning' });
    });
  }

  /** Returns whether the stacks need a resync. */
  async #fetch(): Promise<boolean> {
    const { deps, revision, queue, stop } = this.#scope;
    const { fleetStatus, deploys } = this.#parts;
    this.#isSourceCurrent = false;
    let tip: string | null;
    try {
      tip = await withSteps(deps, { stack: FLEET, work: 'fetch' }, (note) => {
        note('waiting for the git repository');
        return deps.source.fetch(stop);
      });
      this.#isReachable = true;
      this.#fetchedAtMs = deps.clock.nowMs();
    } catch (error) {
      this.#isReachable = false;
      if (stop.aborted) return false;
      fleetStatus.setSourceError(asFault(error, 'GIT_UNREACHABLE'));
      // After a restart without network access, the mirror still has the last fetched tip.
      tip = revision.snapshot ? null : await deps.source.tip();
      if (tip === null) return false;
    }
    if (await this.#isActive(tip)) {
      this.#isSourceCurrent = this.#isReachable;
      fleetStatus.setSourceError(null);
      return false;
    }
    const { snapshot: before, verified } = revision;
    let rejection: Fault | null;
    try {
      rejection = await this.#acceptOrReject(tip);
    } catch (error) {
      fleetStatus.setSourceError(asFault(error, 'GIT_OBJECT_MISSING'));
      return false;
    }
    // The resync updates the Verified condition of each stack.
    if (rejection && before)
      return rejection.code === 'NOT_VERIFIED' || !isDeepStrictEqual(verified, revision.verified);
    if (!revision.snapshot) return false;
    this.#isSourceCurrent = this.#isReachable && rejection === null;
    // Accepting the mirror's old tip does not end an outage of the source.
    if (this.#isSourceCurrent) fleetStatus.setSourceError(null);
    // A stack that was restored before git declared it stays held at its first declaration. That is recorded now,
    // because the next commit may arrive before the stacks are checked against this one.
    bindRestoreHolds(deps, revision.snapshot);
    deploys.supersedeSoon();
    for (const name of revision.snapshot.fleet.stacks.keys()) queue.resetBackoff(name);
    return true;
  }

  /** Whether the tip is already in effect and need not be read again. */
  async #isActive(tip: string): Promise<boolean> {
    const { deps, ctx, revision } = this.#scope;
    const { snapshot } = revision;
    // A ledger that was lost while the tip was rejected is still empty, and must be initialized by accepting a tip.
    if (deps.trust?.ledger?.acceptedTip() === null) return false;
    return tip === snapshot?.revision.commit && !(await ctx.reader.hasChanged(snapshot));
  }

  /** Returns why the tip is rejected, or null if it is now in effect. */
  async #acceptOrReject(tip: string): Promise<Fault | null> {
    const { deps, ctx, revision } = this.#scope;
    const accepted = deps.state.source.acceptedCommits.get(deps.source.spec.name);
    const rejection = await checkRevision(ctx, tip, revision.snapshot);
    const snapshot = rejection ? null : await ctx.reader.read(tip);
    revision.verified = getRevisionVerification(deps, rejection, tip);
    if (snapshot) {
      await acceptRevision(deps, tip);
      recordAcceptedFiles(deps, snapshot.fleet);
      await this.#activate(snapshot);
      return null;
    }
    if (rejection?.code === 'HISTORY_REWRITTEN') recordRewrittenTip(deps, tip);
    this.#parts.fleetStatus.setSourceError(rejection);
    // The last accepted commit stays in effect. After a restart it is read from the state.
    if (!revision.snapshot && typeof accepted === 'string') await this.#activate(await ctx.reader.read(accepted));
    return rejection;
  }

  /**
   * Makes the commit the one in effect. Its pending restores are loaded first, so that no stack is deployed without its
   * data.
   */
  async #activate(snapshot: FleetSnapshot): Promise<void> {
    const { revision } = this.#scope;
    await revision.loadPendingRestores(snapshot.revision.commit);
    revision.snapshot = snapshot;
    reportFleetDiagnostics(this.#scope, snapshot.fleet);
  }
}
