// A stack's deploys and other runs, with their outcomes, changes and hooks.

import { Button } from '@mantine/core';
import { History, Undo2 } from 'lucide-react';
import { useState } from 'react';
import type { RunSummary } from '../../../../src/app/stacks/history.ts';
import { toHookRunId } from '../../../../src/core/hook/run-id.ts';
import {
  BACKUP_OPERATIONS,
  isWholeRequest,
  LATER_FAILURES,
  nameOperation,
  runsHooksOnCopy,
} from '../../../../src/core/status/event.ts';
import { formatCauses, mayBeByCommit } from '../../../../src/core/status/run-cause.ts';
import { stackPath } from '../../api/client.ts';
import { useApi, useMayAct } from '../../api/queries.ts';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatTrigger, shortenIds } from '../../status/labels.ts';
import { ActionButton } from './action-button.tsx';
import { Commit, HealthCheckOutput, KeptLog } from './cause.tsx';
import { type Attempts, foldRuns, mergeAttempts } from './fold-runs.ts';
import { cleanLogLine } from './log-text.ts';
import { describeOutcome, formatDuration, OutcomeBadge, Revision } from './parts.tsx';
import { POLL_MS, type TabProps } from './queries.ts';
import { RehearsalDetails } from './rehearsal.tsx';

const FIRST_PAGE = 25;
/** More backups and drills would push the deploys off the first page. */
const FIRST_BACKUPS = 10;
/** The API returns no more runs. */
const ALL = 1_000;

export function HistoryTab({ stack, status, actions }: TabProps) {
  const isOperator = useMayAct(actions.stack);
  const [limit, setLimit] = useState(FIRST_PAGE);
  const query = useApi<readonly RunSummary[]>(stackPath(stack, 'history'), {
    params: limit === FIRST_PAGE ? { limit, maxBackups: FIRST_BACKUPS } : { limit },
    live: stack,
    pollMs: POLL_MS,
  });
  const canReturnTo = ({ operation, outcome, revision, digest, restored }: RunSummary): boolean =>
    isOperator &&
    !restored &&
    operation === 'deploy' &&
    outcome === 'succeeded' &&
    revision !== status.applied?.revision &&
    // A heal moves the applied revision on to later commits that have the same version.
    digest !== status.applied?.desired.digest;
  return (
    <QueryView query={query}>
      {(runs) =>
        runs.length === 0 ? (
          <EmptyState icon={History} title="No runs yet">
            Deploys, rehearsals, backups and restores appear here.
          </EmptyState>
        ) : (
          <Panel title="History">
            <ol className="row-list history" aria-label="Runs">
              {foldRuns(runs).map(([run, ...earlier]) => (
                <Run
                  key={(earlier.at(-1) ?? run).id}
                  attempts={[run, ...earlier]}
                  isCutOff={earlier.length > 0 && listPageEnds(runs, limit).includes(earlier.at(-1)!)}
                  onRollBack={
                    canReturnTo(run) ? () => actions.propose({ action: 'rollback', to: run.revision }) : undefined
                  }
                />
              ))}
            </ol>
            {limit === FIRST_PAGE && listPageEnds(runs, limit).length > 0 && (
              <Button variant="default" size="xs" mt="sm" onClick={() => setLimit(ALL)}>
                Show older runs
              </Button>
            )}
          </Panel>
        )
      }
    </QueryView>
  );
}

/** Lists the runs after which a limit may have left out older ones. */
function listPageEnds(runs: readonly RunSummary[], limit: number): readonly RunSummary[] {
  const backups = limit === FIRST_PAGE ? runs.filter(({ operation }) => BACKUP_OPERATIONS.includes(operation)) : [];
  return [runs[limit - 1], backups[FIRST_BACKUPS - 1]].filter((run) => run !== undefined);
}

const formatMessage = (message: string): string => message.split('\n').map(cleanLogLine).join('\n');

interface RunProps {
  readonly attempts: Attempts;
  /** Whether older attempts may not have been loaded. */
  readonly isCutOff: boolean;
  readonly onRollBack: (() => void) | undefined;
}

