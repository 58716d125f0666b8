// The operator's actions on a stack, their confirmations and their outcome.
import { Button, CloseButton, Group, Modal, NativeSelect, Stack, Text, TextInput } from '@mantine/core';
import { Archive, Pause, Play, RefreshCw } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { ResumeResult } from '../../../../src/app/stacks/holds.ts';
import { formatSize } from '../../../../src/core/size.ts';
import type { BackupResult } from '../../../../src/state/records/backup.ts';
import { stackPath } from '../../api/client.ts';
import { useAction, useIsOperator } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { ErrorState } from '../../components/states.tsx';
import { findCondition } from '../../status/stack-status.ts';

const DURATIONS = [
  { value: '', label: 'Until it is resumed' },
  { value: '1h', label: 'For 1 hour' },
  { value: '8h', label: 'For 8 hours' },
  { value: '24h', label: 'For 1 day' },
  { value: '168h', label: 'For 1 week' },
];

export function useStackActions(stack: string) {
  return {
    reconcile: useAction(stackPath(stack, 'reconcile')),
    suspend: useAction(stackPath(stack, 'suspend')),
    resume: useAction<ResumeResult>(stackPath(stack, 'resume')),
    backup: useAction<BackupResult>(stackPath(stack, 'backups')),
  };
}

type Actions = ReturnType<typeof useStackActions>;

export function ActionButtons({ status, actions }: { readonly status: StackStatus; readonly actions: Actions }) {
  const [dialog, setDialog] = useState<keyof Actions | null>(null);
  if (!useIsOperator()) return null;
  const { name, holds, applied, conditions } = status;
  const run = (action: keyof Actions, body: object = {}): void => {
    for (const earlier of Object.values(actions)) if (!earlier.isPending) earlier.reset();
    setDialog(null);
    actions[action].mutate(body);
  };
  const close = (): void => setDialog(null);
  const isSuspended = holds.some(({ kind }) => kind === 'suspended');
  const isRolledBack = findCondition({ conditions }, 'Ready')?.reason === 'RolledBack';
  // Resuming lifts every hold, including those that protect restored data.
  const needsConfirmation = isRolledBack || holds.some(({ kind }) => kind !== 'suspended');
  const resume = (
    <Button
      variant="default"
      leftSection={<Play size={16} />}
      loading={actions.resume.isPending}
      onClick={() => (needsConfirmation ? setDialog('resume') : run('resume'))}
    >
      Resume
    </Button>
  );
  return (
    <div className="stack-actions">
      <Button
        leftSection={<RefreshCw size={16} />}
        loading={actions.reconcile.isPending}
        onClick={() => run('reconcile')}
      >
        Reconcile
      </Button>
      {isSuspended ? (
        resume
      ) : (
        <Button
          variant="default"
          leftSection={<Pause size={16} />}
          loading={actions.suspend.isPending}
          onClick={() => setDialog('suspend')}
        >
          Suspend
        </Button>
      )}
      {!isSuspended && needsConfirmation && resume}
      {applied && (
        <Button
          variant="default"
          leftSection={<Archive size={16} />}
          loading={actions.backup.isPending}
          onClick={() => setDialog('backup')}
        >
          Back up
        </Button>
      )}
      <Dialog
        isOpen={dialog === 'suspend'}
        title={`Suspend ${name}`}
        confirm="Suspend"
        onClose={close}
        onSubmit={(form) => run('suspend', { reason: form.get('reason'), until: form.get('until') || undefined })}
      >
        <Text size="sm">The containers keep running. Commits are not deployed and drift is not repaired.</Text>
        <TextInput name="reason" label="Reason" required maxLength={200} autoComplete="off" data-autofocus />
        <NativeSelect name="until" label="Duration" data={DURATIONS} />
      </Dialog>
      <Dialog
        isOpen={dialog === 'resume'}
        title={`Resume ${name}`}
        confirm="Resume"
        onClose={close}
        onSubmit={() => run('resume')}
      >
        <Text size="sm">The stack is then deployed as git declares it. This ends:</Text>
        <ul className="plain-list">
          {isRolledBack && <li>the rollback to an older revision</li>}
          {holds.map(({ kind, service, reason }) => (
            <li key={`${kind}/${service}`}>{[service, kind, reason].filter(Boolean).join(': ')}</li>
          ))}
        </ul>
      </Dialog>
      <Dialog
        isOpen={dialog === 'backup'}
        title={`Back up ${name}`}
        confirm="Back up"
        onClose={close}
        onSubmit={() => run('backup')}
      >
        <Text size="sm">
          Depending on the stack's backup settings, its services are stopped or paused while their data is read.
        </Text>
      </Dialog>
    </div>
  );
}

interface DialogProps {
  readonly isOpen: boolean;
  readonly title: string;
  readonly confirm: string;
  readonly onClose: () => void;
  readonly onSubmit: (form: FormData) => void;
  readonly children: ReactNode;
}

function Dialog({ isOpen, title, confirm, onClose, onSubmit, children }: DialogProps) {
  return (
    <Modal
      opened={isOpen}
      onClose={onClose}
      title={<b className="wrap-anywhere">{title}</b>}
      closeButtonProps={{ 'aria-label': 'Close' }}
      centered
    >
      <form
        onSubmit={(event) => {
          event.preventDefault();
          onSubmit(new FormData(event.currentTarget));
        }}
      >
        <Stack gap="sm">
          {children}
          <Group justify="flex-end" gap="xs" mt="xs">
            <Button variant="default" onClick={onClose}>
              Cancel
            </Button>
            <Button type="submit">{confirm}</Button>
          </Group>
        </Stack>
      </form>
    </Modal>
  );
}

const describeBackup = ({ archive, sizeBytes, partial }: BackupResult): string =>
  `Backed up to archive ${archive.slice(0, 12)}, ${formatSize(sizeBytes)}${partial ? '; some data is left out' : ''}`;

export function ActionOutcome({ actions: { reconcile, suspend, resume, backup } }: { readonly actions: Actions }) {
  const outcomes = [
    { verb: 'reconcile', action: reconcile, text: 'Reconcile triggered' },
    { verb: 'suspend', action: suspend, text: 'Suspension recorded' },
    { verb: 'resume', action: resume, text: resume.data?.lifted.length ? 'Resumed' : 'Resumed; no hold was lifted' },
    { verb: 'back up', action: backup, text: backup.data ? describeBackup(backup.data) : '' },
  ];
  return (
    <>
      {backup.isPending && <Banner tone="busy" title="Backing up" />}
      {outcomes.map(({ verb, action, text }) =>
        action.error ? (
          <ErrorState key={verb} title={`Cannot ${verb} the stack`} error={action.error} />
        ) : (
          action.isSuccess && (
            <Banner
              key={verb}
              tone="good"
              title={text}
              action={<CloseButton size="sm" aria-label="Dismiss" onClick={action.reset} />}
            />
          )
        ),
      )}
    </>
  );
}
