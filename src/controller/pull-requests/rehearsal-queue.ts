// Runs the rehearsals of pull requests in the background, one at a time. Each gives way to a rehearsal that a deploy or
// an operator starts.

import { asFault, Fault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { isCancelledBy } from '../../operations/guards/with-activity.ts';
import type { RehearsalJob, RehearsalRunner } from '../../operations/pull-requests/rehearsal-section.ts';
import { rehearse } from '../../operations/rehearse/rehearse.ts';
import { bindToCurrentLeases } from '../../state/lease-scope.ts';
import type { ControllerScope } from '../scope.ts';

/** The delay after a rehearsal has given way, and after any other error that left no result. */
const YIELD_RETRY_MS = 15_000;
const ERROR_RETRY_MS = 5 * 60_000;

interface Entry {
  job: RehearsalJob;
  readonly cancel: AbortController;
  /** False while the rehearsal only tries to get its turn, which is not worth an edit of the pull request's comment. */
  isRunning: boolean;
  isDelayed: boolean;
  code?: string | undefined;
}

export class RehearsalQueue implements RehearsalRunner {
  readonly #scope: ControllerScope;
  readonly #onChange: () => void;
  /** By head and stack, in the order of the first request. */
  readonly #entries = new Map<string, Entry>();
  #running: Promise<void> | null = null;
  #startsUntilMs = Number.POSITIVE_INFINITY;

  /** `onChange` is called when a rehearsal starts or ends. */
  constructor(scope: ControllerScope, onChange: () => void) {
    this.#scope = scope;
    this.#onChange = onChange;
  }

  request(head: string, jobs: readonly RehearsalJob[]): void {
    const isWanted = ({ subject, version }: RehearsalJob): boolean =>
      subject.revision !== head || jobs.some((job) => job.subject.stack === subject.stack && job.version === version);
    this.#keep(isWanted);
    for (const job of jobs) {
      const key = `${head} ${job.subject.stack}`;
      const entry = this.#entries.get(key);
      if (entry) entry.job = job;
      else this.#entries.set(key, { job, cancel: new AbortController(), isRunning: false, isDelayed: false });
    }
    this.#startNext();
  }

  /** Cancels the rehearsals of all commits that are not in `heads`. */
  keepHeads(heads: ReadonlySet<string>): void {
    this.#keep(({ subject }) => heads.has(subject.revision));
  }

  getProgress(head: string, stack: string): ReturnType<RehearsalRunner['getProgress']> {
    return this.#entries.get(`${head} ${stack}`) ?? { isRunning: false };
  }

  async idle(): Promise<void> {
    while (this.#running) await this.#running;
  }

  /** Works through the queue, but starts no rehearsal after `limitMs`, and none once it has returned. */
  async finish(limitMs: number): Promise<void> {
    this.#startsUntilMs = this.#scope.deps.clock.nowMs() + limitMs;
    await this.idle();
    this.#startsUntilMs = Number.NEGATIVE_INFINITY;
  }

  #keep(isWanted: (job: RehearsalJob) => boolean): void {
    for (const [key, { job, cancel }] of this.#entries) {
      if (isWanted(job)) continue;
      this.#entries.delete(key);
      cancel.abort(new Fault('CANCELLED', 'the pull request or its stack has changed'));
    }
  }

  #startNext(): void {
    const { deps, nodes, stop } = this.#scope;
    if (this.#running || stop.aborted || deps.clock.nowMs() > this.#startsUntilMs) return;
    const next = [...this.#entries].find(
      ([, { job, isDelayed }]) => !isDelayed && nodes.isReachable(getNodeName(job.subject.stack)),
    );
    if (!next) return;
    this.#running = this.#run(...next).finally(() => {
      this.#running = null;
      this.#startNext();
    });
  }

  async #run(key: string, entry: Entry): Promise<void> {
    const { ctx, deps, reporter, stop, abort } = this.#scope;
    const { subject } = entry.job;
    const signal = AbortSignal.any([stop, abort, entry.cancel.signal]);
    // The reporter must not inherit the rehearsal's lease.
    const reportChange = bindToCurrentLeases(this.#onChange);
    const plan: typeof subject.plan = (signal) => {
      entry.isRunning = true;
      entry.code = undefined;
      reportChange();
      return subject.plan(signal);
    };
    try {
      await rehearse(ctx, { ...subject, plan }, { signal, trigger: 'pull-request', turn: 'yield' });
      if (this.#entries.get(key) === entry) this.#entries.delete(key);
    } catch (error) {
      if (signal.aborted) return;
      const { code, message } = asFault(error, 'ENGINE_REFUSED');
      const hasYielded = (code === 'CANCELLED' && !isCancelledBy(error, 'operator')) || code === 'LOCK_HELD';
      if (!hasYielded && entry.code !== code)
        reporter.logError(subject.stack, deps.redact(`cannot rehearse ${subject.revision.slice(0, 7)}: ${message}`));
      entry.code = hasYielded ? undefined : code;
      this.#delay(entry, hasYielded ? YIELD_RETRY_MS : ERROR_RETRY_MS, signal);
    } finally {
      const isNews = entry.isRunning || entry.code !== undefined;
      entry.isRunning = false;
      if (isNews) reportChange();
    }
  }

  #delay(entry: Entry, delayMs: number, signal: AbortSignal): void {
    entry.isDelayed = true;
    this.#scope.deps.clock.sleep(delayMs, signal, true).then(
      () => {
        entry.isDelayed = false;
        this.#startNext();
      },
      () => {},
    );
  }
}
