// The events of one stack.
import { Activity } from 'lucide-react';
import type { StackEvent } from '../../../../src/core/status/event.ts';
import { useApi } from '../../api/queries.ts';
import { EventList } from '../../components/event-list.tsx';
import { Panel } from '../../components/page.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import type { TabProps } from './queries.ts';

const LIMIT = 200;

export function EventsTab({ stack }: TabProps) {
  return (
    <QueryView query={useApi<readonly StackEvent[]>('events', { params: { stack, limit: LIMIT }, live: stack })}>
      {(events) =>
        events.length === 0 ? (
          <EmptyState icon={Activity} title="No events">
            An event is recorded when the stack's state changes.
          </EmptyState>
        ) : (
          <Panel title={events.length === LIMIT ? `The last ${LIMIT} events` : 'Events'}>
            <EventList events={events} />
          </Panel>
        )
      }
    </QueryView>
  );
}
