// Changes the ingress ports of a service while none of its tasks runs, because Swarm's routing mesh cannot serve two
// different port lists for one service.
//
// A forced update afterwards would open the ports again, but too late for an update that fails or that Swarm rolls
// back.
import type { ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import { toStoppedSpec } from '../../../core/swarm/stopped.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RunContext } from '../stack-runtime.ts';
import { updateService } from './update-service.ts';
import { waitForTasks } from './wait-for-tasks.ts';

/**
 * The running version comes back on the new ports, so that the rest of the change is an ordinary update: it keeps its
 * order, and Swarm can roll it back. A service that was stopped already stays so until that update. After a crash, the
 * ports still differ from git's, so the next deploy continues here.
 */
export async function changeIngressPorts(
  deps: Dependencies,
  stack: string,
  service: SwarmService,
  { EndpointSpec = {} }: ServiceSpec,
  ctx: RunContext,
): Promise<void> {
  const { signal } = ctx;
  let running = service.Spec;
  ctx.note(`stopping ${running.Name}, because its published ports change`);
  const stop = ({ Spec }: SwarmService): ServiceSpec => {
    running = Spec;
    return toStoppedSpec(Spec) ?? Spec;
  };
  await updateService(deps.swarm, service, stop, signal);
  await waitForTasks(deps, { stack, action: 'stop', signal }, [service]);
  await updateService(deps.swarm, service, () => ({ ...running, EndpointSpec }), signal);
}
