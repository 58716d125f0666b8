// Records the work that has failed during a pass of `windlass run --once`. The stored state alone would not do: some
// failures leave no trace in it, and on a full disk none does. The record is therefore kept in memory.

import { FLEET } from '../core/state/stack-id.ts';
import { REASONS } from '../core/status/condition.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { describeEndedRollback } from '../operations/guards/stuck-rollback.ts';
import { withEndedRollbacks } from '../operations/requests/ended-rollbacks.ts';
import { isRepairedSince, isReplaced } from '../state/unfinished-restores.ts';

export interface PassProblem {
  /** Empty if the problem concerns no single stack. */
  readonly stack: string;
  /** `pending` is a change that the controller's rules delay; nothing has failed. */
  readonly kind: 'refused' | 'failed' | 'locked' | 'pending';
  /** A condition or event reason. */
  readonly reason: string;
  readonly message: string;
}

export interface Failure {
  /** Absent if the failure concerns no single stack. */
  readonly stack?: string;
  /** A condition or event reason. */
  readonly reason?: string;
  readonly message: string;
  /** Set for a failure without a reason that is over once the stack has been repaired. */
  readonly isRepairable?: true;
  /** The ID of the restore that could not be resumed. */
  readonly restore?: string;
  /** The ID of the request that has failed. */
  readonly request?: string;
}

export class PassFailures {
  readonly #deps: Dependencies;
  readonly #failures: (Failure & { readonly atMs: number })[] = [];

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  record(failure: Failure): void {
    this.#failures.push({ ...failure, atMs: this.#deps.clock.nowMs() });
  }

  /** Adds each failed request to the problems, and the first failure of each stack that has not failed in them. */
  addTo(problems: readonly PassProblem[]): readonly PassProblem[] {
    const all = [...problems];
    const failed = new Set(
      problems.flatMap(({ stack, kind }) => (kind === 'failed' || kind === 'refused' ? stack : [])),
    );
    for (const failure of this.#failures) {
      const { reason = 'Failed', request, atMs } = failure;
      const stack = failure.stack === undefined || failure.stack === FLEET ? '' : failure.stack;
      if ((failed.has(stack) && request === undefined) || this.#isOver(failure, stack, atMs)) continue;
      failed.add(stack);
      all.push({ stack, kind: 'failed', reason, message: this.#describe(failure) });
    }
    return all;
  }

  #isOver({ reason, isRepairable, restore }: Failure, stack: string, atMs: number): boolean {
    // The error of a stuck rollback advises a restore, which must not be repeated once another has taken its place.
    if (restore !== undefined && isReplaced(this.#deps, restore)) return true;
    // Such a failure describes the stack's state. Others, such as a failed backup, are not undone by a repair.
    const isCondition = isRepairable || REASONS.some((known) => known === reason);
    return isCondition && isRepairedSince(this.#deps, stack, atMs);
  }

  /** A rollback that was incomplete at the time of the failure may have ended later in the pass. */
  #describe({ message, restore, request }: Failure): string {
    const { state, trust } = this.#deps;
    if (restore !== undefined)
      return describeEndedRollback(state.request.restores.get(restore) ?? undefined) ?? message;
    const stored = request === undefined ? null : trust?.ledger?.snapshot(request);
    return stored?.state === 'failed'
      ? `request ${request} failed: ${withEndedRollbacks(this.#deps, stored).detail}`
      : message;
  }
}
