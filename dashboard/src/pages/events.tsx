// The most recent events of the whole fleet.

import { Group, NativeSelect, Paper, TextInput } from '@mantine/core';
import { Activity, Search } from 'lucide-react';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { useApi } from '../api/queries.ts';
import { EventList } from '../components/event-list.tsx';
import { Page } from '../components/page.tsx';
import { EmptyState, QueryView } from '../components/states.tsx';
import { useQueryParams } from '../frame/location.ts';
import { formatReason } from '../status/labels.ts';

const LIMIT = 300;

export default function EventsPage() {
  const events = useApi<readonly StackEvent[]>('events', { params: { limit: LIMIT }, live: true });
  const [params, updateQuery] = useQueryParams();
  const search = params.get('q') ?? '';
  const onlyProblems = params.get('level') === 'problems';
  const words = search.toLowerCase().split(/\s+/);
  const matches = ({ stack, level, reason, message }: StackEvent): boolean =>
    !(onlyProblems && level === 'info') &&
    words.every((word) => `${stack} ${reason} ${formatReason(reason)} ${message}`.toLowerCase().includes(word));
  return (
    <Page title="Events" description={`The last ${LIMIT} changes of state in the fleet, newest first.`}>
      <Group gap="xs">
        <TextInput
          type="search"
          flex="1 1 240px"
          maw={440}
          aria-label="Search events"
          placeholder="Search by stack, reason or message"
          leftSection={<Search size={16} />}
          value={search}
          onChange={(event) => updateQuery({ q: event.currentTarget.value })}
        />
        <NativeSelect
          aria-label="Level"
          data={[
            { value: '', label: 'All levels' },
            { value: 'problems', label: 'Warnings and errors' },
          ]}
          value={onlyProblems ? 'problems' : ''}
          onChange={(event) => updateQuery({ level: event.currentTarget.value })}
        />
      </Group>
      <QueryView query={events}>
        {(data) => (
          <Paper withBorder px="md" py={4}>
            {data.some(matches) ? (
              <EventList events={data.filter(matches)} showStack />
            ) : (
              <EmptyState
                icon={Activity}
                title={data.length === 0 ? 'No events yet' : 'No event matches the filters'}
              />
            )}
          </Paper>
        )}
      </QueryView>
    </Page>
  );
}
