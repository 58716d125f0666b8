// Everything that an approver needs to know about one request.

import { Anchor, Group, Paper, Stack, Text, Title } from '@mantine/core';
import type { ReactNode } from 'react';
import type { RequestReview } from '../../../../src/app/requests/review.ts';
import { oneLine } from '../../../../src/core/escape-text.ts';
import { formatItemName } from '../../../../src/core/request/item-name.ts';
import { hasRun, WAITING_REASON } from '../../../../src/core/request/lifecycle.ts';
import type { RequestedArchive } from '../../../../src/core/request/summary.ts';
import { reachesData } from '../../../../src/core/request/summary.ts';
import { getAccountTitle } from '../../../../src/core/request/title.ts';
import { formatSize } from '../../../../src/core/size.ts';
import { Banner } from '../../components/banner.tsx';
import { CopyCommand } from '../../components/copy-command.tsx';
import { type Fact, Facts } from '../../components/facts.tsx';
import { Message } from '../../components/message.tsx';
import { formatMoment, Moment } from '../../components/moment.tsx';
import { Panel } from '../../components/page.tsx';
import { RequestProgress } from '../../components/request-progress.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { formatReason } from '../../status/labels.ts';
import { archiveHref } from '../backups/links.ts';
import { formatTitle, getTone, isOpen, RequestBadge, requestHref } from './describe.tsx';
import './requests.css';

interface Props {
  readonly request: RequestReview;
}

/** `level` is that of the card's heading. */
export function RequestCard({ request, level }: Props & { readonly level: 2 | 3 }) {
  const { id, state, detail, help, warnings, commands, items, isBlocked, withdrawCommand } = request;
  const tone = getTone(request);
  const section = (title: string, content: ReactNode) => (
    <div>
      <Title order={level === 2 ? 3 : 4} className="request-subtitle">
        {title}
      </Title>
      {content}
    </div>
  );
  return (
    <Paper component="article" aria-label={id} withBorder p="md" pl="lg" className="request-card" data-tone={tone}>
      <Stack gap="md">
        <Group justify="space-between" gap="xs">
          <Title order={level} size="h4" className="wrap-anywhere">
            {formatTitle(request)}
          </Title>
          <RequestBadge request={request} />
        </Group>
        {request.activity && !isBlocked && (
          <RequestProgress activity={request.activity} title={request.activity.isRunning ? 'Running now' : 'Waiting'} />
        )}
        {state !== 'awaitingApprovals' && (detail || help) && (
          <Banner tone={tone} title={getDetailTitle(request)}>
            {detail}
            {help && (
              <div>
                Help: <Message text={help} />
              </div>
            )}
          </Banner>
        )}
        {request.obstacles && (
          <Banner tone={tone} title="Why it cannot run">
            {request.obstacles.join('\n')}
          </Banner>
        )}
        {warnings.length > 0 && (
          <Banner tone="warn" title="Check this before you sign">
            {warnings.join('\n')}
          </Banner>
        )}
        <div className="request-columns">
          {section('Request', <Facts facts={listFacts(request)} />)}
          {section('Signatures', <Signatures request={request} />)}
          {request.kind !== null && section(getLossTitle(request), <Losses request={request} />)}
        </div>
        {request.account &&
          section(
            getAccountTitle(request),
            <ul className="ruled-list request-losses wrap-anywhere" data-tone="neutral">
              {request.account.lines.map((line) => (
                <li key={line}>
                  <Message text={oneLine(line)} />
                </li>
              ))}
            </ul>,
          )}
        {items.length > 0 &&
          section(
            'Results',
            <Facts
              facts={items.map(({ item, state }) => [formatItemName(item), <Message key={item} text={state} />])}
            />,
          )}
        {commands &&
          section(
            'To approve, run this in your own clone',
            <>
              <CopyCommand command={commands.approve} />
              <Text size="sm" c="dimmed" mt={6} className="wrap-anywhere">
                It signs only the version shown here. To stop the request, run{' '}
                <CopyCommand isInline command={commands.reject} />.
              </Text>
            </>,
          )}
        {withdrawCommand &&
          !commands &&
          section(
            `To withdraw it, ${request.requester} runs this in a clone`,
            <CopyCommand command={withdrawCommand} />,
          )}
      </Stack>
    </Paper>
  );
}

function getDetailTitle({ isFinished, reason }: RequestReview): string {
  if (isFinished) return 'Outcome';
  return reason === WAITING_REASON ? 'Why it cannot start' : reason;
}

function listFacts(request: RequestReview): readonly Fact[] {
  const { id, justification, fields, archive, expires, pullRequest } = request;
  return [
    [
      'ID',
      <Anchor key="id" inherit href={requestHref(id)}>
        {id}
      </Anchor>,
    ],
    ['Pull request', pullRequest && <PullRequestLink key="pull" {...pullRequest} />],
    // Anyone who can push wrote these, and invisible characters could make them read as something else.
    ...[['Reason', justification] as const, ...fields].map(([name, value]): Fact => [name, oneLine(value)]),
    ...(archive ? listArchiveFacts(archive) : []),
    ['Expires', expires !== null && isOpen(request) && <Moment key="expires" ms={Date.parse(expires)} />],
  ];
}

