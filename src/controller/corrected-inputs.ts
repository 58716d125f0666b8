// Tells whether an edited secret or host file changes a service for whose health a running deploy waits.
import { isDeepStrictEqual } from 'node:util';
import { isWithin } from '../core/paths.ts';
import { isSameDefinition } from '../core/render/desired-digest.ts';
import type { OperationContext } from '../operations/context.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import type { Resolved } from '../operations/resolve/resolved.ts';

/** Whether a service can write one of the stack's host files, as an application does that keeps its settings in `.env`. */
async function canEditHostFiles(resolved: Resolved, signal: AbortSignal): Promise<boolean> {
  return Object.values((await resolved.project(signal)).services)
    .flatMap(({ volumes = [] }) => volumes)
    .some(
      ({ type, source, read_only: isReadOnly }) =>
        type === 'bind' && source && !isReadOnly && resolved.hostFiles.some(({ path }) => isWithin(path, source)),
    );
}

/**
 * Lists the services that the deploy's own commit now defines differently than when the deploy was planned. Unless a
 * person has asked, an edit that the stack may have made itself does not count.
 */
export async function listEditedServices(
  ctx: OperationContext,
  { stack, snapshot, resolved: planned }: EvaluatedStack,
  isAsked: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const current = await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal);
  // The secrets that the deploy itself has generated are no edit.
  if (planned.unminted.length > 0 && current.planDigest === planned.planDigest) return [];
  if (!isAsked && (await canEditHostFiles(current, signal))) return [];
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
  // A service that has yet to be started only waits for another one.
  const failing = problems.filter(({ code, taskId }) => code !== 'SETTLE_TIMEOUT' || taskId !== undefined);
  return (
    failing.some(({ code, taskId }) => code === 'SERVICE_UNHEALTHY' || taskId !== undefined) &&
    failing.some(({ service }) => services.includes(service))
  );
}
