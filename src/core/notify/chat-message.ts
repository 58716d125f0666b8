// Builds the messages for Slack-compatible servers and Discord. Their Markdown dialects have no common escape, so text
// that may come from a commit is put into a code block, where none of them interprets it.
import { isRecovery, type Notification } from './notification.ts';
import { formatDetails, formatTitle } from './plain-text.ts';

/** Slack splits a longer message, which would end the code block early. */
const MAX_SLACK_LENGTH = 3_900;
const MAX_DISCORD_LENGTH = 2_000;
const MAX_LINK_LENGTH = 500;
const DISCORD_SUPPRESS_EMBEDS = 4;
const ZERO_WIDTH_SPACE = '\u200b';
const ICONS = { error: '🔴', warning: '🟠', info: '🔵', resolved: '🟢' } as const;

/** Words, and punctuation in places where no dialect reads it as markup, a link or an emoji. */
const PLAIN_TITLE = /^(?:[\p{L}\p{M}\p{N} ,'()-]|(?<=[\p{L}\p{N}])[_@/](?=[\p{L}\p{N}])|[:.](?= |$))*$/u;

interface Dialect {
  readonly maxLength: number;
  escape(text: string): string;
  formatLink(url: string): string;
}

const SLACK: Dialect = {
  maxLength: MAX_SLACK_LENGTH,
  escape: (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;'),
  formatLink: (url) => `<${url.replaceAll('&', '&amp;')}|Open in Windlass>`,
};

const DISCORD: Dialect = { maxLength: MAX_DISCORD_LENGTH, escape: (text) => text, formatLink: (url) => `<${url}>` };

/** Slack reads the `unfurl` keys and Rocket.Chat reads `parseUrls`. They keep the server from fetching quoted URLs. */
export const buildSlackMessage = (notification: Notification) => ({
  text: formatText(notification, SLACK),
  unfurl_links: false,
  unfurl_media: false,
  parseUrls: false,
});

export const buildDiscordMessage = (notification: Notification) => ({
  content: formatText(notification, DISCORD),
  allowed_mentions: { parse: [] },
  flags: DISCORD_SUPPRESS_EMBEDS,
});

function formatText(notification: Notification, dialect: Dialect): string {
  const { level, url } = notification;
  const quote = (text: string): string => dialect.escape(breakMentionsAndFences(text));
  const title = formatTitle(notification);
  const heading = quote(PLAIN_TITLE.test(title) ? title : `\`${title.replaceAll('`', "'")}\``);
  const link = url && url.length <= MAX_LINK_LENGTH ? dialect.formatLink(url.replace(/[<>|\s]/g, encodeURI)) : '';
  const before = `${ICONS[isRecovery(notification) ? 'resolved' : level]} ${heading}\n\`\`\`\n`;
  const after = `\n\`\`\`\n${link}`.trimEnd();
  // Every `@` and backtick is counted as if it got a zero-width space.
  const sizeOf = (text: string): number => dialect.escape(text).replace(/[@`]/g, '..').length;
  const limit = dialect.maxLength - before.length - after.length;
  return before + quote(formatDetails(notification, limit, sizeOf)) + after;
}

/**
 * Rocket.Chat and Mattermost have no switch to turn mentions off. An `@` inside a word, as in `web@attic`, is no
 * mention of a user and stays as it is, so that commands can be copied.
 */
export function breakMentionsAndFences(text: string): string {
  return text.replace(/(?<![a-z0-9])@|@(?=everyone|here|channel|all\b)|`(?=`)/gi, `$&${ZERO_WIDTH_SPACE}`);
}