function PullRequestLink({ number, url }: NonNullable<RequestReview['pullRequest']>) {
  const text = `#${number}, not merged yet`;
  // The address comes from the forge, and another scheme could run a script.
  if (url === null || !/^https?:\/\//.test(url)) return text;
  return (
    <Anchor inherit href={url} target="_blank" rel="noreferrer">
      {text}
    </Anchor>
  );
}

function listArchiveFacts({
  id,
  madeAtMs,
  sizeBytes,
  uncovered,
  only,
  drilledAtMs,
  failedDrill,
}: RequestedArchive): readonly Fact[] {
  const passed = drilledAtMs === null ? 'Never passed one' : `Passed ${formatMoment(drilledAtMs)}`;
  const scope = only ? `Only ${only.join(', ')}` : 'Complete';
  return [
    [
      'Archive',
      <span key="archive">
        <Anchor inherit underline="always" href={archiveHref(id)}>
          <span className="mono">{id.slice(0, 12)}</span>
        </Anchor>
        , {formatSize(sizeBytes)} of data and configuration
      </span>,
    ],
    ['Backed up', <Moment key="created" ms={madeAtMs} />],
    ['Coverage', uncovered.length === 0 ? scope : <strong key="partial">Partial: {uncovered.join('; ')}</strong>],
    [
      'Drill',
      failedDrill ? (
        <StatusBadge key="drill" tone="bad">
          Failed {formatMoment(failedDrill.atMs)}
        </StatusBadge>
      ) : (
        passed
      ),
    ],
  ];
}

function Signatures({ request }: Props) {
  const { requester, approvedBy, missing, mayStillSign, ignored, cancellation } = request;
  if (requester === null && hasRun(request.snapshot))
    return <Text size="sm">This controller has no record of the signatures. They are in git.</Text>;
  const required = approvedBy.length + missing;
  return (
    <Stack gap={8}>
      {missing > 0 && (
        <div>
          <Text size="sm" fw={600}>
            {approvedBy.length} of {required} approvals
          </Text>
          <div className="request-meter" aria-hidden>
            {Array.from({ length: required }, (_, index) => index).map((place) => (
              <span key={place} data-tone={place < approvedBy.length ? 'good' : undefined} />
            ))}
          </div>
        </div>
      )}
      <ul className="request-signatures" aria-label="Signatures">
        <li>
          <StatusBadge plain tone={requester ? 'good' : 'neutral'}>
            {requester ? `${requester} requested` : 'No signature of a requester'}
          </StatusBadge>
        </li>
        {approvedBy.map((name) => (
          <li key={name}>
            <StatusBadge plain tone="good">
              {name} approved
            </StatusBadge>
          </li>
        ))}
        {cancellation && (
          <li>
            <StatusBadge plain tone={cancellation.type === 'reject' ? 'bad' : 'neutral'}>
              {cancellation.principal} {cancellation.type === 'reject' ? 'rejected' : 'withdrew'}
            </StatusBadge>
          </li>
        )}
        {missing > 0 &&
          mayStillSign.map((name) => (
            <li key={name}>
              <StatusBadge plain tone="neutral">
                {name} can still sign
              </StatusBadge>
            </li>
          ))}
        {ignored.map(({ oid, statementId, principal, reason, detail }) => (
          <li key={`${oid} ${statementId}`}>
            <StatusBadge plain tone="warn">
              {principal ?? `The signature in git object ${oid.slice(0, 12)}`} does not count
            </StatusBadge>
            <Text size="xs" c="dimmed" pl={19}>
              {[reason, detail].filter(Boolean).join(': ')}
            </Text>
          </li>
        ))}
      </ul>
    </Stack>
  );
}

function getLossTitle(request: RequestReview): string {
  if (isOpen(request)) return 'What will be lost';
  return request.state === 'succeeded' ? 'What was lost' : 'Data that it targeted';
}

function Losses({ request }: Props) {
  const { discards, state } = request;
  // Nothing is recorded for a finished request that replaced no data, nor when measuring the data failed.
  if (discards === null) return <Text size="sm">{isOpen(request) ? 'Unknown.' : 'Nothing is recorded.'}</Text>;
  if (discards.length === 0 && reachesData(request)) return <Text size="sm">See “{getAccountTitle(request)}”.</Text>;
  if (discards.length === 0)
    return <Text size="sm">No existing data{state === 'succeeded' ? '' : ' is replaced'}.</Text>;
  return (
    <ul className="ruled-list request-losses" data-tone={isOpen(request) ? 'bad' : 'neutral'}>
      {discards.map(({ kind, name, node, sizeBytesAtMost, sinceMs }) => (
        <li key={`${name} ${node}`}>
          <strong>{sinceMs === null ? 'All data' : `Data written since ${formatMoment(sinceMs)}`}</strong>
          <div>
            in {kind} <span className="mono">{name}</span>
            {node && ` on node ${node}`}
            {sizeBytesAtMost !== null &&
              `, which ${isOpen(request) ? 'holds' : 'held'} up to ${formatSize(sizeBytesAtMost).replace(' ', '\u00a0')}`}
          </div>
        </li>
      ))}
    </ul>
  );
}

export function RequestHistory({ request: { snapshot, pullRequest } }: Props) {
  if (snapshot === null || pullRequest !== null) return null;
  return (
    <Panel title="History">
      <ol className="ruled-list">
        {snapshot.history.map(({ state, reason, atMs }) => (
          <li key={`${atMs} ${state} ${reason}`}>
            <Group justify="space-between" gap={6}>
              <span>
                <strong>{formatReason(state)}</strong> {reason !== state && reason}
              </span>
              <span>
                <Moment ms={atMs} />
              </span>
            </Group>
          </li>
        ))}
      </ol>
    </Panel>
  );
}
