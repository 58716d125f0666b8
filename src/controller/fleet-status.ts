// Keeps the Ready condition of the whole fleet, which reflects the source, the nodes and the fleet's own files.

import type { Fault } from '../core/fault.ts';
import { FLEET } from '../core/state/stack-id.ts';
import type { Condition, Reason } from '../core/status/condition.ts';
import { findRejectionReason } from '../core/status/rejection.ts';
import { readRewrittenTip } from '../operations/source/accept-revision.ts';
import { listFleetErrors } from './fleet-diagnostics.ts';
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
  #judge(): Pick<Condition, 'status' | 'reason' | 'message'> {
    const fault = this.#sourceError;
    if (fault)
      return { status: 'False', reason: findRejectionReason(fault) ?? 'SourceUnreachable', message: fault.message };
    const outages = [...this.#outages.values()];
    if (outages[0])
      return {
        status: 'Unknown',
        reason: outages[0].reason,
        message: outages.map(({ message }) => message).join('; '),
      };
    const [error] = listFleetErrors(this.#scope.revision.snapshot?.fleet);
    if (error) return { status: 'False', reason: 'InvalidSpec', message: error };
    return { status: 'True', reason: 'Succeeded', message: '' };
  }

  #update(): void {
    const { store, clock, redact } = this.#scope.deps;
    const before = store.conditions(FLEET).find((condition) => condition.type === 'Ready');
    // Until the first fetch, the source error stored before the restart remains valid.
    if (this.#sourceError === undefined && before?.status === 'False') return;
    const { status, reason, message: text } = this.#judge();
    const message = redact(text);
    // Each newly rejected commit gets an event. A source error whose text changes does not.
    const hasNewMessage = reason !== 'SourceUnreachable' && before?.message !== message;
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
    else if (before?.status === 'False' && before.reason !== 'InvalidSpec')
      this.#scope.reporter.emit(
        FLEET,
        'info',
        'SourceRecovered',
        describeRecovery(before.reason, readRewrittenTip(this.#scope.deps) === condition.revision),
      );
  }
}
