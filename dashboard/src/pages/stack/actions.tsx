// The buttons of the operator's actions on a stack, and their confirmations.

import { Checkbox, NativeSelect, Text, TextInput } from '@mantine/core';
import { Archive, FastForward, type LucideIcon, Pause, Play, RefreshCw, Undo2 } from 'lucide-react';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { findGateFailure } from '../../../../src/core/status/rehearsal.ts';
import { useMayAct } from '../../api/queries.ts';
import { LiveButton } from '../../components/live-button.tsx';
import { nameAcceptance, toAcceptRequest } from '../../status/start-hold.ts';
import { ActionButton } from './action-button.tsx';
import { Dialog } from './dialog.tsx';
import { ResumeDialog } from './resume-dialog.tsx';
import { RollbackDialog } from './rollback-dialog.tsx';
import type { Actions, Proposal } from './use-actions.ts';

const DURATIONS = [
  { value: '', label: 'Until it is resumed' },
  { value: '1h', label: 'For 1 hour' },
  { value: '8h', label: 'For 8 hours' },
  { value: '24h', label: 'For 1 day' },
  { value: '168h', label: 'For 1 week' },
];

interface Props {
  readonly status: StackStatus;
  readonly actions: Actions;
}

/** Returns the commit that waits for its rehearsal, or that the gate holds. */
function findGatedCommit({ conditions, activities, attempt }: StackStatus): string | undefined {
  const isRehearsed = activities?.some(({ kind, trigger }) => kind === 'rehearsal' && trigger === 'deploy');
  return isRehearsed ? attempt?.revision : findGateFailure(conditions)?.revision;
}

export function ActionButtons({ status, actions }: Props) {
  const isOperator = useMayAct(status.name);
  if (!useMayAct(status.name, 'reconciler')) return null;
  const { calls, proposal, propose, run } = actions;
  const { holds, applied, resume, summary } = status;
  const isSuspended = holds.some(({ kind }) => kind === 'suspended');
  const isSuspendedInGit = summary.holds.some(({ kind }) => kind === 'suspended-in-git');
  const isRolledBack = summary.holds.some(({ kind }) => kind === 'rollback');
  // Resuming may also end a rollback, deploy a change that waits or start a stopped stack.
  const deploysChange = isSuspended && summary.waiting !== null && (!resume?.remains || resume.deploys !== undefined);
  const needsConfirmation =
    resume?.endsRollback || deploysChange || (resume?.lifted ?? holds).some(({ kind }) => kind !== 'suspended');
  // Resuming a stack that waits for its restore would deploy it empty.
  const awaitsData = applied === null && status.request !== undefined;
  const commit = findGatedCommit(status);
  const createButton = (action: 'suspend' | 'resume' | 'backup' | 'rollback', label: string, Icon: LucideIcon) => {
    if (!isOperator) return null;
    const button = {
      children: label,
      leftSection: <Icon size={16} />,
      loading: calls[action].isPending,
      onClick: () =>
        action === 'resume' && !needsConfirmation ? run(action, { keepRollback: true }) : propose({ action }),
    };
    if (action === 'suspend') return <LiveButton variant="default" {...button} />;
    return <ActionButton stack={status.name} action={action} {...button} />;
  };
  return (
    <div className="stack-actions">
      <LiveButton
        leftSection={<RefreshCw size={16} />}
        loading={calls.reconcile.isPending}
        onClick={() => run('reconcile')}
      >
        Reconcile
      </LiveButton>
      {isOperator && commit && (
        <LiveButton
          variant="default"
          leftSection={<FastForward size={16} />}
          loading={calls.skipRehearsal.isPending}
          onClick={() => propose({ action: 'skipRehearsal', commit })}
        >
          Skip the rehearsal
        </LiveButton>
      )}
      {applied && createButton('rollback', isRolledBack ? 'Go further back' : 'Roll back', Undo2)}
      {!isSuspended && !isSuspendedInGit && createButton('suspend', 'Suspend', Pause)}
      {(isSuspended || (needsConfirmation && !awaitsData)) && createButton('resume', 'Resume', Play)}
      {applied && createButton('backup', 'Back up', Archive)}
      {proposal && <Confirmation status={status} actions={actions} proposal={proposal} />}
    </div>
  );
}

