// Runs a person's command in a service. It takes no lease, because a shell may stay open for days.
import { asFault, Fault } from '../../core/fault.ts';
import { type ContainerJob, toJobSpec } from '../../core/hook/job.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { findService, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import type { Terminal } from '../../ports/job-runner.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { assertUnblocked } from '../guards/find-blocker.ts';
import { createHookDeps } from '../hooks/hook-dependencies.ts';
import { loadJobSubject } from '../hooks/job-subject.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { createMissingNodeFault, listClusterEngines } from '../runtime/swarm/cluster-nodes.ts';

export interface ExecInput {
  readonly stack: string;
  readonly service: string;
  readonly command: readonly string[];
  readonly user: string | null;
  /** Runs the command in a container of its own. */
  readonly isNew: boolean;
  readonly terminal: Terminal;
}

type Start = () => Promise<number>;

/** Runs the command and returns its exit code. The command line is never recorded, because it may hold secrets. */
export async function execCommand(
  parent: OperationContext,
  input: ExecInput,
  { signal, trigger }: { readonly signal: AbortSignal; readonly trigger: string },
): Promise<number> {
  const { stack, service, isNew } = input;
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const applied = findInInventory(deps, stack);
  if (!applied) throw stackNotDeployedFault(stack);
  const { revision, desired } = applied;
  const start = await (isNew ? prepareNewContainer : desired.swarm ? findTask : findContainer)(
    ctx,
    applied,
    input,
    signal,
  );
  const place = isNew ? `a new container of ${service}` : service;
  // Publish an event now, and write the history entry only at the end. If this process were killed, nothing could close
  // an entry that says "running".
  publishEvent(deps, {
    stack,
    level: 'info',
    reason: 'CommandStarted',
    message: `${trigger} runs a command in ${place}`,
    revision,
  });
  const run = { id: deps.clock.id(), stack, operation: 'exec', trigger, revision, digest: desired.digest, changes: [] };
  const startedAtMs = deps.clock.nowMs();
  const record = (outcome: RunRecord['outcome'], result: string): void =>
    deps.state.runResults.save({
      ...run,
      startedAtMs,
      endedAtMs: deps.clock.nowMs(),
      outcome,
      message: `${place}: ${result}`,
    });
  const exitCode = await start().catch((error: unknown) => {
    // Record only the error's code, because the engine's message may quote the command.
    record(signal.aborted ? 'cancelled' : 'failed', asFault(error, 'ENGINE_REFUSED').code);
    throw error;
  });
  record(exitCode === 0 ? 'succeeded' : 'failed', `exit code ${exitCode}`);
  return exitCode;
}

function assertService({ stack, desired }: Applied, service: string, declared?: readonly string[]): void {
  const names = [...new Set([...desired.services.map(({ name }) => name), ...(declared ?? [])])];
  if (!names.includes(service))
    throw new Fault('NOT_FOUND', `stack ${stack} has no service ${service}`, {
      data: { cure: `use one of ${formatNameList(names)}` },
    });
}

function refuseStopped(applied: Applied, service: string, cure: string): never {
  assertService(applied, service);
  throw new Fault('NOT_FOUND', `service ${service} of ${applied.stack} has no running container`, { data: { cure } });
}

async function findContainer(
  ctx: OperationContext,
  applied: Applied,
  input: ExecInput,
  signal: AbortSignal,
): Promise<Start> {
  const [container] = (await observeProjectContainers(ctx, applied.project))
    .filter(({ service, state, oneOff }) => service === input.service && state === 'running' && !oneOff)
    .sort((left, right) => left.number - right.number);
  if (!container) refuseStopped(applied, input.service, 'add --new to run the command in a container of its own');
  return () => ctx.deps.jobs.exec(container.id, input, input.terminal, signal);
}

/** Swarm has no API to run a command in a task, so the command goes to the engine of the task's node. */
async function findTask(
  ctx: OperationContext,
  applied: Applied,
  input: ExecInput,
  signal: AbortSignal,
): Promise<Start> {
  const swarm = await ctx.deps.swarm.observe(signal);
  const service = findService(swarm, applied.project, input.service);
  const tasks = (service ? listLiveTasks(swarm, service) : []).filter(({ Status }) => Status.State === 'running');
  const nodeIds = tasks.map(({ NodeID = '' }) => NodeID);
  if (nodeIds[0] === undefined) refuseStopped(applied, input.service, `see why with \`windlass get ${applied.stack}\``);
  const engines = await listClusterEngines(ctx, swarm, signal, nodeIds);
  for (const { NodeID = '', Status } of tasks) {
    const jobs = engines.contexts.get(NodeID)?.deps.jobs;
    if (jobs) return () => jobs.exec(Status.ContainerStatus?.ContainerID ?? '', input, input.terminal, signal);
  }
  throw createMissingNodeFault(swarm, engines, nodeIds[0], `runs service ${input.service}`);
}

async function prepareNewContainer(
  ctx: OperationContext,
  applied: Applied,
  { service, command, user, terminal }: ExecInput,
  signal: AbortSignal,
): Promise<Start> {
  const { stack, project, desired } = applied;
  if (desired.swarm)
    throw new Fault('USAGE', '--new does not work on Swarm, which cannot attach to a task before it starts', {
      data: { cure: 'leave out --new, or commit the command as a job' },
    });
  // The `ttl` makes the controller remove the container if this process is killed.
  const defaults = toJobSpec(service, { apiVersion: 'windlass/v1', kind: 'Job', service, ttl: '1m' }) as ContainerJob;
  const job = { ...defaults, command, user };
  const subject = await loadJobSubject(ctx, applied, job, signal);
  assertService(applied, service, subject.stack.declaredServices);
  assertUnblocked(ctx.deps, 'job', { stack, desired });
  const { ports } = createHookDeps(ctx, subject, [], undefined);
  const name = `${project}-exec-${service}-${ctx.deps.clock.id().slice(0, 12)}`;
  return async () => {
    try {
      await ports.startJob({ name, owner: name, job, interactive: { hasTty: terminal.openTty !== undefined } }, signal);
      return await ctx.deps.jobs.attach(name, terminal, signal);
    } finally {
      await ports.removeJob(name, new AbortController().signal);
    }
  };
}
