// Judges the result of an action on a stack by the stack's summary.

import type { StackStatus } from '../../../src/app/stacks/details.ts';
import type { StatusSummary } from '../../../src/core/status/summary.ts';
import type { Appearance } from './stack-status.ts';

export function describeReconcile(summary: Pick<StatusSummary, 'holds'> | undefined): Appearance {
  const pause = summary?.holds.find(
    ({ reason, service }) => (reason === 'Suspended' || reason === 'Stopped') && service === '',
  );
  if (!pause) return { label: 'Reconcile triggered', tone: 'good' };
  return { label: `Nothing is deployed or repaired while the stack is ${pause.reason.toLowerCase()}`, tone: 'neutral' };
}

/** Returns a value that changes with each new failure, which outdates earlier results, or null if nothing fails. */
export function identifyFailure(summary: Pick<StatusSummary, 'problem' | 'failed'> | undefined): string | null {
  const { problem, failed } = summary ?? {};
  if (!problem || problem.level === 'info') return null;
  // A finished rollback is a warning, which appears as the intended result of a rollback or a resume.
  if (problem.reason === 'RolledBack' && problem.level === 'warning') return null;
  return `${problem.reason} ${failed?.commit?.id ?? ''}`;
}

/** Returns a value for each hold. A hold that was not there when a resume ended outdates the result of that resume. */
export const identifyHolds = (status: Pick<StackStatus, 'holds' | 'rollback'> | undefined): readonly string[] => [
  ...(status?.holds ?? []).map(({ kind, service, sinceMs }) => `${kind} ${service} ${sinceMs}`),
  ...(status?.rollback ? [`rollback ${status.rollback.to}`] : []),
];

/** Returns a value for each piece of work and each hold that may block an action. A refusal is outdated when one ends. */
export const identifyBlockers = (
  status: Pick<StackStatus, 'holds' | 'activities' | 'request' | 'attempt'> | undefined,
): readonly string[] => [
  ...identifyHolds(status),
  ...(status?.activities ?? []).map(({ kind, sinceMs }) => `${kind} ${sinceMs}`),
  ...(status?.request ? [`request ${status.request.id}`] : []),
  ...(status?.attempt?.lastFault === null ? [`attempt ${status.attempt.count}`] : []),
];
