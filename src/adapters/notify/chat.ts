// Sends a notification to an incoming webhook of Slack, Mattermost, Rocket.Chat or Discord.
import { buildDiscordMessage, buildSlackMessage } from '../../core/notify/chat-message.ts';
import type { Sender } from './attempt.ts';
import { JSON_CONTENT, post } from './post.ts';

export const sendSlack: Sender = async (notification, attempt) =>
  post(await attempt.readHttpUrl(), JSON_CONTENT, JSON.stringify(buildSlackMessage(notification)), attempt);

export const sendDiscord: Sender = async (notification, attempt) => {
  const url = await attempt.readHttpUrl();
  // Without this, Discord reports success even for a message that it does not save.
  url.searchParams.set('wait', 'true');
  return post(url, JSON_CONTENT, JSON.stringify(buildDiscordMessage(notification)), attempt);
};
