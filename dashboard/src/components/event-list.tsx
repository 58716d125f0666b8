// Lists events, newest first.

import { Anchor } from '@mantine/core';
import { isPseudoStack } from '../../../src/core/state/stack-id.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { stackHref } from '../frame/location.ts';
import { formatReason, shortenIds } from '../status/labels.ts';
import { RelativeTime } from './relative-time.tsx';
import './event-list.css';

const TONES = { info: 'neutral', warning: 'warn', error: 'bad' } as const;

interface Props {
  /** Oldest first, as the API returns them. */
  readonly events: readonly StackEvent[];
  readonly showStack?: boolean;
}

export function EventList({ events, showStack = false }: Props) {
  return (
    <ol className="event-list" aria-label="Events">
      {events.toReversed().map(({ seq, atMs, stack, level, reason, message }) => (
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
          <span className="event-message">{shortenIds(message)}</span>
        </li>
      ))}
    </ol>
  );
}
