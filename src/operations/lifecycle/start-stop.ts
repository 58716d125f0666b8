// Starts, stops or restarts a whole stack on the operator's command. No Windlass hooks run, and the lease keeps the
// controller out.

import { hasComposeHooks, hasPreStartHooks } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import type { UpInput } from '../../ports/container-engine.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import { unquiesceStack, withQuiesceRecord } from '../backup/quiesce.ts';
import type { OperationContext } from '../context.ts';
import { resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { loadPinnedModel } from '../images/pin-model.ts';
import { withReplicaCounts } from '../resolve/replica-counts.ts';
import { withLeases } from '../with-leases.ts';
import { isInInventory } from './inventory.ts';

export type LifecycleAction = 'start' | 'stop' | 'restart';

export interface LifecycleResult {
  /** The names of the affected containers. */
  readonly containers: readonly string[];
  /** Why Compose's `post_start` and `pre_stop` hooks were skipped. Null if they ran or none are declared. */
  readonly unhooked: string | null;
}

/**
 * Completed one-shot services are not started again, and replica counts stay as they are even if git declares others.
 * The `stopped` hold is stored before the first container stops, so that nothing heals the stack, and is deleted once
 * all containers have started.
 */
export async function runLifecycleAction(
  parent: OperationContext,
  stack: string,
  action: LifecycleAction,
  signal: AbortSignal,
): Promise<LifecycleResult> {
  const ctx = parent.forStack(stack);
  const { deps, observer } = ctx;
  const restoring = listUnfinishedRestores(deps).find(({ plan }) => plan.target === stack);
  if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
  // A Compose project of this name may exist without being managed by Windlass.
  if (!isInInventory(deps, stack)) throw stackNotDeployedFault(stack);
  return withLeases(deps, [stack], { signal, outermost: true }, async (signal) => {
    await resumeInterruptedHooks(ctx, [stack], { signal });
    await unquiesceStack(ctx, stack, signal);
    const applied = deps.store.applied(stack);
    const index = await observer.observe('known');
    const containers = orderContainers(listProjectContainers(index, applied?.project ?? stack), applied, action);
    if (containers.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no containers`);
    const compose = await loadComposeHookInput(ctx, applied, signal);
    const gated = new Set(applied?.desired.services.filter(hasPreStartHooks).map((service) => service.name));
    if (action !== 'stop' && compose.up === null && gated.size > 0)
      throw new Fault(
        'COMPOSE_FAILED',
        `cannot ${action} ${stack} without the pre_start hooks of ${[...gated].join(', ')}: ${compose.loadError}`,
      );
    if (action === 'stop')
      deps.store.putHold(stack, {
        kind: 'stopped',
        reason: 'requested with `windlass stop`',
        sinceMs: deps.clock.nowMs(),
        untilMs: 0,
        service: '',
      });
    const affected: string[] = [];
    const handledByCompose = new Set<string>();
    for (const container of containers) {
      if (!isAffected(action, container, applied?.roles[container.service] === 'completed')) continue;
      signal.throwIfAborted();
      if (compose.up === null || !compose.hooked.has(container.service))
        await deps.engine[action](container.id, signal);
      else if (!handledByCompose.has(container.service)) {
        handledByCompose.add(container.service);
        // Compose does not count containers that it did not create.
        const replicas = containers.filter(
          ({ service, configHash }) => service === container.service && configHash !== '',
        );
        const model = withReplicaCounts(compose.up.model, new Map([[container.service, replicas.length]]));
        const up = { ...compose.up, model, services: [container.service] };
        const start = () => deps.engine.up({ ...up, forceRecreate: false, noRecreate: true });
        const restart = () => deps.engine.stopServices(up).then(start);
        if (action === 'stop') await deps.engine.stopServices(up);
        else if (action === 'start') await start();
        // Recovery would start a recorded container without its `pre_start` hooks. Healing starts it with them.
        else if (gated.has(container.service)) await restart();
        else {
          const running = replicas.filter((replica) => isAffected(action, replica, false)).map(({ id }) => id);
          await withQuiesceRecord(ctx, stack, running, restart);
        }
      }
      affected.push(container.name);
    }
    if (action === 'start') deps.store.deleteHold(stack, 'stopped', '');
    const hasHooks = containers.some(
      (container) => affected.includes(container.name) && compose.hooked.has(container.service),
    );
    return { containers: affected, unhooked: hasHooks ? compose.loadError : null };
  });
}

/** A container that shares another's namespaces must start after it and stop before it. */
function orderContainers(
  containers: readonly ObservedContainer[],
  applied: Applied | null,
  action: LifecycleAction,
): readonly ObservedContainer[] {
  const names = sortByStartOrder(applied?.desired.services ?? []).map((service) => service.name);
  const sorted = [...containers].sort((a, b) => names.indexOf(a.service) - names.indexOf(b.service));
  return action === 'stop' ? sorted.reverse() : sorted;
}

interface ComposeHookInput {
  /** The services with `pre_start`, `post_start` or `pre_stop` hooks, which only Compose can run. */
  readonly hooked: ReadonlySet<string>;
  /** The input for Compose. Null if no service has such hooks, or if the deployed model cannot be loaded. */
  readonly up: Omit<UpInput, 'services' | 'forceRecreate'> | null;
  /** Why the deployed model cannot be loaded. The stack can still be stopped and started, without the hooks. */
  readonly loadError: string | null;
}

async function loadComposeHookInput(
  ctx: OperationContext,
  applied: Applied | null,
  signal: AbortSignal,
): Promise<ComposeHookInput> {
  const hooked = new Set(applied?.desired.services.filter(hasComposeHooks).map((service) => service.name));
  if (!applied || hooked.size === 0) return { hooked, up: null, loadError: null };
  const skipHooks = (reason: string): ComposeHookInput => ({ hooked, up: null, loadError: reason });
  const commit = applied.revision.slice(0, 12);
  try {
    const snapshot = await ctx.reader.read(applied.revision);
    const loaded = snapshot.fleet.stacks.get(applied.stack);
    if (!loaded) return skipHooks(`the deployed commit ${commit} has no valid stack ${applied.stack}`);
    const resolved = await ctx.resolver.resolve(loaded, snapshot, signal);
    if (resolved.desired.digest !== applied.desired.digest)
      return skipHooks(
        `commit ${commit} now resolves differently than when it was deployed; the next deploy fixes this`,
      );
    const { project, projectDir } = resolved.desired;
    return {
      hooked,
      up: { project, projectDir, model: await loadPinnedModel(ctx, resolved, signal), signal },
      loadError: null,
    };
  } catch (error) {
    signal.throwIfAborted();
    const message = ctx.deps.redact(asFault(error, 'COMPOSE_FAILED').message);
    return skipHooks(`cannot load the deployed revision: ${message}`);
  }
}

function isAffected(action: LifecycleAction, container: ObservedContainer, completed: boolean): boolean {
  if (action === 'start') return (container.state === 'exited' || container.state === 'created') && !completed;
  return container.state === 'running' || container.state === 'restarting';
}
