// Decides which events a filter selects. Lists and streams share it, so both find the same events.
import { getProjectName } from '../state/stack-id.ts';
import type { StackEvent } from './event.ts';
import { formatReason } from './format-reason.ts';

/** From the least to the most severe. */
export const EVENT_LEVELS: readonly StackEvent['level'][] = ['info', 'warning', 'error'];

export interface EventFilter {
  /** The exact ID of a stack. */
  readonly stack?: string | undefined;
  /** The least severe level. */
  readonly level?: StackEvent['level'] | undefined;
  /** Words that must all occur, in any case. */
  readonly search?: string | undefined;
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
}

export type EventMatcher = (event: StackEvent) => boolean;

/** A search word that names one of `stackIds` matches only as a whole name, so that `notes` does not find `notes2`. */
export function createEventMatcher(filter: EventFilter, stackIds: readonly string[]): EventMatcher {
  const { stack, level = 'info', search = '', sinceMs = -Infinity, untilMs = Infinity } = filter;
  const names = new Set([...stackIds, ...stackIds.map(getProjectName)]);
  const words = search.toLowerCase().match(/\S+/g) ?? [];
  const hasWords: EventMatcher = (event) => {
    const text = `${event.stack} ${event.reason} ${formatReason(event.reason)} ${event.message}`.toLowerCase();
    return words.every((word) =>
      names.has(word) ? hasName(text, word) : text.includes(word) || hasCommit(event, text, word),
    );
  };
  return (event) =>
    (stack === undefined || event.stack === stack) &&
    (level === 'info' || EVENT_LEVELS.indexOf(event.level) >= EVENT_LEVELS.indexOf(level)) &&
    event.atMs >= sinceMs &&
    event.atMs <= untilMs &&
    (words.length === 0 || hasWords(event));
}

const hasName = (text: string, name: string): boolean =>
  (text.match(/[\w-]+(?:@[\w-]+)?/g) ?? []).some((found) => found === name || getProjectName(found) === name);

/** Returns the commit at which the event happened, if `word` is its ID or an abbreviation that git would accept. */
export function findEventCommit({ revision, restored }: StackEvent, word: string): string | undefined {
  const commit = restored ? restored.commit : revision;
  return word.length >= 4 && commit?.startsWith(word.toLowerCase()) ? commit : undefined;
}

/** Messages abbreviate the IDs of commits and archives, and people paste whole ones. */
function hasCommit(event: StackEvent, text: string, word: string): boolean {
  if (!/^[0-9a-f]+$/.test(word)) return false;
  if (findEventCommit(event, word) !== undefined) return true;
  return (text.match(/\b[0-9a-f]{7,}\b/g) ?? []).some((id) => word.startsWith(id));
}
