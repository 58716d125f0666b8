// One archive: what it holds, how it was checked, and the command that requests its restore.
import { Anchor, Checkbox, Group, Stack, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { ArchiveDescription, ArchiveSummary } from '../../../../src/app/backups/list.ts';
import { describeReason } from '../../../../src/core/archive/reason.ts';
import { formatRestoreCommand, type RestoreCommand } from '../../../../src/core/request/commands.ts';
import { formatSize } from '../../../../src/core/size.ts';
import { formatRestored } from '../../../../src/core/state/revision.ts';
import { FLEET } from '../../../../src/core/state/stack-id.ts';
import { formatAge } from '../../../../src/core/status/format-condition.ts';
import { toAddress } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { CopyCommand } from '../../components/copy-command.tsx';
import { type Fact, Facts } from '../../components/facts.tsx';
import { Moment } from '../../components/moment.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { ErrorState, QueryView } from '../../components/states.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { describeArchive, formatArchiveSize } from './describe.ts';
import { archiveHref, timelineHref } from './links.ts';
import { MountList } from './mounts.tsx';

type StackManifest = Extract<ArchiveDescription['manifest'], { stack: string }>;

export function ArchivePage({ id }: { readonly id: string }) {
  const query = useApi<ArchiveDescription>(`backups/${encodeURIComponent(id)}`);
  const manifest = query.data?.manifest;
  const params = { stack: manifest && 'stack' in manifest ? toAddress(manifest.stack) : undefined, allStores: 'true' };
  const listing = useApi<readonly ArchiveSummary[]>('backups', { params, enabled: manifest !== undefined });
  const summary = listing.data?.find((archive) => archive.id === query.data?.id);
  const entry = summary && describeArchive(summary);
  return (
    <Page
      title={`Archive ${id.slice(0, 12)}`}
      badges={entry && <StatusBadge tone={entry.tone}>{entry.label}</StatusBadge>}
      description={
        <Anchor inherit href="#/backups">
          All backups
        </Anchor>
      }
    >
      {listing.error && (
        <ErrorState title="Cannot load the archive's checks" error={listing.error} onRetry={listing.refetch} />
      )}
      <QueryView query={query}>{(archive) => <Details archive={archive} summary={summary} />}</QueryView>
    </Page>
  );
}

interface DetailsProps {
  readonly archive: ArchiveDescription;
  /** Undefined while the list loads, and for an archive of a replica that has not been listed yet. */
  readonly summary: ArchiveSummary | undefined;
}

function Details({
  archive: { id, signedBy, partial, failedDrill, restored, commitId, manifest },
  summary,
}: DetailsProps) {
  const isOfStack = 'stack' in manifest;
  const mono = (text: string | undefined) => text && <span className="mono">{text}</span>;
  const facts: readonly Fact[] = [
    [
      'Stack',
      isOfStack && (
        <Anchor key="stack" inherit href={timelineHref(manifest.stack)}>
          {manifest.stack}
        </Anchor>
      ),
    ],
    ['Group', manifest.group],
    ['Created', <Moment key="created" ms={manifest.madeAtMs} />],
    restored ? ['Version', `Restored from ${formatRestored(restored)}`] : ['Commit', mono(commitId?.slice(0, 12))],
    ...(summary ? listChecks(summary) : []),
    ['ID', mono(id)],
    ['Signed by', mono(signedBy)],
  ];
  return (
    <>
      {summary?.damagedAtMs && (
        <Banner tone="bad" title="This archive is damaged">
          Found at <Moment ms={summary.damagedAtMs} />. Choose another archive, or fetch this one from a replica.
        </Banner>
      )}
      {failedDrill && (
        <Banner tone="bad" title="This archive failed its last drill">
          {failedDrill.code}: {failedDrill.message}
          <div>Its restore may fail in the same way.</div>
        </Banner>
      )}
      {partial && (
        <Banner tone="warn" title="This archive is partial">
          It lacks some data or has files from different moments, so a restore does not bring back everything.
        </Banner>
      )}
      <div className="backup-columns">
        <Stack gap="md" miw={0}>
          <Panel title="Details">
            <Facts facts={facts} />
          </Panel>
          {isOfStack ? (
            <Contents manifest={manifest} />
          ) : (
            <Panel title="Members">
              <Facts
                facts={manifest.members.map(({ stack, archive }) => [
                  stack,
                  <Anchor key={stack} inherit href={archiveHref(archive)}>
                    {mono(archive.slice(0, 12))}
                  </Anchor>,
                ])}
              />
            </Panel>
          )}
        </Stack>
        <RestorePanel archive={id} />
      </div>
    </>
  );
}

function listChecks(summary: ArchiveSummary): readonly Fact[] {
  const { durationMs, readAtMs, verifiedAtMs, failedDrill, replicas } = summary;
  const formatCheck = (ms: number | null) => (ms === null ? 'Never' : <Moment ms={ms} />);
  return [
    ['Taken', summary.reason && describeReason(summary.reason)],
    ['Stored size', summary.kind === 'archive' && formatArchiveSize(summary)],
    ['Took', durationMs !== null && formatAge(Math.max(1_000, durationMs))],
    ['Passed backups verify', formatCheck(readAtMs)],
    ['Failed a drill', failedDrill && formatCheck(failedDrill.atMs)],
    ['Passed a drill', formatCheck(verifiedAtMs)],
    [summary.store === undefined ? 'Replicas' : 'Only in replica', replicas.join(', ') || 'None'],
  ];
}

function Contents({
  manifest: { payloads, mounts = [], images, vault, notCaptured },
}: {
  readonly manifest: StackManifest;
}) {
  const leftOut = mounts.filter(({ status }) => status !== 'captured');
  const formatItem = (key: string, name: string, detail: string) => (
    <li key={key}>
      <Group justify="space-between" gap={6}>
        <span className="mono">{name}</span>
        <Text span size="sm" c="dimmed">
          {detail}
        </Text>
      </Group>
    </li>
  );
  return (
    <>
      <Panel title="Contents">
        <ul className="ruled-list">
          {payloads.map(({ kind, name, plainBytes, blob, restic }) =>
            formatItem(
              `${kind} ${name}`,
              name,
              `${kind} · ${formatSize(plainBytes)} unpacked, ${restic ? 'in restic' : `${formatSize(blob.sizeBytes)} stored`}`,
            ),
          )}
          {vault.keys.map(({ scope, key }) => formatItem(`${scope} ${key}`, key, 'secret · encrypted'))}
          {images.map(({ service, reference }) => formatItem(service, reference, `image reference of ${service}`))}
        </ul>
      </Panel>
      {leftOut.length + notCaptured.length > 0 && (
        <Panel title="Left out">
          {leftOut.length > 0 ? (
            <MountList mounts={leftOut} />
          ) : (
            <ul className="ruled-list">
              {notCaptured.map((line) => (
                <li key={line}>{line}</li>
              ))}
            </ul>
          )}
        </Panel>
      )}
    </>
  );
}

function RestorePanel({ archive }: { readonly archive: string }) {
  const query = useApi<RestoreCommand>(`backups/${archive}/restore-command`, { live: FLEET });
  const [reason, setReason] = useState('');
  const [opensPullRequest, setOpensPullRequest] = useState(true);
  const publish = opensPullRequest ? '--pr' : '--push';
  return (
    <Panel title="Request a restore">
      <QueryView query={query}>
        {(offer) => (
          <Stack gap="sm">
            <Text size="sm">
              Run this in your clone of the repository. It shows what would be lost and signs a request
              {offer.approves && ' with your own approval'}, which runs once it has its approvals.
            </Text>
            <Text size="sm">
              The restore also brings back the archived version. To restore only some volumes or folders, and keep the
              deployed version, add <code>--only NAME</code>.
            </Text>
            <TextInput
              label="Reason"
              placeholder="What happened?"
              value={reason}
              onChange={(event) => setReason(event.currentTarget.value)}
            />
            {offer.publish && (
              <Checkbox
                label="Open a pull request, instead of pushing to the branch"
                checked={opensPullRequest}
                onChange={(event) => setOpensPullRequest(event.currentTarget.checked)}
              />
            )}
            <CopyCommand
              command={formatRestoreCommand({
                ...offer,
                reason: reason.trim() || undefined,
                publish: offer.publish && publish,
              })}
            />
          </Stack>
        )}
      </QueryView>
    </Panel>
  );
}
