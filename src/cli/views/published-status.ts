// Formats what a clone knows from the controller's status document.
import { plural } from '../../core/plural.ts';
import type { StatusReading, StatusUnknownReason } from '../../core/published/document.ts';
import { formatAge } from '../../core/status/format-condition.ts';

const ABSENT: ReadonlySet<StatusUnknownReason> = new Set(['not-published', 'no-remote', 'unreachable']);

/** Returns the lines that give the document's age and its caveats, or say why the controller's state is unknown. */
export function formatStatusReading(reading: StatusReading): readonly string[] {
  if (reading.kind === 'unknown') {
    const problem = ABSENT.has(reading.reason) ? 'no status document' : 'warning: REFUSED the status document';
    return [`${problem}, so archives and outcomes are unknown: ${reading.detail}`, `  help     ${reading.help}`];
  }
  const { document, ageMs, isStale, isFirstUse, key } = reading;
  const omitted = Object.entries({
    archive: document.omitted.archives,
    request: document.omitted.requests,
    receipt: document.omitted.receipts,
  })
    .filter(([, count]) => count > 0)
    .map(([noun, count]) => plural(count, noun));
  return [
    `status published by the controller ${formatAge(ageMs)} ago`,
    ...(isFirstUse
      ? [
          `warning: first use: pinned the status key ${key} in this clone; compare it with windlass doctor on the controller`,
        ]
      : []),
    ...(isStale
      ? [
          `warning: the status is stale (dated ${new Date(document.publishedAtMs).toISOString()}); the controller may be down or unable to push`,
        ]
      : []),
    ...(omitted.length > 0 ? [`the size limit dropped the oldest entries: ${omitted.join(', ')}`] : []),
    ...document.problems.map((problem) => `warning: the controller reports: ${problem}`),
  ];
}
