// Makes one attempt to deliver a notification with the sender of the receiver's kind, within a time limit.
import { Fault } from '../../core/fault.ts';
import type { Notification } from '../../core/notify/notification.ts';
import type { HeartbeatSettings, ReceiverKind, ReceiverSettings } from '../../core/notify/receiver-settings.ts';
import type { SendResult } from '../../ports/receiver.ts';
import { isTlsErrorCode } from '../docker/api/tls.ts';
import { sendApprise } from './apprise.ts';
import { Attempt, type Sender, SettingsError, TIMEOUT_MS } from './attempt.ts';
import { sendDiscord, sendSlack } from './chat.ts';
import { sendNtfy } from './ntfy.ts';
import { post } from './post.ts';
import { sendWebhook } from './webhook.ts';

const SENDERS: Readonly<Record<ReceiverKind, Sender>> = {
  webhook: sendWebhook,
  slack: sendSlack,
  discord: sendDiscord,
  ntfy: sendNtfy,
  apprise: sendApprise,
  email: async (notification, attempt) => (await import('./email.ts')).sendEmail(notification, attempt),
};

export interface SendOptions extends Pick<Attempt, 'env' | 'nowMs'> {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number;
}

/** Rejects only if `signal` aborts. */
export const sendNotification = (
  settings: ReceiverSettings,
  notification: Notification,
  options: SendOptions,
): Promise<SendResult> => makeAttempt(settings, (attempt) => SENDERS[settings.kind](notification, attempt), options);

/** Pings an uptime monitor with GET, the one method that every monitor accepts. Rejects only if `signal` aborts. */
export const sendHeartbeat = (settings: HeartbeatSettings, options: SendOptions): Promise<SendResult> =>
  makeAttempt(
    { ...settings, name: 'heartbeat', kind: 'webhook' },
    async (attempt) => post(await attempt.readHttpUrl(), {}, undefined, attempt, { 200: classifyPing }),
    options,
  );

/** Healthchecks.io answers 200 even for a check that it does not know. Its "OK (rate limited)" means that pings do arrive. */
const classifyPing = (body: string): SendResult =>
  body === 'OK (not found)'
    ? { outcome: 'refused', detail: 'the monitor knows no such check; correct the URL in `heartbeat` of windlass.yaml' }
    : { outcome: 'delivered' };

async function makeAttempt(
  settings: ReceiverSettings,
  send: (attempt: Attempt) => Promise<SendResult>,
  { env, nowMs, signal, timeoutMs = TIMEOUT_MS }: SendOptions,
): Promise<SendResult> {
  const deadline = AbortSignal.timeout(timeoutMs);
  const attempt = new Attempt({
    settings,
    env,
    nowMs,
    timeoutMs,
    signal: AbortSignal.any([deadline, ...(signal ? [signal] : [])]),
  });
  try {
    return await send(attempt);
  } catch (error) {
    signal?.throwIfAborted();
    // The operator can repair a file or the network, and then the message should still arrive.
    return { outcome: 'retry', detail: deadline.aborted ? 'the server did not respond in time' : describeError(error) };
  }
}

function describeError(error: unknown): string {
  if (error instanceof SettingsError || error instanceof Fault) return error.message;
  // Only the code is shown, because the message may contain the URL or the password of a proxy.
  const { code, name } = error as NodeJS.ErrnoException;
  if (code && isTlsErrorCode(code)) return `the TLS handshake failed (${code}); for a private CA, set \`caFile\``;
  return `the server cannot be reached (${code ?? name})`;
}
