// Records the service updates that a deploy sends to Swarm, and continues those that Swarm pauses.
import type { Health } from '../../../core/status/health.ts';
import { toSentUpdate } from '../../../core/swarm/halted-updates.ts';
import { assessSwarmHealth } from '../../../core/swarm/health.ts';
import type { SwarmService } from '../../../core/swarm/objects.ts';
import { listPausedUpdates } from '../../../core/swarm/paused-updates.ts';
import { requireSwarm } from '../../../core/swarm/require-swarm.ts';
import { attempts } from '../../../state/attempts.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getAttemptTarget } from '../../images/stack-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { RunContext } from '../stack-runtime.ts';
import { updateService } from './update-service.ts';

/** Without this record, an update that Swarm rolled back while Windlass was down would look as if it was never sent. */
export function recordSentUpdate(
  { store }: Dependencies,
  stack: EvaluatedStack,
  key: string,
  before: SwarmService,
): void {
  attempts(store, stack.name).recordSentUpdate(getAttemptTarget(stack), key, toSentUpdate(before));
}

/**
 * Continues the paused updates whose new tasks have stayed up, by sending Swarm the same spec again. Returns whether
 * there were any.
 */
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
    attempts(deps.store, stack.name).countContinuation(key);
    recordSentUpdate(deps, stack, key, service);
    await updateService(deps.swarm, service, ({ Spec }) => Spec, ctx.signal);
  }
  return due.length > 0;
}

/**
 * Returns the stack's health during a deploy. If the deploy changes several services, a paused update does not fail it
 * at once, because the new task may have failed only for lack of one of the others.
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
