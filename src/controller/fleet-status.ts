// Keeps the Ready condition of the whole fleet, which reflects the source and the nodes.

import type { Fault } from '../core/fault.ts';
import { FLEET } from '../core/state/stack-id.ts';
import type { Condition, Reason } from '../core/status/condition.ts';
import { findRejectionReason } from '../core/status/rejection.ts';
import { readRewrittenTip } from '../operations/source/accept-revision.ts';
import type { ControllerScope } from './scope.ts';

/** Returns the message of the SourceRecovered event, which depends on the problem that ended. */
function describeRecovery(reason: Condition['reason'], isRewrittenTip: boolean): string {
  if (reason === 'NotVerified' || reason === 'CommitNotPushed') return 'the newest commit is accepted';
  if (reason !== 'HistoryRewritten') return 'the source is reachable again';
  return isRewrittenTip
    ? 'the rewritten history was accepted'
    : 'the newest commit descends from an accepted commit again';
}

export interface Outage {
  readonly reason: Reason;
  readonly message: string;
}

export class FleetStatus {
  readonly #scope: ControllerScope;
  readonly #outages = new Map<string, Outage>();
  /** The error of the last fetch. It is null after a success and undefined before the first fetch. */
  #sourceError: Fault | null | undefined;

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  setSourceError(fault: Fault | null): void {
    this.#sourceError = fault;
    this.#update();
  }

  /** Null ends the node's outage. */
  setOutage(node: string, outage: Outage | null): void {
    if (outage === null) this.#outages.delete(node);
    else this.#outages.set(node, outage);
    this.#update();
  }

  /** A source error takes precedence over an unreachable engine, because it may need the operator's decision. */
  #update(): void {
    const { store, clock, redact } = this.#scope.deps;
    const before = store.conditions(FLEET).find((condition) => condition.type === 'Ready');
    // Until the first fetch, the source error stored before the restart remains valid.
    if (this.#sourceError === undefined && before?.status === 'False') return;
    const outages = [...this.#outages.values()];
    const [status, reason] = this.#sourceError
      ? (['False', findRejectionReason(this.#sourceError) ?? 'SourceUnreachable'] as const)
      : outages[0]
        ? (['Unknown', outages[0].reason] as const)
        : (['True', 'Succeeded'] as const);
    const message = redact(this.#sourceError?.message ?? outages.map((outage) => outage.message).join('; '));
    // Each newly rejected commit gets an event. A source error whose text changes does not.
    const hasNewMessage = (reason === 'NotVerified' || status === 'Unknown') && before?.message !== message;
    if (before?.status === status && before.reason === reason && !hasNewMessage) return;
    const condition: Condition = {
      type: 'Ready',
      status,
      reason,
      message,
      revision: this.#scope.revision.commit,
      sinceMs: clock.nowMs(),
    };
    store.putConditions(FLEET, [condition]);
    if (this.#sourceError) this.#scope.reporter.emit(FLEET, 'error', reason, message);
    else if (before?.status === 'False')
      this.#scope.reporter.emit(
        FLEET,
        'info',
        'SourceRecovered',
        describeRecovery(before.reason, readRewrittenTip(this.#scope.deps) === condition.revision),
      );
  }
}
