// Takes a backup from the Backups pages, after a confirmation, and shows how it ended.
import { Text } from '@mantine/core';
import { useState } from 'react';
import type { BackupResult } from '../../../../src/state/records/backup.ts';
import { OutcomeUnknown, stackPath } from '../../api/client.ts';
import { useAction, useMayAct } from '../../api/queries.ts';
import { LiveButton } from '../../components/live-button.tsx';
import { Message } from '../../components/message.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { Dialog } from '../stack/dialog.tsx';

export function BackUp({ stack }: { readonly stack: string }) {
  const [isAsking, setAsking] = useState(false);
  const { mutate, isPending, data, error, submittedAt } = useAction<BackupResult>(stackPath(stack, 'backups'));
  if (!useMayAct(stack)) return null;
  const start = (): void => {
    setAsking(false);
    mutate({});
  };
  return (
    <div className="backup-action">
      <LiveButton variant="default" size="xs" loading={isPending} onClick={() => setAsking(true)}>
        Back up
      </LiveButton>
      <Text component="div" size="xs" role="status">
        {data && (
          <StatusBadge plain tone={data.partial ? 'warn' : 'good'}>
            Created {data.partial && 'the partial '}archive {data.archive.slice(0, 12)}
          </StatusBadge>
        )}
        {error && (
          <Message
            text={`${error instanceof OutcomeUnknown ? 'The outcome is unknown' : `Failed at ${new Date(submittedAt).toLocaleTimeString()}`}: ${error.message}`}
          />
        )}
      </Text>
      {isAsking && (
        <Dialog title={`Back up ${stack}`} confirm="Back up" onClose={() => setAsking(false)} onSubmit={start}>
          <Text size="sm">
            Depending on the stack's backup settings, its services are stopped or paused while their data is read.
          </Text>
        </Dialog>
      )}
    </div>
  );
}
