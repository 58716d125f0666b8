// Heals a stack that a restore holds, at its restored revision. The hold keeps out only the revision in git.

import { listProjectContainers } from '../core/diff/containers.ts';
import type { Fault } from '../core/fault.ts';
import { formatChange } from '../core/plan/format.ts';
import type { Hold } from '../core/state/applied.ts';
import { recentHeals } from '../core/status/heal-backoff.ts';
import { listBackupStops } from '../operations/guards/backup-stops.ts';
import { isAttemptOf } from '../operations/images/stack-images.ts';
import { decide, getHoldOutcome } from '../operations/reconcile/decide.ts';
import { isRecorded } from '../operations/reconcile/needs-work.ts';
import { observeAgain } from '../operations/reconcile/observe-again.ts';
import { CONTROLLER_POLICY } from '../operations/reconcile/policy.ts';
import { collectStackFacts } from '../operations/reconcile/stack-facts.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import { isLockedExclusively } from '../state/leases.ts';
import type { PartialHealer } from './partial-healer.ts';
import type { ReconcileResult } from './queue.ts';
import { type ControllerScope, RETRY_MS } from './scope.ts';

/** Returns the deploy's error, or null if it succeeded. */
type Deploy = (evaluated: EvaluatedStack) => Promise<Fault | null>;

export class RestoredHealer {
  readonly #scope: ControllerScope;
  readonly #partialHealer: PartialHealer;

  constructor(scope: ControllerScope, partialHealer: PartialHealer) {
    this.#scope = scope;
    this.#partialHealer = partialHealer;
  }

  /** `declared` evaluates the revision in git. The stack stays Held, whatever the result. */
  async reconcile(declared: EvaluatedStack, hold: Hold, trigger: string, deploy: Deploy): Promise<ReconcileResult> {
    const { ctx, reporter, revision } = this.#scope;
    const { name } = declared;
    const restored = await ctx.revisions.evaluateApplied(name, declared.index);
    const result = restored && (await this.#heal(declared, restored, trigger, deploy));
    const current =
      restored && result?.kind !== 'done' ? await observeAgain(ctx, restored).catch(() => null) : restored;
    // The operator may have resumed or suspended the stack during the heal. The conditions describe the commit in git,
    // but the health is that of the services that were restored.
    const outcome = getHoldOutcome(revision.findHold(declared.stack) ?? hold);
    reporter.updateStatus(name, current ? { ...current, snapshot: declared.snapshot } : declared, outcome);
    return result ?? { kind: 'done' };
  }

  /** Returns `done` if there was nothing to do, and null after a successful heal. */
  async #heal(
    declared: EvaluatedStack,
    restored: EvaluatedStack,
    trigger: string,
    deploy: Deploy,
  ): Promise<ReconcileResult | null> {
    const { deps, revision, reporter } = this.#scope;
    const { name, attempt, diff } = restored;
    const isOtherDeploy = attempt !== null && !isAttemptOf(attempt, restored);
    if (isOtherDeploy || !isRecorded(restored, restored.applied) || revision.blocksHeal(declared.stack))
      return { kind: 'done' };
    // The archive has the settings from the time of its backup.
    const facts = { ...collectStackFacts(deps, restored, null), isDrift: true, drift: declared.stack.drift };
    const decision = decide(facts, CONTROLLER_POLICY);
    const grace = this.#partialHealer.trackStops(restored);
    if (decision.kind === 'skip' && decision.outcome.kind === 'drift-found' && decision.outcome.healAtMs !== undefined)
      return { kind: 'after', ms: decision.outcome.healAtMs - facts.nowMs };
    if (decision.kind !== 'heal') return { kind: 'done' };
    if (isLockedExclusively(deps, name)) return { kind: 'after', ms: RETRY_MS };
    if (
      listBackupStops(deps, name, listProjectContainers(restored.index, restored.resolved.desired.project)).size > 0
    ) {
      await this.#partialHealer.healAround(restored, [], trigger);
      return { kind: 'after', ms: RETRY_MS };
    }
    // An interrupted heal may itself have stopped the containers.
    if (grace && attempt?.lastFault !== null) {
      await this.#partialHealer.healAround(restored, [], trigger);
      return { kind: 'after', ms: grace.untilMs - facts.nowMs };
    }
    const changes = deps.redact(diff.changes.map(formatChange).join('; '));
    const fault = await deploy(restored);
    if (fault?.code === 'CANCELLED' || fault?.code === 'LOCK_HELD') return { kind: 'after', ms: RETRY_MS };
    if (fault) {
      reporter.logError(name, `cannot heal drift (${changes}): ${fault.message}`);
      return { kind: 'backoff' };
    }
    if (diff.changes.length === 0) return null;
    deps.state.stack.healTimes.put(name, recentHeals([...facts.healTimes, facts.nowMs], facts.nowMs));
    reporter.emit(name, 'info', 'DriftHealed', changes);
    return null;
  }
}
