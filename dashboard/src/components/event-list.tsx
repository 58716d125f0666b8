// Lists events, newest first.

import { Anchor } from '@mantine/core';
import { isPseudoStack } from '../../../src/core/state/stack-id.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { findEventCommit } from '../../../src/core/status/event-filter.ts';
import { stackHref } from '../frame/location.ts';
import { formatReason } from '../status/labels.ts';
import { Message } from './message.tsx';
import { RelativeTime } from './relative-time.tsx';
import './event-list.css';

const TONES = { info: 'neutral', warning: 'warn', error: 'bad' } as const;

interface Props {
  /** Oldest first, as the API returns them. */
  readonly events: readonly StackEvent[];
  readonly showStack?: boolean;
  /** An event that was found by its commit shows that commit. */
  readonly search?: string;
}

export function EventList({ events, showStack = false, search = '' }: Props) {
  const words = search.split(/\s+/);
  return (
    <ol className="event-list" aria-label="Events">
      {events.toReversed().map((event) => {
        const { seq, atMs, stack, level, reason, message } = event;
        const commit = words.map((word) => findEventCommit(event, word)?.slice(0, 7)).find(Boolean);
        return (
          <li key={seq} data-tone={TONES[level]}>
            <RelativeTime ms={atMs} />
            <span className="event-reason">
              <span role="img" aria-label={level} data-level={level} />
              {formatReason(reason)}
            </span>
            {showStack &&
              (isPseudoStack(stack) || stack === '' ? (
                <span className="event-stack">{stack}</span>
              ) : (
                <Anchor className="event-stack" inherit href={stackHref(stack)}>
                  {stack}
                </Anchor>
              ))}
            <span className="event-message">
              <Message text={message} />
              {commit && !message.includes(commit) && ` (at revision ${commit})`}
            </span>
          </li>
        );
      })}
    </ol>
  );
}
