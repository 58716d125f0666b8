// Ends the tasks that hand their data to another service. Swarm orders nothing between services, and an update alone
// would not do: Swarm may pause it or roll it back, and the old tasks would then run beside their successors.
import type { Change } from '../../../core/diff/change.ts';
import { Fault } from '../../../core/fault.ts';
import { listLeavingWriters, type Transition } from '../../../core/swarm/leaving-writers.ts';
import type { ObservedSwarm } from '../../../core/swarm/objects.ts';
import { getHostname } from '../../../core/swarm/service-report.ts';
import { isOnDownNode } from '../../../core/swarm/stack-objects.ts';
import { toStoppedSpec } from '../../../core/swarm/stopped.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RunContext } from '../stack-runtime.ts';
import { waitUntilEnded } from './remove.ts';
import { updateService } from './update-service.ts';

/**
 * Throws if a task that must give up its data is on a node that is down. Call this before any service is changed, so
 * that a refusal takes nothing down.
 */
export function assertWritersReachable(observed: ObservedSwarm, transition: Transition): void {
  const lost = listLeavingWriters(observed, transition).find((task) => isOnDownNode(observed, task));
  if (!lost) return;
  const node = getHostname(observed, lost.NodeID ?? '');
  const service = observed.services.find(({ ID }) => ID === lost.ServiceID)?.Spec.Name ?? 'that was removed';
  throw new Fault(
    'WRITER_UNREACHABLE',
    `cannot give the data of service ${service} to another service: its task may still run on Swarm node ${node}, which is down`,
    { data: { swarmNode: node } },
  );
}

/**
 * Waits until the tasks that give up their data have ended. It stops only the services in `updates`, because their
 * update starts them again.
 */
export async function stopLeavingWriters(
  deps: Dependencies,
  observed: ObservedSwarm,
  transition: Transition,
  updates: readonly Change[],
  ctx: RunContext,
): Promise<void> {
  const writers = listLeavingWriters(observed, transition);
  if (writers.length === 0) return;
  for (const service of observed.services) {
    const isLeaving =
      updates.some(({ id }) => id === service.ID) && writers.some(({ ServiceID }) => ServiceID === service.ID);
    if (!isLeaving || !toStoppedSpec(service.Spec)) continue;
    ctx.note(`stopping ${service.Spec.Name}, whose data another service takes over`);
    await updateService(deps.swarm, service, ({ Spec }) => toStoppedSpec(Spec) ?? Spec, ctx.signal);
  }
  const subject = `the tasks of stack ${transition.project} that give up their data`;
  await waitUntilEnded(deps, subject, (current) => listLeavingWriters(current, transition), ctx.signal);
}
