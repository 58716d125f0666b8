// Records what a deploy or a command is about to do on purpose, so that `judgeHealth` can tell it from an outage.
import { isSafeRepair } from '../../core/diff/safe-repairs.ts';
import { buildCondition } from '../../core/status/compute-status.ts';
import { findCondition } from '../../core/status/condition.ts';
import { SETTLED } from '../../core/status/derived-conditions.ts';
import type { HealthRecord } from '../../core/status/judge-health.ts';
import { isServiceFailure } from '../../core/status/next-step.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

type Deps = Pick<Dependencies, 'state'>;

export const readHealthRecord = ({ state }: Deps, stack: string): HealthRecord => state.stack.health.get(stack) ?? {};

/** An undefined field is deleted, and so is a record without fields. It writes only if something changes. */
export function updateHealthRecord(
  deps: Deps,
  stack: string,
  change: HealthRecord,
  before: HealthRecord = readHealthRecord(deps, stack),
): void {
  const after = JSON.stringify({ ...before, ...change });
  if (after === JSON.stringify(before)) return;
  if (after === '{}') deps.state.stack.health.delete(stack);
  else deps.state.stack.health.put(stack, JSON.parse(after));
}

export function expectReplicas(deps: Deps, stack: string, counts: Iterable<readonly [string, number]>): void {
  const replicas = { ...readHealthRecord(deps, stack).replicas, ...Object.fromEntries(counts) };
  if (Object.keys(replicas).length > 0) updateHealthRecord(deps, stack, { replicas });
}

/** Call this before a deploy changes containers. If those services then fail, it is the deploy that has failed. */
export function expectChanges(deps: Dependencies, { name, applied, diff, resolved }: EvaluatedStack): void {
  if (!applied || deps.store.attempt(name)?.operation === 'heal') return;
  const changes = diff.changes.filter((change) => change.service !== '' && !isSafeRepair(change));
  const started = Object.fromEntries(changes.map(({ service }) => [service, { sinceMs: deps.clock.nowMs() }]));
  updateHealthRecord(deps, name, { unproven: { ...started, ...readHealthRecord(deps, name).unproven } });
  const lowered = applied.desired.services.flatMap((before): [string, number][] => {
    const replicas = resolved.desired.services.find((after) => after.name === before.name)?.replicas ?? 0;
    return replicas < before.replicas ? [[before.name, replicas]] : [];
  });
  expectReplicas(deps, name, lowered);
}

/**
 * Call this when a deploy or heal has settled. After a deploy, the recorded crashes and a failed Healthy condition are
 * cleared, because they say nothing about the new version. After a heal they stay, because the heal may be just one
 * turn of a crash loop.
 */
export function recordSettled(deps: Dependencies, stack: string, isHeal: boolean): void {
  updateHealthRecord(deps, stack, {
    unproven: undefined,
    replicas: undefined,
    ...(isHeal ? {} : { crashes: undefined }),
  });
  const previous = deps.store.conditions(stack);
  const failed = findCondition(previous, 'Healthy');
  if (isHeal || !failed || !isServiceFailure(failed.reason)) return;
  const facts = { previous, nowMs: deps.clock.nowMs() };
  const healthy = buildCondition(facts, 'Healthy', SETTLED, deps.store.applied(stack)?.revision ?? '');
  deps.store.putConditions(stack, previous.with(previous.indexOf(failed), healthy));
}
