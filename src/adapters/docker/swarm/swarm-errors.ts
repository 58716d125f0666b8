// Recognises the errors that concern the whole Swarm, and not the object of one call.
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';

const NOT_MANAGER = /not a swarm manager|not part of a swarm/i;
const NO_QUORUM =
  /does not have a leader|no elected cluster leader|lost leadership|DeadlineExceeded|deadline exceeded|code = (?:Unavailable|Canceled)|raft: (?:failed to process|stopped)/i;
const LOCKED = /swarm is encrypted and needs to be unlocked|swarm certificates have expired/i;

/** Returns other errors unchanged. */
export function toSwarmFault(error: unknown, node: string = LOCAL_NODE): unknown {
  if (!(error instanceof Fault)) return error;
  const create = (code: 'SWARM_NOT_MANAGER' | 'SWARM_UNAVAILABLE', problem: string, message: string): Fault =>
    new Fault(code, message, { data: { node, problem }, cause: error });
  const swarm = `the Swarm of node ${node}`;
  if (error.code === 'ENGINE_TIMEOUT')
    return create('SWARM_UNAVAILABLE', 'timeout', `${swarm} did not respond in time; it may have lost its quorum`);
  if (error.code !== 'ENGINE_REFUSED') return error;
  if (NOT_MANAGER.test(error.message))
    return create('SWARM_NOT_MANAGER', 'not-manager', `the Docker engine of node ${node} is not a Swarm manager`);
  if (NO_QUORUM.test(error.message))
    return create(
      'SWARM_UNAVAILABLE',
      'no-quorum',
      `${swarm} has no leader: more than half of its managers must be online`,
    );
  if (LOCKED.test(error.message))
    return create('SWARM_UNAVAILABLE', 'locked', `${swarm} is unusable: ${error.message}`);
  return error;
}
