// The backup pages: the fleet, one stack and one archive.
import { Anchor } from '@mantine/core';
import { Page } from '../components/page.tsx';
import { ArchivePage } from './backups/archive.tsx';
import { FleetBackups } from './backups/fleet-backups.tsx';
import { StackBackups } from './backups/stack-backups.tsx';

export default function BackupsPage({
  stack,
  archive,
}: {
  readonly stack?: string | undefined;
  readonly archive?: string | undefined;
}) {
  if (archive !== undefined) return <ArchivePage key={archive} id={archive} />;
  if (stack === undefined) return <FleetBackups />;
  return (
    <Page
      title={`Backups of ${stack}`}
      description={
        <Anchor inherit href="#/backups">
          All backups
        </Anchor>
      }
    >
      <StackBackups key={stack} stack={stack} offersBackup />
    </Page>
  );
}
