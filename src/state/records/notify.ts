// The progress of notifications, and the messages that wait for delivery.
import type { ReceiverIdentity } from '../../core/notify/match-receivers.ts';
import type { Notification } from '../../core/notify/notification.ts';

export interface NotifyCursor {
  /** The last event that was examined. */
  readonly seq: number;
  /** Set once the backup warnings that already existed when notifications began have been sent as one summary. */
  readonly hasSummarized?: true;
}

export interface OutboxEntry {
  readonly notification: Notification;
  /** The key of the problem that the message opens or closes. */
  readonly problem?: string;
}

export interface ReceiverRecord extends ReceiverIdentity {
  /** Totals since the receiver was configured. */
  readonly delivered: number;
  readonly failedAttempts: number;
  readonly dropped: number;
  /** The dropped messages that the receiver has not been informed of. */
  readonly unreported: number;
  /** The problems whose message was dropped. The next start announces those that persist again. */
  readonly missed: readonly string[];
  /** Set from a failed attempt until the next delivery. */
  readonly failure: { readonly sinceMs: number; readonly message: string } | null;
  /** The end of the wait that the receiver asked for, or 0. */
  readonly notBeforeMs: number;
}
