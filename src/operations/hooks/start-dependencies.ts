// Brings up the services that a job of a deploy's pre phase depends on, if they are missing or down.
import { parseProject } from '../../core/compose/project.ts';
import type { Change } from '../../core/diff/change.ts';
import { isSafeRepair } from '../../core/diff/safe-repairs.ts';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { findContainerJob } from '../../core/hook/action.ts';
import {
  findStartObstacle,
  listNeededServers,
  listRemainingActions,
  withDependsOn,
} from '../../core/hook/job-dependencies.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { DependencyRequest } from '../../hooks/session.ts';
import { attempts } from '../../state/attempts.ts';
import { filterByNode } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { beginStorageChange } from '../start-check/begin-change.ts';
import type { HookSubject } from './load-revision.ts';

const POLL_MS = 500;

/** The deploy that a pre phase belongs to. */
export interface PendingDeploy {
  /** Compares the deploy's revision with a new observation. */
  evaluate(): Promise<EvaluatedStack>;
  /** Does what must precede a new container of the service. It throws if the deploy is refused. */
  beginChange(evaluated: EvaluatedStack, service: string): Promise<void>;
  /** Waits for the new containers that are unhealthy, but may be migrating their data. */
  awaitMigrations?(): Promise<void>;
}

/**
 * Starts the services that the job depends on, and returns those that it tried to start. One that fails is only noted,
 * because the job may not need it.
 */
export async function startDependencies(
  ctx: OperationContext,
  subject: HookSubject,
  deploy: PendingDeploy,
  request: DependencyRequest,
): Promise<readonly string[]> {
  const { action, state, signal, superseded, note } = request;
  const { job } = action;
  if (job.context === 'http' || job.service === null || job.startsDependencies === false) return [];
  const { store, clock, settings } = ctx.deps;
  const { stack } = subject;
  const applied = store.applied(stack.name);
  const desired = await loadServices(ctx, subject, request);
  const needed = listNeededServers(desired, applied, job.service).filter(
    (name) => !state.services?.started.includes(name),
  );
  if (needed.length === 0) return [];

  const runtime = ctx.runtimeFor(stack);
  const timeoutMs = stack.timeoutMs ?? settings.timeoutMs;
  const deadlineMs = clock.nowMs() + timeoutMs;
  const waits = AbortSignal.any([signal, superseded]);
  let evaluated = await deploy.evaluate();
  const waitWhileStarting = async (names: readonly string[]): Promise<void> => {
    const listStarting = () => names.filter((name) => runtime.assessService(evaluated, name) === 'starting');
    if (listStarting().length > 0) note(`waiting for ${listStarting().join(', ')}, which ${action.name} needs`);
    while (listStarting().length > 0 && clock.nowMs() < deadlineMs) {
      await clock.sleep(POLL_MS, waits);
      evaluated = await deploy.evaluate();
    }
  };
  const needsStart = async (name: string): Promise<boolean> => {
    // The version of a failed deploy may never finish starting, and must not hold up its fix.
    const isUnproven = ctx.deps.state.stack.health.get(stack.name)?.unproven?.[name] !== undefined;
    const isFix =
      (isUnproven || state.run.operation === 'install') && runtime.listReplacedServices(evaluated).includes(name);
    if (!isFix) await waitWhileStarting([name]);
    const availability = runtime.assessService(evaluated, name);
    const isDown = availability === 'down' || (isFix && availability === 'starting');
    return listChanges(evaluated, name).some(({ repair }) => isDown || repair === 'connect');
  };

  const started: string[] = [];
  const leftDown: string[] = [];
  for (const name of needed) {
    if (!(await needsStart(name))) continue;
    const before = listNeededServers(desired, applied, name);
    const missing = before.find((other) => leftDown.includes(other));
    const { index, diff, attempt } = evaluated;
    const facts = {
      desired,
      applied,
      index,
      changes: diff.changes,
      state,
      action,
      hasBackup: Boolean(attempt?.backup),
    };
    const obstacle = findStartObstacle(facts, name) ?? (missing && `it depends on ${missing}`);
    if (obstacle) {
      note(`not starting ${name} for ${action.name}: ${obstacle}`);
      leftDown.push(name);
      continue;
    }
    await waitWhileStarting(before);
    if (started.length > 0) await deploy.awaitMigrations?.();
    waits.throwIfAborted();
    if (!listChanges(evaluated, name).every(isSafeRepair)) await deploy.beginChange(evaluated, name);
    started.push(name);
    const limited = AbortSignal.any([signal, AbortSignal.timeout(Math.min(timeoutMs, 2 ** 31 - 1))]);
    const newer = { signal: superseded, endsOneShot: async () => true };
    await runtime.startService(evaluated, name, { signal: limited, newer, note }).catch((error: unknown) => {
      waits.throwIfAborted();
      note(`cannot start ${name}: ${getErrorMessage(error)}`);
    });
    evaluated = await deploy.evaluate();
  }
  await waitWhileStarting(started);
  if (started.length > 0) await deploy.awaitMigrations?.();
  // Without a healthcheck nothing tells when a server is ready, so it gets the time that a deploy gives it.
  if (desired.services.some(({ name, hasHealthcheck }) => started.includes(name) && !hasHealthcheck)) {
    await clock.sleep(settings.settleMs, waits);
    evaluated = await deploy.evaluate();
  }
  for (const name of needed)
    if (!leftDown.includes(name) && runtime.assessService(evaluated, name) !== 'working')
      note(`warning: ${name} is not ready, but ${action.name} runs anyway`);
  return started;
}

