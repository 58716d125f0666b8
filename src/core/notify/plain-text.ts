// Formats a notification as plain text, and shortens text to a receiver's limit.

import { escapeInvisible, oneLine } from '../escape-text.ts';
import { formatRestored } from '../state/revision.ts';
import type { Notification } from './notification.ts';

const MAX_TITLE_LENGTH = 200;
const ELLIPSIS = '…';

/** Cuts between code points, so that the size of the result, with its ellipsis, is at most `limit`. */
export function truncate(text: string, limit: number, sizeOf = (part: string): number => part.length): string {
  if (sizeOf(text) <= limit) return text;
  let kept = '';
  let size = sizeOf(ELLIPSIS);
  for (const character of text) {
    size += sizeOf(character);
    if (size > limit) break;
    kept += character;
  }
  return kept + ELLIPSIS;
}

/** The result has no line break or control character, so it is safe in a header. */
export const formatTitle = ({ title }: Notification): string => truncate(oneLine(title), MAX_TITLE_LENGTH);

/** Returns the message, shortened to fit `limit` together with a last line for the reason, node and commit. */
export function formatDetails(
  { message, reason, node, revision, commit, restored }: Notification,
  limit: number,
  sizeOf = (part: string): number => part.length,
): string {
  const version = restored ? formatRestored(restored) : revision && `commit ${(commit?.id ?? revision).slice(0, 12)}`;
  const facts = [reason, node && `node ${node}`, version].filter(Boolean);
  const footer = `\n\n${truncate(oneLine(facts.join(' · ')), MAX_TITLE_LENGTH, sizeOf)}`;
  const lines = message.trim().replaceAll('\t', '  ').split(/\r?\n/);
  const text = truncate(lines.map(escapeInvisible).join('\n'), limit - sizeOf(footer), sizeOf);
  return (text + footer).trimStart();
}
