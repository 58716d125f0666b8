// Turns the current state and the new events into notifications, once per round. It stores them in one transaction with
// the cursor, which marks the last event that was read.
import { getErrorMessage } from '../../core/fault.ts';
import { clear, type Finding, failing, type Problem, toProblemKey } from '../../core/notify/problem.ts';
import { type Recipient, trackProblems } from '../../core/notify/track-problems.ts';
import { plural } from '../../core/plural.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { createNotification } from '../../operations/notify/create-notification.ts';
import { MAX_AGE_MS, MAX_QUEUED, type Outbox } from '../../operations/notify/outbox.ts';
import { getProtection, type Protection } from '../../operations/protection/protection.ts';
import { recordBackupNeeds } from '../../operations/protection/record-needs.ts';
import type { DiskWatch } from '../disk-watch.ts';
import type { Nodes } from '../nodes.ts';
import type { ControllerScope } from '../scope.ts';
import { addCauses } from './add-causes.ts';
import type { Observation } from './observation.ts';
import { observeBackups, observeReplicas, observeSelfBackups } from './observe-backups.ts';
import { observeDisks } from './observe-disks.ts';
import { observeFleet } from './observe-fleet.ts';
import { observeJobs } from './observe-jobs.ts';
import { observeProtection, observeReplicaLag } from './observe-protection.ts';
import { RequestObserver } from './observe-requests.ts';
import { observeRetention } from './observe-retention.ts';
import { observeEvents, observeImageChecks, observePages, observeRemovals, observeStacks } from './observe-stacks.ts';
import { observeStoreHealth } from './observe-stores.ts';

/** More than the event log holds, so that a round never sees a state whose events it has not read. */
const MAX_EVENTS = 20_000;
/** Each round checks the backups of only this many stacks, because evaluating a cron schedule is slow. */
const BACKUPS_PER_ROUND = 20;
const BACKUP_EVENTS = new Set(['BackupFailed', 'BackedUp', 'DrillFailed', 'DrillPartial', 'Drilled']);
/** Unreadable state is reported only after this delay, because the state's database may be locked for a moment. */
const UNREADABLE_DELAY_MS = 30_000;

export interface Channel extends Recipient {
  readonly name: string;
  readonly outbox: Outbox;
}

export interface CollectorOptions {
  readonly nodes: Nodes;
  readonly disks: DiskWatch;
  readonly pollMs: number | null;
  readonly isSinglePass: boolean;
}

export class Collector {
  readonly #scope: ControllerScope;
  readonly #channels: readonly Channel[];
  readonly #options: CollectorOptions;
  readonly #problems: Map<string, Problem>;
  readonly #requests = new RequestObserver();
  readonly #watchedSinceMs: number;
  #cursor: number;
  #backupTurns: string[] = [];
  /** The last known protection of each stack. A round examines only some of the stacks. */
  readonly #protections = new Map<string, Protection | null>();
  #hasSummarized: boolean;

  constructor(scope: ControllerScope, channels: readonly Channel[], options: CollectorOptions) {
    const { state, clock } = scope.deps;
    this.#scope = scope;
    this.#channels = channels;
    this.#options = options;
    this.#problems = new Map(state.notify.problems.entries());
    this.#cursor = state.notify.cursor.get()?.seq ?? 0;
    this.#hasSummarized = state.notify.cursor.get()?.hasSummarized === true;
    this.#watchedSinceMs = options.isSinglePass ? 0 : clock.nowMs();
  }

