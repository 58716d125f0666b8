// Sends a notification to an incoming webhook of Slack, Mattermost, Rocket.Chat or Discord.
import { buildDiscordMessage, buildSlackMessage } from '../../core/notify/chat-message.ts';
import type { Sender } from './attempt.ts';
import { JSON_CONTENT, post } from './post.ts';

/**
 * Rewrites a Discord webhook URL to version 10 of the API. The URL as Discord shows it gets version 6, whose rate
 * limits count milliseconds, not seconds.
 */
function selectDiscordVersion(url: URL): void {
  url.pathname = url.pathname.replace(/\/api\/(?:v[67]\/)?webhooks\//, '/api/v10/webhooks/');
}

export const sendSlack: Sender = async (notification, attempt) => {
  const url = await attempt.readHttpUrl();
  // Discord accepts Slack's format too.
  if (/\/webhooks\/\d+\/[^/]+\/slack$/.test(url.pathname)) selectDiscordVersion(url);
  return post(url, JSON_CONTENT, JSON.stringify(buildSlackMessage(notification)), attempt);
};

export const sendDiscord: Sender = async (notification, attempt) => {
  const url = await attempt.readHttpUrl();
  selectDiscordVersion(url);
  // Without this, Discord reports success even for a message that it does not save.
  url.searchParams.set('wait', 'true');
  return post(url, JSON_CONTENT, JSON.stringify(buildDiscordMessage(notification)), attempt);
};
