// The logs of a stack's containers, with a service filter and a search.
import { NativeSelect, Stack, Switch, Text, TextInput } from '@mantine/core';
import { useDocumentVisibility } from '@mantine/hooks';
import { ScrollText, Search } from 'lucide-react';
import { useMemo, useState } from 'react';
import { plural } from '../../../../src/core/plural.ts';
import { ApiError } from '../../api/client.ts';
import { Banner } from '../../components/banner.tsx';
import { EmptyState, ErrorState, LoadingState } from '../../components/states.tsx';
import { useQueryParams } from '../../frame/location.ts';
import { MAX_LOG_LINES } from './log-text.ts';
import { LogView } from './log-view.tsx';
import { type TabProps, useServices } from './queries.ts';
import { useLogs } from './use-logs.ts';

const STATES = { connecting: 'connecting', following: 'following', ended: 'no container is running' };

export function LogsTab({ stack }: TabProps) {
  const [params, updateParams] = useQueryParams();
  const [isFollowing, setFollowing] = useState(true);
  const [search, setSearch] = useState('');
  const service = params.get('service') || undefined;
  // A browser opens only six connections to a server, and streams in background tabs would use them up.
  const isVisible = useDocumentVisibility() === 'visible';
  const query = useServices(stack);
  if (!query.isFetched) return <LoadingState />;
  const services = query.data?.services ?? [];
  const names = new Set([...services.map(({ name }) => name), ...(service ? [service] : [])]);
  const containers = services
    .flatMap(({ name, instances }) => (service === undefined || name === service ? instances : []))
    .flatMap(({ id, state }) => (state === 'running' ? [id] : []));
  return (
    <Stack gap="sm">
      <div className="log-tools">
        <NativeSelect
          aria-label="Service"
          value={service ?? ''}
          data={[{ value: '', label: 'All services' }, ...[...names].map((name) => ({ value: name, label: name }))]}
          onChange={({ currentTarget }) => {
            updateParams({ service: currentTarget.value });
            setFollowing(true);
          }}
        />
        <TextInput
          type="search"
          className="grow"
          aria-label="Search the logs"
          placeholder="Search the logs"
          leftSection={<Search size={16} />}
          value={search}
          onChange={({ currentTarget }) => setSearch(currentTarget.value)}
        />
        <Switch
          label="Follow"
          checked={isFollowing}
          onChange={({ currentTarget }) => setFollowing(currentTarget.checked)}
        />
      </div>
      <ServiceLogs
        key={service}
        stack={stack}
        service={service}
        isFollowing={isFollowing && isVisible}
        containers={containers.join()}
        search={search.toLowerCase()}
      />
    </Stack>
  );
}

function ServiceLogs({
  stack,
  search,
  ...options
}: Parameters<typeof useLogs>[1] & { readonly stack: string; readonly search: string }) {
  const { lines, state, notes, error } = useLogs(stack, options);
  const shown = useMemo(() => lines.filter(({ text }) => text.toLowerCase().includes(search)), [lines, search]);
  if (lines.length === 0 && error instanceof ApiError && error.code === 'NOT_FOUND')
    return (
      <EmptyState icon={ScrollText} title="No logs">
        {error.message}
      </EmptyState>
    );
  return (
    <>
      {error && <ErrorState title="Cannot follow the logs" error={error} />}
      {notes.map((note) => (
        <Banner key={note} tone="warn" title={note} />
      ))}
      <LogView
        label="Container logs"
        lines={shown}
        search={search}
        placeholder={
          lines.length > 0 ? 'No line matches the search.' : state === 'connecting' ? 'Loading…' : 'No output yet.'
        }
      />
      <Text size="sm" c="dimmed">
        {search && `${shown.length} of `}
        {plural(lines.length, 'line')}
        {lines.length === MAX_LOG_LINES && ' (older ones are dropped)'}
        {' · '}
        {!options.isFollowing ? 'paused' : error ? 'reconnecting' : STATES[state]}
      </Text>
    </>
  );
}
