// Streams the logs of a stack's containers.

import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isInInventory } from '../../operations/lifecycle/inventory.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import { getStackControl } from '../../operations/runtime/stack-control.ts';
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
  { stop, onItem, note }: StreamCall<ContainerLogLine>,
): Promise<void> {
  const node = ctx.forStack(stack);
  await hideDeployedSecrets(node, stack);
  const onLine = (container: string, line: string): void => onItem({ container, line });
  const request = { stack, service, tail, follow, signal: stop, onLine, note };
  if (await getStackControl(node, stack).readLogs(node, request)) return;
  await requireStack(ctx, stack);
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
}
