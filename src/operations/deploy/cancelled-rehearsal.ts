// Keeps the rehearsal of a deploy cancelled until there is a new commit, or the operator asks for another try.
import { Fault } from '../../core/fault.ts';
import type { Rehearsal } from '../../core/status/rehearsal.ts';
import { listRehearsals, storeRehearsal } from '../../state/rehearsal-results.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const toCancellationKey = ({ snapshot }: EvaluatedStack): string => `cancelled ${snapshot.revision.commit}`;

const toCancelledFault = ({ stack, message }: Rehearsal): Fault =>
  new Fault('REHEARSAL_INCONCLUSIVE', `the update was not rehearsed: ${message}`, {
    data: { stack, isCancelled: true },
  });

/**
 * Records that an operator has cancelled the rehearsal of a deploy, and returns the deploy's error. The deploy's own
 * record is not enough, because a heal replaces that.
 */
export function storeCancellation(deps: Dependencies, update: EvaluatedStack, message: string): Fault {
  const result: Rehearsal = {
    stack: update.name,
    revision: update.snapshot.revision.commit,
    outcome: 'inconclusive',
    code: 'REHEARSAL_INCONCLUSIVE',
    message,
    step: null,
    log: [],
    archive: '',
    archiveAgeMs: null,
    migrations: [],
    updateMs: null,
    notExercised: [],
    atMs: deps.clock.nowMs(),
    durationMs: 0,
  };
  storeRehearsal(deps, { result, key: toCancellationKey(update) });
  return toCancelledFault(result);
}

/** Throws if the rehearsal of this commit was cancelled, and nobody has asked for another try. */
export function assertNotCancelled(deps: Dependencies, update: EvaluatedStack): void {
  const stored = listRehearsals(deps, update.name).find(({ key }) => key === toCancellationKey(update));
  if (stored) throw toCancelledFault(stored.result);
}
