// Streams the logs of a stack's containers, in time order.

import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import { getStackControl } from '../../operations/runtime/stack-control.ts';
import type { LogLine } from '../../ports/container-engine.ts';
import { isInInventory } from '../../state/inventory.ts';
import { findKeptLog } from '../../state/live-runs.ts';
import type { StackInput, StreamCall } from '../call.ts';
import { requireStack } from './lookup.ts';

export interface LogsInput extends StackInput {
  readonly service?: string | undefined;
  /** The number of past lines per container. */
  readonly tail: number;
  /** Leaves out the lines from before this time. */
  readonly sinceMs?: number | undefined;
  readonly follow: boolean;
  /** Fails instead of warning if a secret cannot be read for redaction. Set it for a reader without access to the host. */
  readonly requiresRedaction?: boolean;
}

export interface ContainerLogLine {
  readonly container: string;
  readonly line: string;
  /** When the engine received the line, or null if it does not say. */
  readonly atMs: number | null;
}

export async function streamLogs(
  ctx: OperationContext,
  { stack, service, tail, sinceMs, follow, requiresRedaction }: LogsInput,
  { stop, onItem, note }: StreamCall<ContainerLogLine>,
): Promise<void> {
  const node = ctx.forStack(stack);
  async function hideSecrets(): Promise<void> {
    const failure = await hideDeployedSecrets(node, stack, { includesLiterals: true });
    if (!failure) return;
    const problem = `cannot redact all secrets from the logs of stack ${stack}: ${failure.message}`;
    const cure = `fix this, or run \`windlass logs ${stack}\` on the controller's host, without --server`;
    if (requiresRedaction) throw new Fault(failure.code, problem, { data: { cure }, cause: failure });
    note(`warning: ${problem}`);
  }
  await hideSecrets();
  const kept = findKeptLog(ctx.deps.store, stack);
  if (kept && (service ?? kept.service) === kept.service)
    note(`\`windlass history ${stack}\` shows what ${kept.service} printed when it last failed`);
  const onLine = (container: string, { text, atMs }: LogLine): void =>
    onItem({ container, line: text, atMs: atMs === undefined ? null : Math.floor(atMs) });
  const request = { stack, service, tail, sinceMs, follow, signal: stop, hideSecrets, onLine, note };
  if (await getStackControl(node, stack).readLogs(node, request)) return;
  await requireStack(ctx, stack);
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
}