  /** If it throws, nothing is stored, and the next round finds the same again. */
  async collect(): Promise<void> {
    const { deps, reporter } = this.#scope;
    const nowMs = deps.clock.nowMs();
    deps.state.flushNotify();
    const events = deps.store.events({ afterSeq: this.#cursor, limit: MAX_EVENTS });
    const { findings, notices, finishedRequests, isSummary } = this.#observe(
      events.filter(({ atMs }) => nowMs - atMs < MAX_AGE_MS),
    );
    const { changed, dispatches } = trackProblems({
      problems: this.#problems,
      findings,
      notices,
      recipients: this.#channels,
      nowMs,
      watchedSinceMs: this.#watchedSinceMs,
    });
    if (events.length + changed.size + dispatches.length + finishedRequests.length === 0 && !isSummary) return;
    const messages = (await addCauses(this.#scope, dispatches, this.#problems)).map(({ draft, to, ...problem }) => ({
      to,
      entry: { ...problem, notification: createNotification(deps, draft) },
    }));
    const seq = events.at(-1)?.seq ?? this.#cursor;
    const hasSummarized = this.#hasSummarized || isSummary;
    const overflows = deps.state.updateNotify((scope) => {
      scope.cursor.put({ seq, ...(hasSummarized && { hasSummarized }) });
      for (const id of finishedRequests) scope.finishedRequests.put(id, true);
      for (const [key, problem] of changed)
        if (problem) scope.problems.put(key, problem);
        else scope.problems.delete(key);
      return this.#channels.map(({ id, name, outbox }) => {
        const entries = messages.filter(({ to }) => to.includes(id)).map(({ entry }) => entry);
        return { name, dropped: entries.length === 0 ? 0 : outbox.append(scope, entries) };
      });
    });
    const missed = (events[0]?.seq ?? 0) - this.#cursor - 1;
    this.#cursor = seq;
    this.#hasSummarized = hasSummarized;
    for (const [key, problem] of changed)
      if (problem) this.#problems.set(key, problem);
      else this.#problems.delete(key);
    const warn = (message: string): void => reporter.log(message, { level: 'warning' });
    if (missed > 0) warn(`notify: missed ${plural(missed, 'event')}; open problems are still reported`);
    for (const { name, dropped } of overflows)
      if (dropped > 0)
        warn(`notify ${name}: dropped ${plural(dropped, 'message')}: more than ${MAX_QUEUED} were waiting`);
  }

  #observe(events: readonly StackEvent[]) {
    const { nodes, pollMs, isSinglePass } = this.#options;
    const findings = new Map<string, Finding>();
    const observation: Observation = { scope: this.#scope, problems: this.#problems, events, findings, notices: [] };
    observeEvents(observation);
    observeDisks(observation, this.#options.disks.readings);
    this.#observePart('stacks', findings, () => observeStacks(observation));
    this.#observePart('pages', findings, () => observePages(observation));
    this.#observePart('registry checks', findings, () => observeImageChecks(observation));
    this.#observePart('fleet', findings, () => observeFleet(observation, nodes, pollMs));
    const isSummary = this.#observePart('backups', findings, () => this.#observeBackups(observation)) ?? false;
    this.#observePart('retention', findings, () => observeRetention(observation));
    this.#observePart('store checks', findings, () => observeStoreHealth(observation));
    this.#observePart('jobs', findings, () => observeJobs(observation));
    this.#observePart('replicas', findings, () => observeReplicas(observation));
    this.#observePart('stores', findings, () => observeSelfBackups(observation));
    const finishedRequests = this.#observePart('requests', findings, () => this.#requests.observe(observation)) ?? [];
    observeRemovals(observation);
    // `run --once` reports problems without their usual delay, because it cannot wait and the next run may be a day
    // away.
    if (isSinglePass) for (const [key, finding] of findings) findings.set(key, { ...finding, delayMs: 0 });
    return { findings, notices: observation.notices, finishedRequests, isSummary };
  }

  /**
   * Runs `observe` for one part of the state, such as the jobs. If it throws, that is reported as a problem of its own.
   * The part's open problems then stay open, and the other parts are still reported.
   */
  #observePart<T>(part: string, findings: Map<string, Finding>, observe: () => T): T | null {
    const key = toProblemKey('unreadable', part);
    const subject = `the state of the ${part}`;
    try {
      const result = observe();
      const content = { topic: 'notify', reason: 'Recovered', title: `${subject} can be read again`, message: '' };
      findings.set(key, clear(content));
      return result;
    } catch (error) {
      if (!this.#problems.has(key)) this.#scope.reporter.logInternalError(`notify: reading ${subject}`, error);
      const message = `${getErrorMessage(error)}\nrun \`windlass doctor\``;
      const content = { topic: 'notify', reason: 'StateUnreadable', title: `${subject} cannot be read`, message };
      findings.set(key, failing({ ...content, level: 'error' }, UNREADABLE_DELAY_MS));
      return null;
    }
  }

  /**
   * Returns whether this round makes the one-time summary of existing backup warnings. The summary waits for an
   * accepted commit, which says what backups each stack needs.
   */
  #observeBackups(observation: Observation): boolean {
    const { deps, revision } = this.#scope;
    const declared = revision.snapshot?.fleet.stacks;
    const isSummary = !this.#hasSummarized && declared !== undefined;
    const stacks = this.#selectBackupStacks(observation.events, isSummary || this.#options.isSinglePass);
    const protections = new Map<string, Protection | null>();
    for (const name of stacks) {
      const stack = declared?.get(name);
      if (stack && (isSummary || !deps.state.stack.backupNeeds.get(name))) recordBackupNeeds(deps, stack);
      protections.set(name, getProtection(deps, name));
    }
    observeBackups(observation, protections);
    if (this.#hasSummarized || isSummary) observeProtection(observation, protections, isSummary);
    for (const [name, protection] of protections) this.#protections.set(name, protection);
    if (this.#backupTurns.length === 0) {
      observeReplicaLag(observation, this.#protections);
      this.#protections.clear();
    }
    return isSummary;
  }

  #selectBackupStacks(events: readonly StackEvent[], takesAll: boolean): ReadonlySet<string> {
    const { store } = this.#scope.deps;
    if (takesAll || this.#backupTurns.length === 0) this.#backupTurns = store.allApplied().map(({ stack }) => stack);
    const turns = this.#backupTurns.splice(0, takesAll ? Number.POSITIVE_INFINITY : BACKUPS_PER_ROUND);
    const named = events.filter(({ reason }) => BACKUP_EVENTS.has(reason)).map(({ stack }) => stack);
    // Only deployed stacks are selected, because the records of backups outlive their stack.
    return new Set([...turns, ...named].filter((stack) => !isPseudoStack(stack) && store.applied(stack) !== null));
  }
}
