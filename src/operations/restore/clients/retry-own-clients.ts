// A restore restarts the clients in its own stack, also those that mount none of the data. Such a client may fail for a
// reason that has nothing to do with the archive: its server is still loading, or Docker can no longer start it.

import { listDatabaseServers } from '../../../core/databases/servers.ts';
import { catchRefusal } from '../../../core/engine-availability.ts';
import { Fault, type FaultCode, ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { isSameDefinition } from '../../../core/render/desired-digest.ts';
import { mayMountPath } from '../../../core/state/service-mounts.ts';
import { getLocationName } from '../../../ports/data-mover.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { evaluateForRestore } from '../deploy-restored.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { MAY_BE_NEEDED } from './needed-clients.ts';
import { findOwnClients, stopOwnServices } from './own-clients.ts';
import { waitForServers } from './start-clients.ts';
import { reportClient } from './stop-clients.ts';

const FIRST_DELAY_MS = 2_000;
/** Clients get this long to find their server, unless the stack's `timeout` is shorter. */
const PATIENCE_MS = 120_000;
/** Once the servers answer, a client may still have to wait for another client, such as a connection pool. */
const READY_PATIENCE_MS = 10_000;
const START_CODES: ReadonlySet<FaultCode> = new Set(['COMPOSE_FAILED', 'ENGINE_REFUSED']);
const CRASH_CODES: ReadonlySet<FaultCode> = new Set([
  'SERVICE_CRASHED',
  'SERVICE_UNHEALTHY',
  'UPDATE_PAUSED',
  'UPDATE_ROLLED_BACK',
]);

/** Repeats `deploy` while only such clients fail. A client that keeps crashing on the restored rows fails the restore. */
export async function withOwnClientRetries<T>(
  journal: RestoreJournal,
  signal: AbortSignal,
  deploy: () => Promise<T>,
): Promise<T> {
  const { ctx, plan } = journal;
  const { clock, settings } = ctx.deps;
  let untilMs = Infinity;
  let hasAnswered = false;
  for (let delayMs = FIRST_DELAY_MS; ; delayMs *= 2)
    try {
      const deployed = await deploy();
      const { clientRemarks } = journal.record;
      if (clientRemarks) journal.save({ clientRemarks: clientRemarks.filter((text) => !text.endsWith(MAY_BE_NEEDED)) });
      return deployed;
    } catch (error) {
      const isOfService = error instanceof Fault && (START_CODES.has(error.code) || CRASH_CODES.has(error.code));
      const clients = isOfService && !signal.aborted ? await listClientsWithoutData(journal, signal) : [];
      if (!isOfService || clients.length === 0) throw error;
      const evaluated = await evaluateForRestore(ctx, plan.target, plan.commit).catch(() => Promise.reject(error));
      const failed = listFailedClients(journal, evaluated, clients, error);
      if (START_CODES.has(error.code) && (await excuseRefusedClients(journal, evaluated, failed, signal))) continue;
      const { stack, resolved } = evaluated;
      const isSuspect = !journal.isRepeated && hasOtherVersion(journal, evaluated, failed);
      const patienceMs = isSuspect ? READY_PATIENCE_MS : PATIENCE_MS;
      untilMs = Math.min(untilMs, clock.nowMs() + Math.min(patienceMs, stack.timeoutMs ?? settings.timeoutMs));
      if (failed.length === 0 || clock.nowMs() + delayMs > untilMs) {
        const cure = 'if the database was still loading, request the same restore again, which waits longer';
        if (isSuspect && !hasAnswered)
          reportClient(journal, plan.target, `failed in ${failed.join(', ')}: ${cure}`, true);
        throw error;
      }
      journal.note(`starting ${failed.join(', ')} again, because the database may not have been ready`);
      // A new start ends the backoff of a restart loop, and the verdict of a healthcheck.
      await stopOwnServices(journal, failed, signal);
      hasAnswered = (await waitForServers(ctx.unrouted, stack, resolved.desired, signal).catch(ignoreFault)) === true;
      if (hasAnswered) untilMs = Math.min(untilMs, clock.nowMs() + READY_PATIENCE_MS);
      await clock.sleep(delayMs, signal);
    }
}

/** A client that the archive has changed may be broken by itself, so it waits only for servers that can be asked. */
function hasOtherVersion(
  { ctx, plan }: RestoreJournal,
  { resolved }: EvaluatedStack,
  failed: readonly string[],
): boolean {
  const deployed = ctx.deps.store.applied(plan.target)?.desired.services ?? [];
  return resolved.desired.services
    .filter(({ name }) => failed.includes(name))
    .some(
      (service) =>
        !isSameDefinition(
          deployed.find(({ name }) => name === service.name),
          service,
        ),
    );
}

async function listClientsWithoutData(journal: RestoreJournal, signal: AbortSignal): Promise<readonly string[]> {
  const { ctx, plan, record } = journal;
  const clients = await findOwnClients(journal, signal);
  const switched = record.switch?.targets.map(({ live }) => getLocationName(live)) ?? [];
  const isSwitched = (source: string): boolean => switched.some((name) => isWithin(source, name));
  return (ctx.deps.store.applied(plan.target)?.desired.services ?? [])
    .filter((service) => !service.volumes.some(isSwitched) && !mayMountPath(service, isSwitched))
    .map(({ name }) => name)
    .filter((name) => clients.includes(name) && !record.refusedClients?.includes(name));
}

/** Returns none if a server or another service is the cause. */
function listFailedClients(
  { ctx }: RestoreJournal,
  evaluated: EvaluatedStack,
  clients: readonly string[],
  { data: { service } }: Fault,
): readonly string[] {
  const { stack, resolved } = evaluated;
  const isDown = (name: string): boolean => ctx.runtimeFor(stack).assessService(evaluated, name) === 'down';
  if (typeof service === 'string' && !clients.includes(service)) return [];
  if (listDatabaseServers(resolved.desired, stack).some(({ name }) => isDown(name))) return [];
  return resolved.desired.services
    .map(({ name }) => name)
    .filter((name) => clients.includes(name) && (name === service || isDown(name)));
}

/**
 * Finds the containers that ran until the switch, and that the engine now refuses to start, as when a device is gone.
 * A rollback could not start them either, so the restore goes on without them. Returns true if there are any.
 */
async function excuseRefusedClients(
  journal: RestoreJournal,
  { index }: EvaluatedStack,
  failed: readonly string[],
  signal: AbortSignal,
): Promise<boolean> {
  const { ctx, plan, record } = journal;
  let hasExcused = false;
  for (const { id, service, state } of index.observed.containers) {
    const hasRun = record.switch?.users.some((user) => user.id === id && user.state === 'running');
    if (!hasRun || !failed.includes(service) || state === 'running' || state === 'restarting') continue;
    const refusal = await catchRefusal(ctx.deps.engine.start(id, signal));
    if (!refusal) continue;
    const { refusedClients = [], brokenServices = [] } = journal.record;
    journal.save({ refusedClients: [...refusedClients, service], brokenServices: [...brokenServices, service] });
    const cure = 'remove the cause on the host, or push a fix';
    reportClient(journal, plan.target, `cannot start its service ${service} again (${refusal.message}): ${cure}`, true);
    hasExcused = true;
  }
  return hasExcused;
}
