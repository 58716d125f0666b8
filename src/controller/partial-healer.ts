// Heals what can be healed while a stack's deploy has failed, a new secret waits, or some of its containers are
// deliberately stopped.

import { listProjectContainers } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { asFault } from '../core/fault.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import { nextHealMs } from '../core/status/heal-backoff.ts';
import { findOutsideUp, type OutsideUp } from '../core/status/outside-up.ts';
import { abandonStops } from '../operations/deploy/abandon-stops.ts';
import { repairDrift } from '../operations/deploy/repair-drift.ts';
import { failedBeforeHooks } from '../operations/reconcile/effective-revision.ts';
import { findGrace, type Grace } from '../operations/reconcile/intended-stops.ts';
import {
  hasServerDown,
  planHealBeforeNewValues,
  planHealsAfterFailure,
  planPartialHeal,
} from '../operations/reconcile/partial-heal.ts';
import { readHealTimes } from '../operations/reconcile/update-status.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import { isLockedExclusively } from '../state/leases.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import { getLeaseRetryMs } from './activity-watch.ts';
import { type ControllerScope, RETRY_MS } from './scope.ts';

export class PartialHealer {
  readonly #scope: ControllerScope;
  readonly #deploys: ActiveDeploys;
  readonly #awaitingExit: Set<string>;
  readonly #outsideUps = new Map<string, OutsideUp>();

  constructor(scope: ControllerScope, deploys: ActiveDeploys, awaitingExit: Set<string>) {
    this.#awaitingExit = awaitingExit;
    this.#scope = scope;
    this.#deploys = deploys;
  }

  /**
   * Records which of the stack's containers someone has stopped on purpose. Returns the grace period during which they
   * are not healed, if one is running. Someone's `docker compose up` gets such a period too.
   */
  async trackStops({ name, stack, index }: Pick<EvaluatedStack, 'name' | 'stack' | 'index'>): Promise<Grace | null> {
    const { deps } = this.#scope;
    const applied = deps.store.applied(name);
    if (!applied) return null;
    // A container may end while the engine lists it.
    this.#awaitingExit.add(name);
    const grace = await findGrace(deps, applied, index, (this.#findSettings(name) ?? stack).healStoppedAfterMs);
    if (grace?.tools) this.#scope.queue.hintAfter(name, grace.untilMs - deps.clock.nowMs(), 'schedule');
    else this.#awaitingExit.delete(name);
    const containers = listProjectContainers(index, applied.project);
    const nowMs = deps.clock.nowMs();
    const up = findOutsideUp(containers, applied.desired, nowMs, this.#outsideUps.get(name));
    if (up) this.#outsideUps.set(name, up);
    else this.#outsideUps.delete(name);
    if (!up || up.untilMs <= nowMs) return grace;
    const services = new Set([...up.services, ...(grace?.services ?? [])]);
    return { services, untilMs: Math.min(up.untilMs, grace?.untilMs ?? up.untilMs), awaitsUp: true };
  }

  /** Heals the services that are neither `excluded` nor in their grace period. */
  async healAround(evaluated: EvaluatedStack, excluded: readonly string[], trigger: string): Promise<void> {
    const { ctx, deps } = this.#scope;
    const stopped = (await this.trackStops(evaluated))?.services ?? [];
    const attempt = deps.store.attempt(evaluated.name);
    const heal = planPartialHeal(ctx, { ...evaluated, attempt }, new Set([...excluded, ...stopped]));
    return this.#apply(evaluated.name, heal.diff.changes.length > 0 ? [heal] : [], trigger);
  }

  /** Heals the long-running services that a failed deploy left running. */
  async healAfterFailure(
    name: string,
    newer: EvaluatedStack | null,
    index: ObservedIndex,
    trigger: string,
  ): Promise<void> {
    const { ctx, deps, queue } = this.#scope;
    if (!deps.store.attempt(name)?.lastFault) return;
    const applied = await ctx.revisions.evaluateApplied(name, index);
    const stack = (newer ?? applied)?.stack;
    const grace = stack ? await this.trackStops({ name, stack, index }) : null;
    if (grace) queue.hintAfter(name, grace.untilMs - deps.clock.nowMs(), 'schedule');
    const heals = planHealsAfterFailure(ctx, name, { applied, newer }, grace?.services ?? new Set());
    return this.#apply(name, heals, trigger);
  }

  /** Brings servers back although the applied revision now resolves to other values, whose deploy has to wait. */
  async healBeforeNewValues(name: string, index: ObservedIndex, trigger: string): Promise<void> {
    const { ctx, deps, queue } = this.#scope;
    const [applied, attempt] = [deps.store.applied(name), deps.store.attempt(name)];
    if (!applied || applied.desired.swarm || (attempt && !failedBeforeHooks(attempt))) return;
    if (!hasServerDown(deps, { name, applied, index })) return;
    const evaluated = await ctx.revisions.evaluateApplied(name, index);
    if (!evaluated || evaluated.resolved.desired.digest === applied.desired.digest) return;
    const grace = await this.trackStops(evaluated);
    if (grace) queue.hintAfter(name, grace.untilMs - deps.clock.nowMs(), 'schedule');
    const heal = planHealBeforeNewValues(ctx, { ...evaluated, attempt }, grace?.services ?? new Set());
    return this.#apply(name, heal.diff.changes.length > 0 ? [heal] : [], trigger);
  }

  /** Starts the services that an unfinished deploy has stopped. They are not drift, so only a hold prevents this. */
  async abandonStops(name: string, blocked: Parameters<typeof abandonStops>[2], index: ObservedIndex): Promise<void> {
    const { ctx, deps, revision, reporter, abort } = this.#scope;
    if (!deps.store.attempt(name)?.stopped) return;
    const stack = this.#findSettings(name);
    if (stack ? revision.blocksHeal(stack) : deps.store.holds(name).length > 0) return;
    await abandonStops(ctx, name, blocked, index, abort).catch((error: unknown) =>
      reporter.logFailedRepair(name, `cannot start the stopped services: ${asFault(error, 'ENGINE_REFUSED').message}`),
    );
  }

  async #apply(name: string, heals: readonly EvaluatedStack[], trigger: string): Promise<void> {
    const { ctx, deps, queue, revision, reporter, stop, abort } = this.#scope;
    const stack = this.#findSettings(name) ?? heals[0]?.stack;
    if (heals.length === 0 || stack?.drift !== 'heal' || revision.blocksHeal(stack) || stop.aborted) return;
    const nowMs = deps.clock.nowMs();
    const delayMs = isLockedExclusively(deps, name)
      ? getLeaseRetryMs(deps, name)
      : nextHealMs(readHealTimes(deps, name), nowMs) - nowMs;
    if (delayMs > 0) {
      queue.hintAfter(name, delayMs, 'schedule');
      return;
    }
    for (const heal of heals) {
      const { event, fault } = await this.#deploys.track(name, revision.snapshot ?? heal.snapshot, (superseded) =>
        repairDrift(ctx, heal, { signal: abort, superseded, trigger }),
      );
      if (event) reporter.logEvent(event);
      if (!fault) continue;
      reporter.logFailedRepair(name, `cannot heal drift: ${fault.message}`);
      queue.hintAfter(name, RETRY_MS, 'schedule');
    }
  }

  /**
   * Returns the stack as the accepted commit declares it. A commit that changes only settings deploys nothing, so the
   * deployed revision may have outdated settings.
   */
  #findSettings(name: string): LoadedStack | undefined {
    return this.#scope.revision.snapshot?.fleet.stacks.get(name);
  }
}
