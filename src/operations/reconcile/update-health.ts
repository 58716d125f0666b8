// Judges a deployed stack's health by an observation, and stores its Healthy condition. Nothing else decides about that.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { findObservationFault } from '../../core/diff/partial-observation.ts';
import type { FaultCode } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { buildCondition } from '../../core/status/compute-status.ts';
import { describeHealth } from '../../core/status/derived-conditions.ts';
import { FAULT_REASONS } from '../../core/status/fault-reason.ts';
import { type HealthRecord, judgeHealth, type Verdict } from '../../core/status/judge-health.ts';
import type { HealthSummary } from '../../core/status/outcome.ts';
import { isLocked } from '../../state/leases.ts';
import type { State } from '../../state/state.ts';
import { isStoppedByOperation } from '../../state/stops.ts';
import type { Dependencies } from '../dependencies.ts';
import { readHealthRecord, updateHealthRecord } from './health-record.ts';
import { findStoppingHold, findStoppingOperation, trackStops } from './intended-stops.ts';

export interface Judgement {
  readonly health: HealthSummary;
  /** When the observation was made. */
  readonly atMs: number;
  /** Whether the controller must look again, even if the engine reports nothing. */
  readonly isProvisional: boolean;
}

const judgements = new WeakMap<State, Map<string, Map<string, Judgement>>>();

/** The last judgement of each of a node's stacks in this process. */
export function getJudgements({ state }: Pick<Dependencies, 'state'>, node: string): Map<string, Judgement> {
  const byNode = judgements.get(state) ?? new Map<string, Map<string, Judgement>>();
  const known = byNode.get(node) ?? new Map<string, Judgement>();
  judgements.set(state, byNode.set(node, known));
  return known;
}

/**
 * Returns null if the observation does not cover the stack. `stopGraceMs` is its `healStoppedAfter` at the newest commit,
 * if that is known.
 */
export function assessRunningStack(
  deps: Dependencies,
  applied: Applied,
  index: ObservedIndex,
  stopGraceMs?: number | null,
): HealthSummary | null {
  const { stack } = applied;
  const { observed } = index;
  if (findObservationFault(observed, applied) || (applied.runtime === 'swarm' && !observed.swarm)) return null;
  const known = getJudgements(deps, getNodeName(stack));
  const last = known.get(stack);
  // An evaluation can take long, and must not bring back what a later observation has ended.
  const isOutdated = last && observed.atMs < last.atMs && last.atMs <= deps.clock.nowMs() && last.atMs > applied.atMs;
  if (isOutdated) return last.health;
  const stored = readHealthRecord(deps, stack);
  const grace = stopGraceMs === undefined ? {} : { stopGraceMs: stopGraceMs || undefined };
  const { record, isProvisional, ...verdict } = judge(deps, applied, index, { ...stored, ...grace });
  // The error of a Swarm task may quote its command.
  const health = { ...verdict.health, detail: deps.redact(verdict.health.detail) };
  updateHealthRecord(deps, stack, record, stored);
  const owesEvent = record.outage
    ? !record.outage.hasLasted
    : Boolean(record.hasEvent ?? record.owesRecovery) && health.state === 'healthy';
  known.set(stack, { health, atMs: observed.atMs, isProvisional: isProvisional || owesEvent });
  return health;
}

function readWatchStart({ state, settings }: Dependencies): number {
  const controller = state.controller.heartbeat.get();
  const isRunning =
    controller !== null && (controller.owner === settings.owner || !settings.hasEnded(controller.owner));
  return isRunning ? controller.sinceMs : Number.POSITIVE_INFINITY;
}

function judge(deps: Dependencies, applied: Applied, index: ObservedIndex, record: HealthRecord): Verdict {
  const { stack } = applied;
  const attempt = deps.store.attempt(stack);
  const verdict = judgeHealth({
    applied,
    index,
    record,
    nowMs: deps.clock.nowMs(),
    readWatchStart: () => readWatchStart(deps),
    timeoutMs: deps.settings.timeoutMs,
    isDeploying: attempt?.lastFault === null && isLocked(deps, stack),
    failure: FAULT_REASONS[attempt?.lastFault?.code as FaultCode],
    isIntended: (problem) =>
      isStoppedByOperation(deps, stack, problem) ||
      (trackStops(deps, applied, index, record.stopGraceMs ?? 0)?.services.has(problem.service) ?? false),
  });
  const isWell = verdict.health.state === 'healthy';
  const held = findStoppingHold(deps, stack, isWell);
  const stopped = held ?? (isWell ? null : findStoppingOperation(deps, stack));
  const detail = attempt?.answers?.failure ?? deps.state.stack.pageChecks.get(stack)?.failure;
  if (!stopped) return isWell && detail ? { ...verdict, health: { state: 'failed', detail } } : verdict;
  return {
    health: stopped,
    record: { ...record, outage: undefined, startingSinceMs: undefined },
    isProvisional: !held,
  };
}

/** Judges the stack's health with `assessRunningStack` and updates its Healthy condition, but no other condition. */
export function updateHealth(
  deps: Dependencies,
  stack: string,
  index: ObservedIndex,
  stopGraceMs?: number | null,
): HealthSummary | null {
  const { store, clock } = deps;
  const applied = store.applied(stack);
  if (!applied) return null;
  const health = assessRunningStack(deps, applied, index, stopGraceMs);
  const previous = store.conditions(stack);
  const before = previous.find(({ type }) => type === 'Healthy');
  if (!health || !before) return health;
  const { revision } = applied;
  const after = buildCondition({ previous, nowMs: clock.nowMs() }, 'Healthy', describeHealth(health), revision);
  if (after.sinceMs !== before.sinceMs || after.reason !== before.reason || after.message !== before.message)
    store.putConditions(stack, previous.with(previous.indexOf(before), after));
  return health;
}
