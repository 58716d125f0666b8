// Tells whether an edited secret or host file changes a service for whose health a running deploy waits.
import { isDeepStrictEqual } from 'node:util';
import { isSameDefinition } from '../core/render/desired-digest.ts';
import type { OperationContext } from '../operations/context.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';

/** Lists the services that the deploy's own commit now defines differently than when the deploy was planned. */
export async function listEditedServices(
  ctx: OperationContext,
  { stack, snapshot, resolved: planned }: EvaluatedStack,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const current = await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal);
  // The secrets that the deploy itself has generated are no edit.
  if (planned.unminted.length > 0 && current.planDigest === planned.planDigest) return [];
  return current.desired.services.flatMap((service) => {
    const before = planned.desired.services.find(({ name }) => name === service.name);
    return isSameDefinition(before, service) && isDeepStrictEqual(before?.mounts, service.mounts) ? [] : service.name;
  });
}

/** Whether the deploy waits for a container's health, and one of the `services` is among those that do not work. */
export async function isWaitingFor(
  ctx: OperationContext,
  planned: EvaluatedStack,
  services: readonly string[],
): Promise<boolean> {
  if (services.length === 0 || !ctx.deps.store.attempt(planned.name)?.touched) return false;
  const index = await ctx.runtimeFor(planned.stack).observeHealth(planned);
  const { problems } = (await ctx.forStack(planned.stack).evaluator.reevaluate(planned, index)).health;
  return (
    problems.some(({ code, taskId }) => code === 'SERVICE_UNHEALTHY' || taskId !== undefined) &&
    problems.some(({ service }) => services.includes(service))
  );
}
