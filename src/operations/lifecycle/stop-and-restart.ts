// Stops running containers or Swarm services, and starts the same ones again. Containers go as Compose would have them:
// in dependency and health order, with their lifecycle hooks and their shared namespaces. The caller records the list
// first, so that it survives a crash.

import { awaitAll } from '../../core/async/concurrency.ts';
import { hasComposeHooks, hasPreStartHooks } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { isLater } from '../../core/diff/namespaces.ts';
import { isOneShot } from '../../core/diff/one-shots.ts';
import { catchRefusal, createStartFault } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { Quiesce } from '../../core/spec/kinds/backup.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { ClientStop, QuiescedContainer } from '../../state/records/quiesce.ts';
import { listQuiesced, withQuiesced } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import {
  type ComposeHookInput,
  createStopSettings,
  loadComposeHookInput,
} from '../runtime/compose/compose-hook-input.ts';
import { listJoinedIds, startAtFixedAddresses } from '../runtime/compose/fixed-addresses.ts';
import { isRunning, selectService } from '../runtime/compose/select-restart.ts';
import { startInOrder, stopInOrder } from '../runtime/compose/service-order.ts';
import { finishIfCancelled, stopService } from '../runtime/compose/stop-service.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import { quiesceServices, type RestartControl, restartServices } from '../runtime/swarm/data/quiesce-services.ts';
import { recordCoveredData } from '../storage/covered-data.ts';
import { endServersInTasks, endUnreachedServers, type StopOptions } from './end-servers.ts';
import { unpauseTasks } from './pause-tasks.ts';
import { turnOffRestartPolicies } from './restart-policies.ts';
import { RestartWatch } from './restart-watch.ts';
import { observeStack } from './running-containers.ts';

export type RestartOptions = StopOptions & RestartControl;

export const toStops = (services: readonly string[]): ReadonlyMap<string, Quiesce> =>
  new Map(services.map((service) => [service, 'stop']));

/**
 * Lists the running containers that `modes` affects, in start order. That includes those that joined a namespace of a
 * stopped container, because it gets new namespaces when it starts.
 */
export async function planQuiesce(
  ctx: OperationContext,
  stack: string,
  modes: ReadonlyMap<string, Quiesce>,
  note?: (line: string) => void,
): Promise<readonly QuiescedContainer[]> {
  const running = (await observeStack(ctx, stack)).filter(isRunning);
  const declared = sortByStartOrder(findInInventory(ctx.deps, stack)?.desired.services ?? []).map(({ name }) => name);
  const services = [...new Set([...declared, ...modes.keys(), ...running.map(({ service }) => service)])];
  const planned: QuiescedContainer[] = [];
  const restarted = new Set<string>();
  const lines = new Set<string>();
  for (const container of services.flatMap((name) => running.filter(({ service }) => service === name))) {
    const { id, state, health } = container;
    const mode = modes.get(container.service) ?? 'none';
    const rejoins = listJoinedIds(container).some((parent) => restarted.has(parent));
    if (mode === 'none' && !rejoins) continue;
    // A crash-looping container cannot be paused and would write on its next start, so stop it.
    const how = mode === 'none' ? 'rejoin' : state === 'restarting' ? 'stop' : mode;
    if (how === 'stop' || rejoins) restarted.add(id);
    if (how !== 'rejoin') lines.add(`${how === 'stop' ? 'stopping' : 'pausing'} ${container.service}`);
    planned.push({ id, how, ...(state === 'restarting' || health === 'unhealthy' ? { wasFailing: true } : {}) });
  }
  for (const line of lines) note?.(line);
  return planned;
}

/** `loadHooks` runs Compose, once, so call it only for a service that has hooks. */
function createScope(ctx: OperationContext, stack: string, { signal, note }: StopOptions) {
  const applied = findInInventory(ctx.deps, stack);
  let loading: Promise<ComposeHookInput> | undefined;
  const loadHooks = (): Promise<ComposeHookInput> => (loading ??= loadComposeHookInput(ctx, applied, signal));
  const stopSettings = applied ? createStopSettings(applied, loadHooks) : undefined;
  const project = applied?.project ?? getProjectName(stack);
  return { deps: ctx.deps, signal, note, stopSettings, loadHooks, project, desired: applied?.desired };
}

const selectQuiesced = (
  containers: readonly ObservedContainer[],
  quiesced: readonly QuiescedContainer[],
): readonly ObservedContainer[] =>
  quiesced.flatMap(({ id }) => containers.find((container) => container.id === id) ?? []);

