// Waits for containers between the stages of a converge. The deploy step's deadline limits all waits together,
// and a newer commit ends them.

import { createSupersededFault } from '../../../core/async/superseded.ts';
import { isOptionalDependency } from '../../../core/compose/optional-dependencies.ts';
import { parseGoDuration } from '../../../core/diff/update-config.ts';
import { Fault, type FaultCode } from '../../../core/fault.ts';
import type { Desired, DesiredService } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { readSetting } from '../../../core/state/service-fields.ts';
import { formatHealthCheck } from '../health-check-output.ts';
import { readLogTail } from '../log-tail.ts';
import type { ConvergeRun } from './converge-run.ts';

export const POLL_MS = 200;
/** How long a one-shot may keep failing and restarting while other services are stopped for it. */
const MAX_RESTARTING_MS = 60_000;

/** How often a one-shot is restarted before a rollback goes on without it. */
const MAX_ROLLBACK_RESTARTS = 3;

const CONTAINER_FAILURES: readonly FaultCode[] = ['SERVICE_CRASHED', 'SERVICE_UNHEALTHY', 'ONE_SHOT_FAILED'];

const hasExited = ({ state }: ObservedContainer): boolean => state === 'exited' || state === 'dead';

export async function createContainerFault(
  run: Pick<ConvergeRun, 'deps'>,
  code: FaultCode,
  container: ObservedContainer,
  problem: string,
): Promise<Fault> {
  const { id, service, exitCode } = container;
  const healthCheck = formatHealthCheck(run.deps, container);
  const log = await readLogTail(run.deps, id);
  return new Fault(code, `service ${service} ${problem}${container.detail?.oomKilled ? ' (out of memory)' : ''}`, {
    data: {
      service,
      ...(exitCode === null ? {} : { exitCode }),
      ...(log.length > 0 ? { log } : {}),
      ...(healthCheck ? { healthCheck } : {}),
    },
  });
}

/** Waits until a one-shot service exits with code 0. As in Compose, it has not failed while Docker restarts it. */
export async function waitUntilCompleted(run: ConvergeRun, service: string): Promise<void> {
  if (run.getService(service).replicas === 0) return;
  run.note(`waiting until ${service} has completed`);
  const deadlineMs =
    run.deps.clock.nowMs() + (run.listStoppedServices().length > 0 ? MAX_RESTARTING_MS : Number.POSITIVE_INFINITY);
  for (;;) {
    const containers = await run.observeService(service);
    if (containers.length === 0)
      throw new Fault('ONE_SHOT_FAILED', `service ${service} was removed before it completed`, { data: { service } });
    const failed = containers.find((container) => hasExited(container) && container.exitCode !== 0);
    if (failed) throw await createContainerFault(run, 'ONE_SHOT_FAILED', failed, `exited with code ${failed.exitCode}`);
    const running = containers.find((container) => !hasExited(container));
    if (!running) return;
    const isRepeated = running.state === 'restarting' && (running.detail?.restartCount ?? 0) >= MAX_ROLLBACK_RESTARTS;
    const holdsUpRollback = isRepeated && run.mayFail?.(service);
    if (holdsUpRollback || (running.state === 'restarting' && run.deps.clock.nowMs() >= deadlineMs))
      throw await createContainerFault(run, 'ONE_SHOT_FAILED', running, 'is in a restart loop');
    if (run.newer?.signal.aborted && !(await mustFinish(run, running))) throw createSupersededFault();
    await run.deps.clock.sleep(POLL_MS, run.signal);
  }
}

/** Whether a newer commit has to wait for this one-shot. One that is restarted after each failure would never end. */
export async function mustFinish(
  run: ConvergeRun,
  { service, name, state, detail }: ObservedContainer,
): Promise<boolean> {
  if (state !== 'running' || (detail?.restartCount ?? 0) > 0) return false;
  return !(await run.newer?.endsOneShot(service, name));
}

/** A container that fails gets `graceMs` to recover. */
export async function waitUntilHealthy(run: ConvergeRun, service: string, graceMs = 0): Promise<void> {
  const { clock } = run.deps;
  const judgedFromMs = clock.nowMs() + graceMs;
  for (;;) {
    const containers = await run.observeService(service);
    if (clock.nowMs() >= judgedFromMs) for (const container of containers) await assertNotFailed(run, container);
    if (containers.every(isReady)) return;
    await run.sleep(POLL_MS);
  }
}

