// Streams the logs of a stack's containers.

import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isInInventory } from '../../operations/lifecycle/inventory.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import type { StackInput, StreamCall } from '../call.ts';
import { requireStack } from './lookup.ts';

export interface LogsInput extends StackInput {
  readonly service?: string | undefined;
  /** The number of past lines per container. */
  readonly tail: number;
  readonly follow: boolean;
}

export interface ContainerLogLine {
  readonly container: string;
  readonly line: string;
}

export async function streamLogs(
  ctx: OperationContext,
  { stack, service, tail, follow }: LogsInput,
  { stop, onItem }: StreamCall<ContainerLogLine>,
): Promise<void> {
  const options = { tail, follow, signal: stop };
  const { engine, observer } = ctx.forStack(stack).node;
  const index = await observer.observe('known');
  const containers = (index.containers.get(getProjectName(stack)) ?? []).filter(
    (container) => service === undefined || container.service === service,
  );
  if (containers.length === 0) {
    await requireStack(ctx, stack);
    if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
    throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
  }
  await hideDeployedSecrets(ctx, stack);
  await Promise.all(
    containers.map(async (container) => {
      try {
        for await (const line of engine.logs(container.id, options))
          onItem({ container: container.name, line: line.text });
      } catch (error) {
        if (!options.signal.aborted) throw error;
      }
    }),
  );
}
