// Finds the service that caused a failure, and reads the end of its log before its container is removed.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { listDependencies } from '../../core/diff/stages.ts';
import { Fault } from '../../core/fault.ts';
import { getDefinition } from '../../core/hook/action.ts';
import { flattenOutline } from '../../core/hook/outline.ts';
import { isSameDefinition } from '../../core/render/desired-digest.ts';
import type { KeptLog, RunRecord } from '../../core/status/event.ts';
import type { HealthProblem } from '../../core/status/health.ts';
import type { OperationContext } from '../context.ts';
import { observeAgain } from '../reconcile/observe-again.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/**
 * Sorts health problems with the likeliest cause first: a service that has failed although its dependencies have not,
 * and that this deploy has changed.
 */
export function sortByCause(evaluated: EvaluatedStack, problems: readonly HealthProblem[]): readonly HealthProblem[] {
  const { resolved, index } = evaluated;
  const findContainer = ({ containerId }: HealthProblem) =>
    index.observed.containers.find(({ id }) => id === containerId);
  const isWaiting = (problem: HealthProblem): boolean =>
    problem.code === 'SETTLE_TIMEOUT' ||
    (problem.code === 'SERVICE_UNHEALTHY' && findContainer(problem)?.health === 'starting');
  const followsOther = (problem: HealthProblem): boolean =>
    listDependencies(resolved.desired, problem.service).some(
      ({ name }) =>
        name !== problem.service &&
        problems.some((other) => other.service === name && isWaiting(other) === isWaiting(problem)),
    );
  const rank = (problem: HealthProblem): number =>
    (isWaiting(problem) ? 4 : 0) + (followsOther(problem) ? 2 : 0) + (isChanged(evaluated, problem.service) ? 0 : 1);
  return problems.toSorted((a, b) => rank(a) - rank(b));
}

function isChanged({ applied, resolved, images }: EvaluatedStack, service: string): boolean {
  const [before, after] = [applied?.desired, resolved.desired].map((desired) =>
    desired?.services.find(({ name }) => name === service),
  );
  return after !== undefined && (!isSameDefinition(before, after) || images.updates[service] !== undefined);
}

/**
 * Reads the log of the service that is failing in this evaluation. Returns null if none is, or if it printed nothing.
 */
export async function readProblemLog(ctx: OperationContext, evaluated: EvaluatedStack): Promise<KeptLog | null> {
  const cause = sortByCause(evaluated, evaluated.health.problems).find(
    ({ containerId, taskId }) => containerId ?? taskId,
  );
  return cause ? readLog(ctx, evaluated, cause) : null;
}

/** Returns the output of the hook's job or command that has failed the run, or null if something else has. */
export function findFailedCommand({ hooks }: RunRecord, { code }: Fault): KeptLog | null {
  const hook = code === 'HOOK_FAILED' ? hooks?.findLast(({ outcome }) => outcome === 'failed') : undefined;
  const action = hook?.actions.findLast(({ result }) => result === 'failed');
  const outline = flattenOutline(hook?.outline ?? []).find(({ id }) => id === action?.id);
  return action && outline && getDefinition(outline).mayMigrate ? { service: action.name, lines: action.tail } : null;
}

/**
 * Observes the stack again and reads the failing service's log. It never throws. If all services look healthy, the log
 * is that of the failed `command`, or after a failed check in a hook, that of a service that the deploy has replaced.
 */
export async function readFailureLog(
  ctx: OperationContext,
  planned: EvaluatedStack,
  command: KeptLog | null = null,
): Promise<KeptLog | null> {
  const evaluated = await observeAgain(ctx, planned).catch(() => null);
  if (!evaluated) return null;
  const { health, index, resolved, diff } = evaluated;
  if (health.problems.length > 0) return readProblemLog(ctx, evaluated);
  if (command) return command.lines.length > 0 ? command : null;
  for (const { id, service, state } of listProjectContainers(index, resolved.desired.project)) {
    if (state !== 'running' || !isChanged(planned, service) || diff.changes.some((change) => change.id === id))
      continue;
    const log = await readLog(ctx, evaluated, { service, containerId: id, code: 'SERVICE_UNHEALTHY', message: '' });
    if (log) return log;
  }
  return null;
}

async function readLog(
  ctx: OperationContext,
  { stack }: EvaluatedStack,
  problem: HealthProblem,
): Promise<KeptLog | null> {
  const lines = await ctx.runtimeFor(stack).readLogTail(problem);
  return lines.length > 0 ? { service: problem.service, lines } : null;
}

/** Returns the log that was read when the fault was created. A hook's own log is kept with its actions. */
export const getFaultLog = ({ code, data: { service, log } }: Fault): KeptLog | null =>
  code !== 'HOOK_FAILED' && typeof service === 'string' && Array.isArray(log) && log.length > 0
    ? { service, lines: log }
    : null;

/**
 * Attaches a service's log to the fault. A hook's fault stays as it is, because the service is only a guess at why the
 * hook failed.
 */
export const withLog = (fault: Fault, { service, lines }: KeptLog): Fault =>
  fault.code === 'HOOK_FAILED'
    ? fault
    : new Fault(fault.code, fault.message, { data: { service, log: lines, ...fault.data }, cause: fault });
