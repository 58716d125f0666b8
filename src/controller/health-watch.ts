// Keeps the health of a node's deployed stacks current, whatever their reconciles do or fail to do, and counts their
// crashes. It observes the engine only for the stacks that no reconcile has looked at since they changed.
import { raceAbort } from '../core/async/race.ts';
import { listProjectContainers } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine } from '../core/diff/partial-observation.ts';
import { ignoreFault } from '../core/fault.ts';
import { listStacksOnNode } from '../core/spec/fleet-index.ts';
import type { Applied } from '../core/state/applied.ts';
import type { EngineEvent } from '../core/state/observed.ts';
import { addCrash } from '../core/status/crashes.ts';
import { OUTAGE_DELAY_MS } from '../core/status/judge-health.ts';
import type { HealthSummary } from '../core/status/outcome.ts';
import { mayBePeriodic } from '../core/status/service-problems.ts';
import { readHealthRecord, updateHealthRecord } from '../operations/reconcile/health-record.ts';
import { findStoppingOperation } from '../operations/reconcile/intended-stops.ts';
import { readHealthChecks } from '../operations/reconcile/read-health-checks.ts';
import { getJudgements, updateHealth } from '../operations/reconcile/update-health.ts';
import { isTemporaryStack } from '../state/synthetic-commits.ts';
import { listUndeclaredApplied } from '../state/undeclared-stacks.ts';
import type { NodeScope } from './scope.ts';

const ROUND_MS = 1_000;
/** How long a change waits for a reconcile to observe it. */
const CHANGE_DELAY_MS = 1_000;
const RECHECK_MS = 4_000;
/** An exit within this time after a signal is no crash. */
const SIGNAL_WINDOW_MS = 60_000;

export class HealthWatch {
  readonly #scope: NodeScope;
  readonly #hasOutage: () => boolean;
  /** By stack, the first and the last change that this watch has not handled yet. */
  readonly #changes = new Map<string, { readonly firstMs: number; readonly lastMs: number }>();
  /** By container, the last signal or lack of memory, which explains the exit that follows. */
  readonly #omens = new Map<string, Pick<EngineEvent, 'action' | 'atMs'>>();
  readonly #checkedAtMs = new Map<string, number>();
  readonly #explaining = new Map<string, Promise<void>>();

  constructor(scope: NodeScope, hasOutage: () => boolean) {
    this.#scope = scope;
    this.#hasOutage = hasOutage;
  }

