import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { FAULTS, type FaultCode } from '../../../src/core/fault.ts';
import { type ComputedStatus, computeStatus } from '../../../src/core/status/compute-status.ts';
import { CONDITION_TYPES, type Condition, type ConditionType, REASONS } from '../../../src/core/status/condition.ts';
import { FAULT_REASONS } from '../../../src/core/status/fault-reason.ts';
import type { Outcome, StatusInput } from '../../../src/core/status/outcome.ts';
import { STATUS_RULES } from '../../../src/core/status/status-rules.ts';

const A = 'a'.repeat(40);
const B = 'b'.repeat(40);
const healthy = { state: 'healthy', detail: '' } as const;
const failing = { state: 'failed', detail: 'service web ended with exit code 1' } as const;
const starting = { state: 'waiting', detail: 'service web is still starting' } as const;

const base: StatusInput = {
  nowMs: 1_000,
  previous: [],
  revision: A,
  appliedRevision: A,
  rolledBack: null,
  verified: { kind: 'disabled' },
  outcome: { kind: 'in-sync' },
  health: healthy,
  failures: 0,
};
const fault = (code: FaultCode, message = code) => ({ code, message });
const failed = (code: FaultCode): Outcome => ({ kind: 'failed', fault: fault(code) });
const outage: Outcome = { kind: 'unknown', fault: fault('ENGINE_UNREACHABLE') };
const refusal = {
  kind: 'refused',
  reason: 'NotVerified',
  message: 'commit bbbbbbb is not signed',
  revision: B,
} as const;

const findCondition = (result: { conditions: readonly Condition[] }, type: ConditionType) =>
  result.conditions.find((condition) => condition.type === type)!;
const summarize = (result: ComputedStatus, type: ConditionType) =>
  `${findCondition(result, type).status} ${findCondition(result, type).reason}`;

/** Computes the status for each step, one minute apart. Each step starts from the previous step's conditions. */
function runSequence(...steps: readonly Partial<StatusInput>[]): readonly ComputedStatus[] {
  let previous: readonly Condition[] = [];
  return steps.map((step, index) => {
    const result = computeStatus({ ...base, nowMs: index * 60_000, previous, ...step });
    previous = result.conditions;
    return result;
  });
}
const listEvents = (result: readonly ComputedStatus[]) =>
  result.map(({ event }) => (event === null ? '-' : `${event.level} ${event.reason}`));

