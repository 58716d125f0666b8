// `windlass explain`: describes an error code, condition reason or change cause.
import { CAUSES } from '../../../core/diff/change.ts';
import { FAULTS, type FaultCode } from '../../../core/fault.ts';
import { findClosestMatch } from '../../../core/spec/suggest.ts';
import { FAULT_REASONS } from '../../../core/status/fault-reason.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';
import { DIAGNOSTIC_DESCRIPTIONS, REASON_DESCRIPTIONS } from '../../explanations.ts';

export const RETRY_DESCRIPTIONS = {
  retry: 'retried automatically, with backoff',
  wait: 'resumes automatically when its dependency is ready',
  manual: 'requires action by the operator',
};

interface Explanation {
  readonly kind: 'fault' | 'diagnostic' | 'reason' | 'cause' | 'trust';
  readonly code: string;
  readonly says: string;
  /** Extra lines, such as a fault's retry behaviour and the condition reason that it maps to. */
  readonly more: readonly string[];
}

export const command: Command = {
  path: ['explain'],
  summary: 'explain an error code, condition reason or change cause',
  details: 'Without an argument, lists all of them.',
  usage: '[CODE]',
  example: 'windlass explain VOLUME_CHANGED',
  arity: [0, 1],
  async run({ io, json, args }) {
    const explanations = await listExplanations();
    if (args[0] === undefined) {
      if (json) io.json(explanations);
      else io.print(explanations.map((entry) => `${entry.code}: ${entry.says}`).join('\n'));
      return 0;
    }
    const code = args[0].replace(/^(error|warning)\[(.*)\]$/, '$2');
    const normalize = (text: string): string => text.toLowerCase().replaceAll('-', '_');
    const matches = explanations.filter((entry) => normalize(entry.code) === normalize(code));
    if (matches.length === 0) {
      const suggestion = findClosestMatch(
        code,
        explanations.map((entry) => entry.code),
      );
      throw new UsageError(
        `unknown code ${code}${suggestion ? `; did you mean ${suggestion}?` : ''}\n  help     \`windlass explain\` lists all codes`,
      );
    }
    if (json) io.json(matches);
    else io.print(matches.map((entry) => [`${entry.code}: ${entry.says}`, ...entry.more].join('\n')).join('\n\n'));
    return 0;
  },
};

async function listExplanations(): Promise<readonly Explanation[]> {
  const { SIGNATURE_REASONS: TRUST } = await import('../../../core/trust/signature/signature-reasons.ts');
  const { AUTHORISATION_CODES } = await import('../../../core/trust/authorisation-codes.ts');
  const toExplanations = (kind: Explanation['kind'], table: Readonly<Record<string, string>>): Explanation[] =>
    Object.entries(table).map(([code, description]) => ({ kind, code, says: description, more: [] }));
  return [
    ...Object.entries(FAULTS).map(([code, { help, retry }]): Explanation => {
      const reason = FAULT_REASONS[code as FaultCode];
      return {
        kind: 'fault',
        code,
        says: help,
        more: [`${RETRY_DESCRIPTIONS[retry]}; the stack's condition reason is ${reason}`],
      };
    }),
    ...toExplanations('diagnostic', DIAGNOSTIC_DESCRIPTIONS),
    ...Object.entries(REASON_DESCRIPTIONS).map(([code, description]): Explanation => {
      const faults = Object.entries(FAULT_REASONS).filter(([, reason]) => reason === code);
      return {
        kind: 'reason',
        code,
        says: description,
        more: faults.length > 0 ? [`caused by ${faults.map(([fault]) => fault).join(', ')}`] : [],
      };
    }),
    ...toExplanations('cause', CAUSES),
    ...Object.entries({ ...TRUST, ...AUTHORISATION_CODES }).map(
      ([code, { help }]): Explanation => ({ kind: 'trust', code, says: help, more: [] }),
    ),
  ];
}
