// Tells the operator how an action on a stack is going, and how it ended.

import { Button, CloseButton } from '@mantine/core';
import { useEffect, useRef } from 'react';
import type { RollbackResult } from '../../../../src/app/deployments/rollback.ts';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { ResumeResult } from '../../../../src/app/stacks/holds.ts';
import { plural } from '../../../../src/core/plural.ts';
import { formatRestored } from '../../../../src/core/state/revision.ts';
import { nameActivity } from '../../../../src/core/status/activity.ts';
import { describeNextDeploy } from '../../../../src/core/status/describe-resume.ts';
import type { BackupResult } from '../../../../src/state/records/backup.ts';
import { ApiError, OutcomeUnknown } from '../../api/client.ts';
import { Banner } from '../../components/banner.tsx';
import { ErrorState } from '../../components/states.tsx';
import { describeReconcile, identifyBlockers, identifyFailure, identifyHolds } from '../../status/action-results.ts';
import type { Appearance } from '../../status/stack-status.ts';
import type { Actions } from './use-actions.ts';

const formatTime = (ms: number): string => new Date(ms).toLocaleTimeString();

const succeed = (label: string): Appearance => ({ label, tone: 'good' });

function describeBackup({ archive, partial, gaps = [] }: BackupResult): Appearance {
  const name = archive.slice(0, 12);
  if (!partial) return succeed(`Backed up to archive ${name}`);
  const reasons = gaps.map(({ detail, help }) => `${detail}: ${help}`);
  return { label: [`Backed up only a part to archive ${name}`, ...reasons].join('; '), tone: 'warn' };
}

function nameResume({ lifted, endsRollback, remains, deploys }: ResumeResult, status: StackStatus | undefined): string {
  if (deploys)
    return status?.summary.waiting?.commit.id === deploys.id ? `Resumed; ${describeNextDeploy(deploys)}` : 'Resumed';
  if (lifted.length === 0 && !endsRollback) return 'There was nothing to resume';
  return remains ? `No longer ${lifted.map(({ kind }) => kind).join(' or ')}; nothing else was ended` : 'Resumed';
}

/** The API only records a rollback, so its outcome is read from the stack's summary for as long as it stands. */
function describeRollback({ to }: RollbackResult, status: StackStatus | undefined): Appearance | undefined {
  const rollback = status?.summary.holds.find((hold) => hold.rollback?.to === to)?.rollback;
  if (!status || !rollback) return undefined;
  const { restored, commitId = to } = rollback;
  const version = restored ? formatRestored(restored) : `commit ${commitId.slice(0, 7)}`;
  if (rollback.isDone) return succeed(`Rolled back to ${version}`);
  if (status.summary.problem?.reason === 'RollbackFailed')
    return { label: `The rollback to ${version} failed`, tone: 'bad' };
  return status.attempt?.revision === to
    ? { label: `Rolling back to ${version}`, tone: 'busy' }
    : { label: `Rollback to ${version} requested`, tone: 'neutral' };
}

interface Props {
  readonly status: StackStatus | undefined;
  readonly actions: Actions;
}

