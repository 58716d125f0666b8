// Sends a notification as JSON, signed with HMAC-SHA256 if the receiver has a secret.
import { createHmac } from 'node:crypto';
import { truncate } from '../../core/notify/plain-text.ts';
import type { Sender } from './attempt.ts';
import { JSON_CONTENT, post } from './post.ts';

const MAX_TEXT_LENGTH = 16_000;

export const sendWebhook: Sender = async (notification, attempt) => {
  // The ID and the time of the attempt are in the body, so that the signature covers them.
  const body = JSON.stringify({
    ...notification,
    title: truncate(notification.title, MAX_TEXT_LENGTH),
    message: truncate(notification.message, MAX_TEXT_LENGTH),
    sentAt: new Date(attempt.nowMs).toISOString(),
  });
  const secret = await attempt.readSecret('secretFile');
  const headers = {
    ...JSON_CONTENT,
    'X-Windlass-Delivery': encodeURIComponent(notification.id),
    ...(secret && { 'X-Windlass-Signature': `sha256=${createHmac('sha256', secret).update(body).digest('hex')}` }),
  };
  return post(await attempt.readHttpUrl(), headers, body, attempt);
};