describe('one outcome', () => {
  // Columns: title, input, Ready, Reconciling, Stalled, requeue.
  it.each<[string, Partial<StatusInput>, string, string, string, unknown]>([
    ['in sync', {}, 'True Succeeded', 'False Idle', 'False Idle', 'interval'],
    ['deployed', { outcome: { kind: 'deployed' } }, 'True Succeeded', 'False Idle', 'False Idle', 'interval'],
    [
      'deployed, health not rechecked',
      { outcome: { kind: 'deployed' }, health: null },
      'True Succeeded',
      'False Idle',
      'False Idle',
      'interval',
    ],
    [
      'healed',
      { outcome: { kind: 'healed', healsInARow: 1, changes: 1 } },
      'True Succeeded',
      'False Idle',
      'False Idle',
      'interval',
    ],
    ['in sync, failing', { health: failing }, 'False Unhealthy', 'False Idle', 'False Idle', 'interval'],
    [
      'in sync, starting',
      { health: starting },
      'Unknown Progressing',
      'True Progressing',
      'False Idle',
      { afterMs: 5_000 },
    ],
    ['in sync, health not checked', { health: null }, 'Unknown Unknown', 'False Idle', 'False Idle', 'interval'],
    [
      'drift left by policy',
      { outcome: { kind: 'drift-found', policy: 'warn', changes: 1 } },
      'True Succeeded',
      'False Idle',
      'False Idle',
      'interval',
    ],
    [
      'drift to be healed later',
      { outcome: { kind: 'drift-found', policy: 'heal', changes: 1, healAtMs: 9_000 } },
      'False DriftDetected',
      'True DriftDetected',
      'False Idle',
      { afterMs: 8_000 },
    ],
    [
      'in progress',
      { outcome: { kind: 'progressing' } },
      'Unknown Progressing',
      'True Progressing',
      'False Idle',
      'interval',
    ],
    [
      'waiting',
      { outcome: { kind: 'waiting', provider: 'db' } },
      'False DependencyNotReady',
      'True DependencyNotReady',
      'False Idle',
      'interval',
    ],
    [
      'waiting, as a fault',
      { outcome: failed('DEPENDENCY_NOT_READY') },
      'False DependencyNotReady',
      'True DependencyNotReady',
      'False Idle',
      'interval',
    ],
    [
      'outside its window',
      { outcome: { kind: 'outside-window', nextOpenMs: 61_000 } },
      'False OutsideWindow',
      'True OutsideWindow',
      'False Idle',
      { afterMs: 60_000 },
    ],
    [
      'outside a window that never opens',
      { outcome: { kind: 'outside-window', nextOpenMs: 0 } },
      'False OutsideWindow',
      'True OutsideWindow',
      'False Idle',
      'never',
    ],
    [
      'suspended',
      { outcome: { kind: 'suspended', reason: 'audit' } },
      'Unknown Suspended',
      'False Idle',
      'False Idle',
      'never',
    ],
    [
      'suspended for a while',
      { outcome: { kind: 'suspended', reason: 'audit', untilMs: 3_000 } },
      'Unknown Suspended',
      'False Idle',
      'False Idle',
      { afterMs: 2_000 },
    ],
    ['stopped', { outcome: { kind: 'stopped', reason: '' } }, 'False Stopped', 'False Idle', 'False Idle', 'never'],
    ['held', { outcome: { kind: 'held', reason: '' } }, 'False Held', 'False Idle', 'False Idle', 'never'],
    [
      'invalid',
      { outcome: { kind: 'invalid', diagnostics: [] } },
      'False InvalidSpec',
      'False Idle',
      'True InvalidSpec',
      'never',
    ],
    [
      'guarded from pruning',
      { outcome: { kind: 'prune-guarded', message: '9 of 10 vanish' } },
      'False PruneGuarded',
      'False Idle',
      'True PruneGuarded',
      'interval',
    ],
    [
      'superseded',
      { outcome: { kind: 'superseded' } },
      'Unknown Superseded',
      'True Superseded',
      'False Idle',
      { afterMs: 0 },
    ],
    ['cancelled', { outcome: failed('CANCELLED') }, 'Unknown Superseded', 'True Superseded', 'False Idle', 'backoff'],
    [
      'locked by another run',
      { outcome: failed('LOCK_HELD') },
      'Unknown Progressing',
      'True Progressing',
      'False Idle',
      'backoff',
    ],
    ['failed', { outcome: failed('IMAGE_MISSING') }, 'False ImageMissing', 'True Retrying', 'False Idle', 'backoff'],
    [
      'failed with an error that needs the operator',
      { outcome: failed('PROJECT_CONFLICT') },
      'False Conflict',
      'False Idle',
      'True Conflict',
      'interval',
    ],
    [
      'replica counts not restored',
      { outcome: failed('RESTORE_FAILED') },
      'False RestoreFailed',
      'False Idle',
      'True RestoreFailed',
      'never',
    ],
    [
      'engine unreachable',
      { outcome: outage, health: null },
      'Unknown EngineUnreachable',
      'True EngineUnreachable',
      'False Idle',
      'backoff',
    ],
    [
      'rolled back',
      { rolledBack: 'SERVICE_CRASHED', revision: B },
      'False RolledBack',
      'False Idle',
      'True RolledBack',
      'interval',
    ],
    [
      'a rollback that fails',
      { rolledBack: 'x', outcome: failed('COMPOSE_FAILED') },
      'False Failed',
      'True Retrying',
      'False Idle',
      'backoff',
    ],
    [
      'newest commit rejected, last verified commit running',
      { verified: refusal },
      'True Succeeded',
      'False Idle',
      'False Idle',
      'interval',
    ],
    [
      'no verified commit yet',
      { verified: refusal, revision: '', appliedRevision: '', health: null },
      'False NotVerified',
      'False Idle',
      'True NotVerified',
      'never',
    ],
  ])('%s', (_, input, ready, reconciling, stalled, requeue) => {
    const result = computeStatus({ ...base, ...input });
    expect([summarize(result, 'Ready'), summarize(result, 'Reconciling'), summarize(result, 'Stalled')]).toEqual([
      ready,
      reconciling,
      stalled,
    ]);
    expect(result.requeue).toEqual(requeue);
  });

  it('each condition describes its own revision', () => {
    const result = computeStatus({
      ...base,
      revision: B,
      appliedRevision: A,
      verified: { ...refusal, revision: 'c'.repeat(40) },
      outcome: failed('IMAGE_MISSING'),
    });
    expect(Object.fromEntries(result.conditions.map((condition) => [condition.type, condition.revision[0]]))).toEqual({
      Ready: 'b',
      Reconciling: 'b',
      Stalled: 'b',
      Healthy: 'a',
      Drifted: 'a',
      Verified: 'c',
    });
  });

  it('an invalid stack reports its first error with the position', () => {
    const place = { file: 'stacks/shop.yaml', line: 4, column: 7 };
    const result = computeStatus({
      ...base,
      outcome: {
        kind: 'invalid',
        diagnostics: [
          { severity: 'warning', code: 'W', summary: 'a warning' },
          { severity: 'error', code: 'KEY_UNKNOWN', summary: 'unknown key', place },
          { severity: 'error', code: 'X', summary: 'other' },
        ],
      },
    });
    expect(findCondition(result, 'Stalled').message).toBe('stacks/shop.yaml:4:7: unknown key (and 1 more)');
  });

  it('takes the unfinished fetch of a submodule for no failure', () => {
    const diagnostics = [{ severity: 'error', code: 'SUBMODULE_PENDING', summary: '' }] as const;
    const result = computeStatus({ ...base, outcome: { kind: 'invalid', diagnostics } });
    expect([findCondition(result, 'Ready').reason, findCondition(result, 'Stalled').status]).toEqual([
      'DependencyNotReady',
      'False',
    ]);
  });

  it.each([
    ['DEPENDENCY_CYCLE', 'DependencyCycle'],
    ['RENDER_UNDEFINED', 'RenderFailed'],
    ['TEMPLATE_SYNTAX', 'RenderFailed'],
    ['KEY_UNKNOWN', 'InvalidSpec'],
  ])('a diagnostic %s stalls as %s', (code, reason) => {
    const diagnostics = [{ severity: 'error', code, summary: '' }] as const;
    expect(summarize(computeStatus({ ...base, outcome: { kind: 'invalid', diagnostics } }), 'Stalled')).toBe(
      `True ${reason}`,
    );
  });

  it.each<[string, Partial<StatusInput>, string]>([
    ['healthy', {}, 'True Settled'],
    ['failing', { health: failing }, 'False Unhealthy'],
    [
      'failing, with the reason of the failed deploy',
      { health: failing, outcome: failed('SERVICE_CRASHED') },
      'False CrashLoop',
    ],
    ['failing, with an unrelated error', { health: failing, outcome: failed('BUILD_FAILED') }, 'False Unhealthy'],
    ['old revision healthy while the new one fails', { outcome: failed('BUILD_FAILED') }, 'True Settled'],
    ['starting', { health: starting }, 'Unknown Progressing'],
    ['stopped manually', { outcome: { kind: 'stopped', reason: '' } }, 'False Stopped'],
    ['suspended but running', { outcome: { kind: 'suspended', reason: '' } }, 'True Settled'],
    ['engine unreachable', { outcome: outage }, 'Unknown EngineUnreachable'],
    ['not checked', { outcome: failed('COMPOSE_INVALID'), health: null }, 'Unknown Unknown'],
  ])('health: %s', (_, input, expected) => {
    expect(summarize(computeStatus({ ...base, ...input }), 'Healthy')).toBe(expected);
  });

  it.each<[string, StatusInput['verified'], string]>([
    ['disabled', { kind: 'disabled' }, 'Unknown VerifyDisabled'],
    ['ok', { kind: 'ok', signer: 'ada' }, 'True Verified'],
    ['refused', refusal, 'False NotVerified'],
    ['history rewritten', { ...refusal, reason: 'HistoryRewritten' }, 'False HistoryRewritten'],
  ])('trust: %s', (_, verified, expected) => {
    expect(summarize(computeStatus({ ...base, verified }), 'Verified')).toBe(expected);
  });
});

