// Runs slow work, such as a backup or a rehearsal, as an activity: all processes see its record, and any of them can
// ask for its cancellation.
import { Fault } from '../../core/fault.ts';
import { assertLeasesHeld, isLeaseLost } from '../../state/lease-scope.ts';
import {
  type ActivityRecord,
  type ActivitySlot,
  type Cancellation,
  toActivityId,
} from '../../state/records/activity.ts';
import type { Dependencies } from '../dependencies.ts';
import { reserveRemedyTurn } from './remedy-turn.ts';
import { withStackAccess } from './with-stack-run.ts';

/** A rollback waits up to this long until the backup in its way notices the cancellation. */
export const ACTIVITY_POLL_MS = 100;

type Subject = Pick<ActivityRecord, 'id' | 'instance'>;

export type ActivityStart = Omit<ActivityRecord, 'id' | 'instance' | 'sinceMs'> & { readonly slot: ActivitySlot };

export interface RunningActivity {
  /** Aborts when the caller's signal does, when the activity is cancelled, and when its lease is lost. */
  readonly signal: AbortSignal;
  read(): ActivityRecord;
  update(change: Partial<Pick<ActivityRecord, 'isInTheWay' | 'isStoring' | 'isWaiting' | 'run' | 'stopped'>>): void;
}

/**
 * Asks the activity to end. The first reason stays, except that an operator's replaces that of a remedy such as a
 * rollback, because work that a remedy has cancelled would be repeated.
 */
export function cancelActivity(deps: Dependencies, activity: Subject, reason: Omit<Cancellation, 'instance'>): void {
  const earlier = findCancellation(deps, activity);
  if (!earlier || (earlier.by === 'remedy' && reason.by === 'operator'))
    deps.state.activity.cancellations.put(activity.id, { ...reason, instance: activity.instance }, 'soon');
}

export function findCancellation({ state }: Dependencies, { id, instance }: Subject): Cancellation | null {
  const cancellation = state.activity.cancellations.get(id);
  return cancellation?.instance === instance ? cancellation : null;
}

export const toCancelledFault = ({ by, message }: Omit<Cancellation, 'instance'>): Fault =>
  new Fault('CANCELLED', message, { data: { cancelledBy: by } });

export const isCancelledBy = (error: unknown, by: Cancellation['by']): boolean =>
  error instanceof Fault && error.data['cancelledBy'] === by;

/**
 * Throws LOCK_HELD if the stack already has an activity in this `slot`. After a cancellation, the error is CANCELLED
 * and has `cancelledBy`.
 */
export function withActivity<T>(
  deps: Dependencies,
  { slot, ...start }: ActivityStart,
  signal: AbortSignal,
  work: (activity: RunningActivity) => Promise<T>,
): Promise<T> {
  const { clock, state } = deps;
  const id = toActivityId(start.stack, slot);
  return withStackAccess(deps, [], { leases: [id], signal, exclusive: true }, async (leaseSignal) => {
    let record: ActivityRecord = { ...start, id, instance: clock.id(), sinceMs: clock.nowMs() };
    const update: RunningActivity['update'] = (change) => {
      record = { ...record, ...change };
      // A power loss ends the activity too, so the record need not survive one.
      state.activity.records.put(id, record, 'soon');
    };
    update({});
    const [cancelled, ended] = [new AbortController(), new AbortController()];
    const watch = async (): Promise<void> => {
      while (!cancelled.signal.aborted) {
        await clock.sleep(ACTIVITY_POLL_MS, ended.signal, true);
        assertLeasesHeld();
        const cancellation = findCancellation(deps, record);
        if (cancellation) cancelled.abort(toCancelledFault(cancellation));
      }
    };
    // If the state cannot be read, the work goes on, and fails by itself at its next write.
    if (start.isCancellable) watch().catch(() => {});
    try {
      return await work({ signal: AbortSignal.any([leaseSignal, cancelled.signal]), read: () => record, update });
    } catch (error) {
      const cancellation = cancelled.signal.aborted && !isLeaseLost(error) && findCancellation(deps, record);
      throw cancellation && !isCancelledBy(error, cancellation.by) ? toCancelledFault(cancellation) : error;
    } finally {
      ended.abort();
      forgetActivity(deps, record);
    }
  });
}

function forgetActivity(deps: Dependencies, activity: ActivityRecord): void {
  const { records, cancellations } = deps.state.activity;
  try {
    const cancellation = findCancellation(deps, activity);
    if (cancellation?.by === 'remedy') reserveRemedyTurn(deps, activity.stack);
    records.delete(activity.id);
    if (cancellation) cancellations.delete(activity.id);
  } catch {
    // A leftover record is ignored once its lease is gone, and this error must not replace the result of the work.
  }
}
