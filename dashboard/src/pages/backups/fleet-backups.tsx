// The backups of all stacks, problems first, with the data that is in no backup and the replicas.
import { Anchor, Button, Group, Stack, Text, TextInput } from '@mantine/core';
import { Archive, Search } from 'lucide-react';
import { useState } from 'react';
import type { StackCoverage } from '../../../../src/app/backups/coverage.ts';
import type { BackupTimelines, StackTimeline } from '../../../../src/app/backups/timeline.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { useQueryParams } from '../../frame/location.ts';
import { PROTECTION, type Rating } from '../../status/protection.ts';
import { BackUp } from './back-up.tsx';
import { describeArchive, explainRating, listEntries, rateProtection } from './describe.ts';
import { EntryList, EntryStrip } from './entries.tsx';
import { timelineHref } from './links.ts';
import { MountList } from './mounts.tsx';
import { Replicas } from './replicas.tsx';
import { LastDrill, StoreProblem } from './stack-backups.tsx';

const PAGE_SIZE = 50;
const ORDER = Object.keys(PROTECTION) as readonly Rating[];

interface RatedStack {
  readonly timeline: StackTimeline;
  readonly protection: Rating;
}

export function FleetBackups() {
  const timelines = useApi<BackupTimelines>('backups/timeline');
  const coverage = useApi<readonly StackCoverage[]>('backups/coverage');
  return (
    <Page title="Backups" description="Archives, failed backups and restore drills of every stack.">
      <QueryView query={timelines}>
        {(data) => (
          <>
            <StoreProblem fault={data.fault} />
            <StackTable stacks={rateStacks(data)} />
            <div className="backup-columns">
              <Panel title="Data in no backup">
                <QueryView query={coverage}>{(all) => <Gaps coverage={all} timelines={data} />}</QueryView>
              </Panel>
              <Stack gap="md" miw={0}>
                <Replicas />
                {data.otherArchives.length > 0 && (
                  <Panel title="Group and unreadable archives">
                    <EntryList entries={data.otherArchives.map(describeArchive)} />
                  </Panel>
                )}
              </Stack>
            </div>
          </>
        )}
      </QueryView>
    </Page>
  );
}

function rateStacks({ stacks, fault }: BackupTimelines): readonly RatedStack[] {
  return stacks
    .map((timeline) => ({
      timeline,
      protection: rateProtection(timeline, fault === null),
    }))
    .sort((a, b) => ORDER.indexOf(a.protection) - ORDER.indexOf(b.protection));
}

function StackTable({ stacks }: { readonly stacks: readonly RatedStack[] }) {
  const [params, updateParams] = useQueryParams();
  const [limit, setLimit] = useState(PAGE_SIZE);
  const search = params.get('q') ?? '';
  const matching = stacks.filter(({ timeline }) => timeline.stack.includes(search.trim().toLowerCase()));
  const searchBox = (
    <TextInput
      type="search"
      size="xs"
      aria-label="Search stacks"
      placeholder="Search stacks"
      leftSection={<Search size={14} />}
      value={search}
      onChange={(event) => updateParams({ q: event.currentTarget.value })}
    />
  );
  return (
    <Panel title="Stacks" actions={stacks.length > 0 && searchBox}>
      <Group gap="xs" mb="sm">
        {[...Map.groupBy(stacks, ({ protection }) => protection)].map(([protection, { length }]) => (
          <StatusBadge key={protection} tone={PROTECTION[protection].tone}>
            {length} {PROTECTION[protection].label.toLowerCase()}
          </StatusBadge>
        ))}
      </Group>
      {matching.length > 0 ? (
        <table className="backup-table">
          <thead>
            <tr>
              {['Stack', 'State', 'Timeline, newest last', 'Last backup', 'Next backup', 'Last drill', 'Action'].map(
                (name) => (
                  <th key={name}>{name}</th>
                ),
              )}
            </tr>
          </thead>
          <tbody>
            {matching.slice(0, limit).map((stack) => (
              <StackRow key={stack.timeline.stack} {...stack} />
            ))}
          </tbody>
        </table>
      ) : (
        <EmptyState icon={Archive} title={stacks.length > 0 ? 'No stack matches' : 'Nothing to back up yet'}>
          {stacks.length === 0 && 'A stack appears here once it is deployed.'}
        </EmptyState>
      )}
      {matching.length > limit && (
        <Button variant="default" size="xs" mt="md" onClick={() => setLimit(limit + 2 * PAGE_SIZE)}>
          Show more of {matching.length} stacks
        </Button>
      )}
    </Panel>
  );
}

function StackRow({ timeline, protection }: RatedStack) {
  const { stack, isDeployed, status, lastBackupMs, lastDrill } = timeline;
  const entries = listEntries(timeline);
  return (
    <tr data-quiet={protection === 'no-data' || undefined}>
      <th scope="row">
        <Anchor inherit fw={600} href={timelineHref(stack)}>
          {stack}
        </Anchor>
        <Text size="xs" c="dimmed" lineClamp={2}>
          <Message text={explainRating(timeline, protection)} />
        </Text>
      </th>
      <td>
        <StatusBadge tone={PROTECTION[protection].tone}>{PROTECTION[protection].label}</StatusBadge>
      </td>
      <td>{entries.length > 0 && <EntryStrip entries={entries} />}</td>
      <td data-label="Last backup">
        {lastBackupMs ? <RelativeTime ms={lastBackupMs} /> : protection === 'no-data' ? '–' : 'Never'}
      </td>
      <td data-label="Next backup">{status?.nextMs ? <RelativeTime ms={status.nextMs} /> : 'No schedule'}</td>
      <td data-label="Last drill">
        <LastDrill drill={lastDrill} />
      </td>
      <td>{isDeployed && protection !== 'no-data' && <BackUp stack={stack} />}</td>
    </tr>
  );
}

function Gaps({
  coverage,
  timelines,
}: {
  readonly coverage: readonly StackCoverage[];
  readonly timelines: BackupTimelines;
}) {
  const withoutArchive = new Set(
    timelines.stacks.flatMap(({ stack, archiveCount }) => (archiveCount > 0 ? [] : stack)),
  );
  const optedOut = new Set(
    timelines.stacks.flatMap(({ stack, protection }) => (protection?.state === 'off' ? stack : [])),
  );
  const gaps = coverage
    .filter(({ stack }) => !optedOut.has(stack))
    .flatMap(({ stack, mounts }) =>
      mounts
        .map((mount) => ({ ...mount, stack, lacksBackup: timelines.fault === null && withoutArchive.has(stack) }))
        .filter(({ status, lacksBackup }) => status !== 'captured' || lacksBackup),
    );
  const unread = coverage.filter(({ fault }) => fault !== null);
  return (
    <Stack gap="sm">
      {unread.length > 0 && (
        <Banner tone="warn" title="The mounts of some stacks are unknown">
          {unread.slice(0, 3).map(({ stack, fault }) => `${stack}: ${fault?.message}\n`)}
          {unread.length > 3 && `And ${unread.length - 3} more.`}
        </Banner>
      )}
      {gaps.length > 0 && <MountList mounts={gaps} limit={PAGE_SIZE} />}
      {gaps.length === 0 && unread.length === 0 && <Text size="sm">Backups cover all data that needs them.</Text>}
    </Stack>
  );
}
