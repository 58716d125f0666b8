// One stack's backups: their state, the timeline and the coverage of its mounts. The stack's page embeds this.

import { Stack, Text } from '@mantine/core';
import { Archive } from 'lucide-react';
import type { StackCoverage } from '../../../../src/app/backups/coverage.ts';
import type { BackupTimelines, StackTimeline } from '../../../../src/app/backups/timeline.ts';
import { summarizeEvidence } from '../../../../src/core/ask/summary.ts';
import { toAddress } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { CopyCommand } from '../../components/copy-command.tsx';
import { Facts } from '../../components/facts.tsx';
import { Message } from '../../components/message.tsx';
import { Moment } from '../../components/moment.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { PROTECTION } from '../../status/protection.ts';
import { BackUp } from './back-up.tsx';
import { adviseFirstBackup, DRILL_RESULTS, listEntries, rateProtection } from './describe.ts';
import { EntryList } from './entries.tsx';
import { MountList } from './mounts.tsx';

interface Props {
  readonly stack: string;
  /** The stack's page has its own button. */
  readonly offersBackup?: boolean;
}

export function StackBackups({ stack, offersBackup = false }: Props) {
  const options = { params: { stack: toAddress(stack) }, live: stack };
  const query = useApi<BackupTimelines>('backups/timeline', options);
  return (
    <QueryView query={query}>
      {({ stacks: [timeline], fault }) =>
        timeline && <Timeline timeline={timeline} fault={fault} offersBackup={offersBackup} />
      }
    </QueryView>
  );
}

export function StoreProblem({ fault }: Pick<BackupTimelines, 'fault'>) {
  if (fault === null) return null;
  return (
    <Banner tone="bad" title="Cannot list the archives">
      {fault.code}: {fault.message}
      <div>
        Help: <Message text={fault.help} />
      </div>
    </Banner>
  );
}

interface TimelineProps extends Pick<BackupTimelines, 'fault'> {
  readonly timeline: StackTimeline;
  readonly offersBackup: boolean;
}

function Timeline({ timeline, fault, offersBackup }: TimelineProps) {
  const { stack, isDeployed, status, archives, archiveCount, failure } = timeline;
  const options = { params: { stack: toAddress(stack) }, live: stack, enabled: isDeployed };
  const coverage = useApi<readonly StackCoverage[]>('backups/coverage', options);
  const { label, tone } = PROTECTION[rateProtection(timeline, fault === null)];
  const entries = listEntries(timeline);
  const lacksBackup = archiveCount === 0 && fault === null;
  return (
    <Stack gap="md">
      <StoreProblem fault={fault} />
      {failure !== null && (
        <Banner tone="bad" title="The last backup failed">
          {failure}
          {status?.failing && (
            <div>
              Failures in a row: {status.failing.failures}. Next attempt: <RelativeTime ms={status.failing.nextMs} />.
            </div>
          )}
        </Banner>
      )}
      {status?.overdueSinceMs && (
        <Banner tone="bad" title="A scheduled backup is overdue">
          It was due at <Moment ms={status.overdueSinceMs} />.
        </Banner>
      )}
      {timeline.protection?.warnings
        .filter(({ kind }) => kind !== 'failing' && kind !== 'overdue')
        .map(({ kind, message, help }) => (
          <Banner key={message} tone={PROTECTION[kind].tone === 'bad' ? 'bad' : 'warn'} title={PROTECTION[kind].label}>
            {message}
            <div>
              Help: <Message text={help} />
            </div>
          </Banner>
        ))}
      <div className="backup-columns">
        <Panel title="Timeline" actions={offersBackup && isDeployed && <BackUp stack={stack} />}>
          <EntryList entries={entries} />
          {entries.length === 0 && fault === null && (
            <EmptyState icon={Archive} title="No backups yet">
              <Text inherit mb="xs">
                <Message text={adviseFirstBackup(status?.schedule)} />
              </Text>
              <CopyCommand command={`windlass backup ${stack}`} />
            </EmptyState>
          )}
          {archiveCount > archives.length && (
            <Text size="sm" c="dimmed" mt="sm">
              Only the newest {archives.length} of {archiveCount} archives are listed.
            </Text>
          )}
        </Panel>
        <Stack gap="md" miw={0}>
          <Panel title="Protection" actions={<StatusBadge tone={tone}>{label}</StatusBadge>}>
            <Schedules timeline={timeline} />
          </Panel>
          {isDeployed && (
            <Panel title="Coverage">
              <QueryView query={coverage}>
                {([found]) => found && <Coverage coverage={found} lacksBackup={lacksBackup} />}
              </QueryView>
            </Panel>
          )}
        </Stack>
      </div>
    </Stack>
  );
}

function Schedules({
  timeline: { status, lastBackupMs, lastDrill, drillSchedule, drillTimezone },
}: {
  readonly timeline: StackTimeline;
}) {
  const formatSchedule = (schedule: string | null | undefined, timezone = 'UTC') =>
    schedule ? (
      <>
        <span className="mono">{schedule}</span> in {timezone}
      </>
    ) : (
      'None'
    );
  return (
    <Facts
      facts={[
        ['Last backup', lastBackupMs ? <Moment key="last" ms={lastBackupMs} /> : 'Never'],
        ['Schedule', formatSchedule(status?.schedule, status?.timezone)],
        ['Next backup', status?.nextMs && <Moment key="next" ms={status.nextMs} />],
        ['Last drill', <LastDrill key="drill" drill={lastDrill} />],
        [
          'Drill rests on',
          lastDrill?.outcome !== 'failed' && lastDrill?.evidence && (
            <Message key="evidence" text={summarizeEvidence(lastDrill.evidence)} />
          ),
        ],
        ['Drill schedule', formatSchedule(drillSchedule, drillTimezone)],
      ]}
    />
  );
}

export function LastDrill({ drill }: { readonly drill: StackTimeline['lastDrill'] }) {
  if (drill === null) return 'Never';
  const { label, tone } = DRILL_RESULTS[drill.outcome];
  return (
    <StatusBadge plain tone={tone}>
      {label} <RelativeTime ms={drill.atMs} />
    </StatusBadge>
  );
}

function Coverage({ coverage, lacksBackup }: { readonly coverage: StackCoverage; readonly lacksBackup: boolean }) {
  const { fault, mounts } = coverage;
  if (fault)
    return (
      <Banner tone="warn" title="Cannot read the stack's mounts">
        {fault.code}: {fault.message}
      </Banner>
    );
  if (mounts.length === 0) return <Text size="sm">The stack has no writable mounts.</Text>;
  return <MountList mounts={mounts.map((mount) => ({ ...mount, lacksBackup }))} />;
}
