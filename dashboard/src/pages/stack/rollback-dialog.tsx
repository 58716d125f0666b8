// Shows the plan of a rollback, and confirms exactly that plan.
import { Checkbox, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useId } from 'react';
import type { RollbackPlan } from '../../../../src/app/deployments/rollback-plan.ts';
import { describeUndeployedPush } from '../../../../src/core/status/describe-rollback.ts';
import { getJson, stackPath } from '../../api/client.ts';
import { Banner } from '../../components/banner.tsx';
import { ErrorState, LoadingState } from '../../components/states.tsx';
import { Commit } from './cause.tsx';
import { Changes, DueHooks } from './changes.tsx';
import { Dialog } from './dialog.tsx';
import type { Actions } from './use-actions.ts';

interface Props {
  readonly stack: string;
  readonly to: string | undefined;
  readonly actions: Actions;
}

export function RollbackDialog({ stack, to, actions: { propose, run } }: Props) {
  // Each opening loads its own plan, which then must not change while the operator reads it.
  const { data: plan, ...query } = useQuery({
    queryKey: ['rollback', useId()],
    queryFn: ({ signal }) => getJson<RollbackPlan>(stackPath(stack, 'rollback'), { params: { to }, signal }),
    staleTime: 'static',
    gcTime: 0,
  });
  return (
    <Dialog
      title={`Roll back ${stack}`}
      confirm="Roll back"
      isWide
      onClose={() => propose(null)}
      onSubmit={plan && ((form) => run('rollback', { to, digest: plan.digest, hold: form.has('hold') }))}
    >
      {plan ? (
        <Plan {...plan} />
      ) : query.error ? (
        <ErrorState title="Cannot plan a rollback" error={query.error} />
      ) : (
        <LoadingState />
      )}
    </Dialog>
  );
}

function Plan({
  from,
  toChange,
  isUndeployed,
  replacesImages,
  diff,
  hooks,
  hold,
  closedWindow,
  keptValues,
  waiting,
  leavesHealthy,
  staysHeld,
}: RollbackPlan) {
  const warning = describeUndeployedPush({ from, isUndeployed, waiting, leavesHealthy });
  const resumed = hold ? 'resumed again after the rollback has run' : 'resumed';
  return (
    <>
      {waiting && warning && (
        <Banner tone="warn" title="This does not undo the newest push, but replaces the version that runs">
          <Commit commit={waiting.commit} />
          <div>The {warning}. To undo only the push, revert it in git.</div>
        </Banner>
      )}
      <dl className="field-list">
        <dt>From</dt>
        <dd>
          <Commit commit={from} /> {isUndeployed && <span className="dimmed">· never deployed successfully</span>}
        </dd>
        <dt>Back to</dt>
        <dd>
          <Commit commit={toChange} />
        </dd>
      </dl>
      {hold && (
        <Banner tone="paused" title={`The stack is ${hold.kind}`}>
          The rollback waits until the stack is no longer {hold.kind}.
        </Banner>
      )}
      {closedWindow && (
        <Banner tone="warn" title="The deploy window is closed">
          {closedWindow}
        </Banner>
      )}
      <Changes changes={diff.changes} untouched={diff.untouched} warnings={diff.warnings} />
      <DueHooks hooks={hooks} />
      <Text size="sm">
        <b>A rollback does not bring back data.</b> It lasts until the stack{' '}
        {staysHeld ? `is ${resumed}, like the rollback before it` : `changes in git or is ${resumed}`}.
        {keptValues && ` It does not undo the change of the ${keptValues}.`}
        {replacesImages && ' The images that it leaves are skipped until that resume.'}
      </Text>
      {!staysHeld && (
        <Checkbox name="hold" label={`Hold this version until the stack is ${resumed}, even if it changes in git`} />
      )}
    </>
  );
}
