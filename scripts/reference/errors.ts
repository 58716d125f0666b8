// Renders the error reference from the tables that `windlass explain` uses.
import { RETRY_DESCRIPTIONS } from '../../src/cli/commands/system/explain.ts';
import { toExitCode } from '../../src/cli/exit-codes.ts';
import { DIAGNOSTIC_DESCRIPTIONS, REASON_DESCRIPTIONS } from '../../src/cli/explanations.ts';
import { CAUSES } from '../../src/core/diff/change.ts';
import { FAULTS, Fault, type FaultCode, type RetryClass } from '../../src/core/fault.ts';
import { FAULT_REASONS } from '../../src/core/status/fault-reason.ts';
import { AUTHORISATION_CODES } from '../../src/core/trust/authorisation-codes.ts';
import { SIGNATURE_REASONS } from '../../src/core/trust/signature/signature-reasons.ts';
import { code, table } from './markdown.ts';

const RETRY_LABELS: Readonly<Record<RetryClass, string>> = { retry: 'automatic', wait: 'waits', manual: 'manual' };

const renderCodes = (entries: Readonly<Record<string, string | { readonly help: string }>>): string =>
  table(
    ['Code', 'Explanation'],
    Object.entries(entries)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, entry]) => [code(name), typeof entry === 'string' ? entry : entry.help]),
  );

export function renderErrors(): string[] {
  return [
    '# Error codes',
    '`windlass explain CODE` prints the entry for any code on this page.',
    '## Runtime errors',
    'A failed operation prints `error[CODE]` with its cause. The Retry column shows what the controller does next:',
    (Object.keys(RETRY_LABELS) as RetryClass[]).map((retry) => `- ${RETRY_LABELS[retry]}: ${RETRY_DESCRIPTIONS[retry]}`).join('\n'),
    table(
      ['Code', 'What to do', 'Retry', 'Condition reason', 'Exit code'],
      (Object.keys(FAULTS) as FaultCode[]).sort().map((name) => [
        code(name), FAULTS[name].help, RETRY_LABELS[FAULTS[name].retry], code(FAULT_REASONS[name]), String(toExitCode(new Fault(name, ''))),
      ]),
    ),
    '## Validation errors and warnings',
    '`windlass validate` and `windlass plan` report these with their position in the repository.',
    renderCodes(DIAGNOSTIC_DESCRIPTIONS),
    '## Conditions',
    '`windlass get STACK` shows one of these reasons for each condition.',
    renderCodes(REASON_DESCRIPTIONS),
    '## Change causes',
    'Each change in `windlass plan -o json` has one of these causes.',
    renderCodes(CAUSES),
    '## Signatures',
    renderCodes(SIGNATURE_REASONS),
    '## Requests and policies',
    renderCodes(AUTHORISATION_CODES),
  ];
}
