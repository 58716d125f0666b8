// Quiesces and restarts services. Containers are recorded first, so that the next operation restarts them after a
// crash.

import { type Fault, ignoreFault } from '../../core/fault.ts';
import type { Quiesce } from '../../core/spec/kinds/backup.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { QuiescedContainer } from '../../state/records/quiesce.ts';
import {
  addQuiesced,
  endClientStop,
  findClientStopCause,
  getActiveMove,
  getClientStop,
  getQuiesceCause,
  listQuiesced,
  markMove,
  putQuiesced,
  releaseFromMove,
} from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { isHealed } from '../hooks/supersede.ts';
import { finishIfCancelled } from '../runtime/compose/stop-service.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import { planServiceQuiesce } from '../runtime/swarm/data/quiesce-services.ts';
import type { StopOptions } from './end-servers.ts';
import { planTaskPause } from './pause-tasks.ts';
import { putBackRestartPolicies } from './restart-policies.ts';
import { observeStack } from './running-containers.ts';
import { planQuiesce, type RestartOptions, restartListed, stopListed } from './stop-and-restart.ts';

export interface QuiesceOptions extends StopOptions {
  /** The ID of a move. The containers then stay quiesced until that move ends. */
  readonly move?: string | undefined;
  /** The Swarm services whose containers are paused, because a stop would replace them. */
  readonly irreplaceable?: readonly string[];
}

/** Records the containers, and then stops or pauses them as `modes` says. A second call adds to those of the first. */
export async function quiesceStack(
  parent: OperationContext,
  stack: string,
  modes: ReadonlyMap<string, Quiesce>,
  { move, irreplaceable = [], ...options }: QuiesceOptions,
): Promise<void> {
  const ctx = parent.forStack(stack);
  const project = getProjectName(stack);
  const { signal, note } = options;
  if (isSwarmStack(ctx, stack)) {
    const stops = new Map([...modes].filter(([service]) => !irreplaceable.includes(service)));
    const services = await planServiceQuiesce(ctx, project, stops, signal);
    const tasks = await planTaskPause(ctx, project, irreplaceable, signal);
    for (const [service, mode] of modes)
      if (mode !== 'none') note?.(`${stops.has(service) ? 'stopping' : 'pausing'} ${service}`);
    if (services.length + tasks.length === 0) return;
    addQuiesced(ctx.deps, stack, [...services, ...tasks.map(({ id }): QuiescedContainer => ({ id, how: 'pause' }))]);
    await stopListed(ctx, stack, services, options);
    // The pauses come last, because a service that shuts down may still need the others.
    for (const { id, engine } of tasks) await finishIfCancelled(signal, (signal) => engine.pause(id, signal));
    return;
  }
  const quiesced = await planQuiesce(ctx, stack, modes, note);
  const containers = move === undefined ? [] : await observeStack(ctx, stack);
  if (quiesced.length > 0) addQuiesced(ctx.deps, stack, quiesced);
  if (move !== undefined) markMove(ctx.deps, stack, move, containers);
  await stopListed(ctx, stack, quiesced, options);
}

/**
 * Restarts the quiesced containers, unless a move other than `move` stopped them. It is idempotent and skips removed
 * containers. A service that cannot start or does not come back causes only a warning, because the caller may be about
 * to repair it. Its failure is returned.
 */
export async function unquiesceStack(
  parent: OperationContext,
  stack: string,
  options: ReleaseOptions,
): Promise<Fault | null> {
  const ctx = parent.forStack(stack);
  const moving = getActiveMove(ctx.deps, stack);
  if (moving !== null && moving !== options.move) return null;
  // Delete the move record first: the stack may write data from here on, and crash recovery must finish the restart.
  if (moving !== null) releaseFromMove(ctx.deps, stack);
  await takeOverClientStop(ctx, stack, options.signal);
  return restartQuiesced(ctx, stack, options);
}

/** Turns the containers that were stopped for the restore of their database into quiesced ones, once they may start. */
async function takeOverClientStop(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<void> {
  const stop = getClientStop(ctx.deps, stack);
  if (!stop || findClientStopCause(ctx.deps, stack) !== null) return;
  const existing = stop.containers.some(({ restart }) => restart)
    ? await ctx.deps.engine.observeProject(getProjectName(stack), signal)
    : [];
  const remaining = stop.containers.filter(({ id }) => existing.some((container) => container.id === id));
  await putBackRestartPolicies(ctx, remaining, signal, warnOfLostPolicy(ctx, stack));
  const quiesced = stop.containers.map(({ restart: _back, ...entry }) => ({ ...entry, by: 'restore' as const }));
  addQuiesced(ctx.deps, stack, quiesced);
  endClientStop(ctx.deps, stack);
}

export const warnOfLostPolicy = (ctx: OperationContext, stack: string) => (id: string, refusal: Fault) =>
  warn(ctx, stack, `cannot give container ${id.slice(0, 12)} its restart policy back: ${refusal.message}`);

function warn({ deps }: OperationContext, stack: string, message: string): void {
  publishEvent(deps, { stack, level: 'warning', reason: 'Unhealthy', message: deps.redact(message), revision: '' });
}

interface ReleaseOptions extends RestartOptions {
  /** The ID of the move that releases its own stop. */
  readonly move?: string | undefined;
  /** Set if no other work on the stack follows, so that the record may stay for another try. */
  readonly mayRetry?: boolean | undefined;
}

/**
 * Starts the quiesced services again. Returns the failure of a service that did not come back, which is also published
 * as an event. The record ends even then, and heals take over, because the next commit or restore may be the only cure.
 */
export async function restartQuiesced(
  ctx: OperationContext,
  stack: string,
  options: ReleaseOptions,
): Promise<Fault | null> {
  const { deps } = ctx;
  const quiesced = listQuiesced(deps, stack);
  if (quiesced.length === 0) return null;
  const cause = getQuiesceCause(deps, stack);
  options.note?.('starting the services again');
  let isRefused = false;
  const onRefused = (): void => {
    isRefused = true;
  };
  const fault = await restartListed(ctx, stack, quiesced, { ...options, onRefused });
  // Without heals, crash recovery keeps trying until another operation needs the stack.
  const refusal =
    fault && isRefused && options.mayRetry && !(await isLeftToHeals(ctx, stack)) && deps.redact(fault.message);
  putQuiesced(deps, stack, refusal ? quiesced.map((entry) => ({ ...entry, refusal })) : []);
  if (fault && quiesced[0]?.refusal === undefined) warn(ctx, stack, `after a ${cause}, ${fault.message}`);
  return fault;
}

async function isLeftToHeals(ctx: OperationContext, name: string): Promise<boolean> {
  const applied = ctx.deps.store.applied(name);
  const loaded = applied && (await loadStackAtRevision(ctx, applied.revision, name).catch(ignoreFault));
  return !loaded || isHealed(ctx, loaded.stack);
}
