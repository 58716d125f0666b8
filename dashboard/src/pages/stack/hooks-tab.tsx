// Chooses among a stack's hook runs. Without a choice, it shows the newest of the live stack.

import { Stack } from '@mantine/core';
import { Workflow } from 'lucide-react';
import { runsHooksOnCopy } from '../../../../src/core/status/event.ts';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { HookRun } from './hook-run.tsx';
import { describeOutcome } from './parts.tsx';
import { type TabProps, useHookRuns } from './queries.ts';

/** The history links to the older ones. */
const MAX_LISTED = 20;

export function HooksTab({ stack, item }: TabProps) {
  return (
    <QueryView query={useHookRuns(stack)}>
      {(runs) => {
        const shownId = item ?? (runs.find((run) => !runsHooksOnCopy(run)) ?? runs[0])?.id;
        if (shownId === undefined)
          return (
            <EmptyState icon={Workflow} title="No hook has run">
              Hooks in a stack's <code>stack.yaml</code> run jobs before and after a deploy, a backup or a restore.
            </EmptyState>
          );
        return (
          <Stack gap="sm">
            <nav className="hook-runs" aria-label="Hook runs">
              {runs
                .filter(({ id }, index) => index < MAX_LISTED || id === shownId)
                .map(({ id, phase, operation, outcome, startedAtMs }) => {
                  const { tone, label } = describeOutcome(outcome);
                  return (
                    <a key={id} href={stackHref(stack, `hooks/${id}`)} aria-current={id === shownId || undefined}>
                      <b>{runsHooksOnCopy({ operation }) ? `${phase} (${operation})` : phase}</b>
                      <StatusBadge plain tone={tone}>
                        {label} · started <RelativeTime ms={startedAtMs} />
                      </StatusBadge>
                    </a>
                  );
                })}
            </nav>
            <HookRun key={shownId} stack={stack} id={shownId} />
          </Stack>
        );
      }}
    </QueryView>
  );
}