function Run({ attempts, isCutOff, onRollBack }: RunProps) {
  const run = mergeAttempts(attempts);
  const { stack, revision, startedAtMs, endedAtMs, outcome, message, trigger, changes, causes, hooks = [] } = run;
  const versionId = run.commit?.id ?? revision;
  const commit = mayBeByCommit(causes) ? run.commit : undefined;
  const otherCauses = formatCauses(causes?.filter(({ kind }) => kind !== 'commit') ?? []);
  const log = attempts.find((attempt) => attempt.log)?.log;
  return (
    <li>
      <span className="history-outcome">
        <OutcomeBadge outcome={run.rehearsal?.outcome ?? outcome} />
      </span>
      <div className="history-run">
        <div className="history-title">
          <b>{run.job === undefined ? nameOperation(run) : `job ${run.job}`}</b>
          {isWholeRequest(run) && <span>the whole request</span>}
          {revision && (!commit || run.restored) && !isWholeRequest(run) && (
            <span>
              at <Revision id={versionId} restored={run.restored} />
            </span>
          )}
          <span className="dimmed grow" title={trigger}>
            {runsHooksOnCopy(run) && 'on a copy, '}
            {formatTrigger(trigger, mayBeByCommit(causes), run.operation)}
          </span>
          <span className="dimmed">
            started <RelativeTime ms={startedAtMs} />
            {endedAtMs > 0 && `, took ${formatDuration(endedAtMs - startedAtMs)}`}
          </span>
        </div>
        {otherCauses && (
          <div className="wrap-anywhere">
            <span className="dimmed">Cause:</span> {otherCauses}
          </div>
        )}
        {commit && !run.restored && (
          <div>
            <Commit commit={commit} />
          </div>
        )}
        {message && (
          <div className="toned" data-tone={outcome === 'failed' ? 'bad' : undefined}>
            <Message text={formatMessage(message)} />
          </div>
        )}
        {run.laterFailure && (
          <div className="toned" data-tone="bad">
            Note: {LATER_FAILURES[run.laterFailure]}.
          </div>
        )}
        {run.healthCheck && <HealthCheckOutput text={run.healthCheck} />}
        {log && !run.rehearsal && <KeptLog log={log} />}
        {run.rehearsal && <RehearsalDetails rehearsal={run.rehearsal} />}
        {changes.length > 0 && (
          <ul className="plain-list dimmed">
            {[...new Set(changes)].map((change) => (
              <li key={change}>{shortenIds(change)}</li>
            ))}
          </ul>
        )}
        {hooks.length > 0 && (
          <div className="hook-links">
            {hooks.map((hook) => {
              const { tone, label } = describeOutcome(hook.outcome);
              return (
                <a key={toHookRunId(hook)} href={stackHref(stack, `hooks/${toHookRunId(hook)}`)}>
                  <StatusBadge plain tone={tone}>
                    {hook.phase}: {label.toLowerCase()}
                  </StatusBadge>
                </a>
              );
            })}
          </div>
        )}
        {attempts.length > 1 && (
          <details className="history-attempts">
            <summary>{`${isCutOff ? 'At least ' : ''}${attempts.length} attempts`}</summary>
            <ul className="plain-list dimmed">
              {attempts.map((attempt) => (
                <li key={attempt.id}>
                  <RelativeTime ms={attempt.startedAtMs} />,{' '}
                  {formatTrigger(attempt.trigger, mayBeByCommit(attempt.causes), run.operation)}
                  {attempt.message !== message && <Message text={`: ${formatMessage(attempt.message)}`} />}
                </li>
              ))}
            </ul>
          </details>
        )}
        {onRollBack && (
          <div>
            <ActionButton
              stack={stack}
              action="rollbackTo"
              size="compact-xs"
              leftSection={<Undo2 size={13} />}
              onClick={onRollBack}
            >
              Return to commit {versionId.slice(0, 7)}
            </ActionButton>
          </div>
        )}
      </div>
    </li>
  );
}