/** Waits until a dependency of the service meets its condition. Returns false if an optional one has failed instead. */
export async function waitForDependency(
  run: ConvergeRun,
  dependent: string,
  { service, condition }: DesiredService['dependsOn'][number],
): Promise<boolean> {
  try {
    if (condition === 'service_healthy') await waitUntilHealthy(run, service);
    if (condition === 'service_completed_successfully') await waitUntilCompleted(run, service);
    return true;
  } catch (error) {
    if (!(error instanceof Fault) || !CONTAINER_FAILURES.includes(error.code)) throw error;
    if (!isOptionalDependency(await run.evaluated.resolved.project(run.signal), dependent, service)) throw error;
    run.note(`${dependent} starts without its optional dependency: ${error.message}`);
    return false;
  }
}

/** Waits until new containers are healthy, or running if they have no healthcheck, and have stayed so for a while. */
export async function waitUntilStable(
  run: ConvergeRun,
  service: string,
  added: readonly ObservedContainer[],
  monitorMs: number,
): Promise<void> {
  if (added.length === 0) return;
  const { clock } = run.deps;
  run.note(`waiting until ${added.map(({ name }) => name).join(', ')} ${added.length === 1 ? 'is' : 'are'} healthy`);
  const ids = new Set(added.map(({ id }) => id));
  const deadlineMs = clock.nowMs() + run.timeoutMs;
  const migrating = new Set<string>();
  for (const container of added) if (await run.canMigrate?.(container)) migrating.add(container.id);
  let readySinceMs: number | null = null;
  for (;;) {
    const containers = (await run.observeService(service)).filter(({ id }) => ids.has(id));
    if (containers.length < added.length)
      throw new Fault('SERVICE_CRASHED', `a new container of service ${service} was removed`, { data: { service } });
    for (const container of containers) {
      if (container.health === 'healthy' || container.state !== 'running') migrating.delete(container.id);
      await assertStable(run, container, migrating.has(container.id));
    }
    const starting = containers.find((container) => !isReady(container));
    const nowMs = clock.nowMs();
    if (starting && nowMs >= deadlineMs)
      throw await createContainerFault(run, 'SERVICE_UNHEALTHY', starting, 'did not become healthy in time');
    readySinceMs = starting ? null : (readySinceMs ?? nowMs);
    if (readySinceMs !== null && nowMs - readySinceMs >= monitorMs) return;
    await run.sleep(POLL_MS);
  }
}

async function assertStable(run: ConvergeRun, container: ObservedContainer, mayBeMigrating: boolean): Promise<void> {
  if (!mayBeMigrating) await assertNotFailed(run, container);
  if ((container.detail?.restartCount ?? 0) > 0)
    throw await createContainerFault(run, 'SERVICE_CRASHED', container, 'restarted unexpectedly');
}

export const isReady = ({ state, health }: ObservedContainer): boolean =>
  state === 'running' && (health === 'healthy' || health === 'none');

export function findFailure(container: ObservedContainer): { code: FaultCode; problem: string } | null {
  if (hasExited(container)) return { code: 'SERVICE_CRASHED', problem: `exited with code ${container.exitCode}` };
  if (container.state === 'restarting') return { code: 'SERVICE_CRASHED', problem: 'is in a restart loop' };
  return container.health === 'unhealthy' ? { code: 'SERVICE_UNHEALTHY', problem: 'is unhealthy' } : null;
}

async function assertNotFailed(run: ConvergeRun, container: ObservedContainer): Promise<void> {
  const failure = findFailure(container);
  if (failure) throw await createContainerFault(run, failure.code, container, failure.problem);
}

/** The longest time until the next health check has a result. The engine's defaults stand in for the image's values. */
export function getCheckMs({ services }: Desired, service: string): number {
  const definition = services.find(({ name }) => name === service);
  const read = (key: 'interval' | 'timeout'): number =>
    parseGoDuration((definition && readSetting(definition, `healthcheck.${key}`)) ?? '') || 30_000;
  return read('interval') + read('timeout');
}
