// Explains why a deploy waits for a service whose healthcheck runs only rarely. Docker runs the first check after one
// whole `interval`, unless the container is in its `start_period`.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { ignoreFault } from '../../core/fault.ts';
import { formatDuration } from '../../core/spec/duration.ts';
import { readHealthTimes } from '../../core/status/health-times.ts';
import { getServiceKey, listLiveTasks, listStackServices } from '../../core/swarm/stack-objects.ts';
import type { StepContext } from '../../engine/step.ts';
import { repeatDuring } from '../repeat-during.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun, StepWork } from './deploy-run.ts';
import { showProgress } from './report-waiting.ts';

/** Most steps end sooner, and so cost no further engine call. */
const POLL_MS = 10_000;
/** Docker's default interval needs no explanation. */
const USUAL_INTERVAL_MS = 30_000;

interface StartingContainer {
  readonly id: string;
  readonly service: string;
  readonly startedAt: string | undefined;
}

export async function explainSlowHealthchecks(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  work: StepWork,
): Promise<void> {
  const planned = run.stacks.get(stack)!;
  const { sandbox, services } = planned.resolved.desired;
  if (sandbox && !run.ctx.readiness) return work(ctx);
  // A copy waits only for the checks of the services that its update changes.
  const unchanged = services.filter(({ name }) => !planned.diff.changes.some(({ service }) => service === name));
  const explained = new Set(sandbox ? unchanged.map(({ name }) => name) : []);
  const check = async (ended: AbortSignal): Promise<void> => {
    for (const container of (await listStarting(run, planned).catch(ignoreFault)) ?? []) {
      if (explained.has(container.service)) continue;
      const message = await describeSlowCheck(run, planned, container, ended).catch(ignoreFault);
      if (!message || ended.aborted) continue;
      explained.add(container.service);
      ctx.note(message);
      showProgress(run.deps, stack, message);
    }
  };
  return repeatDuring(run.deps.clock, POLL_MS, check, () => work(ctx));
}

async function listStarting({ ctx }: DeployRun, planned: EvaluatedStack): Promise<readonly StartingContainer[]> {
  const { project, swarm: isSwarm } = planned.resolved.desired;
  const index = await ctx.runtimeFor(planned.stack).observeHealth(planned);
  const { swarm } = index.observed;
  if (!isSwarm || !swarm)
    return listProjectContainers(index, project)
      .filter(({ state, health }) => state === 'running' && health === 'starting')
      .map(({ id, service, detail }) => ({ id, service, startedAt: detail?.startedAt }));
  return listStackServices(swarm, project).flatMap((service) =>
    listLiveTasks(swarm, service).flatMap(({ Status }) => {
      const id = Status.State === 'starting' && Status.ContainerStatus?.ContainerID;
      return id ? { id, service: getServiceKey(service, project), startedAt: Status.Timestamp } : [];
    }),
  );
}

async function describeSlowCheck(
  { ctx }: DeployRun,
  { stack }: EvaluatedStack,
  { id, service, startedAt = '' }: StartingContainer,
  signal: AbortSignal,
): Promise<string | null> {
  const { engine, clock } = ctx.forStack(stack).deps;
  const { intervalMs, startPeriodMs } = readHealthTimes(await engine.readSettings(id, signal));
  const isInStartPeriod = startPeriodMs > 0 && clock.nowMs() < Date.parse(startedAt) + startPeriodMs;
  if (intervalMs <= USUAL_INTERVAL_MS || isInStartPeriod) return null;
  const cure = `set \`start_period: ${formatDuration(Math.max(intervalMs, 2 * startPeriodMs))}\` in its \`healthcheck\``;
  return `waiting for the next health check of service ${service}, whose interval is ${formatDuration(intervalMs)}; to have it checked sooner after a start, ${cure}`;
}
