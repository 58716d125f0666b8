// Finds the deploys and the problems of single stacks.
import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import {
  describeStack,
  EVENT_DELAY_MS,
  findCondition,
  findDriftFinding,
  findServicesFinding,
  findStackFinding,
  type StackFacts,
} from '../../core/notify/stack-findings.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import type { Condition } from '../../core/status/condition.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { ControllerScope } from '../scope.ts';
import type { Observation } from './observation.ts';

export function observeStacks({ scope, problems, findings }: Observation): void {
  const { deps } = scope;
  for (const [stack, conditions] of deps.store.allConditions()) {
    if (isPseudoStack(stack) || mayBeFleetError(scope, stack, conditions)) continue;
    const failingSinceMs = problems.get(toProblemKey('stack', stack))?.sinceMs;
    const facts: StackFacts = { stack, conditions, failingSinceMs, readActivity: () => readActivity(deps, stack) };
    for (const [kind, find] of [
      ['stack', findStackFinding],
      ['services', findServicesFinding],
      ['drift', findDriftFinding],
    ] as const) {
      const key = toProblemKey(kind, stack);
      const finding = find(facts, problems.get(key));
      if (finding) findings.set(key, finding);
    }
  }
}

/** An invalid fleet.yaml makes every stack invalid, and is reported once. A condition of an older commit may be its result. */
function mayBeFleetError({ revision }: ControllerScope, stack: string, conditions: readonly Condition[]): boolean {
  const ready = findCondition(conditions, 'Ready');
  if (ready?.reason !== 'InvalidSpec') return false;
  const diagnostics = revision.snapshot?.fleet.broken.get(stack) ?? [];
  return ready.revision !== revision.commit || diagnostics.some(({ code }) => code === 'FLEET_INVALID');
}

function readActivity({ store, state }: Dependencies, stack: string): ReturnType<StackFacts['readActivity']> {
  const applied = store.applied(stack);
  if (!applied) return 'deploy';
  if (state.stack.rollbacks.get(stack)) return 'rollback';
  const attempt = store.attempt(stack);
  if (!attempt) return 'idle';
  return attempt.digest === applied.desired.digest && !attempt.imageUpdates ? 'repair' : 'deploy';
}

export function observeEvents({ scope, problems, events, findings, notices }: Observation): void {
  for (const { stack, reason, message, revision } of events) {
    const describe = (summary: string) => ({ ...describeStack(stack, summary, revision), reason, message });
    const keys = [toProblemKey('stack', stack), toProblemKey('uninstall', stack)] as const;
    if (reason === 'Deployed' || reason === 'Uninstalled') {
      const summary = reason === 'Deployed' ? 'deployed' : 'removed';
      notices.push({ content: { ...describe(summary), level: 'info', topic: 'deploy' }, coveredBy: keys });
    }
    if (reason === 'RetentionTightened')
      notices.push({
        content: { ...describe('fewer backups will be kept'), level: 'warning', topic: 'backup' },
        coveredBy: [],
      });
    if (reason === 'ImageAvailable') {
      // No commit caused this.
      const content = { ...describeStack(stack, 'update available'), reason, message };
      notices.push({ content: { ...content, level: 'info', topic: 'image' }, coveredBy: [] });
    }
    if (reason === 'VolumeLeft')
      notices.push({ content: { ...describe('data left behind'), level: 'warning', topic: 'data' }, coveredBy: [] });
    // No condition records this failure. Each resync repeats the event.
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
