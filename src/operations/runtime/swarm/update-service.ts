// Updates a Swarm service. Swarm accepts an update only for the current version, which changes as its tasks progress.
import { Fault } from '../../../core/fault.ts';
import type { ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import type { Swarm } from '../../../ports/swarm.ts';

const MAX_TRIES = 5;

/** `edit` returns the new spec, and is called again whenever the service has changed. */
export async function updateService(
  swarm: Swarm,
  observed: SwarmService,
  edit: (service: SwarmService) => ServiceSpec,
  signal: AbortSignal,
): Promise<void> {
  const name = observed.Spec.Name;
  let service = observed;
  for (let tries = 1; !(await swarm.updateService(service, edit(service), signal)); tries++) {
    const current = (await swarm.observe(signal)).services.find(({ ID }) => ID === observed.ID);
    if (!current) throw new Fault('ENGINE_REFUSED', `cannot update service ${name}: it was removed meanwhile`);
    if (tries === MAX_TRIES) throw new Fault('ENGINE_REFUSED', `cannot update service ${name}: it keeps changing`);
    service = current;
  }
}
