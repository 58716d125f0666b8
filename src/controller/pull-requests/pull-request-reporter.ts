// Keeps one comment and one commit status up to date on each pull request. It runs beside the reconcile loop and locks
// no stack, so a slow or unreachable forge delays nothing else.

import { asFault, Fault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import { isRejectionReason } from '../../core/status/rejection.ts';
import {
  composeReport,
  describeFault,
  describeRefusedMerge,
  isContentFault,
  type PullRequestReport,
} from '../../operations/pull-requests/compose-report.ts';
import { PullRequestFollower } from '../../operations/pull-requests/follow.ts';
import { type PullRequestChanges, readChanges } from '../../operations/pull-requests/read-changes.ts';
import type { Section, SectionProvider } from '../../operations/pull-requests/section.ts';
import { descendsFrom } from '../../operations/source/accept-revision.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import type { Forge } from '../../ports/forge.ts';
import type { PullRequestMirror } from '../../ports/pull-request-mirror.ts';
import type { FollowedPullRequest } from '../../state/records/pull-request.ts';
import type { ControllerScope } from '../scope.ts';
import { getStatusContext, isOutage, SECTIONS_DEADLINE_MS, WRITE_RETRY_MS } from './forge-writes.ts';
import { PushReporter } from './push-reporter.ts';
import { RehearsalQueue } from './rehearsal-queue.ts';
import { createSectionProviders } from './sections.ts';

/** For this long after a push or a merge, its outcome is reported without waiting for the next fetch. */
const WATCH_OUTCOME_MS = 60 * 60_000;
/** `run --once` starts no rehearsal after this time, because the next run cannot deploy until this one has ended. */
const PASS_REHEARSALS_MS = 5 * 60_000;

/** What is known about one head of a pull request. After a restart, the forge adapter skips unchanged writes. */
interface Memo {
  readonly head: string;
  readonly isQueued?: true;
  /** A separate memo for the pull request's commit in the merge queue. */
  queued?: Memo;
  changes?: PullRequestChanges & { readonly key: string };
  /** Keeps an oversized head from being downloaded at every poll. */
  fetchFault?: Fault;
  comment?: string;
  status?: string;
  retryAtMs?: number;
  readonly loggedCodes: Set<string>;
}

export class PullRequestReporter {
  readonly #scope: ControllerScope;
  readonly #forge: Forge;
  readonly #mirror: PullRequestMirror;
  readonly #providers: readonly SectionProvider[];
  readonly #rehearsals: RehearsalQueue | null;
  readonly #memos = new Map<number, Memo>();
  readonly #pushes: PushReporter;
  /**
   * The stacks' Ready conditions at the start of the last report, and the time until which a change of them starts
   * another report.
   */
  #watched = { outcomes: '', untilMs: 0 };
  #running: Promise<void> | null = null;
  #runAgain = false;
  #outage: { readonly code: string; readonly failures: number; readonly retryAtMs: number } | null = null;

  constructor(scope: ControllerScope, forge: Forge, mirror: PullRequestMirror, providers?: readonly SectionProvider[]) {
    this.#scope = scope;
    this.#forge = forge;
    this.#mirror = mirror;
    this.#pushes = new PushReporter(scope, forge, (message) => this.#warn(message));
    const isRehearsing = scope.deps.settings.rehearsesPullRequests;
    this.#rehearsals = isRehearsing ? new RehearsalQueue(scope, () => void this.run()) : null;
    this.#providers = providers ?? createSectionProviders(this.#rehearsals);
  }

  /** Calls made during a run are merged into one more run. Never rejects. */
  run(): Promise<void> {
    this.#runAgain = true;
    this.#running ??= (async () => {
      do {
        this.#runAgain = false;
        await this.#runWithBackoff();
      } while (this.#runAgain);
      this.#running = null;
    })();
    return this.#running;
  }

  /**
   * Updates the reports if a stack's Ready condition has changed. A deploy ends long after the fetch that brought it,
   * and with a webhook the next fetch may be far off.
   */
  async runIfOutcomeChanged(): Promise<void> {
    const { deps, reporter } = this.#scope;
    try {
      if (
        !this.#running &&
        deps.clock.nowMs() < this.#watched.untilMs &&
        this.#readOutcomes() !== this.#watched.outcomes
      )
        await this.run();
    } catch (error) {
      reporter.logInternalError('reading the outcome of deploys', error);
    }
  }

  #readOutcomes(): string {
    const all = [...this.#scope.deps.store.allConditions().values()].flat();
    return all.flatMap(({ type, reason, revision }) => (type === 'Ready' ? `${reason} ${revision}` : [])).join();
  }

  /** Use this instead of `run` in a single pass, which has no later run to report the rehearsals. */
  async runOnce(): Promise<void> {
    await this.run();
    await this.#rehearsals?.finish(PASS_REHEARSALS_MS);
    await this.idle();
  }

  async idle(): Promise<void> {
    await this.#rehearsals?.idle();
    await this.#running;
  }

  async #runWithBackoff(): Promise<void> {
    const { deps, reporter, revision, stop } = this.#scope;
    const { clock } = deps;
    if (stop.aborted || !revision.snapshot || clock.nowMs() < (this.#outage?.retryAtMs ?? 0)) return;
    try {
      await this.#reportAll(revision.snapshot);
      if (this.#outage) reporter.emit(FLEET, 'info', 'ForgeRecovered', 'pull requests are updated again');
      this.#outage = null;
    } catch (error) {
      if (stop.aborted) return;
      const { code, message, data } = asFault(error, 'FORGE_UNREACHABLE');
      const isNew = code !== this.#outage?.code;
      const failures = (this.#outage?.failures ?? 0) + 1;
      const delayMs = Math.max(Number(data['retryAfterMs'] ?? 0), backoffMs(failures, clock.random()));
      this.#outage = { code, failures, retryAtMs: clock.nowMs() + delayMs };
      if (isNew) this.#warn(`cannot update pull requests: ${message}; deploys continue`);
    }
  }

  async #reportAll({ revision: accepted }: FleetSnapshot): Promise<void> {
    const { deps, stop } = this.#scope;
    const { ref } = deps.source.spec;
    const branch = ref.replace(/^refs\/heads\//, '');
    if (branch.startsWith('refs/')) throw new Fault('USAGE', `the source tracks ${ref}, which is not a branch`);
    const follower = new PullRequestFollower(deps, this.#forge, branch);
    const outcomes = this.#readOutcomes();
    const pulls = await follower.list(accepted.commit, stop);
    await this.#pushes.report(follower, new Set(pulls.map(({ headCommit }) => headCommit)));
    const open = pulls.filter(({ merge, closedAtMs }) => merge === null && closedAtMs === undefined);
    this.#rehearsals?.keepHeads(new Set(open.map(({ headCommit }) => headCommit)));
    for (const pull of pulls) {
      stop.throwIfAborted();
      await this.#report(pull, follower);
    }
    for (const queued of open.length > 0 ? await this.#forge.listQueuedMerges(branch, stop) : []) {
      const pull = open.find(({ number }) => number === queued.number);
      if (pull) await this.#reportQueued({ ...pull, ...queued });
    }
    const arrivals = [...follower.listPushes(), ...pulls.flatMap(({ merge }) => merge ?? [])];
    this.#watched = { outcomes, untilMs: Math.max(0, ...arrivals.map(({ seenAtMs }) => seenAtMs + WATCH_OUTCOME_MS)) };
    if (pulls.length === 0 && this.#memos.size > 0) await this.#mirror.clear();
    const numbers = new Set(pulls.map(({ number }) => number));
    for (const number of this.#memos.keys()) if (!numbers.has(number)) this.#memos.delete(number);
  }

  async #report(pull: FollowedPullRequest, follower: PullRequestFollower): Promise<void> {
    const known = this.#memos.get(pull.number);
    const memo: Memo = known?.head === pull.headCommit ? known : { head: pull.headCommit, loggedCodes: new Set() };
    this.#memos.set(pull.number, memo);
    const judged = await this.#judge(pull, memo);
    if (!judged) return;
    const { sections, report } = judged;
    const requests = sections.flatMap(({ unmergedRequests = [] }) => unmergedRequests);
    // The stored requests of the pull request are kept if the report is incomplete and found none, because that does
    // not show that they are gone.
    if (requests.length > 0 || !sections.some(({ isIncomplete }) => isIncomplete))
      follower.storeRequests(pull.number, requests);
    if (!report.isEmpty) follower.markCommented(pull.number);
    const isWritten = await this.#write(pull, memo, report);
    const isOver = pull.merge ? report.isFinal : pull.closedAtMs !== undefined && !report.outlivesClosing;
    if (isWritten && isOver) follower.delete(pull.number);
  }

  /**
   * Reports on the commit that a merge queue has made for the pull request, whose status the queue waits for. That
   * commit also contains the pull requests ahead in the queue, so it is judged anew.
   */
  async #reportQueued(pull: FollowedPullRequest): Promise<void> {
    const memo = this.#memos.get(pull.number)!;
    if (memo.queued?.head !== pull.headCommit)
      memo.queued = { head: pull.headCommit, isQueued: true, loggedCodes: new Set() };
    const judged = await this.#judge(pull, memo.queued);
    if (judged) await this.#write(pull, memo.queued, judged.report);
  }

  /** Returns null if nothing can be written yet. */
  async #judge(
    pull: FollowedPullRequest,
    memo: Memo,
  ): Promise<{ sections: readonly Section[]; report: PullRequestReport } | null> {
    const { clock, redact } = this.#scope.deps;
    if (clock.nowMs() < (memo.retryAtMs ?? 0)) return null;
    const sections = await this.#listSections(pull, memo).catch((error: unknown) => [
      this.#toFaultSection(pull, memo, error),
    ]);
    const maxBytes = this.#forge.maxCommentBytes;
    return sections && { sections, report: composeReport(sections, { head: pull.headCommit, maxBytes, redact }) };
  }

  /** Returns null while the controller has not yet fetched the merge. */
  async #listSections(pull: FollowedPullRequest, memo: Memo): Promise<readonly Section[] | null> {
    const { deps, ctx, revision, stop } = this.#scope;
    const snapshot = revision.snapshot!;
    const mergeCommit = pull.merge?.commit ?? null;
    if (mergeCommit !== null && !(await descendsFrom(deps, snapshot.revision.commit, mergeCommit))) {
      const ready = deps.store.conditions(FLEET).find(({ type }) => type === 'Ready');
      const isRefused = ready !== undefined && isRejectionReason(ready.reason);
      return isRefused ? [describeRefusedMerge(deps.redact(ready.message))] : null;
    }
    const signal = AbortSignal.any([stop, AbortSignal.timeout(SECTIONS_DEADLINE_MS)]);
    const { base, changedPaths } = await this.#readChanges(pull, memo, signal);
    const { source } = this.#mirror;
    const phase = { mergeCommit, isClosed: pull.closedAtMs !== undefined, isQueued: memo.isQueued ?? false };
    const input = { ctx, source, snapshot, head: pull.headCommit, base, changedPaths, ...phase, signal };
    const sections: Section[] = [];
    for (const provide of this.#providers) {
      const section = await provide(input).catch((error: unknown) => this.#toFaultSection(pull, memo, error));
      if (section) sections.push(section);
    }
    return sections;
  }

  async #readChanges(pull: FollowedPullRequest, memo: Memo, signal: AbortSignal): Promise<PullRequestChanges> {
    if (memo.fetchFault) throw memo.fetchFault;
    try {
      await this.#mirror.fetch(pull.headRef, pull.headCommit, signal);
    } catch (error) {
      if (error instanceof Fault && isContentFault(error)) memo.fetchFault = error;
      throw error;
    }
    const key = pull.merge?.commit ?? pull.branchTip;
    if (memo.changes?.key !== key) memo.changes = { key, ...(await readChanges(this.#mirror, pull, signal)) };
    return memo.changes;
  }

  /**
   * Writes the comment and the commit status, and returns whether the forge now has both. Each is tried separately,
   * because the token may be allowed only one of them.
   */
  async #write(pull: FollowedPullRequest, memo: Memo, report: PullRequestReport): Promise<boolean> {
    const { deps, stop } = this.#scope;
    const { markdown, state, description } = report;
    const context = getStatusContext(deps.source);
    const attempt = async (part: 'comment' | 'status', content: string, send: () => Promise<unknown>) => {
      if (memo[part] === content) return true;
      // The last written content is forgotten first, because a write that fails may still have reached the forge.
      delete memo[part];
      try {
        await send();
        memo[part] = content;
        return true;
      } catch (error) {
        const fault = asFault(error, 'FORGE_UNREACHABLE');
        if (stop.aborted || isOutage(fault)) throw fault;
        memo.retryAtMs = deps.clock.nowMs() + WRITE_RETRY_MS;
        this.#warnOnce(pull, memo, `cannot write the ${part}`, fault);
        return false;
      }
    };
    const hasComment =
      memo.isQueued ||
      (report.isEmpty && !pull.hasComment) ||
      (await attempt('comment', markdown, () => this.#forge.upsertComment(pull.number, context, markdown, stop)));
    const needsPipeline = this.#forge.hasPipelines && pull.merge === null && pull.closedAtMs === undefined;
    if (needsPipeline) delete memo.status;
    const status = { context, state, description, ...(needsPipeline && { pullRequest: pull.number }) };
    const hasStatus = await attempt('status', `${state} ${description}`, () =>
      this.#forge.setCommitStatus(pull.headCommit, status, stop),
    );
    return hasComment && hasStatus;
  }

  #toFaultSection(pull: FollowedPullRequest, memo: Memo, error: unknown): Section {
    this.#scope.stop.throwIfAborted();
    const fault = asFault(error, 'FILES_FAILED');
    this.#warnOnce(pull, memo, 'cannot complete the report', fault);
    return describeFault(fault, this.#scope.deps.redact);
  }

  #warnOnce({ number }: FollowedPullRequest, memo: Memo, problem: string, fault: Fault): void {
    const key = `${problem} ${fault.code}`;
    if (!memo.loggedCodes.has(key)) this.#warn(`pull request ${number}: ${problem}: ${fault.message}`);
    memo.loggedCodes.add(key);
  }

  #warn(message: string): void {
    const { deps, reporter } = this.#scope;
    try {
      reporter.emit(FLEET, 'warning', 'ForgeFailed', deps.redact(message));
    } catch (error) {
      reporter.logInternalError('storing an event', error);
    }
  }
}
