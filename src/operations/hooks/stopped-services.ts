// Tracks the services that a deploy keeps stopped until it replaces them, and brings the old version back if it fails.
import { listProjectContainers, RUNNING } from '../../core/diff/containers.ts';
import { findAppliedRole } from '../../core/diff/one-shots.ts';
import { getErrorMessage, ignoreCodes } from '../../core/fault.ts';
import { listKeptStopped } from '../../core/hook/kept-stopped.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import { findWrittenUse, listServiceUses, listSuccessors } from '../../core/storage/service-uses.ts';
import { listContainerUses } from '../../core/storage/uses.ts';
import type { HookPorts } from '../../ports/hooks.ts';
import { attempts } from '../../state/attempts.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { listRunningHooks } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { stopService } from '../runtime/compose/stop-service.ts';
import { createHookDeps } from './hook-dependencies.ts';

const RESTORE_MS = 5 * 60_000;

/**
 * Records the services that finished hooks have left scaled down, so that the deploy starts them again. Call this
 * before the record of the hooks' run is cleared.
 */
export function recordKeptStopped({ deps: { store } }: OperationContext, state: HookState): void {
  attempts(store, state.run.stack).keepStopped(listKeptStopped(state));
}

const openPorts = (ctx: OperationContext, stack: EvaluatedStack): HookPorts =>
  createHookDeps(ctx, { ...stack, runningRevision: 'deployed' }, [], undefined).ports;

/**
 * Stops the services until the deploy replaces them, dependents first. Each service is recorded before its stop, so
 * that it is started again if the deploy fails.
 */
export async function stopUntilReplaced(
  ctx: OperationContext,
  planned: EvaluatedStack,
  services: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const { store } = ctx.deps;
  const ports = openPorts(ctx, planned);
  for (const { name } of sortByStartOrder((planned.applied ?? planned.resolved).desired.services).toReversed()) {
    if (!services.includes(name)) continue;
    const count = await ports.replicas(name, signal);
    attempts(store, planned.name).keepStopped({ [name]: count });
    await ports.scale(name, 0, signal);
  }
}

/**
 * Starts the stopped services that the deploy of `planned` has not replaced. One that cannot start now stays on record,
 * so that the next call tries again. A failure is reported as an event.
 */
export async function restoreStoppedServices(
  parent: OperationContext,
  planned: EvaluatedStack,
  isSelected: (service: string) => boolean = () => true,
): Promise<void> {
  const ctx = parent.forStack(planned.stack);
  const { store, redact } = ctx.deps;
  const { name: stack, snapshot, resolved } = planned;
  // The job of an interrupted hook may still be migrating the data.
  if (listRunningHooks(ctx.deps, stack).some(({ current }) => current)) return;
  const stopped = Object.entries(store.attempt(stack)?.stopped ?? {}).filter(([service]) => isSelected(service));
  const startOrder = sortByStartOrder((planned.applied ?? resolved).desired.services).map(({ name }) => name);
  for (const [service, count] of stopped.sort(([a], [b]) => startOrder.indexOf(a) - startOrder.indexOf(b)))
    try {
      const current = await ctx.evaluator.reevaluate(planned, await ctx.observer.observeStacks([resolved.desired]));
      if (isUnreplaced(ctx, current, service) && !(await restoreService(ctx, current, service, count))) continue;
      attempts(store, stack).releaseStopped(service);
    } catch (error) {
      const message = redact(`cannot start ${service} again, which the deploy had stopped: ${getErrorMessage(error)}`);
      publishEvent(ctx.deps, {
        stack,
        level: 'error',
        reason: 'StillStopped',
        message,
        revision: snapshot.revision.commit,
      });
    }
}

function isUnreplaced(ctx: OperationContext, current: EvaluatedStack, name: string): boolean {
  const { applied, index, diff, images } = current;
  const { desired } = current.resolved;
  const runtime = ctx.runtimeFor(current.stack);
  const replaced = runtime.listReplacedServices(current);
  const isMissing = (service: string): boolean =>
    diff.changes.some((change) => change.service === service && change.repair === 'create') &&
    runtime.assessService(current, service) === 'down';
  const successors = applied ? listSuccessors(applied.desired, desired, index, name) : [];
  if (successors.some((successor) => !isMissing(successor) && !replaced.includes(successor))) return false;
  if (replaced.includes(name)) return true;
  const service = desired.services.find((candidate) => candidate.name === name);
  if (!service || !applied) return false;
  // The old version must also come back if a failed start-first update has left no container, or if the commit was
  // reverted, so that there is nothing to replace.
  return isMissing(name) || (findAppliedRole({ applied, desired }, service) === 'running' && !images.updates[name]);
}

/**
 * Starts the old version of a service again. Returns false, and starts nothing, if a one-shot still works on the
 * service's storage.
 */
async function restoreService(
  ctx: OperationContext,
  current: EvaluatedStack,
  name: string,
  count: number,
): Promise<boolean> {
  const { applied, index, stack } = current;
  const { desired } = current.resolved;
  const ports = openPorts(ctx, current);
  // Do not use the deploy's signal, whose abort may be the reason for the failure.
  const signal = AbortSignal.timeout(RESTORE_MS);
  const own = listServiceUses(applied?.desired ?? desired, index, name);
  // A service that neither revision declares may be the one-shot of a commit between them.
  const isServer = (service: string): boolean => {
    const definition = desired.services.find((candidate) => candidate.name === service);
    return definition ? definition.oneShot !== true : applied?.roles[service] === 'running';
  };
  const oneShots = listProjectContainers(index, desired.project).filter(
    (container) =>
      RUNNING.has(container.state) &&
      !isServer(container.service) &&
      findWrittenUse(own, listContainerUses([container], index, { node: stack.node })),
  );
  // Wait for a one-shot on its first run. One that its restart policy repeats has failed and would never end, so stop
  // it.
  if (oneShots.some(({ state, detail }) => state !== 'restarting' && !detail?.restartCount)) return false;
  await stopService({ deps: ctx.deps, signal }, oneShots, 'halt');
  if ((await ports.replicas(name, signal)) < count) await ports.scale(name, count, signal);
  return true;
}

/**
 * Stops the services that were started for a pre hook's job and are down now. Such a service may have failed only
 * because the job had not run yet. The deploy then starts it afresh, without its restart backoff and failed health
 * checks.
 */
export async function stopFailedDependencies(
  ctx: OperationContext,
  current: EvaluatedStack,
  started: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  for (const name of started)
    if (ctx.runtimeFor(current.stack).assessService(current, name) === 'down')
      // Ignore a refusal, because a global Swarm service cannot be scaled.
      await openPorts(ctx, current).scale(name, 0, signal).catch(ignoreCodes('HOOK_FAILED'));
}
