// Adds the log of a service that answered badly to the error, because the page itself is never shown.
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { listRunningContainers } from '../runtime/running-containers.ts';
import type { AskedStack } from './service-client.ts';

export async function withServiceLog(
  { ctx, desired }: AskedStack,
  stack: LoadedStack,
  fault: Fault,
  signal: AbortSignal,
): Promise<Fault> {
  const service = String(fault.data['service']);
  const [container] = (await listRunningContainers(ctx, desired, service, signal).catch(ignoreFault)) ?? [];
  if (!container) return fault;
  const { id: containerId, taskId } = container;
  const problem = { service, containerId, ...(taskId && { taskId }), code: 'SERVICE_UNHEALTHY', message: '' } as const;
  const log = await ctx.runtimeFor(stack).readLogTail(problem);
  return log.length > 0 ? new Fault(fault.code, fault.message, { data: { ...fault.data, log } }) : fault;
}
