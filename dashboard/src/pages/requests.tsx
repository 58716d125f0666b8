// The requests to restore, recover, clone, move or purge. The page only informs: approving takes a signature in git.
import { Anchor, Group, Paper, Stack, Text, Title } from '@mantine/core';
import { FileSignature } from 'lucide-react';
import type { RequestReview, RequestReviews } from '../../../src/app/requests/review.ts';
import { useApi } from '../api/queries.ts';
import { Banner } from '../components/banner.tsx';
import { CopyCommand } from '../components/copy-command.tsx';
import { Message } from '../components/message.tsx';
import { Page, Panel } from '../components/page.tsx';
import { RelativeTime } from '../components/relative-time.tsx';
import { EmptyState, QueryView } from '../components/states.tsx';
import { formatTitle, getKey, isOpen, RequestBadge, requestHref } from './requests/describe.tsx';
import { RequestCard, RequestHistory } from './requests/request-card.tsx';

/** A new signature or pull request causes no event. */
const POLL_MS = 5_000;

export default function RequestsPage({ name }: { readonly name: string | undefined }) {
  const query = useApi<RequestReviews>('request-reviews', { params: { id: name }, pollMs: POLL_MS });
  const description =
    name === undefined ? (
      'Restores, recoveries, clones, moves and purges run only after enough people have signed them in git.'
    ) : (
      <Anchor inherit href="#/requests">
        All requests
      </Anchor>
    );
  return (
    <Page title={name ?? 'Requests'} description={description}>
      <QueryView query={query}>
        {(reviews) => (
          <>
            {reviews.problems.length > 0 && (
              <Banner tone="warn" title="Some requests cannot be shown">
                {reviews.problems.join('\n')}
              </Banner>
            )}
            {reviews.requests.length === 0 ? (
              reviews.problems.length === 0 && <NoRequests name={name} hasAnchor={reviews.hasAnchor} />
            ) : name === undefined ? (
              <RequestList {...reviews} />
            ) : (
              reviews.requests.map((request) => (
                <Stack key={getKey(request)} gap="md">
                  <RequestCard request={request} level={2} />
                  <RequestHistory request={request} />
                </Stack>
              ))
            )}
          </>
        )}
      </QueryView>
    </Page>
  );
}

function NoRequests({ name, hasAnchor }: { readonly name: string | undefined; readonly hasAnchor: boolean }) {
  const title = !hasAnchor ? 'Signing is not set up' : name === undefined ? 'No requests' : 'No request has this ID';
  return (
    <Paper withBorder>
      <EmptyState icon={FileSignature} title={title}>
        {hasAnchor ? (
          <>
            To request a restore, choose an archive under{' '}
            <Anchor inherit underline="always" href="#/backups">
              Backups
            </Anchor>
            .
          </>
        ) : (
          <>
            Run <CopyCommand isInline command="windlass trust init --admin NAME=KEY-FILE" /> in a clone, and add the{' '}
            <code>trust</code> block that it prints to the controller's <code>windlass.yaml</code>. Until then, no
            request runs.
          </>
        )}
      </EmptyState>
    </Paper>
  );
}

function RequestList({ requests, omitted }: RequestReviews) {
  const needsSignature = (request: RequestReview): number => Number(request.commands !== null);
  const open = requests.filter(isOpen).sort((a, b) => needsSignature(b) - needsSignature(a));
  const finished = requests.filter((request) => !isOpen(request));
  return (
    <>
      <Stack component="section" aria-label="Open" gap="sm">
        <Title order={2} size="h5">
          Open ({open.length})
        </Title>
        {open.length === 0 && (
          <Text size="sm" c="dimmed">
            No request is waiting. One in a pull request appears here once that is merged.
          </Text>
        )}
        {open.map((request) => (
          <RequestCard key={getKey(request)} request={request} level={3} />
        ))}
      </Stack>
      {finished.length > 0 && (
        <Panel title="Finished">
          <ul className="ruled-list">
            {finished.map((request) => (
              <FinishedRequest key={getKey(request)} request={request} />
            ))}
          </ul>
        </Panel>
      )}
      {omitted > 0 && (
        <Text size="sm" c="dimmed">
          {omitted} more are not listed. Run <CopyCommand isInline command="windlass requests" /> to see them.
        </Text>
      )}
    </>
  );
}

function FinishedRequest({ request }: { readonly request: RequestReview }) {
  const { id, snapshot, justification, detail } = request;
  return (
    <li>
      <Group justify="space-between" gap={6}>
        <span>
          <Anchor inherit fw={600} underline="always" href={requestHref(id)}>
            {id}
          </Anchor>{' '}
          · {formatTitle(request)}
        </span>
        <Group gap="sm">
          {snapshot && (
            <Text span inherit c="dimmed">
              <RelativeTime ms={snapshot.sinceMs} />
            </Text>
          )}
          <RequestBadge request={request} />
        </Group>
      </Group>
      <Text size="sm" c="dimmed" className="wrap-anywhere">
        {justification}
        {justification && detail && ' · '}
        <Message text={detail} />
      </Text>
    </li>
  );
}