/**
 * Stops or pauses the containers side by side, but dependents first. A failed `pre_stop` hook does not keep a container
 * running. One with a `restart` policy loses that first. Changes no record.
 */
export async function stopListed(
  ctx: OperationContext,
  stack: string,
  quiesced: ClientStop['containers'],
  options: StopOptions,
): Promise<void> {
  if (quiesced.length === 0) return;
  if (quiesced.some(({ service }) => service)) {
    await endServersInTasks(ctx, stack, quiesced, options);
    return quiesceServices(ctx, quiesced, options.signal);
  }
  const restarting = quiesced.filter(({ restart }) => restart);
  await turnOffRestartPolicies(ctx, restarting, options.signal);
  const scope = createScope(ctx, stack, options);
  const { deps, signal } = scope;
  const beforeStop = (container: ObservedContainer): Promise<void> => endUnreachedServers(deps, container, options);
  const index = await ctx.observer.observe([scope.project]);
  recordCoveredData(deps, stack, index);
  const affected = selectQuiesced(listProjectContainers(index, scope.project), quiesced);
  await stopInOrder(scope.desired, affected, async (service, replicas) => {
    const select = (mode: Quiesce): readonly ObservedContainer[] =>
      replicas.filter((container) => quiesced.some(({ id, how }) => id === container.id && how === mode));
    signal.throwIfAborted();
    const onFailure = (): void => options.onHookFailure?.(service);
    await stopService({ ...scope, beforeStop, onFailure }, select('stop'), 'interrupt');
    for (const { id } of select('pause')) await finishIfCancelled(signal, (signal) => deps.engine.pause(id, signal));
  });
}

/**
 * Starts the containers again and waits until they are healthy. Returns the reason if a service that worked before does
 * not come back. It is idempotent and skips removed containers. If the engine refuses a start, it starts the others and
 * returns that refusal. It throws if the engine does not answer. Changes no record.
 */
export async function restartListed(
  ctx: OperationContext,
  stack: string,
  quiesced: readonly QuiescedContainer[],
  options: RestartOptions,
): Promise<Fault | null> {
  if (quiesced.length === 0) return null;
  if (quiesced.some(({ service, how }) => service || (how === 'pause' && isSwarmStack(ctx, stack)))) {
    const paused = quiesced.filter(({ how }) => how === 'pause').map(({ id }) => id);
    const [lost, fault] = await awaitAll([
      unpauseTasks(ctx, getProjectName(stack), paused, options.signal),
      restartServices(ctx, stack, quiesced, options),
    ]);
    return lost ?? fault;
  }
  const run = new RestartRun(ctx, stack, quiesced, options);
  const refusal = await run.startAll();
  // A start that hangs counts as refused only if the engine still answers other calls.
  if (refusal?.code === 'ENGINE_TIMEOUT') await ctx.forStack(stack).deps.engine.info(options.signal);
  if (refusal) options.onRefused?.();
  await rejoinOtherStacks(ctx, stack, quiesced, options);
  options.onStarted?.();
  return refusal ?? run.confirm(options.cancelWait);
}

class RestartRun {
  readonly #ctx: OperationContext;
  readonly #stack: string;
  readonly #quiesced: readonly QuiescedContainer[];
  readonly #watch: RestartWatch;
  readonly #scope: ReturnType<typeof createScope>;
  /** The containers that this run has started, which have new namespaces. */
  readonly #started = new Set<string>();
  #hookFault: Fault | null = null;

  constructor(ctx: OperationContext, stack: string, quiesced: readonly QuiescedContainer[], options: StopOptions) {
    this.#ctx = ctx;
    this.#stack = stack;
    this.#quiesced = quiesced;
    this.#watch = new RestartWatch(ctx, stack, quiesced, options);
    this.#scope = createScope(ctx, stack, options);
  }

