// The events of the fleet or of one stack, with the filters that the controller applies. The address holds the filters.
import { Button, Group, NativeSelect, Paper, Stack, TextInput } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { Activity, Search } from 'lucide-react';
import { useEvents, useStacks } from '../api/queries.ts';
import { useQueryParams } from '../frame/location.ts';
import { EventList } from './event-list.tsx';
import { EmptyState, QueryView } from './states.tsx';

const TYPING_MS = 250;
const LEVELS = [
  { value: '', label: 'All levels' },
  { value: 'problems', label: 'Warnings and errors' },
  { value: 'error', label: 'Errors' },
];

/** Without `stack`, the reader can choose one. */
export function EventSearch({ stack }: { readonly stack?: string }) {
  const [params, updateQuery] = useQueryParams();
  const read = (name: string): string | undefined => params.get(name) || undefined;
  const [search] = useDebouncedValue(read('q')?.trim() || undefined, TYPING_MS);
  const level = read('level');
  const filter = {
    search,
    level: level === 'problems' ? 'warning' : level,
    since: read('since'),
    until: read('until'),
  };
  const chosen = stack ?? read('stack');
  const events = useEvents(filter, chosen);
  const isFiltered = chosen !== stack || Object.values(filter).some(Boolean);
  return (
    <Stack gap="md">
      <Group gap="xs" align="flex-end">
        <TextInput
          type="search"
          flex="1 1 240px"
          maw={440}
          maxLength={200}
          aria-label="Search events"
          placeholder="Search by stack, reason, message or commit"
          leftSection={<Search size={16} />}
          value={read('q') ?? ''}
          onChange={(event) => updateQuery({ q: event.currentTarget.value })}
        />
        {stack === undefined && <StackSelect value={chosen ?? ''} onChange={(id) => updateQuery({ stack: id })} />}
        <NativeSelect
          aria-label="Level"
          data={LEVELS}
          value={level === 'warning' ? 'problems' : (level ?? '')}
          onChange={(event) => updateQuery({ level: event.currentTarget.value })}
        />
        <TimeInput label="Since" value={filter.since} onChange={(since) => updateQuery({ since })} />
        <TimeInput label="Until" value={filter.until} onChange={(until) => updateQuery({ until })} />
      </Group>
      <QueryView query={events}>
        {(data) => (
          <Paper withBorder px="md" py={4}>
            {data.length > 0 ? (
              <EventList events={data} showStack={stack === undefined} search={search ?? ''} />
            ) : (
              <EmptyState icon={Activity} title={isFiltered ? 'No event matches the filters' : 'No events yet'} />
            )}
          </Paper>
        )}
      </QueryView>
      {events.hasNextPage && (
        <Button variant="default" mx="auto" loading={events.isFetchingNextPage} onClick={() => events.fetchNextPage()}>
          Load older events
        </Button>
      )}
    </Stack>
  );
}

interface InputProps {
  readonly value: string | undefined;
  readonly onChange: (value: string) => void;
}

function StackSelect({ value = '', onChange }: InputProps) {
  // The address may name a stack that has been removed since.
  const ids = new Set(['', value, ...(useStacks().data ?? []).map(({ name }) => name)]);
  return (
    <NativeSelect
      aria-label="Stack"
      maw="100%"
      data={[...ids].sort().map((id) => ({ value: id, label: id || 'All stacks' }))}
      value={value}
      onChange={(event) => onChange(event.currentTarget.value)}
    />
  );
}

/** The field shows the browser's time, and `value` is in UTC, so that a shared link means the same to everyone. */
function TimeInput({ label, value = '', onChange }: InputProps & { readonly label: string }) {
  const date = new Date(value);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toJSON()?.slice(0, 16) ?? '';
  return (
    <TextInput
      type="datetime-local"
      label={label}
      max="9999-12-31T23:59"
      value={local}
      onChange={(event) => onChange(new Date(event.currentTarget.value).toJSON() ?? '')}
    />
  );
}