/** The deploy's own revision may be a later commit to another stack, so this names the commit that the banner does. */
const nameSkippedChange = ({ attempt, summary: { waiting, failed } }: Props['status'], revision: string): string =>
  (attempt?.revision === revision && (waiting ?? failed)?.commit?.id) || revision;

function Confirmation({ status, actions, proposal }: Props & { readonly proposal: Proposal }) {
  const { name } = status;
  const { propose, run } = actions;
  const { action, ...body } = proposal;
  const describe = (confirm: string, subject = name) => ({
    title: `${confirm} ${subject}`,
    confirm,
    onClose: () => propose(null),
    onSubmit: () => run(action, body),
  });
  switch (proposal.action) {
    case 'rollback':
      return <RollbackDialog stack={name} to={proposal.to} actions={actions} />;
    case 'suspend':
      return (
        <Dialog
          {...describe('Suspend')}
          onSubmit={(form) => run('suspend', { reason: form.get('reason'), until: form.get('until') || undefined })}
        >
          <Text size="sm">The containers keep running. Commits are not deployed and drift is not repaired.</Text>
          <TextInput
            name="reason"
            label="Reason"
            required
            pattern=".*\S.*"
            title="Say why the stack is suspended"
            maxLength={200}
            autoComplete="off"
            data-autofocus
          />
          <NativeSelect name="until" label="Duration" data={DURATIONS} />
        </Dialog>
      );
    case 'resume':
      return <ResumeDialog status={status} actions={actions} />;
    case 'skipRehearsal':
      return (
        <Dialog {...describe('Deploy', `${name} without a rehearsal`)}>
          <Text size="sm">
            Commit {nameSkippedChange(status, proposal.commit).slice(0, 7)} will run on the live data, although it has
            not passed on a copy. The backup before the update, holds and deploy windows still apply. The history
            records your name. A newer commit takes its place only if it leaves this stack the same.
          </Text>
        </Dialog>
      );
    case 'accept':
      return (
        <Dialog
          {...describe(nameAcceptance(proposal.hold), `of ${name}`)}
          isWide
          onSubmit={() => run('accept', toAcceptRequest(proposal.hold))}
        >
          <Text size="sm">The change goes ahead in spite of this:</Text>
          <ul className="plain-list">
            {proposal.hold.stakes.map((stake) => (
              <li key={stake}>{stake}</li>
            ))}
          </ul>
          <Text size="sm">The events record your name. Another change or a further loss is held again.</Text>
        </Dialog>
      );
    case 'backup':
      return (
        <Dialog {...describe('Back up')}>
          <Text size="sm">
            Depending on the stack's backup settings, its services are stopped or paused while their data is read.
          </Text>
        </Dialog>
      );
    case 'restart':
      return (
        <Dialog
          {...describe('Restart', proposal.service)}
          onSubmit={(form) => run('restart', { ...body, recreate: form.has('recreate') })}
        >
          <Text size="sm">
            Its containers restart one at a time, followed by the services that share their network or ask to be
            restarted with them. The version stays the same.
          </Text>
          <Checkbox
            name="recreate"
            label="Recreate the containers"
            description="They keep their image, values and volumes. Files outside the volumes are lost."
          />
        </Dialog>
      );
    case 'cancel':
      return (
        <Dialog {...describe('End', `the running work of ${name}`)}>
          <Text size="sm">
            This ends the stack's backup, drill, rehearsal and jobs. A backup starts the services that it has stopped,
            and leaves no archive. Each schedule goes on at its next time.
          </Text>
        </Dialog>
      );
    case 'acknowledge':
      return (
        <Dialog {...describe('Acknowledge', `the data of ${name}`)}>
          <Text size="sm">Only the events will still name this data. It stays, unless its line says otherwise:</Text>
          <ul className="plain-list">
            {proposal.shown.map((message) => (
              <li key={message}>{message}</li>
            ))}
          </ul>
        </Dialog>
      );
  }
}
