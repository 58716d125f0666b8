// Publishes a notification to an ntfy topic, as plain text.
import { isRecovery } from '../../core/notify/notification.ts';
import { formatDetails, formatTitle } from '../../core/notify/plain-text.ts';
import type { Sender } from './attempt.ts';
import { post } from './post.ts';

/** From 4,096 bytes on, ntfy treats a message as an attachment. */
const MAX_MESSAGE_BYTES = 4_000;
const PRIORITIES = { info: 2, warning: 3, error: 4 } as const;
/** ntfy shows these tags as emojis. */
const TAGS = { info: 'information_source', warning: 'warning', error: 'rotating_light', resolved: 'white_check_mark' };

export const sendNtfy: Sender = async (notification, attempt) => {
  const { level, url } = notification;
  const headers = {
    'Content-Type': 'text/plain; charset=utf-8',
    'X-Title': encodeHeader(formatTitle(notification)),
    'X-Priority': String(attempt.settings.priority?.[level] ?? PRIORITIES[level]),
    'X-Tags': TAGS[isRecovery(notification) ? 'resolved' : level],
    ...(url && { 'X-Click': encodeHeader(url) }),
    ...(await attempt.readAuthorization()),
  };
  const body = formatDetails(notification, MAX_MESSAGE_BYTES, (text) => Buffer.byteLength(text));
  return post(await attempt.readHttpUrl(), headers, body, attempt);
};

/** ntfy decodes RFC 2047 once, so text that only looks encoded is encoded too. */
function encodeHeader(text: string): string {
  return /[^ -~]|=\?/.test(text) ? `=?UTF-8?B?${Buffer.from(text).toString('base64')}?=` : text;
}
