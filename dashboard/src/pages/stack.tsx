// The page of one stack: its status, the operator's actions, and one tab for each aspect.

import { Anchor } from '@mantine/core';
import {
  Activity,
  Archive,
  Boxes,
  CalendarClock,
  FileDiff,
  History,
  Network,
  ScrollText,
  Workflow,
} from 'lucide-react';
import { useEffect, useRef } from 'react';
import type { StackStatus } from '../../../src/app/stacks/details.ts';
import { ApiError, stackPath } from '../api/client.ts';
import { useApi, useStacks } from '../api/queries.ts';
import { Message } from '../components/message.tsx';
import { Page } from '../components/page.tsx';
import { EmptyState, QueryView } from '../components/states.tsx';
import { StatusBadge } from '../components/status-badge.tsx';
import { stackHref } from '../frame/location.ts';
import { describeStack } from '../status/stack-status.ts';
import { StackBackups } from './backups/stack-backups.tsx';
import { SourceBanner } from './overview/fleet-banners.tsx';
import { ActionOutcome } from './stack/action-outcome.tsx';
import { ActionButtons } from './stack/actions.tsx';
import { DependenciesTab } from './stack/dependencies-tab.tsx';
import { DiffTab } from './stack/diff-tab.tsx';
import { EventsTab } from './stack/events-tab.tsx';
import { HistoryTab } from './stack/history-tab.tsx';
import { HooksTab } from './stack/hooks-tab.tsx';
import { JobProblems, JobsTab } from './stack/jobs-tab.tsx';
import { LogsTab } from './stack/logs-tab.tsx';
import { RunningWork } from './stack/running-work.tsx';
import { ServicesTab } from './stack/services-tab.tsx';
import { LeftBehindBanner, StackSummary } from './stack/summary.tsx';
import { useStackActions } from './stack/use-actions.ts';
import './stack/stack.css';

const TABS = [
  { name: 'services', label: 'Services', Icon: Boxes, Content: ServicesTab },
  { name: 'dependencies', label: 'Dependencies', Icon: Network, Content: DependenciesTab },
  { name: 'diff', label: 'Diff', Icon: FileDiff, Content: DiffTab },
  { name: 'history', label: 'History', Icon: History, Content: HistoryTab },
  { name: 'hooks', label: 'Hooks', Icon: Workflow, Content: HooksTab },
  { name: 'jobs', label: 'Jobs', Icon: CalendarClock, Content: JobsTab },
  { name: 'logs', label: 'Logs', Icon: ScrollText, Content: LogsTab },
  { name: 'events', label: 'Events', Icon: Activity, Content: EventsTab },
  { name: 'backups', label: 'Backups', Icon: Archive, Content: StackBackups },
];

/** What outlasts a removed stack. Its archives are on the page of all backups. */
const REMOVED_TABS = TABS.filter(({ name }) => name === 'history' || name === 'events');

interface Props {
  readonly id: string;
  readonly tab: string | undefined;
  /** The hook run, on the hooks tab. */
  readonly item: string | undefined;
}

export default function StackPage({ id, tab: chosenTab, item }: Props) {
  const stacks = useStacks().data;
  const summary = stacks?.find(({ name }) => name === id);
  const isRemoved = summary?.conditions[0]?.reason === 'Removed';
  const tabs = isRemoved ? REMOVED_TABS : TABS;
  const tab = chosenTab ?? tabs[0]!.name;
  // Events name a stack by its ID, which the address may only abbreviate.
  const path = stacks && !summary ? `stacks/${encodeURIComponent(id)}` : stackPath(id);
  const query = useApi<StackStatus>(path, {
    params: isRemoved ? { removed: true } : {},
    live: summary ? id : true,
  });
  const stack = query.data?.name ?? id;
  const actions = useStackActions(stack);
  if (query.error instanceof ApiError && query.error.code === 'NOT_FOUND')
    return (
      <Page title={id}>
        <EmptyState title="There is no such stack">
          <p>
            <Message text={query.error.message} />
          </p>
          <Anchor href="#/">Go to the stacks</Anchor>
        </EmptyState>
      </Page>
    );
  const state = query.data && describeStack({ conditions: query.data.conditions, summary: query.data.summary });
  const Content = tabs.find(({ name }) => name === tab)?.Content;
  return (
    <Page
      title={stack}
      badges={state && <StatusBadge tone={state.tone}>{state.label}</StatusBadge>}
      actions={query.data && !isRemoved && <ActionButtons status={query.data} actions={actions} />}
    >
      {stacks && <SourceBanner stacks={stacks} />}
      <ActionOutcome status={query.data} actions={actions} />
      <QueryView query={query}>
        {(status) => (
          <>
            <RunningWork status={status} actions={actions} />
            <JobProblems status={status} />
            {isRemoved ? (
              <LeftBehindBanner messages={status.leftBehind?.map(({ message }) => message) ?? []} actions={actions} />
            ) : (
              <StackSummary status={status} actions={actions} />
            )}
            <TabLinks stack={stack} tabs={tabs} current={tab} />
            {Content ? (
              <Content stack={stack} status={status} item={item} actions={actions} />
            ) : (
              <EmptyState title="There is no such tab" />
            )}
          </>
        )}
      </QueryView>
    </Page>
  );
}

function TabLinks({
  stack,
  tabs,
  current,
}: {
  readonly stack: string;
  readonly tabs: typeof TABS;
  readonly current: string;
}) {
  const nav = useRef<HTMLElement>(null);
  // On a phone the row scrolls, and a link may have opened a tab that is out of view.
  useEffect(() => {
    const link = nav.current?.querySelector<HTMLElement>(`[data-tab="${CSS.escape(current)}"]`);
    if (link) nav.current?.scrollTo({ left: link.offsetLeft - (nav.current.clientWidth - link.clientWidth) / 2 });
  }, [current]);
  return (
    <nav ref={nav} className="stack-tabs" aria-label="Stack">
      {tabs.map(({ name, label, Icon }) => (
        <a
          key={name}
          href={stackHref(stack, name)}
          data-tab={name}
          aria-current={name === current ? 'page' : undefined}
        >
          <Icon size={16} />
          {label}
        </a>
      ))}
    </nav>
  );
}
