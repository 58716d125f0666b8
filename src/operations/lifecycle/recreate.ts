// Gives services new containers of the deployed version, on the operator's command. A Compose service is replaced as in
// a deploy, which carries its anonymous volumes over. Swarm replaces the tasks of a service at every restart.

import { withReplicas } from '../../core/compose/edit-model.ts';
import type { Cause, Change } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { addChangesTo } from '../../core/diff/context.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { createHoldFault, type Stake } from '../../core/start-check/stake.ts';
import type { Applied } from '../../core/state/applied.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import type { OperationContext } from '../context.ts';
import { failedBeforeHooks } from '../reconcile/effective-revision.ts';
import { type EvaluatedStack, getEvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { isRunning, selectRestarted } from '../runtime/compose/select-restart.ts';
import type { RunStateChange, RunStateRequest } from '../runtime/control-types.ts';
import { listContainerData } from '../start-check/data-in-container.ts';
import { lookAgain } from '../start-check/look-again.ts';

export interface RestartOptions {
  /** Limits a restart to this service. */
  readonly service?: string | undefined;
  /** Replaces the containers of a Compose stack instead of restarting them. */
  readonly recreate?: boolean | undefined;
  /** Accepts the loss of the data that only the replaced containers have. */
  readonly withoutData?: boolean | undefined;
}

const KNOCK_ON_CAUSES: readonly Cause[] = ['parent-recreated', 'dependency-anew'];
/** A network is replaced only together with all of its containers. */
const NETWORK_CAUSES: readonly Cause[] = ['network-changed', 'network-altered'];

export const formatLossyRestart = (stack: string, { service, recreate }: RestartOptions): string =>
  `windlass stack restart ${stack}${service ? ` ${service}` : ''}${recreate ? ' --recreate' : ''} --without-data`;

/** Call this under the stack's lease. Other drift, and a replica count that was set by hand, stay as they are. */
export async function recreateContainers(
  ctx: OperationContext,
  applied: Applied,
  request: RunStateRequest,
  options: RestartOptions,
): Promise<RunStateChange> {
  const { deps } = ctx;
  const { stack, service: only, signal } = request;
  const refuse = (problem: string, cure: string): Fault =>
    new Fault('PLAN_STALE', `cannot recreate ${only ?? stack}: ${problem}`, { data: { stack, cure } });
  const attempt = deps.store.attempt(stack);
  // The deployed version must not start on data that the next one may have migrated.
  if (attempt && attempt.operation !== 'heal' && !failedBeforeHooks(attempt))
    throw refuse('a deploy of the stack is unfinished', `push a fix, or run \`windlass rollback ${stack}\``);
  const deployed = await evaluateDeployed(ctx, applied);
  const containers = listProjectContainers(deployed.index, applied.project);
  const isServer = (name: string): boolean => applied.roles[name] === 'running';
  const selected = only ? selectRestarted(deps, stack, only, containers) : containers.filter(isRunning);
  const requested = only ? [only] : [...new Set(selected.map(({ service }) => service).filter(isServer))];
  if (only && !isServer(only))
    throw new Fault('USAGE', `cannot recreate ${only}: it is a one-shot, or not part of the deployed revision`);

  const evaluated = await ctx.evaluator.reevaluate(keepReplicaCounts(deployed), deployed.index, requested);
  const changes = selectChanges(evaluated, requested);
  const hasNewValues = evaluated.resolved.desired.digest !== applied.desired.digest;
  const foreign = changes.find(({ cause }) =>
    hasNewValues ? cause !== 'requested' && !KNOCK_ON_CAUSES.includes(cause) : NETWORK_CAUSES.includes(cause),
  );
  if (foreign)
    throw refuse(
      `a secret, host file or network of ${foreign.service} has changed since it was deployed`,
      `deploy that change with \`windlass apply ${stack}\`, which also recreates the service`,
    );
  const narrowed = { ...evaluated, diff: { ...evaluated.diff, situation: 'drift' as const, changes } };
  assertNothingLost(stack, (await lookAgain(deps, narrowed)).stakes, options);
  await request.beforeChange([...new Set(changes.map(({ service }) => service))]);
  const timeout = AbortSignal.timeout(Math.min(evaluated.stack.timeoutMs ?? deps.settings.timeoutMs, 2 ** 31 - 1));
  await ctx.runtimeFor(evaluated.stack).apply(narrowed, { signal: AbortSignal.any([signal, timeout]), note() {} });
  return { containers: changes.map(({ name }) => name), unhooked: null };
}

/** Throws the hold if the tasks that a restart replaces have a database. A restart must also work without git. */
export async function checkReplacedTasks(
  ctx: OperationContext,
  applied: Applied,
  services: readonly string[],
  options: RestartOptions,
): Promise<void> {
  const evaluated = await evaluateDeployed(ctx, applied).catch((error: unknown) =>
    error instanceof InvalidStack ? null : ignoreFault(error),
  );
  if (!evaluated) return;
  const changes: Change[] = [];
  for (const service of services) addChangesTo(changes)('recreate', 'requested', { service, name: service });
  const stakes = await listContainerData(ctx.deps, { ...evaluated, diff: { ...evaluated.diff, changes } });
  assertNothingLost(applied.stack, stakes, options);
}

async function evaluateDeployed(ctx: OperationContext, applied: Applied): Promise<EvaluatedStack> {
  const names = [applied.stack];
  const [snapshot, index] = [await ctx.reader.read(applied.revision), await ctx.observer.observeFor(applied, names)];
  const [result] = await ctx.evaluator.evaluate(names, snapshot, index, undefined, undefined, { keepsValues: 'all' });
  if (!result) throw new Error(`stack ${applied.stack} was not evaluated`);
  if (result.kind === 'invalid') throw new InvalidStack(result.diagnostics);
  // The error of a stack that could be evaluated concerns its drift, which is not repaired here.
  if (result.kind === 'refused' && !result.evaluated) throw result.fault;
  return getEvaluatedStack(result)!;
}

/** Otherwise Compose would undo `windlass stack scale`. */
function keepReplicaCounts(evaluated: EvaluatedStack): EvaluatedStack {
  const resolved = evaluated.resolved.unpinned ?? evaluated.resolved;
  const containers = listProjectContainers(evaluated.index, resolved.desired.project);
  const services = resolved.desired.services.map((service) => {
    const numbers = containers.filter((other) => other.service === service.name).map(({ number }) => number);
    return { ...service, replicas: new Set(numbers).size || service.replicas };
  });
  const scaled = services.filter(
    ({ replicas }, position) => replicas !== resolved.desired.services[position]?.replicas,
  );
  const model: typeof resolved.model = async (signal) =>
    scaled.reduce((edited, { name, replicas }) => withReplicas(edited, name, replicas), await resolved.model(signal));
  return { ...evaluated, resolved: { ...resolved, desired: { ...resolved.desired, services }, model } };
}

/** Selects the changes of the requested services, and of the running ones that have to follow them. */
function selectChanges({ diff, index, resolved }: EvaluatedStack, requested: readonly string[]): readonly Change[] {
  const names = new Set(requested);
  const running = listProjectContainers(index, resolved.desired.project).filter(isRunning);
  for (const { name, parents } of sortByStartOrder(resolved.desired.services)) {
    const follows = ({ service, cause, detail, id }: Change): boolean =>
      service === name &&
      running.some((container) => container.id === id) &&
      (KNOCK_ON_CAUSES.includes(cause) ? [detail] : parents).some((other) => names.has(other));
    if (diff.changes.some(follows)) names.add(name);
  }
  return diff.changes.filter(({ service }) => names.has(service));
}

function assertNothingLost(stack: string, stakes: readonly Stake[], options: RestartOptions): void {
  const isInContainer = ({ code }: Stake): boolean => code === 'DATA_IN_CONTAINER';
  const open = stakes.filter((stake) => !(options.withoutData && isInContainer(stake)));
  const hold = createHoldFault(stack, open);
  if (!hold) return;
  const goAhead = open.every(isInContainer) ? [`to go ahead, run \`${formatLossyRestart(stack, options)}\``] : [];
  const cure = [...new Set(open.map(({ cure }) => cure)), ...goAhead].join('; ');
  throw new Fault(hold.code, hold.message, { data: { stack, cure } });
}