  /** Returns the first refusal of the engine, after it has tried every service. */
  async startAll(): Promise<Fault | null> {
    const containers = await observeStack(this.#ctx, this.#stack);
    const recorded = selectQuiesced(containers, this.#quiesced);
    const waits = new Map<string, Promise<void>>();
    const refusals: Fault[] = [];
    await startInOrder(this.#scope.desired, recorded, async (name, replicas) => {
      // The service starts even if its dependency fails, because leaving it stopped would extend the outage.
      for (const { service, condition } of this.#findService(name)?.dependsOn ?? []) {
        if (condition !== 'service_healthy' || !recorded.some((container) => container.service === service)) continue;
        await waits.getOrInsertComputed(service, () => this.#watch.waitForDependency(service));
      }
      const refusal = await catchRefusal(this.#startService(name, replicas, containers));
      if (refusal) refusals.push(createStartFault(name, refusal));
    });
    return refusals[0] ?? null;
  }

  async confirm(cancel?: AbortSignal): Promise<Fault | null> {
    return this.#hookFault ?? (await this.#watch.waitUntilBack(cancel));
  }

  #findService(name: string) {
    return this.#scope.desired?.services.find((service) => service.name === name);
  }

  async #startService(
    name: string,
    replicas: readonly ObservedContainer[],
    containers: readonly ObservedContainer[],
  ): Promise<void> {
    const { engine } = this.#ctx.deps;
    const { signal } = this.#scope;
    for (const { id, state } of replicas) if (state === 'paused') await engine.unpause(id, signal);
    const spec = this.#findService(name);
    const due = replicas.filter((container) => {
      const isStopped = !isRunning(container) && container.state !== 'paused';
      const wasStopped = this.#quiesced.some(({ id, how }) => id === container.id && how === 'stop');
      // A one-shot that was not interrupted must not run a second time.
      if (!wasStopped && isOneShot(findInInventory(this.#ctx.deps, this.#stack), name)) return false;
      return isStopped || hasLostNamespace(container, containers, this.#started);
    });
    if (due.length === 0) return;
    const cutOff = due.filter((container) => isRunning(container) || container.state === 'paused');
    if (cutOff.length > 0) {
      const stops = cutOff.map(({ id }) => ({ id, how: 'stop' as const }));
      await stopListed(this.#ctx, this.#stack, stops, { signal });
    }
    for (const { id } of due) this.#started.add(id);
    if (spec && hasComposeHooks(spec)) {
      const { up, loadError } = await this.#scope.loadHooks();
      const fault = up
        ? await catchRefusal(startAtFixedAddresses(this.#scope, () => engine.up(selectService(up, name, containers))))
        : new Fault('COMPOSE_FAILED', `cannot run the lifecycle hooks of service ${name}: ${loadError}`);
      if (fault === null) return;
      this.#hookFault ??= fault;
      // A service with `pre_start` hooks must not start unless they have succeeded. A heal tries them again.
      if (hasPreStartHooks(spec)) return;
    }
    for (const { id } of due) await startAtFixedAddresses(this.#scope, () => engine.start(id, signal));
  }
}

/**
 * Whether the container joined a namespace of another container that has been started again since. Comparing start
 * times also reveals a restart from before a crash.
 */
function hasLostNamespace(
  container: ObservedContainer,
  others: readonly ObservedContainer[],
  started: ReadonlySet<string> = new Set(),
): boolean {
  return listJoinedIds(container).some(
    (id) =>
      started.has(id) ||
      isLater(others.find((other) => other.id === id)?.detail?.startedAt, container.detail?.startedAt),
  );
}

/**
 * Restarts the containers of other stacks that joined a restarted one with `container:NAME`. A stack that is locked, or
 * whose restart fails, is left to its next reconcile, which finds the lost namespace.
 */
async function rejoinOtherStacks(
  ctx: OperationContext,
  stack: string,
  quiesced: readonly QuiescedContainer[],
  { signal, note = () => {} }: StopOptions,
): Promise<void> {
  const { deps } = ctx;
  for (const { stack: other, project, desired } of deps.store.allApplied()) {
    if (getNodeName(other) !== ctx.node.name) continue;
    if (other === stack || !desired.services.some(({ strangers }) => strangers)) continue;
    const index = await ctx.observer.observe([project]);
    const parents = index.observed.containers.filter(({ id }) => quiesced.some((container) => container.id === id));
    const cutOff = listProjectContainers(index, project).filter(
      (container) => isRunning(container) && hasLostNamespace(container, parents),
    );
    if (cutOff.length === 0) continue;
    const fault = await catchRefusal(
      withStackAccess(
        deps,
        [{ operation: 'heal', stack: other, desired }],
        { signal, outermost: true },
        async (signal) => {
          const planned = await planQuiesce(ctx, other, toStops(cutOff.map(({ service }) => service)));
          if (listQuiesced(deps, other).length > 0) return;
          await withQuiesced(deps, other, planned, async () => {
            await stopListed(ctx, other, planned, { signal, note });
            const refusal = await new RestartRun(ctx, other, planned, { signal, note }).startAll();
            // The record stays, so that the next operation on that stack tries once more.
            if (refusal) throw refusal;
          });
        },
      ),
    );
    if (fault)
      note(`warning: stack ${other} has not rejoined the namespaces of ${stack}: ${deps.redact(fault.message)}`);
  }
}
