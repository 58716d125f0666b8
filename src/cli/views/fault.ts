// Formats a fault: its code and message, data fields, last log lines and help.

import { oneLine } from '../../core/escape-text.ts';
import type { Fault, FaultCode } from '../../core/fault.ts';
import { readHoldFacts } from '../../core/start-check/stake.ts';
import type { KeptLog } from '../../core/status/event.ts';
import { foldRepeatedLines } from '../../core/status/log-entry.ts';
import type { Painter } from '../io.ts';

/** The width of the label column in an error's detail rows. */
export const LABEL_WIDTH = 8;

/** The general help of these codes presumes one cause, so it is untrue of a fault that has its own cure. */
const PRESUMING_HELP: readonly FaultCode[] = [
  'NOT_FOUND',
  'LOCK_HELD',
  'ARCHIVE_INVALID',
  'ARCHIVE_DENIED',
  'BACKUP_INCOMPLETE',
];

/** These fields of a hold are for programs. Its message and its cure say the same. */
const HOLD_FIELDS: readonly string[] = ['stakes', 'flags', 'editable'];

export const formatHealthCheck = (output: string): readonly string[] => [
  'the health check printed:',
  ...output.split(/\r?\n/).map((line) => `| ${oneLine(line)}`),
];

export const formatKeptLog = ({ service, lines }: KeptLog): readonly string[] => [
  `${oneLine(service)} printed before the failure:`,
  ...foldRepeatedLines(lines).map((line) => `| ${oneLine(line)}`),
];

export function formatFault(io: Painter, fault: Fault, extraFields: Readonly<Record<string, string>> = {}): string {
  const { output, log = output, healthCheck, ...data } = fault.data;
  const hidden = readHoldFacts(fault) ? HOLD_FIELDS : [];
  const rows = Object.entries({ ...extraFields, ...data }).filter(
    ([key, value]) => value !== '' && value !== null && !hidden.includes(key),
  );
  const stack = rows.find(([key]) => key === 'stack')?.[1];
  const help = typeof stack === 'string' ? fault.help.replace(/\bSTACK\b/g, () => stack) : fault.help;
  return [
    `${io.paint('red', `error[${fault.code}]`)}: ${fault.message.trimEnd()}`,
    ...rows.map(
      ([key, value]) => `  ${key.padEnd(LABEL_WIDTH)} ${Array.isArray(value) ? value.join(', ') : String(value)}`,
    ),
    ...(Array.isArray(log) ? log.map((line) => `  ${io.paint('dim', '|')} ${line}`) : []),
    ...(typeof healthCheck === 'string' ? formatHealthCheck(healthCheck).map((line) => `  ${line}`) : []),
    ...(PRESUMING_HELP.includes(fault.code) && data['cure'] ? [] : [`  ${'help'.padEnd(LABEL_WIDTH)} ${help}`]),
  ].join('\n');
}