describe('the tables', () => {
  it('every error code maps to a known reason', () => {
    expect(Object.keys(FAULT_REASONS).sort()).toEqual(Object.keys(FAULTS).sort());
    for (const reason of Object.values(FAULT_REASONS)) expect(REASONS).toContain(reason);
  });

  it('every error code is requeued according to its retry class', () => {
    for (const code of Object.keys(FAULTS) as FaultCode[]) {
      const { requeue } = computeStatus({ ...base, outcome: failed(code) });
      const expected = { retry: ['backoff'], wait: ['interval'], manual: ['interval', 'never', 'backoff'] };
      expect(expected[FAULTS[code].retry], code).toContain(requeue);
    }
  });

  it('each rule has a distinct description', () => {
    const sentences = STATUS_RULES.map((rule) => rule.description);
    expect(new Set(sentences).size).toBe(sentences.length);
  });
});

describe('a sequence of reconciles', () => {
  it('emits no stack event for an engine outage or its end, which are fleet events', () => {
    const result = runSequence({}, ...Array(10).fill({ outcome: outage, health: null }), {});
    expect(listEvents(result)).toEqual(Array(12).fill('-'));
    expect(summarize(result[5]!, 'Ready')).toBe('Unknown EngineUnreachable');
    expect(summarize(result[11]!, 'Ready')).toBe('True Succeeded');
  });

  it('reports a failure and its recovery once each, across retries and an outage', () => {
    const fail = { outcome: failed('SERVICE_UNHEALTHY'), health: failing };
    const work = { outcome: { kind: 'progressing' } as const };
    const out = { outcome: outage, health: null };
    const result = runSequence({}, fail, work, fail, work, fail, out, out, work, fail, {});
    expect(listEvents(result)).toEqual(['-', 'warning Unhealthy', ...Array(8).fill('-'), 'info Recovered']);
    expect(summarize(result[2]!, 'Ready')).toBe('False Unhealthy');
    expect(summarize(result[2]!, 'Reconciling')).toBe('True Retrying');
  });

  it('reports a stall once, across manual retries and an outage', () => {
    const stalled = { outcome: failed('VOLUME_CHANGED') };
    const work = { outcome: { kind: 'progressing' } as const };
    const result = runSequence(stalled, stalled, work, stalled, { outcome: outage }, stalled, {});
    expect(listEvents(result)).toEqual(['error VolumeChanged', '-', '-', '-', '-', '-', 'info Recovered']);
  });

  it('reports a changed failure as info, or as an error if it now needs the operator', () => {
    const result = runSequence(
      { outcome: failed('IMAGE_MISSING') },
      { outcome: failed('SERVICE_CRASHED') },
      { outcome: failed('VOLUME_CHANGED') },
    );
    expect(listEvents(result)).toEqual(['warning ImageMissing', 'info CrashLoop', 'error VolumeChanged']);
  });

  it('reports a repeated failure at a newer revision as info', () => {
    const work = { outcome: { kind: 'progressing' } as const, revision: B };
    const fail = { outcome: failed('BUILD_FAILED') };
    const result = runSequence(fail, work, { ...fail, revision: B }, { ...fail, revision: B });
    expect(listEvents(result)).toEqual(['warning BuildFailed', '-', 'info BuildFailed', '-']);
    expect(summarize(result[1]!, 'Ready')).toBe('Unknown Progressing');
  });

  it('reports an invalid stack again only if a commit changes its error', () => {
    const broken = (revision: string, summary: string) => ({
      revision,
      outcome: { kind: 'invalid', diagnostics: [{ severity: 'error', code: 'X', summary }] } as const,
    });
    const result = runSequence(broken(A, 'unknown key a'), broken(B, 'unknown key a'), broken(A, 'unknown key b'));
    expect(listEvents(result)).toEqual(['error InvalidSpec', '-', 'info InvalidSpec']);
  });

  it('emits an event for a deploy, but not for a commit that changes nothing', () => {
    const result = runSequence(
      { outcome: { kind: 'progressing' } },
      { outcome: { kind: 'deployed' } },
      { revision: B },
      {},
    );
    expect(listEvents(result)).toEqual(['-', 'info Deployed', '-', '-']);
    expect(findCondition(result[2]!, 'Ready').revision).toBe(B);
    expect(findCondition(result[2]!, 'Healthy').revision).toBe(A);
  });

  it('emits an event for an unhealthy service, but not for a starting one', () => {
    const result = runSequence({}, { health: starting }, {}, { health: failing }, { health: starting }, {});
    expect(listEvents(result)).toEqual(['-', '-', '-', 'warning Unhealthy', '-', 'info Recovered']);
  });

  it('reports the start and the end of a manual hold', () => {
    const suspended = { outcome: { kind: 'suspended', reason: 'audit' } as const };
    const result = runSequence({}, suspended, suspended, {}, { outcome: { kind: 'stopped', reason: '' } }, {});
    expect(listEvents(result)).toEqual(['-', 'info Suspended', '-', 'info Resumed', 'info Stopped', 'info Resumed']);
    expect(findCondition(result[1]!, 'Ready').message).toBe('suspended: audit');
  });

  it('reports each wait once', () => {
    const waiting = { outcome: { kind: 'waiting', provider: 'db' } as const };
    const window = { outcome: { kind: 'outside-window', nextOpenMs: 9e9 } as const };
    expect(listEvents(runSequence(waiting, waiting, window, window, { outcome: { kind: 'deployed' } }))).toEqual([
      'info DependencyNotReady',
      '-',
      'info OutsideWindow',
      '-',
      'info Deployed',
    ]);
  });

  it('reports a rollback after the failure, and keeps it until a new revision', () => {
    const back = { rolledBack: 'it crashed', revision: B };
    const result = runSequence(
      { outcome: failed('SERVICE_CRASHED'), revision: B },
      { ...back, outcome: { kind: 'progressing' } },
      { ...back, outcome: { kind: 'deployed' } },
      back,
      { revision: 'c'.repeat(40), outcome: { kind: 'deployed' } },
    );
    expect(listEvents(result)).toEqual(['warning CrashLoop', '-', 'error RolledBack', '-', 'info Deployed']);
    expect(summarize(result[3]!, 'Healthy')).toBe('True Settled');
  });

  it('reports drift and its end once each with `drift: warn`, across an outage', () => {
    const drift = { outcome: { kind: 'drift-found', policy: 'warn', changes: 2 } as const };
    const result = runSequence({}, drift, drift, { outcome: outage }, drift, {});
    expect(listEvents(result)).toEqual(['-', 'warning DriftDetected', '-', '-', '-', 'info DriftEnded']);
    expect(summarize(result[1]!, 'Drifted')).toBe('True DriftDetected');
    expect(summarize(result[3]!, 'Drifted')).toBe('Unknown DriftDetected');
    expect(summarize(result[5]!, 'Drifted')).toBe('False InSync');
  });

  it('keeps Drifted after a failed heal, and clears it after a successful one', () => {
    const taken = { outcome: failed('ENGINE_REFUSED') };
    const healed = { outcome: { kind: 'healed', healsInARow: 1, changes: 2 } as const };
    const result = runSequence({}, { ...taken, drift: 2 }, { outcome: outage }, healed);
    expect(result.map((status) => summarize(status, 'Drifted'))).toEqual([
      'False InSync',
      'True DriftDetected',
      'Unknown DriftDetected',
      'False DriftHealed',
    ]);
    expect(findCondition(result[1]!, 'Drifted').message).toBe('2 changes not healed');
  });

  it('shows drift without an event with `drift: off`', () => {
    const drift = { outcome: { kind: 'drift-found', policy: 'off', changes: 1 } as const };
    const result = runSequence({}, drift, drift, {});
    expect(listEvents(result)).toEqual(['-', '-', '-', '-']);
    expect(summarize(result[1]!, 'Drifted')).toBe('True DriftIgnored');
  });

  it('reports each heal until drift is persistent, and then only its start and end', () => {
    const heal = (count: number) => ({ outcome: { kind: 'healed', healsInARow: count, changes: 1 } as const });
    const result = runSequence(
      ...[1, 2, 3, 4, 5, 6, 7].flatMap((count) => [heal(count), {}]),
      { recentHeals: 1 },
      { recentHeals: 0 },
      { recentHeals: 0 },
    );
    expect(listEvents(result).filter((event) => event !== '-')).toEqual([
      'info DriftHealed',
      'info DriftHealed',
      'info DriftHealed',
      'info DriftHealed',
      'warning PersistentDrift',
      'info DriftEnded',
    ]);
    expect(summarize(result[1]!, 'Drifted')).toBe('False DriftHealed');
    expect(summarize(result[13]!, 'Drifted')).toBe('True PersistentDrift');
    expect(summarize(result[16]!, 'Drifted')).toBe('False InSync');
  });

  it('ends persistent drift after an hour if the caller passes no heal count', () => {
    const result = runSequence(
      { outcome: { kind: 'healed', healsInARow: 5, changes: 1 } },
      { nowMs: 3_599_999 },
      { nowMs: 3_600_000 },
    );
    expect(result.map((status) => summarize(status, 'Drifted'))).toEqual([
      'True PersistentDrift',
      'True PersistentDrift',
      'False InSync',
    ]);
  });

  it('reports each rejected commit once, and then the next verified one', () => {
    const result = runSequence(
      { verified: { kind: 'ok' } },
      { verified: refusal },
      { verified: refusal },
      { verified: { ...refusal, revision: 'c'.repeat(40) } },
      { verified: { kind: 'ok', signer: 'ada' } },
      { verified: { kind: 'ok', signer: 'ada' } },
    );
    expect(listEvents(result)).toEqual(['-', 'warning NotVerified', '-', 'warning NotVerified', 'info Verified', '-']);
    expect(findCondition(result[1]!, 'Verified').message).toMatch(/^commit bbbbbbb is not signed.*aaaaaaa/);
  });

  it('merges the changes of one reconcile into one event with the most severe reason', () => {
    const [, result] = runSequence({}, { verified: refusal, outcome: failed('VOLUME_CHANGED') });
    expect(result!.event).toEqual({
      level: 'error',
      reason: 'VolumeChanged',
      message: expect.stringMatching(/^VOLUME_CHANGED; NotVerified: commit bbbbbbb is not signed.*aaaaaaa/),
    });
  });

  it('updates sinceMs only when the status or reason changes', () => {
    const result = runSequence(
      {},
      {},
      { outcome: failed('IMAGE_MISSING') },
      { outcome: failed('IMAGE_PULL_FAILED'), failures: 1 },
    );
    expect(result.map((status) => findCondition(status, 'Ready').sinceMs)).toEqual([0, 0, 120_000, 120_000]);
    expect(result.map((status) => findCondition(status, 'Healthy').sinceMs)).toEqual([0, 0, 0, 0]);
    expect(findCondition(result[3]!, 'Ready').message).toBe('IMAGE_PULL_FAILED');
  });
});

