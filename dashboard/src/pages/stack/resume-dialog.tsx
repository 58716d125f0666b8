// Shows what a resume ends, what it leaves in place and which change it deploys, and confirms that.

import { Text } from '@mantine/core';
import { useState } from 'react';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { REMAINING } from '../../../../src/core/status/describe-resume.ts';
import type { StatusSummary } from '../../../../src/core/status/summary.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Commit } from './cause.tsx';
import { Dialog } from './dialog.tsx';
import type { Actions } from './use-actions.ts';

interface Props {
  readonly status: StackStatus;
  readonly actions: Actions;
}

export function ResumeDialog({ status, actions: { propose, run } }: Props) {
  // A suspension that ends while the dialog is open must not turn the confirmation into that of a rollback's end.
  const [{ lifted, endsRollback, remains }] = useState(status.resume ?? { lifted: [], endsRollback: false });
  const { name, summary } = status;
  const deploys = status.resume?.deploys;
  const isRollbackDue = summary.holds.some(({ rollback }) => rollback?.isDone === false);
  const ended = summary.holds.filter(({ kind }) =>
    kind === 'rollback' ? endsRollback : lifted.some((hold) => hold.kind === kind),
  );
  return (
    <Dialog
      title={`Resume ${name}`}
      confirm="Resume"
      onClose={() => propose(null)}
      onSubmit={() => run('resume', { keepRollback: !endsRollback })}
    >
      <Text size="sm">{ended.length > 0 ? 'This ends:' : 'There is nothing to end.'}</Text>
      <ul className="plain-list">
        {ended.map(({ kind, service, message }) => (
          <li key={`${kind}/${service}`}>
            <Message text={[service, message].filter(Boolean).join(': ')} />
          </li>
        ))}
      </ul>
      {remains && !deploys ? (
        <Text size="sm">
          <Message
            text={
              remains === 'rollback' && isRollbackDue ? 'The rollback then runs.' : `The stack ${REMAINING[remains]}.`
            }
          />
        </Text>
      ) : (
        <NextDeploy {...summary} />
      )}
      {deploys && <Text size="sm">Its deploy ends the rollback.</Text>}
    </Dialog>
  );
}

const MayWait = ({ closedWindow }: { readonly closedWindow?: string | undefined }) => (
  <Text component="span" display="block" size="sm">
    {closedWindow
      ? `It waits for the next deploy window (${closedWindow}), and another stack or a check may hold it too.`
      : 'Another stack, a deploy window or a check such as its rehearsal may still hold it.'}
  </Text>
);

function NextDeploy({ waiting, failed }: StatusSummary) {
  if (waiting?.hasFailed)
    return (
      <Banner tone="warn" title="The change that waits has failed before">
        <Commit commit={waiting.commit} />
      </Banner>
    );
  if (waiting)
    return (
      <Text size="sm">
        {waiting.state === 'invalid' ? 'Nothing is deployed while this change is invalid: ' : 'This change is next: '}
        <Commit commit={waiting.commit} />
        {waiting.state === 'valid' && <MayWait closedWindow={waiting.closedWindow} />}
      </Text>
    );
  if (failed?.state !== 'rolled-back' && failed?.state !== 'rollback-due')
    return (
      <Text size="sm">
        The stack then follows git again.
        {failed?.state === 'undeployed' && ' Its newest change has failed, and a resume does not repair that.'}
      </Text>
    );
  return (
    <Banner
      tone="warn"
      title={
        failed.state === 'rolled-back'
          ? 'The change that was rolled back is next again'
          : 'The change that was to be rolled back is no longer kept out'
      }
    >
      {failed.commit && <Commit commit={failed.commit} />}
      <MayWait />
    </Banner>
  );
}
