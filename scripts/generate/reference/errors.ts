// Renders the error reference from the tables that `windlass explain` uses.
import { RETRY_DESCRIPTIONS } from '../../../src/cli/commands/system/explain.ts';
import { EXIT, toExitCode } from '../../../src/cli/exit-codes.ts';
import { DIAGNOSTIC_DESCRIPTIONS, REASON_DESCRIPTIONS } from '../../../src/cli/explanations.ts';
import { CAUSES } from '../../../src/core/diff/change.ts';
import { FAULTS, Fault, type FaultCode, type RetryClass } from '../../../src/core/fault.ts';
import { FAULT_REASONS } from '../../../src/core/status/fault-reason.ts';
import { AUTHORISATION_CODES } from '../../../src/core/trust/authorisation-codes.ts';
import { SIGNATURE_REASONS } from '../../../src/core/trust/signature/signature-reasons.ts';
import { code, table } from './markdown.ts';
import {
  RELATED_AUTHORISATION_CODES,
  RELATED_CAUSES,
  RELATED_REASONS,
  RELATED_SIGNATURE_REASONS,
  type RelatedCodes,
} from './related-codes.ts';

function describeFault(name: FaultCode): string {
  const exitCode = toExitCode(new Fault(name, ''));
  const notes = [
    FAULT_REASONS[name] !== 'Failed' && code(FAULT_REASONS[name]),
    exitCode !== EXIT.failed && `exit code ${exitCode}`,
  ].filter(Boolean);
  return notes.length === 0 ? FAULTS[name].help : `${FAULTS[name].help} (${notes.join(', ')})`;
}

function renderFaults(retry: RetryClass): string[] {
  const names = (Object.keys(FAULTS) as FaultCode[]).filter((name) => FAULTS[name].retry === retry).sort();
  return [
    `### ${RETRY_DESCRIPTIONS[retry].replace(/^./, (letter) => letter.toUpperCase())}`,
    table(
      ['Code', 'What to do'],
      names.map((name) => [code(name), describeFault(name)]),
    ),
  ];
}

/** Throws if a related code no longer exists, so that the shared rows follow the tables. */
function renderCodes(
  entries: Readonly<Record<string, string | { readonly help: string }>>,
  related: RelatedCodes = {},
): string {
  const grouped = Object.keys(related).flatMap((names) => names.split(' '));
  const stale = grouped.filter((name) => !(name in entries));
  if (stale.length > 0) throw new Error(`related-codes.ts lists unknown codes: ${stale.join(', ')}`);
  return table(
    ['Code', 'Explanation'],
    [...Object.entries(entries).filter(([name]) => !grouped.includes(name)), ...Object.entries(related)]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([names, entry]) => [names.split(' ').map(code).join(', '), typeof entry === 'string' ? entry : entry.help]),
  );
}

export function renderErrors(): string[] {
  return [
    '# Error codes',
    '`windlass explain CODE` explains any code on this page, and tells apart those that share a row.',
    '## Runtime errors',
    'A failed operation prints `error[CODE]` with its cause. The codes are grouped by what the controller does next. Parentheses give the [condition reason](#conditions) unless it is `Failed`, and the exit code unless it is 1.',
    ...(Object.keys(RETRY_DESCRIPTIONS) as RetryClass[]).flatMap(renderFaults),
    '## Validation errors and warnings',
    '`windlass validate` and `windlass plan` report these with their position in the repository.',
    renderCodes(DIAGNOSTIC_DESCRIPTIONS),
    '## Conditions',
    '`windlass get STACK` shows one of these reasons for each condition.',
    renderCodes(REASON_DESCRIPTIONS, RELATED_REASONS),
    '## Change causes',
    'Each change in `windlass plan -o json` has one of these causes.',
    renderCodes(CAUSES, RELATED_CAUSES),
    '## Signatures',
    renderCodes(SIGNATURE_REASONS, RELATED_SIGNATURE_REASONS),
    '## Requests and policies',
    renderCodes(AUTHORISATION_CODES, RELATED_AUTHORISATION_CODES),
  ];
}