describe('any sequence of outcomes', () => {
  const codes = Object.keys(FAULTS) as FaultCode[];
  const anyFault = fc.constantFrom(...codes).map((code) => fault(code));
  const anyOutcome: fc.Arbitrary<Outcome> = fc.oneof(
    fc.constantFrom<Outcome>(
      { kind: 'in-sync' },
      { kind: 'deployed' },
      { kind: 'progressing' },
      { kind: 'superseded' },
      { kind: 'waiting', provider: 'db' },
      { kind: 'outside-window', nextOpenMs: 5_000 },
      { kind: 'outside-window', nextOpenMs: 0 },
      { kind: 'suspended', reason: '' },
      { kind: 'stopped', reason: '' },
      { kind: 'held', reason: '' },
      { kind: 'invalid', diagnostics: [] },
      { kind: 'prune-guarded', message: '' },
    ),
    fc.integer({ min: 1, max: 9 }).map((healsInARow): Outcome => ({ kind: 'healed', healsInARow, changes: 1 })),
    fc
      .constantFrom('heal' as const, 'warn' as const, 'off' as const)
      .map((policy): Outcome => ({ kind: 'drift-found', policy, changes: 1 })),
    anyFault.map((error): Outcome => ({ kind: 'failed', fault: error })),
    anyFault.map((error): Outcome => ({ kind: 'unknown', fault: error })),
  );
  const anyStep = fc.record({
    outcome: anyOutcome,
    revision: fc.constantFrom(A, B),
    health: fc.constantFrom(healthy, failing, starting, null),
    rolledBack: fc.constantFrom(null, null, 'it crashed'),
    verified: fc.constantFrom<StatusInput['verified']>({ kind: 'disabled' }, { kind: 'ok' }, refusal),
  });

  it('gives six conditions, is Ready only when converged and healthy, and is idempotent', async () => {
    const reached = new Set<string>();
    await fc.assert(
      fc.property(fc.array(anyStep, { minLength: 1, maxLength: 8 }), (steps) => {
        let previous: readonly Condition[] = [];
        steps.forEach((step, index) => {
          const input = { ...base, ...step, previous, nowMs: index * 1_000 };
          const result = computeStatus(input);
          expect(result.conditions.map((condition) => condition.type)).toEqual(CONDITION_TYPES);
          const kind = step.outcome.kind;
          if (findCondition(result, 'Ready').status === 'True') {
            expect(['in-sync', 'deployed', 'healed', 'drift-found']).toContain(kind);
            expect(step.rolledBack).toBeNull();
            expect(step.health?.state ?? 'healthy').toBe('healthy');
            expect(findCondition(result, 'Ready').revision).toBe(step.revision);
            expect(findCondition(result, 'Stalled').status).toBe('False');
            expect(findCondition(result, 'Reconciling').status).toBe('False');
          }
          const again = computeStatus({ ...input, previous: result.conditions, nowMs: index * 1_000 + 1 });
          expect(again.conditions).toEqual(result.conditions);
          if (kind !== 'deployed' && kind !== 'healed') expect(again.event).toBeNull();
          reached.add(kind);
          previous = result.conditions;
        });
      }),
      { numRuns: 500 },
    );
    expect(reached.size).toBe(15);
  });
});
