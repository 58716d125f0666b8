// Shows a stack's scheduled and manual jobs with their last output, and starts the manual ones.
import { Anchor, Button, Group, Paper, Stack, Title } from '@mantine/core';
import { CalendarClock } from 'lucide-react';
import { useState } from 'react';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { JobLog } from '../../../../src/app/stacks/jobs.ts';
import type { JobStatus } from '../../../../src/operations/jobs/job-schedule.ts';
import { OutcomeUnknown, stackPath } from '../../api/client.ts';
import { useAction, useApi, useMayAct } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Facts } from '../../components/facts.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, ErrorState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatTrigger } from '../../status/labels.ts';
import type { Appearance } from '../../status/stack-status.ts';
import { ActionButton } from './action-button.tsx';
import { Dialog } from './dialog.tsx';
import { splitLog } from './log-text.ts';
import { LogView } from './log-view.tsx';
import { describeOutcome, formatDuration, OutcomeBadge } from './parts.tsx';
import { POLL_MS, type TabProps } from './queries.ts';

const STATES: Readonly<Record<JobStatus['state'], Appearance>> = {
  ok: { label: 'OK', tone: 'good' },
  pending: { label: 'No result yet', tone: 'neutral' },
  failing: { label: 'Failing', tone: 'bad' },
  overdue: { label: 'Overdue', tone: 'bad' },
  paused: { label: 'Paused', tone: 'paused' },
};

export function JobProblems({ status: { name: stack, jobs = [] } }: { readonly status: StackStatus }) {
  return jobs
    .filter(({ state }) => STATES[state].tone === 'bad')
    .map(({ name, state }) => (
      <Banner
        key={name}
        tone="warn"
        title={`Job ${name} is ${state}`}
        action={<Anchor href={stackHref(stack, 'jobs')}>Show the jobs</Anchor>}
      />
    ));
}

export function JobsTab({ stack, status: { jobs = [] } }: TabProps) {
  if (jobs.length === 0)
    return (
      <EmptyState icon={CalendarClock} title="No scheduled or manual jobs">
        Give a <code>NAME.job.yaml</code> a <code>schedule</code>, or <code>manual: true</code> to start it from here.
      </EmptyState>
    );
  return (
    <Stack gap="sm">
      {jobs.map((job) => (
        <JobCard key={job.name} stack={stack} job={job} />
      ))}
    </Stack>
  );
}

function JobCard({ stack, job }: { readonly stack: string; readonly job: JobStatus }) {
  const { name, manual, state, schedule, timezone = 'UTC', nextMs, pausedBy, overdueSinceMs, running, last } = job;
  const path = stackPath(stack, `jobs/${encodeURIComponent(name)}`);
  const run = useAction(`${path}/run`);
  const mayAct = useMayAct(stack);
  const [isAsking, setAsking] = useState(false);
  const [showsLog, setShowsLog] = useState(state === 'failing');
  const isRunning = running !== null || run.isPending;
  const start = (): void => {
    setAsking(false);
    setShowsLog(true);
    run.mutate({});
  };
  return (
    <Paper component="section" aria-label={`Job ${name}`} withBorder p="md">
      <Stack gap="sm">
        <Group gap="xs">
          <Title order={2} size="h5" className="wrap-anywhere">
            {name}
          </Title>
          <StatusBadge tone={STATES[state].tone}>{STATES[state].label}</StatusBadge>
          {isRunning && <OutcomeBadge outcome="running" />}
          <Button ml="auto" size="xs" variant="default" aria-expanded={showsLog} onClick={() => setShowsLog(!showsLog)}>
            Output
          </Button>
          {manual && mayAct && (
            <ActionButton
              stack={stack}
              action="job"
              variant="filled"
              size="xs"
              disabled={isRunning}
              onClick={() => setAsking(true)}
            >
              Run now
            </ActionButton>
          )}
        </Group>
        {run.error && !(run.error instanceof OutcomeUnknown) && (
          <ErrorState title="The job did not succeed" error={run.error} />
        )}
        <Facts
          facts={[
            ['Schedule', schedule ? `${schedule} in ${timezone}` : 'None'],
            [
              'Paused',
              pausedBy &&
                (pausedBy === 'undeclared' ? 'Git does not schedule it for this copy' : `The stack is ${pausedBy}`),
            ],
            ['Was due', overdueSinceMs && <RelativeTime key="due" ms={overdueSinceMs} />],
            ['Next run', nextMs && <RelativeTime key="next" ms={nextMs} />],
            ['Last run', last && <RelativeTime key="last" ms={last.endedAtMs} />],
            ['Trigger', last && formatTrigger(last.trigger)],
            [
              'Result',
              last &&
                `${describeOutcome(last.outcome).label} after ${formatDuration(last.endedAtMs - last.startedAtMs)}${last.message && `: ${last.message}`}`,
            ],
          ]}
        />
        {showsLog && <JobOutput stack={stack} name={name} path={path} />}
      </Stack>
      {isAsking && (
        <Dialog title={`Run ${name}?`} confirm="Run" onClose={() => setAsking(false)} onSubmit={start}>
          The job runs in the deployed version of {stack}, on its live data.
        </Dialog>
      )}
    </Paper>
  );
}

function JobOutput({ stack, name, path }: { readonly stack: string; readonly name: string; readonly path: string }) {
  return (
    <QueryView query={useApi<JobLog>(`${path}/log`, { live: stack, pollMs: POLL_MS })}>
      {({ text }) => <LogView label={`Output of ${name}`} placeholder="No output" lines={splitLog(text)} />}
    </QueryView>
  );
}
