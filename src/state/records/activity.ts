// What is stored about a running backup, drill or rehearsal, and about the request that one of them, or a job, should
// end.
import type { Activity } from '../../core/status/activity.ts';

/**
 * A stack runs one activity in each slot. A `backup-step` is a part of a deploy, restore or move. In a `database-step`,
 * an update waits for the backup of a database in another stack.
 */
export const ACTIVITY_SLOTS = [
  'backup',
  'backup-step',
  'drill',
  'rehearsal',
  'rehearsal-step',
  'database-step',
] as const;
export type ActivitySlot = (typeof ACTIVITY_SLOTS)[number];

/** Names the activity's record and its lease. The name of a job cannot start with `@`. */
export const toActivityId = (stack: string, slot: ActivitySlot): string => `${stack}/@${slot}`;

export interface ActivityRecord extends Omit<Activity, 'isEnding'> {
  readonly id: string;
  /** Tells this activity from an earlier one with the same ID. */
  readonly instance: string;
  readonly stack: string;
  /** Set while the stack must keep its version and its data. Only set this under the stack's lease. */
  readonly isInTheWay?: boolean;
  /** Set if a deploy fails when the activity is cancelled. */
  readonly isPartOfDeploy?: boolean;
  /** Set while a deploy keeps other deploys out, but waits for other work instead of rehearsing. */
  readonly isWaiting?: boolean;
  /** The entry in the history that stays open although the stack's lease is free. */
  readonly run?: string | undefined;
  /** The services that no heal may start. Only add to this under the stack's lease. */
  readonly stopped?: readonly string[];
}

export interface Cancellation {
  readonly instance: string;
  /** Who cancelled the work. A `remedy` is an urgent repair, such as a rollback, after which the work is repeated. */
  readonly by: 'operator' | 'remedy';
  readonly message: string;
}