export function ActionOutcome({ status, actions: { calls, propose } }: Props) {
  const { reconcile, suspend, resume, backup, rollback, restart, cancel, acknowledge } = calls;
  const outcomes = [
    { goal: 'reconcile the stack', call: reconcile, done: describeReconcile(status?.summary) },
    { goal: 'skip the rehearsal', call: calls.skipRehearsal, done: succeed('Deploy without a rehearsal requested') },
    { goal: 'accept the loss', call: calls.accept, done: succeed('Accepted; the change goes ahead') },
    { goal: 'suspend the stack', call: suspend, done: succeed('Suspension recorded') },
    {
      goal: 'resume the stack',
      call: resume,
      done: resume.data && succeed(nameResume(resume.data, status)),
    },
    { goal: 'back up the stack', call: backup, done: backup.data && describeBackup(backup.data) },
    { goal: 'roll back the stack', call: rollback, done: rollback.data && describeRollback(rollback.data, status) },
    {
      goal: 'restart the service',
      call: restart,
      done:
        restart.data &&
        succeed(
          `${restart.data.isRecreated ? 'Recreated' : 'Restarted'} ${restart.data.containers.join(', ') || 'nothing'}`,
        ),
    },
    {
      goal: 'cancel the running work',
      call: cancel,
      done: cancel.data && succeed(`Cancelled ${cancel.data.cancelled.map(nameActivity).join(' and ') || 'nothing'}`),
    },
    {
      goal: 'acknowledge the data',
      call: acknowledge,
      done: succeed(
        `Acknowledged ${plural(acknowledge.data?.acknowledged.length ?? 0, 'location')}; nothing was deleted`,
      ),
    },
  ];
  const planAgain = (): void => {
    const { to } = rollback.variables as { readonly to?: string };
    propose({ action: 'rollback', ...(to && { to }) });
  };
  return (
    <>
      {backup.isPending && <Banner tone="busy" title="Backing up" />}
      {restart.isPending && <Banner tone="busy" title="Restarting" />}
      {outcomes.map((outcome) => (
        <Outcome
          key={outcome.goal}
          {...outcome}
          obstacles={[
            identifyFailure(status?.summary) ?? [],
            outcome.call === resume ? identifyHolds(status) : [],
          ].flat()}
          blockers={identifyBlockers(status)}
          onPlanAgain={outcome.call === rollback ? planAgain : undefined}
        />
      ))}
    </>
  );
}

interface OutcomeProps {
  readonly goal: string;
  readonly call: Actions['calls'][keyof Actions['calls']];
  readonly done: Appearance | undefined;
  /** Identifies each present failure or hold that outdates the result if it begins after the action. */
  readonly obstacles: readonly string[];
  readonly blockers: readonly string[];
  readonly onPlanAgain: (() => void) | undefined;
}

/** An action may itself cause a short failure, and its result must stay long enough to be read. */
const OUTDATED_RESULT_MS = 3_000;

function Outcome({
  goal,
  call: { error, isSuccess, reset, submittedAt },
  done,
  obstacles,
  blockers,
  onPlanAgain,
}: OutcomeProps) {
  const known = useRef({ obstacles, blockers });
  const isOver = isSuccess && done?.tone !== 'busy' && done?.tone !== 'bad';
  const isBlocked = error instanceof ApiError && error.code === 'LOCK_HELD';
  const isOutdated = isBlocked
    ? known.current.blockers.some((blocker) => !blockers.includes(blocker))
    : isOver && obstacles.some((obstacle) => !known.current.obstacles.includes(obstacle));
  useEffect(() => {
    if (!isOutdated) known.current = { obstacles, blockers };
  });
  useEffect(() => {
    if (!isOutdated) return undefined;
    const timer = setTimeout(reset, OUTDATED_RESULT_MS);
    return () => clearTimeout(timer);
  }, [isOutdated, reset]);
  const dismiss = <CloseButton size="sm" aria-label="Dismiss" onClick={reset} />;
  if (error instanceof OutcomeUnknown)
    return (
      <Banner tone="warn" title="The connection was lost before the outcome arrived" action={dismiss}>
        The controller has the request to {goal}, and does not need this page for it. See History and Events.
      </Banner>
    );
  if (onPlanAgain && error instanceof ApiError && error.code === 'PLAN_STALE') {
    const review = (
      <Button size="xs" variant="default" onClick={onPlanAgain}>
        Show the new plan
      </Button>
    );
    return (
      <Banner tone="warn" title="Nothing was rolled back" action={review}>
        The stack has changed since the plan was shown.
      </Banner>
    );
  }
  if (error)
    return <ErrorState title={`Could not ${goal} at ${formatTime(submittedAt)}`} error={error} action={dismiss} />;
  return isSuccess && done && <Banner tone={done.tone} title={done.label} action={dismiss} />;
}
