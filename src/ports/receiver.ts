// A receiver of notifications: a webhook, a chat channel, an ntfy topic or a list of e-mail addresses.
import type { Notification } from '../core/notify/notification.ts';
import type { ReceiverFilter, ReceiverKind } from '../core/notify/receiver-settings.ts';

/** `detail` is one line for the operator. It contains no URL path and no credential, so it may be stored. */
export type SendResult =
  /** `warning` names the recipients of an e-mail that the server rejected while it accepted others. */
  | { readonly outcome: 'delivered'; readonly warning?: string }
  /**
   * `afterMs` is the least wait before the next attempt, at most one day. `mayBeRefusal` marks a response that may
   * concern only this message, which must then not hold up the queue for long.
   */
  | { readonly outcome: 'retry'; readonly detail: string; readonly afterMs?: number; readonly mayBeRefusal?: true }
  /** Sending the same message again would not help. */
  | { readonly outcome: 'refused'; readonly detail: string };

export interface Receiver extends ReceiverFilter {
  /** Unique among the receivers, and never secret. Without a configured name it is the kind: `slack`, `slack-2`. */
  readonly name: string;
  readonly kind: ReceiverKind;
  /** Makes one attempt of at most 15 seconds and ignores the filter. Rejects only if `signal` aborts. */
  send(notification: Notification, signal?: AbortSignal): Promise<SendResult>;
}

/** A service that raises the alarm when the controller's pings stay away. */
export interface HeartbeatMonitor {
  readonly intervalMs: number;
  /** Makes one attempt of at most 15 seconds. Rejects only if `signal` aborts. */
  ping(signal: AbortSignal): Promise<SendResult>;
}
