// Streams the logs of a stack's containers.

import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import { getStackControl } from '../../operations/runtime/stack-control.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { StackInput, StreamCall } from '../call.ts';
import { requireStack } from './lookup.ts';

export interface LogsInput extends StackInput {
  readonly service?: string | undefined;
  /** The number of past lines per container. */
  readonly tail: number;
  readonly follow: boolean;
  /** Fails instead of warning if a secret cannot be read for redaction. Set it for a reader without access to the host. */
  readonly requiresRedaction?: boolean;
}

export interface ContainerLogLine {
  readonly container: string;
  readonly line: string;
}

export async function streamLogs(
  ctx: OperationContext,
  { stack, service, tail, follow, requiresRedaction }: LogsInput,
  { stop, onItem, note }: StreamCall<ContainerLogLine>,
): Promise<void> {
  const node = ctx.forStack(stack);
  const failure = await hideDeployedSecrets(node, stack, { includesLiterals: true });
  if (failure) {
    const problem = `cannot redact all secrets from the logs of stack ${stack}: ${failure.message}`;
    const cure = `fix this, or run \`windlass logs ${stack}\` on the controller's host, without --server`;
    if (requiresRedaction) throw new Fault(failure.code, problem, { data: { cure }, cause: failure });
    note(`warning: ${problem}`);
  }
  const onLine = (container: string, line: string): void => onItem({ container, line });
  const request = { stack, service, tail, follow, signal: stop, onLine, note };
  if (await getStackControl(node, stack).readLogs(node, request)) return;
  await requireStack(ctx, stack);
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
}
