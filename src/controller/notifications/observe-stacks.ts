// Finds the deploys and the problems of single stacks.

import type { FaultCode } from '../../core/fault.ts';
import { describeHoldEnd, findHoldFinding } from '../../core/notify/hold-finding.ts';
import { clear, failing, listSubjects, type ProblemKind, toProblemKey } from '../../core/notify/problem.ts';
import {
  type Activity,
  describeStack,
  EVENT_DELAY_MS,
  findDriftFinding,
  findServicesFinding,
  findStackFinding,
  type StackFacts,
} from '../../core/notify/stack-findings.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { FAULT_REASONS } from '../../core/status/fault-reason.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { isRolledBack } from '../../operations/reconcile/wanted-version.ts';
import { readStartHold } from '../../operations/start-check/read-hold.ts';
import { listAwaitedData } from '../../operations/start-check/record-hold.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { StartHoldRecord } from '../../state/records/start-hold.ts';
import type { ControllerScope } from '../scope.ts';
import type { Observation } from './observation.ts';

const MAX_SEARCHED_EVENTS = 20;
/** The events that are passed on as warnings. */
const WARNINGS: Readonly<Record<string, { readonly topic: string; readonly summary: string }>> = {
  HoldEnded: { topic: 'deploy', summary: 'hold ended' },
  PortExposed: { topic: 'deploy', summary: 'a port is open on every address' },
  TablesShrank: { topic: 'deploy', summary: 'an update removes rows' },
  UpdateUnrehearsed: { topic: 'deploy', summary: 'an update goes on without a verdict' },
  RetentionTightened: { topic: 'backup', summary: 'fewer backups will be kept' },
  DumpReplaced: { topic: 'backup', summary: 'backups now stop a database' },
  DumpUnproven: { topic: 'backup', summary: 'a dump is unproven' },
  ImageFilesHidden: { topic: 'image', summary: 'a volume hides new files' },
  FilesKeepOwner: { topic: 'data', summary: 'files keep their old owner' },
  DataEmptied: { topic: 'data', summary: 'a backup found data gone' },
  DataVanished: { topic: 'data', summary: 'data has vanished' },
  VolumeLeft: { topic: 'data', summary: 'data left behind' },
};
const IMAGE_NOTICES: Readonly<Record<string, string>> = {
  ImageAvailable: 'update available',
  ImageRecorded: 'updated by something else',
};

export function observeStacks(observation: Observation): void {
  const { scope, problems, findings } = observation;
  const { deps } = scope;
  const records = deps.state.stack.health.entries();
  const holds = deps.state.stack.startHolds.entries();
  const nowMs = deps.clock.nowMs();
  // Temporary stacks, such as opened backups, get no alerts. Nobody depends on them, and one may run for hours without
  // being ready.
  const copies = deps.state.archive.activeDrills.list().flatMap(({ names }) => names);
  for (const [stack, conditions] of deps.store.allConditions()) {
    if (isPseudoStack(stack) || copies.includes(stack)) continue;
    const health = records.get(stack) ?? {};
    const facts: StackFacts = {
      stack,
      conditions,
      health,
      nowMs,
      readActivity: () => readActivity(deps, stack, conditions),
      readRollbackRequest: () => deps.state.stack.rollbacks.get(stack)?.request?.atMs,
      readRollbackEnd: (sinceMs) =>
        deps.store
          .events({ stack, limit: MAX_SEARCHED_EVENTS })
          .findLast(({ reason, atMs }) => reason === 'RollbackEnded' && atMs >= sinceMs)?.message,
    };
    const covered = observeHold(observation, facts, holds.get(stack));
    for (const [kind, find] of [
      ['stack', findStackFinding],
      ['services', findServicesFinding],
      ['drift', findDriftFinding],
    ] as const) {
      if (kind === 'stack' && mayBeFleetError(scope, stack, conditions)) continue;
      const key = toProblemKey(kind, stack);
      const finding = find(facts, problems.get(key));
      if (finding && !(finding.state === 'failing' && covered.includes(kind))) findings.set(key, finding);
    }
  }
}

/** Returns the kinds of problems that the hold's alert stands for. */
function observeHold(
  { scope: { deps }, problems, findings }: Observation,
  facts: StackFacts,
  record: StartHoldRecord | undefined,
): readonly ProblemKind[] {
  const key = toProblemKey('hold', facts.stack);
  const hold = readStartHold(deps, facts.stack);
  if (hold) findings.set(key, findHoldFinding(facts, { ...record, ...hold }, problems.get(key)));
  else if (!record && problems.has(key)) findings.set(key, describeHoldEnd(facts));
  return [...(record && !record.isBehind ? ['stack' as const] : []), ...(record?.isDown ? ['services' as const] : [])];
}

/** A page that fails after a restore or a rollback is no outage of the containers, so it is a problem of its own. */
export function observePages({ scope, problems, findings }: Observation): void {
  const checks = scope.deps.state.stack.pageChecks.entries();
  for (const [stack, { failure: message }] of checks) {
    const content = { ...describeStack(stack, 'the application does not work'), topic: 'health', reason: 'PageFailed' };
    if (message) findings.set(toProblemKey('page', stack), failing({ ...content, level: 'error', message }));
  }
  for (const stack of listSubjects(problems, 'page')) {
    if (checks.has(stack) || !isInInventory(scope.deps, stack)) continue;
    const content = { ...describeStack(stack, 'the page no longer fails'), topic: 'health', reason: 'PageRecovered' };
    findings.set(toProblemKey('page', stack), clear({ ...content, message: '' }));
  }
}

