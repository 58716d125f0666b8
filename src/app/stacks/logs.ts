// Streams the logs of a stack's containers.
import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isInInventory } from '../../operations/lifecycle/inventory.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import { requireStack } from './lookup.ts';

export async function streamLogs(
  ctx: OperationContext,
  stack: string,
  service: string | undefined,
  options: { readonly tail: number; readonly follow: boolean; readonly signal: AbortSignal },
  onLine: (container: string, line: string) => void,
): Promise<void> {
  const index = await ctx.observer.observe('known');
  const containers = (index.containers.get(stack) ?? []).filter(
    (container) => service === undefined || container.service === service,
  );
  if (containers.length === 0) {
    await requireStack(ctx, stack);
    if (!isInInventory(ctx.deps.store, stack)) throw stackNotDeployedFault(stack);
    throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
  }
  await hideDeployedSecrets(ctx, stack);
  await Promise.all(
    containers.map(async (container) => {
      try {
        for await (const line of ctx.deps.engine.logs(container.id, options))
          onLine(container.name, ctx.deps.redact(line.text));
      } catch (error) {
        if (!options.signal.aborted) throw error;
      }
    }),
  );
}
