// Removes a Swarm stack, or the parts of it that are no longer declared. Volumes are never removed.
import { asFault, Fault } from '../../../core/fault.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { listUndeclaredNetworks } from '../../../core/swarm/diff-networks.ts';
import { listJobServices } from '../../../core/swarm/job-service.ts';
import type { ObservedSwarm, SwarmTask } from '../../../core/swarm/objects.ts';
import { listStackServices, listStoppingTasks } from '../../../core/swarm/stack-objects.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RunContext } from '../stack-runtime.ts';
import { removeUnusedFiles } from './files.ts';

const POLL_MS = 250;
/** A network stays in use for a moment after its last task has stopped. */
const NETWORK_TRIES = 8;

export async function removeStack(deps: Dependencies, project: string, signal: AbortSignal): Promise<void> {
  const { swarm, clock } = deps;
  const observed = await swarm.observe(signal);
  for (const { ID } of [...listStackServices(observed, project), ...listJobServices(observed, project)])
    await swarm.removeService(ID, signal);
  await waitForRemovedTasks(deps, project, signal);
  // As on Compose, a network that another stack still uses is kept.
  for (const { Id } of listUndeclaredNetworks({ project }, observed))
    for (let tries = 1; !(await swarm.removeNetwork(Id, signal)) && tries < NETWORK_TRIES; tries++)
      await clock.sleep(POLL_MS, signal);
  await removeUnusedFiles(swarm, project, null, signal);
}

/** The containers of a removed service hold their ports and write to their volumes until they have stopped. */
export function waitForRemovedTasks(deps: Dependencies, project: string, signal: AbortSignal): Promise<void> {
  const subject = `the tasks of the removed services of stack ${project}`;
  return waitUntilEnded(deps, subject, (observed) => listStoppingTasks(observed, project), signal);
}

export async function waitUntilEnded(
  { swarm, clock, settings }: Dependencies,
  subject: string,
  listRemaining: (observed: ObservedSwarm) => readonly SwarmTask[],
  signal: AbortSignal,
): Promise<void> {
  const startMs = clock.nowMs();
  for (;;) {
    const tasks = listRemaining(await swarm.observe(signal));
    if (tasks.length === 0) return;
    const graceMs = Math.max(...tasks.map(({ Spec }) => Number(Spec.ContainerSpec['StopGracePeriod'] ?? 0) / 1e6));
    if (clock.nowMs() - startMs > settings.timeoutMs + graceMs)
      throw new Fault('SETTLE_TIMEOUT', `${subject} did not stop in time`);
    await clock.sleep(POLL_MS, signal);
  }
}

/**
 * Removes the networks, configs and secrets that the stack no longer declares. Old tasks use them until the update has
 * completed. A failure is only logged, because the stack is deployed.
 */
export async function removeLeftovers(
  { swarm, redact }: Dependencies,
  desired: Desired,
  ctx: RunContext,
): Promise<void> {
  if (!desired.swarm) return;
  try {
    for (const { Id, Name } of listUndeclaredNetworks(desired, await swarm.observe(ctx.signal)))
      if (await swarm.removeNetwork(Id, ctx.signal)) ctx.note(`removed network ${Name}`);
    for (const name of await removeUnusedFiles(swarm, desired.project, desired.swarm, ctx.signal))
      ctx.note(`removed ${name}`);
  } catch (error) {
    ctx.signal.throwIfAborted();
    ctx.note(`warning: cannot remove unused objects: ${redact(asFault(error, 'ENGINE_REFUSED').message)}`);
  }
}
