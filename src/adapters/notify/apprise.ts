// Sends a notification to Apprise's HTTP API, which passes it on to the services of its configuration.
import { breakMentionsAndFences } from '../../core/notify/chat-message.ts';
import { isRecovery } from '../../core/notify/notification.ts';
import { formatDetails, formatTitle } from '../../core/notify/plain-text.ts';
import { isAppriseEndpoint } from '../../core/notify/receiver-settings.ts';
import type { SendResult } from '../../ports/receiver.ts';
import { type Sender, SettingsError } from './attempt.ts';
import { JSON_CONTENT, post } from './post.ts';

/** Apprise shortens nothing by default. With the title, this fits Discord's 2,000 characters. */
const MAX_BODY_LENGTH = 1_700;
const MAX_LINK_LENGTH = 500;
const TYPES = { info: 'info', warning: 'warning', error: 'failure', resolved: 'success' } as const;

const RESULTS: Readonly<Record<number, SendResult>> = {
  // This status looks like success, but nothing was sent.
  204: { outcome: 'retry', detail: 'HTTP 204: Apprise has no services for this URL; check its configuration key' },
  // The response does not say which services failed, and its log may quote their credentials.
  424: {
    outcome: 'retry',
    detail: "HTTP 424: Apprise could not notify a service, or none has the tag; see Apprise's log",
    mayBeRefusal: true,
  },
};

/** Apprise may hand the text to a chat service, where `@here` or Slack's `<!here>` would ping everyone. */
const breakMentions = (text: string): string => breakMentionsAndFences(text).replaceAll('<!', '<\u200b!');

export const sendApprise: Sender = async (notification, attempt) => {
  const endpoint = await attempt.readHttpUrl();
  if (!isAppriseEndpoint(endpoint))
    throw new SettingsError(`the URL in ${attempt.settings.urlFile ?? '`url`'} must end in /notify/KEY or /notify`);
  const { level, url } = notification;
  const link = url && url.length <= MAX_LINK_LENGTH ? `\n${url}` : '';
  const sizeOf = (text: string): number => text.replace(/[@`<]/g, '..').length;
  const body = JSON.stringify({
    title: breakMentions(formatTitle(notification)),
    body: breakMentions(formatDetails(notification, MAX_BODY_LENGTH - link.length, sizeOf)) + link,
    type: TYPES[isRecovery(notification) ? 'resolved' : level],
    format: 'text',
  });
  const headers = { ...JSON_CONTENT, Accept: 'application/json', ...(await attempt.readAuthorization()) };
  return post(endpoint, headers, body, attempt, RESULTS);
};