const listChanges = ({ diff }: EvaluatedStack, name: string): readonly Change[] =>
  diff.changes.filter(({ service }) => service === name);

/**
 * Returns the stack's services, plus those that the remaining jobs use from profiles that are not enabled. The added
 * services get no replicas, because they are never started.
 */
async function loadServices(
  ctx: OperationContext,
  { stack, snapshot, resolved }: HookSubject,
  { state, action, signal }: DependencyRequest,
): Promise<Desired> {
  const services = [...withDependsOn(resolved.desired, await resolved.project(signal))];
  const isKnown = (name: string): boolean => services.some((service) => service.name === name);
  for (const next of listRemainingActions(state, action)) {
    const name = findContainerJob(next)?.service ?? null;
    if (name === null || isKnown(name)) continue;
    const { desired, model } = await ctx.forStack(stack).resolver.resolveForJob(stack, snapshot, name, signal);
    for (const service of withDependsOn(desired, parseProject(model.text)))
      if (!isKnown(service.name)) services.push({ ...service, replicas: 0 });
  }
  return { ...resolved.desired, services };
}

/** Builds the `PendingDeploy` for hooks that resume after a crash, when their deploy no longer runs. */
export function describeInterruptedDeploy(parent: OperationContext, { stack, snapshot }: HookSubject): PendingDeploy {
  const { deps, evaluator, observer } = parent.forStack(stack);
  return {
    async evaluate() {
      const evaluation = await evaluator.evaluateStack(stack.name, snapshot, await observer.observeFor(stack));
      if (evaluation.kind === 'evaluated') return evaluation;
      throw evaluation.kind === 'refused' ? evaluation.fault : new InvalidStack(evaluation.diagnostics);
    },
    async beginChange(evaluated) {
      const attempt = deps.store.attempt(stack.name);
      // This stack may take over the data of one that has left git. That one must stop first, which only a real deploy
      // does.
      const [undeclared] = filterByNode(deps.store.allApplied(), stack.node).filter(
        (other) => other.prune && !snapshot.fleet.stacks.has(other.stack) && !snapshot.fleet.broken.has(other.stack),
      );
      if (undeclared && !attempt?.touched)
        throw new Fault(
          'HOOK_FAILED',
          `stack ${undeclared.stack} may have to stop first, which the next attempt checks`,
        );
      await beginStorageChange(deps, evaluated, { note: () => {} });
      attempts(deps.store, stack.name).markChanged();
    },
  };
}
