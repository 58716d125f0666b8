// Heals what can be healed while a stack's deploy has failed, a new secret waits, or some of its containers are
// deliberately stopped.

import { listProjectContainers } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { asFault } from '../core/fault.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import { findOutsideUp, type OutsideUp } from '../core/status/outside-up.ts';
import { abandonStops } from '../operations/deploy/abandon-stops.ts';
import { type HealCaller, runHeal } from '../operations/deploy/run-heal.ts';
import type { HealRow, HealTarget } from '../operations/reconcile/heal-table.ts';
import { findGrace, type Grace } from '../operations/reconcile/intended-stops.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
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

  /** Heals what `row` selects, except for the services that are in their grace period. */
  async heal(row: HealRow, target: HealTarget, trigger: string): Promise<void> {
    const { ctx, deps, queue, revision, reporter, stop, abort } = this.#scope;
    const { name, index } = target;
    const reconcile: HealCaller['reconcile'] = {
      trackStops: (stack) => this.trackStops({ name, stack, index }),
      wakeAfter: (delay) => queue.hintAfter(name, delay === 'lease' ? getLeaseRetryMs(deps, name) : delay, 'schedule'),
      track: async (heal, repair) => {
        const { event, fault } = await this.#deploys.track(name, revision.snapshot ?? heal.snapshot, repair);
        if (event) reporter.logEvent(event);
        if (!fault) return;
        reporter.logFailedRepair(name, `cannot heal drift: ${fault.message}`);
        queue.hintAfter(name, RETRY_MS, 'schedule');
      },
    };
    const findSettings = (): LoadedStack | undefined => this.#findSettings(name);
    await runHeal(ctx, row, target, { signal: abort, superseded: stop, trigger, findSettings, reconcile });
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

  /**
   * Returns the stack as the accepted commit declares it. A commit that changes only settings deploys nothing, so the
   * deployed revision may have outdated settings.
   */
  #findSettings(name: string): LoadedStack | undefined {
    return this.#scope.revision.snapshot?.fleet.stacks.get(name);
  }
}
