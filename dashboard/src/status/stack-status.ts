// Groups, names and colours a stack's conditions.

import type { StackSummary } from '../../../src/app/stacks/status.ts';
import { formatRequestActivity } from '../../../src/core/request/activity.ts';
import type { Condition, ConditionType, Reason } from '../../../src/core/status/condition.ts';
import { formatStep } from '../../../src/core/status/current-step.ts';
import { isPause } from '../../../src/core/status/stack-holds.ts';
import { formatReason, shortenIds } from './labels.ts';
import { PROTECTION } from './protection.ts';

export type Tone = 'good' | 'bad' | 'warn' | 'busy' | 'paused' | 'neutral';

/** In the order of the overview: problems first. */
export const GROUPS = {
  failing: { label: 'Failing', tone: 'bad' },
  warning: { label: 'Warning', tone: 'warn' },
  progressing: { label: 'Progressing', tone: 'busy' },
  paused: { label: 'On hold', tone: 'paused' },
  ready: { label: 'Ready', tone: 'good' },
} as const satisfies Record<string, Appearance>;
export type Group = keyof typeof GROUPS;

export const HEALTH = {
  healthy: { label: 'Healthy', tone: 'good' },
  unhealthy: { label: 'Unhealthy', tone: 'bad' },
  stopped: { label: 'Stopped', tone: 'paused' },
  unknown: { label: 'Unknown', tone: 'neutral' },
} as const satisfies Record<string, Appearance>;

export const SYNC = {
  synced: { label: 'In sync', tone: 'good' },
  pending: { label: 'Out of sync', tone: 'warn' },
  drifted: { label: 'Drifted', tone: 'warn' },
  unknown: { label: 'Unknown', tone: 'neutral' },
} as const satisfies Record<string, Appearance>;

export interface Appearance {
  readonly label: string;
  readonly tone: Tone;
}

export interface StackState {
  readonly group: Group;
  readonly tone: Tone;
  /** Such as `Ready` or `Image unavailable, retrying`. */
  readonly label: string;
  readonly message: string;
  /** Null if the stack has not been reconciled yet. */
  readonly sinceMs: number | null;
  readonly health: keyof typeof HEALTH;
  readonly sync: keyof typeof SYNC;
}

type StackFacts = Pick<StackSummary, 'summary' | 'conditions' | 'protection' | 'jobs' | 'request' | 'steps'>;

const HOLD_REASONS: readonly Reason[] = ['Suspended', 'Stopped', 'Held'];
const WORKING_REASONS: readonly Reason[] = [
  'Progressing',
  'Superseded',
  'BackingUp',
  'OutsideWindow',
  'WaitingForJob',
  'WaitingForBackup',
];

export const findCondition = (
  { conditions }: Pick<StackFacts, 'conditions'>,
  type: ConditionType,
): Condition | undefined => conditions.find((condition) => condition.type === type);

export function describeStack(stack: StackFacts): StackState {
  const state = describeConditions(stack);
  if (!stack.request?.isRunning)
    return state.group === 'progressing' && stack.steps
      ? { ...state, message: stack.steps.map(formatStep).join('; ') }
      : state;
  const progress = formatRequestActivity(stack.request);
  // A request that runs must not hide a failure.
  if (state.group === 'failing') return { ...state, message: `${state.message}; ${progress}` };
  return { ...state, group: 'progressing', tone: 'busy', label: 'Request running', message: progress };
}

function describeConditions(stack: StackFacts): StackState {
  const { problem, sync, holds } = stack.summary;
  const condition = findCondition(stack, 'Ready');
  // During a retry, the condition says only that a deploy is in progress.
  const ready: Condition | undefined =
    condition && problem?.isRetrying && problem.condition === 'Ready'
      ? { ...condition, ...problem, status: 'False' }
      : condition;
  const warning = ready?.status === 'True' ? findWarning(stack) : null;
  const healthy = findCondition(stack, 'Healthy');
  const usual = warning ? 'warning' : getGroup(stack, ready);
  // A hold or a change that waits must not hide a service that is down.
  const outage =
    problem?.condition === 'Healthy' && ready?.status !== 'True' && usual !== 'failing' ? problem : undefined;
  const pause = holds.find(isPause);
  const unpaused = outage ? 'failing' : usual;
  // Each stack is in one group, so that the counts add up. A failure comes before a hold.
  const group = pause && unpaused !== 'failing' ? 'paused' : unpaused;
  // The Ready condition gives only one reason.
  const others = [outage, pause].flatMap((other) => (other && other.reason !== ready?.reason ? other.reason : []));
  return {
    group,
    tone: GROUPS[group].tone,
    label: [formatLabel(stack, ready), ...others.map((reason) => formatReason(reason).toLowerCase())].join(', '),
    message: shortenIds((outage ?? warning ?? ready)?.message ?? ''),
    sinceMs: (outage ?? warning ?? ready)?.sinceMs ?? null,
    health: getHealth(healthy),
    sync,
  };
}

function formatLabel(stack: StackFacts, ready: Condition | undefined): string {
  if (ready === undefined) return 'New';
  if (ready.status === 'True' && findCondition(stack, 'Drifted')?.status === 'True') return 'Ready, with drift';
  if (ready.status === 'True') return findWarning(stack) ? 'Ready, with warning' : 'Ready';
  return `${formatReason(ready.reason)}${stack.summary.problem?.isRetrying ? ', retrying' : ''}`;
}

function getGroup(stack: StackFacts, ready: Condition | undefined): Group {
  if (ready === undefined) return 'progressing';
  if (ready.status === 'True') return 'ready';
  const { problem } = stack.summary;
  if (problem?.reason === 'RolledBack' && problem.level === 'warning') return 'warning';
  if (findCondition(stack, 'Stalled')?.status === 'True') return 'failing';
  if (HOLD_REASONS.includes(ready.reason)) return 'paused';
  const reconciling = findCondition(stack, 'Reconciling');
  if (reconciling?.reason === 'Retrying') return 'failing';
  if (WORKING_REASONS.includes(ready.reason)) return 'progressing';
  // The stack cannot be observed, or waits for something else.
  return ready.status === 'Unknown' || reconciling?.status === 'True' ? 'warning' : 'failing';
}

/** Finds what needs attention in a stack that is ready. */
function findWarning(stack: StackFacts): { readonly message: string; readonly sinceMs: number } | null {
  // The milder warnings about backups only colour their own column, or they would hide every new problem.
  const [backup] = stack.protection?.warnings ?? [];
  if (backup && PROTECTION[backup.kind].tone === 'bad')
    return { message: backup.message, sinceMs: backup.sinceMs ?? 0 };
  for (const { name, state, failing, overdueSinceMs } of stack.jobs ?? []) {
    if (overdueSinceMs !== null) return { message: `job ${name} overdue`, sinceMs: overdueSinceMs };
    if (state === 'failing' && failing) return { ...failing, message: `job ${name} failing: ${failing.message}` };
  }
  const drifted = findCondition(stack, 'Drifted');
  return drifted?.status === 'True' && drifted.reason !== 'DriftIgnored' ? drifted : null;
}

function getHealth(healthy: Condition | undefined): StackState['health'] {
  if (healthy?.status === 'True') return 'healthy';
  if (healthy?.status === 'False') return healthy.reason === 'Stopped' ? 'stopped' : 'unhealthy';
  return 'unknown';
}
