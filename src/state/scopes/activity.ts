// The values that say which slow work runs on the stacks. They outlive an uninstall, because a backup may still be
// storing what it has read.
import type { StateStore } from '../../ports/store.ts';
import type { ActivityRecord, Cancellation } from '../records/activity.ts';
import { Repository } from '../repository.ts';

export function defineActivityScope(store: StateStore) {
  return {
    /** The running backups, drills and rehearsals, by `toActivityId`. */
    records: new Repository<ActivityRecord>(store, 'activity/'),
    /** The requests to cancel running work, by the ID of the activity or job that should end. */
    cancellations: new Repository<Cancellation>(store, 'cancellation/'),
    /**
     * By stack, until when no backup starts, because the last one was cancelled for an urgent repair, such as a
     * rollback, that has yet to begin.
     */
    remedyTurns: new Repository<number>(store, 'remedy-turn/'),
  } as const;
}

export type ActivityScope = ReturnType<typeof defineActivityScope>;
