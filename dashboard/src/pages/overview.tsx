// The fleet overview: every stack, with problems first.
import { Anchor, Paper } from '@mantine/core';
import { Layers, RefreshCw, SearchX } from 'lucide-react';
import { useEffect, useMemo } from 'react';
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { useAction, useApi, useMayAct, useStacks } from '../api/queries.ts';
import { Banner } from '../components/banner.tsx';
import { EventList } from '../components/event-list.tsx';
import { LiveButton } from '../components/live-button.tsx';
import { Page, Panel } from '../components/page.tsx';
import { EmptyState, ErrorState, QueryView } from '../components/states.tsx';
import { useQueryParams } from '../frame/location.ts';
import { createRows, filterRows, parseFilter } from './overview/filter.ts';
import { FilterBar } from './overview/filter-bar.tsx';
import { FleetBanners } from './overview/fleet-banners.tsx';
import { SourceLine } from './overview/source-line.tsx';
import { StackTable } from './overview/stack-table.tsx';
import { Summary } from './overview/summary.tsx';
import './overview/overview.css';

const CONFIRMATION_MS = 8_000;

export default function OverviewPage() {
  const stacks = useStacks();
  const { mutate, reset, isPending, isSuccess, error } = useAction('reconcile');
  useEffect(() => {
    const timer = isSuccess ? setTimeout(reset, CONFIRMATION_MS) : undefined;
    return () => clearTimeout(timer);
  }, [isSuccess, reset]);
  const actions = useMayAct(null, 'reconciler') && (
    <LiveButton variant="default" leftSection={<RefreshCw size={15} />} loading={isPending} onClick={() => mutate({})}>
      Reconcile all
    </LiveButton>
  );
  return (
    <Page title="Stacks" description={<SourceLine />} actions={actions}>
      {error && <ErrorState title="Cannot reconcile" error={error} />}
      {isSuccess && (
        <Banner tone="good" title="Reconcile triggered: the controller fetches the source and checks every stack" />
      )}
      <QueryView query={stacks}>{(data) => <Fleet stacks={data} />}</QueryView>
    </Page>
  );
}

function Fleet({ stacks }: { readonly stacks: readonly StackSummary[] }) {
  const [params, updateQuery] = useQueryParams();
  const filter = parseFilter(params);
  const rows = useMemo(() => createRows(stacks), [stacks]);
  // The counts follow the other filters, so that each is the number of rows that choosing it shows.
  const counted = filterRows(rows, { ...filter, status: '' });
  const shown = filterRows(rows, filter);
  const nodes = rows.map(({ stack }) => stack.node);
  return (
    <>
      <FleetBanners stacks={stacks} />
      {rows.length > 0 && (
        <>
          <Summary rows={counted} selected={filter.status} onSelect={(status) => updateQuery({ status })} />
          <FilterBar filter={filter} nodes={nodes} matches={shown.length} onChange={updateQuery} />
        </>
      )}
      {shown.length > 0 ? (
        <StackTable rows={shown} />
      ) : (
        <Paper withBorder>
          {rows.length > 0 ? (
            <EmptyState icon={SearchX} title="No stack matches the filters" />
          ) : (
            <EmptyState icon={Layers} title="No stacks yet">
              Commit a folder with a <code>compose.yaml</code> to the source, and its stack appears here.
            </EmptyState>
          )}
        </Paper>
      )}
      <RecentEvents />
    </>
  );
}

function RecentEvents() {
  const events = useApi<readonly StackEvent[]>('events', { params: { limit: 6 } });
  if (events.isPending || events.data?.length === 0) return null;
  const link = (
    <Anchor href="#/events" size="sm">
      All events
    </Anchor>
  );
  return (
    <Panel title="Recent events" actions={link}>
      <QueryView query={events}>{(data) => <EventList events={data} showStack />}</QueryView>
    </Panel>
  );
}
