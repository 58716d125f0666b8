// Formats the result of `check` for `-o markdown`.
import type { CheckedRequest } from '../../app/published/check-outcomes.ts';
import type { PullRequestDetails, PullRequestResult } from '../../app/stacks/check.ts';
import { code, joinBlocks, list, table, text } from '../../core/markdown/markdown.ts';
import { formatDiagnosticsMarkdown } from '../../core/markdown/plan.ts';
import { plural } from '../../core/plural.ts';
import { getRequestHelp } from '../../core/trust/authorisation-codes.ts';
import type { Io } from '../io.ts';
import { formatPlanAsMarkdown } from './plan-markdown.ts';
import { formatStatusReading } from './published-status.ts';

const formatNames = (names: readonly string[]): string => names.map(code).join(', ');

const formatRequestRow = (row: CheckedRequest): readonly string[] => [
  code(row.id) + (row.on === null ? '' : ` (already on ${code(row.on)})`),
  text(`${row.state}, ${row.reason}${row.detail ? `: ${row.detail}` : ''}`),
  code(row.asked ?? ''),
  formatNames(row.approved),
  row.missing > 0 ? `${row.missing} of ${formatNames(row.mayStillSign)}` : '',
];

const listRequestNotes = (row: CheckedRequest): readonly string[] =>
  [
    ...(row.missing > 0 ? [`to approve it, run ${code(`windlass approve ${row.id} --push`)}`] : []),
    ...(row.outcome.state === 'unknown' ? [] : [text(`the controller reports it as ${row.outcome.state}`)]),
    ...row.doubts.map((doubt) => `**Warning:** ${text(doubt)}`),
    ...(row.state === 'refused'
      ? [text(getRequestHelp(row.reason as Parameters<typeof getRequestHelp>[0], row.id))]
      : []),
  ].map((note) => `${code(row.id)}: ${note}`);

function formatTrustChanges({ name, changes }: PullRequestResult['trust'][number]): string | null {
  const items = changes.map(
    ({ path, says, help, isRefused }) =>
      `${isRefused ? '**Refused:** ' : ''}${code(path)} ${text(says)}${help && `: ${isRefused ? text(help) : code(help)}`}`,
  );
  return items.length === 0
    ? null
    : joinBlocks([`#### Changes to ${code('trust/')} against ${code(name)}`, list(items)]);
}

export function formatCheckMarkdown(
  io: Pick<Io, 'redact'>,
  result: PullRequestResult,
  details: PullRequestDetails,
): string {
  const { stacks, diagnostics, requests, trust } = result;
  const errors = diagnostics.filter(({ severity }) => severity === 'error').length;
  return joinBlocks([
    `### Check: ${plural(stacks, 'stack')}, ${plural(errors, 'error')}, ${plural(requests.length, 'request')}`,
    formatDiagnosticsMarkdown(diagnostics),
    details.faults.length > 0
      ? `**${plural(details.faults.length, 'stack')} could not be checked.** The log has the reason.`
      : null,
    ...trust.map(formatTrustChanges),
    details.skippedRequests ? `Requests are not evaluated until the errors in ${code('trust/')} are fixed.` : null,
    requests.length > 0
      ? table(['Request', 'State', 'Requested by', 'Approved by', 'Missing'], requests.map(formatRequestRow))
      : null,
    list(requests.flatMap(listRequestNotes)),
    list((details.reading ? formatStatusReading(details.reading) : []).map(text)),
    details.view && formatPlanAsMarkdown(io, details.view),
  ]);
}
