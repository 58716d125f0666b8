// Formats the summaries of requests that a clone reads from the status document.

import { oneLine } from '../../core/escape-text.ts';
import { formatDiscard, formatDiscarded, formatUtcMinute } from '../../core/request/discard.ts';
import { formatItemName } from '../../core/request/item-name.ts';
import type { RequestedArchive, RequestSummary } from '../../core/request/summary.ts';
import { formatSize } from '../../core/size.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import type { Painter } from '../io.ts';
import { formatTable } from './table.ts';

/** Limits column padding, because anyone with push access can add a request file with a very long name. */
const MAX_PADDING = 40;

type Row = readonly [key: string, text: string];

const formatWhy = ({ reason, detail }: RequestSummary): string =>
  [reason, detail].filter((part) => part !== '').join(': ');

export function formatSummaryTable(summaries: readonly RequestSummary[], width: number): string {
  const rows = summaries.map((summary) =>
    [summary.id, summary.kind ?? '-', summary.state, formatWhy(summary)].map(oneLine),
  );
  return formatTable(['ID', 'KIND', 'STATE', 'WHY'], rows, width, undefined, MAX_PADDING);
}

export function formatSummary(io: Painter, summary: RequestSummary, nowMs: number): string {
  const { subject, missing, mayStillSign, archive } = summary;
  const rows: Row[] = [
    ['state', summary.state],
    ['why', formatWhy(summary)],
    ['file', subject === null ? '' : `sha256:${subject}`],
    ['stacks', summary.stacks.join(', ')],
    ['reason', summary.justification],
    ['expires', summary.expires ?? ''],
    ...(archive ? listArchiveRows(archive, nowMs) : []),
    ['requester', summary.requester ?? ''],
    ['approved', summary.approvedBy.join(', ')],
    ['missing', missing > 0 ? `${missing}, of ${mayStillSign.join(', ')}` : ''],
    ...listDiscardRows(summary),
    ...(summary.account?.lines ?? summary.storage ?? []).map((line): Row => ['plan', line]),
    ...summary.warnings.map((warning): Row => ['warning', warning]),
    ...summary.items.map(({ item, state }): Row => ['item', `${formatItemName(item)}: ${state}`]),
    ...(summary.snapshot?.history ?? []).map(
      ({ atMs, state, reason }): Row => [`${new Date(atMs).toISOString()} `, `${state}${reason ? ` (${reason})` : ''}`],
    ),
  ];
  const lines = rows.filter(([, text]) => text !== '').map(([key, text]) => `  ${key.padEnd(10)} ${oneLine(text)}`);
  return [`${io.paint('bold', oneLine(summary.id))}  ${summary.kind ?? ''}`, ...lines].join('\n');
}

function listArchiveRows(archive: RequestedArchive, nowMs: number): readonly Row[] {
  const { id, stacks, madeAtMs, sizeBytes, uncovered, drilledAtMs, failedDrill } = archive;
  const passed = drilledAtMs === null ? 'never passed' : `passed ${formatAge(nowMs - drilledAtMs)} ago`;
  const scope = archive.only ? `only ${archive.only.join(', ')}` : 'complete';
  const created = `${formatUtcMinute(madeAtMs)} UTC (${formatAge(nowMs - madeAtMs)} ago)`;
  return [
    [
      'archive',
      `${id.slice(0, 12)} of ${stacks.join(', ')}, ${created}, ${formatSize(sizeBytes)} of data and configuration`,
    ],
    ['coverage', uncovered.length === 0 ? scope : `partial: ${uncovered.join('; ')}`],
    ['drill', failedDrill ? `FAILED ${formatAge(nowMs - failedDrill.atMs)} ago` : passed],
  ];
}

function listDiscardRows({ discards, state }: RequestSummary): readonly Row[] {
  return (discards ?? []).flatMap((discard): Row[] => {
    if (state === 'succeeded') return [['discarded', formatDiscarded(discard)]];
    if (state !== 'failed' && state !== 'refused') return [['discards', formatDiscard(discard)]];
    // A failed restore replaced no data, but a failed purge may have deleted some of its volumes.
    return state === 'failed' && discard.sinceMs === null ? [['targeted', formatDiscarded(discard)]] : [];
  });
}
