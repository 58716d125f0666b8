// Formats what the controller knows about a request and its archive, for the people who sign it.

import { describeKnownCaveats, listArchiveStacks, type ReadableArchive } from '../../app/clone/known-archives.ts';
import { oneLine } from '../../core/escape-text.ts';
import type { StatusReading } from '../../core/published/document.ts';
import type { RequestAccount } from '../../core/request/account.ts';
import { formatDiscard } from '../../core/request/discard.ts';
import type { RequestedArchive, RequestSummary } from '../../core/request/summary.ts';
import { formatSize } from '../../core/size.ts';
import { formatInstant, type Request } from '../../core/spec/kinds/request.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import { formatDetailRow } from './approval.ts';
import { formatStatusReading } from './published-status.ts';

const formatTime = (atMs: number, nowMs: number): string =>
  `${formatInstant(Math.floor(atMs / 1000) * 1000)} (${formatAge(Math.max(0, nowMs - atMs))} ago)`;

const describeOnly = (only: readonly string[]): string => oneLine(`only ${only.join(', ')}`);

/** One line of the list from which a requester chooses. */
export const formatArchiveChoice = (archive: ReadableArchive, nowMs: number): string =>
  [
    archive.id.slice(0, 12),
    formatTime(archive.madeAtMs, nowMs),
    archive.kind === 'group' ? `group ${archive.group}` : `${formatSize(archive.sizeBytes)}  ${archive.purpose}`,
    ...(archive.partial ? ['partial'] : []),
    ...(archive.kind === 'archive' && archive.only ? [describeOnly(archive.only)] : []),
    describeDrill(toArchiveFacts(archive), nowMs),
    ...(archive.store ? [`only in ${archive.store}`] : []),
  ].join('  ');

type ArchiveFacts = Omit<RequestedArchive, 'sizeBytes' | 'group'> & { readonly sizeBytes: number | null };

export function toArchiveFacts(archive: ReadableArchive): ArchiveFacts {
  const uncovered = archive.kind === 'archive' ? (archive.uncovered ?? []) : [];
  return {
    id: archive.id,
    stacks: listArchiveStacks(archive),
    madeAtMs: archive.madeAtMs,
    sizeBytes: archive.kind === 'archive' ? archive.sizeBytes : null,
    uncovered: archive.partial && uncovered.length === 0 ? ["some of the stack's data"] : uncovered,
    ...(archive.kind === 'archive' && archive.only && { only: archive.only }),
    drilledAtMs: archive.verifiedAtMs,
    ...(archive.failedDrill && { failedDrill: archive.failedDrill }),
    isDamaged: archive.damagedAtMs !== null,
  };
}

function describeDrill({ failedDrill, drilledAtMs }: ArchiveFacts, nowMs: number): string {
  if (failedDrill) return `FAILED its drill ${formatAge(Math.max(0, nowMs - failedDrill.atMs))} ago`;
  return drilledAtMs === null ? 'never drilled' : `drilled ${formatAge(Math.max(0, nowMs - drilledAtMs))} ago`;
}

export function formatArchiveFacts(archive: ArchiveFacts, nowMs: number): readonly string[] {
  const { id, stacks, madeAtMs, sizeBytes, uncovered, isDamaged } = archive;
  const facts = [`made ${formatTime(madeAtMs, nowMs)}`];
  if (sizeBytes !== null) facts.push(`${formatSize(sizeBytes)} of data and configuration`);
  if (archive.only) facts.push(describeOnly(archive.only));
  else if (uncovered.length === 0) facts.push('complete');
  facts.push(describeDrill(archive, nowMs));
  const headline = `archive ${id.slice(0, 12)} of ${stacks.join(', ')}${isDamaged ? ', which is DAMAGED' : ''}: ${facts.join(', ')}`;
  if (uncovered.length === 0) return [headline];
  return [headline, formatDetailRow('coverage', `PARTIAL, lacks ${uncovered.join(', ')}`)];
}

export interface PublishedFacts {
  readonly facts: readonly string[];
  /** The live data that would be lost, and what a move or clone does with each mount. */
  readonly losses: readonly string[];
  readonly account?: RequestAccount | undefined;
  readonly warnings: readonly string[];
  /** Whether the controller has reported on this very request. */
  readonly isSummarised: boolean;
}

/**
 * Describes a request from the controller's status document. The controller's summary of the request is used only if
 * the file's digest matches too, because an ID can be reused.
 */
export function describePublishedRequest(
  reading: StatusReading,
  { id, subject, request }: { readonly id: string; readonly subject: string; readonly request: Request },
  nowMs: number,
): PublishedFacts {
  const status = formatStatusReading(reading);
  if (reading.kind === 'unknown') return { facts: status, losses: [], warnings: [], isSummarised: false };
  const { requests, archives, replicaOnly, omitted } = reading.document;
  const summary = requests.find((entry) => entry.id === id && entry.subject === subject);
  const archiveId = 'archive' in request ? request.archive : undefined;
  const listed = archives?.find((entry) => entry.id === archiveId);
  const archive = summary?.archive ?? (listed && listed.kind !== 'damaged' ? toArchiveFacts(listed) : null);
  const isUnlisted = archiveId !== undefined && archive === null && !replicaOnly?.includes(archiveId);
  const isMissing = isUnlisted && archives !== null && omitted.archives === 0;
  return {
    facts: [
      ...status,
      formatDetailRow('state', summary ? formatState(summary) : 'the controller has not reported on this request yet'),
      ...(archive === null ? [] : formatArchiveFacts(archive, nowMs)),
    ],
    losses: [...(summary?.discards ?? []).map(formatDiscard), ...(summary?.storage ?? [])],
    account: summary?.account,
    isSummarised: summary !== undefined,
    warnings: summary?.isFinished
      ? [`the controller reports this request as ${summary.state}; a signature changes nothing`]
      : (summary?.warnings ??
        (isMissing
          ? [`the controller lists no readable archive ${archiveId}`]
          : describeKnownCaveats(request, archives ?? []))),
  };
}

const formatState = ({ state, detail }: RequestSummary): string => (detail === '' ? state : `${state}: ${detail}`);