  /** Runs until the controller stops. */
  async watch(): Promise<void> {
    const { deps, stop } = this.#scope;
    while (!stop.aborted) {
      await deps.clock.sleep(ROUND_MS, stop, true).catch(() => {});
      if (!stop.aborted) await this.#check(() => this.#takeDue());
    }
    await Promise.all(this.#explaining.values());
  }

  /**
   * For `run --once`, which watches no events: checks the stacks whose health the pass has not judged, and stores the
   * health check output of those that are down.
   */
  async checkOnce(): Promise<void> {
    const { deps, node } = this.#scope;
    const isDue = (stack: string): boolean => {
      const { outage, owesRecovery } = readHealthRecord(deps, stack);
      return !getJudgements(deps, node).has(stack) || Boolean(outage ?? owesRecovery);
    };
    await this.#check(() => this.#listStacks().filter(isDue));
    await Promise.all(this.#explaining.values());
  }

  /**
   * Schedules a health check of all stacks. It is used while no commit is accepted, because no resync judges them then.
   */
  checkSoon(): void {
    for (const stack of this.#listStacks()) this.noteChange(stack);
  }

  /** Judges all stacks by the observation of a resync, before their evaluation, which may hang or fail. */
  judgeAll(index: ObservedIndex): void {
    for (const stack of this.#listStacks()) this.#judge(stack, index);
  }

  noteChange(stack: string): void {
    const nowMs = this.#scope.deps.clock.nowMs();
    this.#changes.set(stack, { firstMs: this.#changes.get(stack)?.firstMs ?? nowMs, lastMs: nowMs });
  }

  /**
   * Records a container event and counts a crash. Only the event has the exit code of a container that its restart
   * policy has started again.
   */
  noteEvent(stack: string, event: EngineEvent): void {
    try {
      const applied = this.#findApplied(stack);
      if (!applied) return;
      this.noteChange(stack);
      if (event.action === 'kill' || event.action === 'oom') this.#omens.set(event.id, event);
      if (event.action === 'die') this.#recordExit(applied, event);
      if (event.action === 'die' || event.action === 'destroy') this.#omens.delete(event.id);
    } catch (error) {
      this.#scope.reporter.logInternalError(`recording a crash of ${stack}`, error);
    }
  }

  #recordExit({ stack, desired, roles }: Applied, { id, service, exitCode, atMs }: EngineEvent): void {
    const { deps } = this.#scope;
    const omen = this.#omens.get(id);
    const cause = omen && atMs - omen.atMs <= SIGNAL_WINDOW_MS ? omen.action : null;
    const isJobDone = exitCode === 0 && mayBePeriodic(desired.services.find(({ name }) => name === service));
    if (cause === 'kill' || isJobDone || roles[service] !== 'running' || findStoppingOperation(deps, stack)) return;
    const crash = { instance: id, atMs: deps.clock.nowMs(), exitCode, ...(cause ? { oomKilled: true as const } : {}) };
    updateHealthRecord(deps, stack, { crashes: addCrash(readHealthRecord(deps, stack).crashes ?? [], crash) });
  }

  #findApplied(stack: string): Applied | null {
    const { store, state } = this.#scope.deps;
    const applied = store.applied(stack);
    return applied && !isTemporaryStack(state, applied) ? applied : null;
  }

  #listStacks(): readonly string[] {
    const { deps, revision, node, owns } = this.#scope;
    const fleet = revision.snapshot?.fleet;
    if (!fleet) return deps.store.allApplied().flatMap(({ stack }) => (owns(stack) ? [stack] : []));
    // Each node asks at every resync, so this must not read the records of the whole fleet.
    const others = [...fleet.broken.keys(), ...listUndeclaredApplied(deps.store, fleet).map(({ stack }) => stack)];
    const stacks = [...listStacksOnNode(fleet, node).map(({ name }) => name), ...others.filter(owns)];
    return stacks.filter((stack) => deps.store.applied(stack) !== null);
  }

  #takeDue(): readonly string[] {
    const { deps, node } = this.#scope;
    const nowMs = deps.clock.nowMs();
    const judgements = getJudgements(deps, node);
    const due = new Set<string>();
    for (const [stack, { firstMs, lastMs }] of this.#changes) {
      if (Math.abs(nowMs - firstMs) < CHANGE_DELAY_MS) continue;
      this.#changes.delete(stack);
      if ((judgements.get(stack)?.atMs ?? 0) <= lastMs) due.add(stack);
    }
    for (const [stack, { atMs, isProvisional }] of judgements) {
      if (!isProvisional) continue;
      // During an outage and its recovery, only this watch's own checks count as recent. Reconciles also judge the
      // health, but they neither log an outage nor store the output of its health check.
      const { outage, owesRecovery } = readHealthRecord(deps, stack);
      const lastMs = outage || owesRecovery ? (this.#checkedAtMs.get(stack) ?? 0) : atMs;
      if (Math.abs(nowMs - lastMs) >= RECHECK_MS) due.add(stack);
    }
    for (const stack of due) this.#checkedAtMs.set(stack, nowMs);
    return [...due];
  }

  /** Never throws. The node's monitor reports an engine that does not answer, and resyncs when it is back. */
  async #check(select: () => readonly string[]): Promise<void> {
    const { deps, ctx, reporter, stop, node } = this.#scope;
    try {
      const stacks = select();
      const deployed = stacks.filter((stack) => this.#findApplied(stack));
      for (const stack of stacks) if (!deployed.includes(stack)) getJudgements(deps, node).delete(stack);
      // The stacks are checked even while the node is down if it uses Swarm, because another manager may answer.
      if (deployed.length === 0 || (this.#hasOutage() && !ctx.observer.usesSwarm())) return;
      const desired = deployed.flatMap((stack) => this.#findApplied(stack)?.desired ?? []);
      const observed = await raceAbort(ctx.observer.observeStacks(desired), stop).catch(ignoreFault);
      if (!observed && !this.#hasOutage()) for (const stack of deployed) this.noteChange(stack);
      if (!observed || (this.#hasOutage() && !observed.observed.engineFault)) return;
      const index = assumeEmptyEngine(observed);
      for (const stack of deployed) {
        const health = this.#judge(stack, index);
        if (!health) continue;
        this.#reconcileIfMisreported(stack, health);
        this.#logOutage(stack, health);
        this.#explainOutage(stack, index);
      }
    } catch (error) {
      reporter.logInternalError('checking the health of the stacks', error);
    }
  }

  #judge(stack: string, index: ObservedIndex): HealthSummary | null {
    const { deps, revision } = this.#scope;
    const stopGraceMs = revision.snapshot?.fleet.stacks.get(stack)?.healStoppedAfterMs;
    return this.#findApplied(stack) && updateHealth(deps, stack, index, stopGraceMs);
  }

  /**
   * Queues the stack if its Ready condition contradicts its health. The start and the end of a crash loop bring no
   * engine event that would queue it.
   */
  #reconcileIfMisreported(stack: string, { state }: HealthSummary): void {
    const { revision, queue } = this.#scope;
    const reason = this.#readReadyReason(stack);
    const isMisreported = state === 'healthy' ? isHealthReason(reason) : state === 'failed' && reason === 'Succeeded';
    if (isMisreported && revision.isManaged(stack) && queue.failures(stack) === 0) queue.hint(stack, 'health');
  }

  /**
   * Emits the events for a lasting outage and for its end. A change of the Ready condition has its own event, but that
   * condition may be reporting another problem and so miss the outage.
   */
  #logOutage(stack: string, { state, reason = 'Unhealthy', detail }: HealthSummary): void {
    const { deps, reporter } = this.#scope;
    const { outage, hasEvent, owesRecovery, isOnProbation } = readHealthRecord(deps, stack);
    const hasRecovered = state === 'healthy' && !isOnProbation;
    if (owesRecovery && hasRecovered) {
      updateHealthRecord(deps, stack, { owesRecovery: undefined });
      if (this.#readReadyReason(stack) === 'Succeeded')
        reporter.emit(stack, 'info', 'Recovered', 'the services have stayed up since their last crash');
    }
    if (hasEvent && hasRecovered) {
      updateHealthRecord(deps, stack, { hasEvent: undefined });
      reporter.emit(stack, 'info', 'Settled', 'the services are healthy again');
    }
    if (!outage || outage.hasLasted || Math.abs(deps.clock.nowMs() - outage.sinceMs) < OUTAGE_DELAY_MS) return;
    const isNews = !hasEvent && !isHealthReason(this.#readReadyReason(stack));
    updateHealthRecord(deps, stack, { outage: { ...outage, hasLasted: true }, hasEvent: isNews || hasEvent });
    if (isNews) reporter.emit(stack, 'warning', reason, detail);
  }

  /**
   * Stores the output of a failing health check. Its redaction may wait for the vault, so the watch goes on meanwhile.
   */
  #explainOutage(stack: string, index: ObservedIndex): void {
    const { deps, ctx, reporter, stop } = this.#scope;
    const { outage } = readHealthRecord(deps, stack);
    const applied = deps.store.applied(stack);
    if (!applied || !outage || outage.healthCheck !== undefined || this.#explaining.has(stack)) return;
    const explained = raceAbort(readHealthChecks(ctx, stack, listProjectContainers(index, applied.project)), stop)
      .then((outputs) => {
        const [healthCheck] = outputs.values();
        const current = readHealthRecord(deps, stack).outage;
        if (current?.sinceMs === outage.sinceMs)
          updateHealthRecord(deps, stack, { outage: { ...current, healthCheck } });
      })
      .catch((error: unknown) => reporter.logInternalError(`reading the health check of ${stack}`, error))
      .finally(() => this.#explaining.delete(stack));
    this.#explaining.set(stack, explained);
  }

  #readReadyReason(stack: string): string | undefined {
    return this.#scope.deps.store.conditions(stack).find(({ type }) => type === 'Ready')?.reason;
  }
}

const isHealthReason = (reason: string | undefined): boolean => reason === 'Unhealthy' || reason === 'CrashLoop';
