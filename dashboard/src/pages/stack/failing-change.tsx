// The change from a stack's last good version to the one that fails, is held by its rehearsal or was rolled back.
import { Stack, Text } from '@mantine/core';
import type { FailingChange } from '../../../../src/app/stacks/failing-change.ts';
import { formatCauses, listOutsideCauses, mayBeByCommit } from '../../../../src/core/status/run-cause.ts';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { RelativeTime } from '../../components/relative-time.tsx';
import { Commit } from './cause.tsx';
import { FieldChanges, FileChanges } from './changes.tsx';
import { CommitId, Version } from './parts.tsx';

const TITLES: Readonly<Record<FailingChange['state'], string>> = {
  undeployed: 'The change that failed',
  'rollback-due': 'The change that is to be rolled back',
  'rolled-back': 'The change that was rolled back',
  waiting: 'The change that waits',
  deployed: 'The last change before the failure',
};

export function FailingChangePanel({ change }: { readonly change: FailingChange }) {
  const { state, good, failing, commit, run, services, settings, images, files } = change;
  // The earlier values of host files and secrets are gone once a deploy has succeeded, but its run lists the changes.
  const recorded = services?.length || images.length > 0 ? [] : [...new Set(run?.changes)];
  const outside = formatCauses(listOutsideCauses(run?.causes));
  const isEmpty =
    state === 'waiting' &&
    services?.length === 0 &&
    settings.length + images.length + recorded.length === 0 &&
    !files?.files.length &&
    !files?.error;
  return (
    <Panel title={TITLES[state]}>
      <Stack gap="sm">
        <Text size="sm" c="dimmed" className="wrap-anywhere">
          {good === failing || !mayBeByCommit(run?.causes) ? (
            `No commit made this change.${outside && ` It came from the ${outside}.`}`
          ) : (
            <>
              From <Version id={good} restored={change.restored} />, which deployed successfully, to{' '}
              {commit ? <Commit commit={commit} /> : <CommitId id={failing} />}.
              {outside && ` The ${outside} changed too.`}
            </>
          )}
          {run && (
            <>
              {' '}
              Its deploy began <RelativeTime ms={run.startedAtMs} />.
            </>
          )}
          {isEmpty && ' The two versions are the same.'}
          {services === null && ' The two versions cannot be compared now.'}
        </Text>
        {services?.map(({ service, change, fields, contents }) => (
          <div key={service}>
            <Text size="sm" mb={4}>
              Service <b>{service}</b> was {change}
              {change === 'modified' && contents.length > 0 && `, with new content in ${contents.join(', ')}`}
            </Text>
            <FieldChanges fields={fields} />
          </div>
        ))}
        {[...images, ...recorded].map((line) => (
          <Text key={line} size="sm" className="wrap-anywhere">
            <Message text={line} />
          </Text>
        ))}
        <FieldChanges fields={settings} />
        {files && <FileChanges diff={files} />}
      </Stack>
    </Panel>
  );
}
