// The controller sends the requests of hooks, so a loopback address never leads to a stack on another host.
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';

const LOOPBACK = /^(?:localhost\.?|127(?:\.\d+){3}|0\.0\.0\.0|\[::1?\])$/;

/** Refuses a request that is meant for one of the stack's own ports, and would reach whatever has that port here. */
export async function assertReachesNode(
  deps: Dependencies,
  { stack, services }: Desired,
  address: string,
): Promise<void> {
  const node = getNodeName(stack);
  const url = URL.parse(address);
  if (node === LOCAL_NODE || !url || !LOOPBACK.test(url.hostname)) return;
  const port = Number(url.port || (url.protocol === 'https:' ? 443 : 80));
  const isOwnPort = services.some(({ ports }) => ports.some(({ published }) => published === port));
  if (isOwnPort && !(await deps.sharesFileSystem()))
    throw new Fault(
      'HOOK_FAILED',
      `${url.host} is on the controller's host, but the stack publishes port ${port} on node ${node}; use the node's address, or an \`exec\` action`,
    );
}
