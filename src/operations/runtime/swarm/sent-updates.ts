// Records the updates that a deploy sends to the Swarm, and sees those through that Swarm pauses.
import type { Health } from '../../../core/status/health.ts';
import { toSentUpdate } from '../../../core/swarm/halted-updates.ts';
import { assessSwarmHealth } from '../../../core/swarm/health.ts';
import type { SwarmService } from '../../../core/swarm/objects.ts';
import { listPausedUpdates } from '../../../core/swarm/paused-updates.ts';
import { requireSwarm } from '../../../core/swarm/require-swarm.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isAttemptOf } from '../../images/stack-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { RunContext } from '../stack-runtime.ts';
import { updateService } from './update-service.ts';

/** Without this record, a rollback during a crash would look like an update that was never sent. */
export function recordSentUpdate(
  { store }: Dependencies,
  stack: EvaluatedStack,
  key: string,
  before: SwarmService,
): void {
  const attempt = store.attempt(stack.name);
  if (attempt && isAttemptOf(attempt, stack))
    store.putAttempt({ ...attempt, sentUpdates: { ...attempt.sentUpdates, [key]: toSentUpdate(before) } });
}

export function countContinuation({ store }: Dependencies, stack: EvaluatedStack, key: string): void {
  const attempt = store.attempt(stack.name);
  if (!attempt) return;
  const { continuations } = attempt;
  store.putAttempt({ ...attempt, continuations: { ...continuations, [key]: (continuations?.[key] ?? 0) + 1 } });
}

/** Returns whether it has continued any. Swarm does so when it gets the same spec again. */
export async function continuePausedUpdates(
  deps: Dependencies,
  stack: EvaluatedStack,
  ctx: RunContext,
): Promise<boolean> {
  const due = listPausedUpdates(stack, deps.store.attempt(stack.name)).filter(
    ({ hasOldTasks, mayContinue, provenAtMs }) => hasOldTasks && mayContinue && provenAtMs <= stack.index.observed.atMs,
  );
  for (const { key, service } of due) {
    ctx.note(`continuing the paused update of ${key}, whose new tasks have stayed up`);
    countContinuation(deps, stack, key);
    recordSentUpdate(deps, stack, key, service);
    await updateService(deps.swarm, service, ({ Spec }) => Spec, ctx.signal);
  }
  return due.length > 0;
}

/**
 * A pause does not fail a deploy at once if that changes several services, because the new task may only have missed one
 * of the others.
 */
export function assessRollout({ store }: Dependencies, stack: EvaluatedStack): Health {
  const { health, applied, index } = stack;
  if (health.state !== 'failed') return health;
  const { desired } = stack.resolved;
  const attempt = store.attempt(stack.name);
  const changed = desired.services.filter(
    ({ name }) => attempt?.sentUpdates?.[name] || !applied?.desired.services.some((old) => old.name === name),
  );
  const awaited = listPausedUpdates(stack, attempt).flatMap(({ key, mayContinue }) => (mayContinue ? key : []));
  if (changed.length < 2 || awaited.length === 0) return health;
  const swarm = requireSwarm(index.observed);
  const { state } = assessSwarmHealth({ desired, applied, index }, swarm, attempt?.sentUpdates, awaited);
  return { ...health, state };
}
