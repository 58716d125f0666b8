// Recognises the errors that concern the whole Swarm, and not the object of one call.

import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { hasWording } from '../../../core/wording.ts';

/** Returns other errors unchanged. */
export function toSwarmFault(error: unknown, node: string = LOCAL_NODE): unknown {
  if (!(error instanceof Fault)) return error;
  const create = (code: 'SWARM_NOT_MANAGER' | 'SWARM_UNAVAILABLE', problem: string, message: string): Fault =>
    new Fault(code, message, { data: { node, problem }, cause: error });
  const swarm = `the Swarm of node ${node}`;
  if (error.code === 'ENGINE_TIMEOUT')
    return create('SWARM_UNAVAILABLE', 'timeout', `${swarm} did not respond in time; it may have lost its quorum`);
  if (error.code !== 'ENGINE_REFUSED') return error;
  if (hasWording(DOCKER_WORDINGS.notManager, error.message))
    return create('SWARM_NOT_MANAGER', 'not-manager', `the Docker engine of node ${node} is not a Swarm manager`);
  if (hasWording(DOCKER_WORDINGS.noLeader, error.message))
    return create(
      'SWARM_UNAVAILABLE',
      'no-quorum',
      `${swarm} has no leader: more than half of its managers must be online`,
    );
  if (hasWording(DOCKER_WORDINGS.swarmSilent, error.message))
    return create('SWARM_UNAVAILABLE', 'no-quorum', `${swarm} did not answer: ${error.message}`);
  if (hasWording(DOCKER_WORDINGS.swarmLocked, error.message))
    return create('SWARM_UNAVAILABLE', 'locked', `${swarm} is unusable: ${error.message}`);
  return error;
}