/** A stack whose registry cannot be read gets no image updates, although it is Ready. */
export function observeImageChecks({ scope, problems, findings }: Observation): void {
  const checks = scope.deps.state.stack.imageChecks.entries();
  for (const stack of new Set([...checks.keys(), ...listSubjects(problems, 'images')])) {
    const key = toProblemKey('images', stack);
    const check = checks.get(stack);
    if (check && check.failing.length > 0) {
      const message = check.error ?? `cannot check ${check.failing.join(', ')}`;
      const content = { ...describeStack(stack, 'the registry check fails'), reason: 'ImageCheckFailed', message };
      findings.set(key, failing({ ...content, level: 'error', topic: 'images' }));
    } else if (problems.has(key)) {
      const summary = check ? 'the registry can be read again' : 'the registry is no longer checked';
      findings.set(
        key,
        clear({ ...describeStack(stack, summary), topic: 'images', reason: 'ImageCheckRecovered', message: '' }),
      );
    }
  }
}

/**
 * Whether the stack may be invalid only because fleet.yaml is, which is reported once for the whole fleet. An
 * InvalidSpec condition from an older commit counts too, because its cause is no longer known.
 */
function mayBeFleetError({ revision }: ControllerScope, stack: string, conditions: readonly Condition[]): boolean {
  const ready = findCondition(conditions, 'Ready');
  if (ready?.reason !== 'InvalidSpec') return false;
  const diagnostics = revision.snapshot?.fleet.broken.get(stack) ?? [];
  return ready.revision !== revision.commit || diagnostics.some(({ code }) => code === 'FLEET_INVALID');
}

function readActivity(deps: Dependencies, stack: string, conditions: readonly Condition[]): Activity {
  const { store } = deps;
  const applied = store.applied(stack);
  const attempt = store.attempt(stack);
  const isRunning = attempt?.lastFault === null;
  const reason = findCondition(conditions, 'Ready')?.reason;
  if (!applied) return { kind: 'deploy', isRunning };
  // A hook that could not restore its replica counts has left the applied version down.
  if (reason === 'RestoreFailed') return { kind: 'repair', isRunning: false };
  const isHeal = attempt?.operation === 'heal';
  // A failed heal counts only if the Ready condition has its reason. That condition may instead be about a newer commit
  // that is blocked, and then says nothing about the heal.
  if (isHeal && (isRunning || FAULT_REASONS[attempt.lastFault?.code as FaultCode] === reason))
    return { kind: 'repair', isRunning };
  if (isRolledBack(deps, stack)) return { kind: 'rollback', isRunning };
  return { kind: attempt && !isHeal ? 'deploy' : 'idle', isRunning };
}

/** Vanished data that the stack waits for is named in the alert of its hold. */
const isNamedByHold = (deps: Dependencies, { stack, reason, message }: StackEvent): boolean =>
  reason === 'DataVanished' &&
  listAwaitedData(deps, stack).some(({ notice }) => deps.redact(notice.message) === message);

export function observeEvents({ scope, problems, events, findings, notices }: Observation): void {
  for (const { stack, level, reason, message, revision } of events.filter(
    (event) => !isNamedByHold(scope.deps, event),
  )) {
    const describe = (summary: string) => ({ ...describeStack(stack, summary, revision), reason, message });
    const keys = [
      toProblemKey('stack', stack),
      toProblemKey('uninstall', stack),
      toProblemKey('services', stack),
      toProblemKey('hold', stack),
    ] as const;
    if (reason === 'Deployed' || reason === 'Uninstalled') {
      const summary = reason === 'Deployed' ? 'deployed' : 'removed';
      notices.push({ content: { ...describe(summary), level: 'info', topic: 'deploy' }, coveredBy: keys });
    }
    if (reason === 'RollbackEnded')
      notices.push({
        content: { ...describe('rollback ended'), level: 'info', topic: 'deploy' },
        coveredBy: [keys[0]],
      });
    const warning = WARNINGS[reason];
    if (warning)
      notices.push({
        content: { ...describe(warning.summary), level: 'warning', topic: warning.topic },
        coveredBy: [],
      });
    if (reason === 'ClockJumped' && level === 'warning')
      notices.push({
        content: { title: 'the clock has jumped', reason, message, level, topic: 'backup' },
        coveredBy: [],
      });
    const image = IMAGE_NOTICES[reason];
    // The notice names no revision, because a new image does not come from a commit.
    if (image)
      notices.push({
        content: { ...describeStack(stack, image), reason, message, level, topic: 'image' },
        coveredBy: [],
      });
    // Each retry of the removal repeats the event.
    if (reason === 'UninstallFailed')
      findings.set(keys[1], failing({ ...describe('removal failed'), level: 'error', topic: 'prune' }));
  }
  for (const stack of listSubjects(problems, 'uninstall')) {
    const isReady = findCondition(scope.deps.store.conditions(stack), 'Ready')?.status === 'True';
    if (!isReady || !scope.revision.isManaged(stack)) continue;
    const content = { ...describeStack(stack, 'kept'), topic: 'prune', reason: 'Recovered' };
    findings.set(toProblemKey('uninstall', stack), clear({ ...content, message: 'git declares the stack again' }));
  }
}

const isRemoved = (deps: Dependencies, stack: string): boolean =>
  deps.store.conditions(stack).length === 0 && !isInInventory(deps, stack);

/** Call this last: it overrides the other findings about a stack that no longer exists. */
export function observeRemovals({ scope, problems, findings }: Observation): void {
  for (const [key, { stack, topic }] of problems) {
    // A request may name a stack that it has yet to create.
    if (stack === undefined || topic === 'request' || !isRemoved(scope.deps, stack)) continue;
    const message = `the stack no longer exists, which ends its ${topic} problem`;
    findings.set(key, clear({ ...describeStack(stack, 'removed'), topic, reason: 'Removed', message }, EVENT_DELAY_MS));
  }
}
