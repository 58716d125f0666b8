// Replaces a flood of messages with one.
import { plural } from '../plural.ts';
import { isRecovery, type Notification, type NotificationLevel } from './notification.ts';
import type { Draft } from './problem.ts';

const MAX_LINES = 15;
const LEVELS: readonly NotificationLevel[] = ['error', 'warning', 'info'];

export interface Summarized {
  readonly notification: Notification;
  readonly problem?: string;
}

/** Lists the problems first. Of a problem that began and ended, only the later message counts. */
export function summarize(items: readonly Summarized[]): Draft {
  const latest = new Map(items.map(({ problem, notification }) => [problem ?? notification.id, notification]));
  const all = [...latest.values()].sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level));
  const {
    firing = [],
    resolved = [],
    notice = [],
  } = Object.groupBy(all, (item) => (item.status === 'resolved' && !isRecovery(item) ? 'notice' : item.status));
  const counts = [
    firing.length > 0 && plural(firing.length, 'problem'),
    resolved.length > 0 && `${resolved.length} resolved`,
    notice.length > 0 && plural(notice.length, 'update'),
  ];
  const lines = [...firing, ...resolved, ...notice]
    .slice(0, MAX_LINES)
    .map(({ title, reason, status }) => (status === 'firing' ? `${title} (${reason})` : title));
  if (all.length > MAX_LINES) lines.push(`and ${all.length - MAX_LINES} more; run \`windlass get\``);
  return {
    level: all[0]?.level ?? 'info',
    status: firing.length > 0 ? 'firing' : resolved.length > 0 ? 'resolved' : 'notice',
    topic: 'summary',
    reason: 'Summary',
    title: counts.filter(Boolean).join(', '),
    message: lines.join('\n'),
  };
}
