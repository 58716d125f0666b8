// Builds stack summaries whose conditions come from the controller's own status rules.

import { identifyStack, type StackSummary } from '../../src/app/stacks/status.ts';
import type { Hold } from '../../src/core/state/applied.ts';
import { computeStatus } from '../../src/core/status/compute-status.ts';
import type { Outcome, StatusFacts } from '../../src/core/status/outcome.ts';
import { summarizeStatus } from '../../src/core/status/summary.ts';

export const COMMIT = '4be1c2d9'.repeat(5);

export function summarize(
  name: string,
  outcome: Outcome,
  facts: Partial<StatusFacts> = {},
  holds: readonly Hold[] = [],
): StackSummary {
  const { conditions } = computeStatus({
    nowMs: Date.now() - 3_600_000,
    previous: [],
    revision: COMMIT,
    appliedRevision: COMMIT,
    rolledBack: null,
    verified: { kind: 'disabled' },
    outcome,
    health: outcome.kind === 'in-sync' || outcome.kind === 'drift-found' ? { state: 'healthy', detail: '' } : null,
    failures: 0,
    ...facts,
  });
  const running = { revision: COMMIT };
  const nothing = { attempt: null, holds, rollback: null, startHold: null, failed: null, waiting: null };
  const summary = summarizeStatus({ ...nothing, stack: name, conditions, running });
  return { ...identifyStack(name), conditions, holds, revision: COMMIT, summary };
}

export const ready = (name: string): StackSummary => summarize(name, { kind: 'in-sync' });

export const failing = (name: string): StackSummary =>
  summarize(name, { kind: 'failed', fault: { code: 'IMAGE_MISSING', message: 'no such image: shop:2.5' } });

export const unreachable = (name: string): StackSummary =>
  summarize(name, { kind: 'unknown', fault: { code: 'ENGINE_UNREACHABLE', message: 'connection refused' } });
