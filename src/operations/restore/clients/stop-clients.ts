// Stops the services of other stacks that use a database whose data a restore is about to switch. Such a client would
// go on serving the rows that it has cached, or migrate the restored ones. No trouble with a client fails the restore.

import { awaitAll } from '../../../core/async/concurrency.ts';
import { isOneShot } from '../../../core/diff/one-shots.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { isLeaseLost } from '../../../state/lease-scope.ts';
import { isLocked } from '../../../state/leases.ts';
import type { ClientStop } from '../../../state/records/quiesce.ts';
import { findClientStopCause, holdClient, listRunningHooks, updateClientStop } from '../../../state/stops.ts';
import { planNextBackup } from '../../backup/capture/plan-capture.ts';
import { findIrreplaceableServices } from '../../backup/hostname-caveats.ts';
import type { OperationContext } from '../../context.ts';
import { findReplacement, listRunningJobs } from '../../guards/blocking-states.ts';
import { withStackAccess } from '../../guards/with-stack-run.ts';
import { finishInterruptedWork } from '../../lifecycle/resume-interrupted.ts';
import { listRunningContainers, observeStack } from '../../lifecycle/running-containers.ts';
import { planQuiesce, stopListed, toStops } from '../../lifecycle/stop-and-restart.ts';
import { findCertainClients, findPossibleClients, type RestoredServices } from '../../links/database-clients.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { planServiceQuiesce } from '../../runtime/swarm/data/quiesce-services.ts';
import type { RestoreJournal } from '../restore-journal.ts';

/** The work of a client may hang on the very database that the restore repairs. */
const WAIT_MS = 15 * 60_000;
const POLL_MS = 1_000;

/** Stores a client's state for display. A problem also appears in the outcome of the request. */
export function reportClient(journal: RestoreJournal, stack: string, state: string, isProblem = false): void {
  const text = journal.ctx.deps.redact(state);
  const clientRemarks = [...new Set([...(journal.record.clientRemarks ?? []), `client ${stack} ${text}`])];
  if (journal.record.items[`client ${stack}`] !== text)
    journal.report(`client ${stack}`, text, isProblem ? { clientRemarks } : {});
}

/** It can be repeated, and then also stops what was started in the meantime. */
export async function stopClients(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { plan } = journal;
  // An upgrade keeps every row, and no other stack reaches an isolated copy.
  if (plan.upgrade || plan.made.enclosed) return;
  const ctx = journal.ctx.unrouted;
  const restored = { target: plan.target, writers: plan.only?.writers };
  const before = await findCertainClients(ctx, restored, signal);
  await reportUnreachable(journal, restored, before);
  const pending = new Set([...before.keys()].filter((stack) => findReplacement(ctx.deps, stack) === null));
  if (pending.size === 0) return;
  journal.save({ clients: [...new Set([...(journal.record.clients ?? []), ...pending])] });
  const forEachClient = (work: (stack: string) => Promise<void>) =>
    awaitAll(
      [...pending].map((stack) =>
        work(stack).catch((error: unknown) => {
          if (signal.aborted || !(error instanceof Fault)) throw error;
          pending.delete(stack);
          const cure = `it may still have the replaced rows in memory, so run \`windlass stack restart ${stack}\``;
          reportClient(journal, stack, `was not stopped (${error.message}): ${cure}`, true);
        }),
      ),
    );
  // No client is down while the restore waits for another.
  await forEachClient((stack) => waitForClient(journal, stack, signal));
  // A deploy that has ended meanwhile may have changed the services.
  const clients = await findCertainClients(ctx, restored, signal);
  await forEachClient((stack) => stopClient(journal, stack, clients.get(stack) ?? before.get(stack) ?? [], signal));
}

/** The settings of a stack may be unreadable while its node is away, so it can be a client without being `certain`. */
async function reportUnreachable(
  journal: RestoreJournal,
  restored: RestoredServices,
  certain: ReadonlyMap<string, unknown>,
): Promise<void> {
  // Only the networks of a swarm reach other nodes.
  if (!journal.plan.volumeNodes) return;
  const ctx = journal.ctx.unrouted;
  const { servers, candidates } = await findPossibleClients(ctx, restored);
  for (const { stack } of servers.length > 0 ? candidates.map(({ applied }) => applied) : []) {
    if (certain.has(stack) || !(await findNodeOutage(ctx, [stack]).catch(ignoreFault))) continue;
    const cure = `if it uses the database, run \`windlass stack restart ${stack}\``;
    reportClient(journal, stack, `was not stopped (its node cannot be reached): ${cure}`, true);
  }
}

/** Keeps new work away from the client, and lets its running deploy, backup, jobs and one-shots end. */
async function waitForClient(journal: RestoreJournal, stack: string, signal: AbortSignal): Promise<void> {
  const ctx = journal.ctx.unrouted.forStack(stack);
  const { clock } = ctx.deps;
  const outage = await findNodeOutage(ctx, [stack]);
  if (outage) throw new Fault(outage.code, `its node ${ctx.node.name} cannot be reached`, { cause: outage });
  // A resumed or undone switch does not wait again, because the server is down by then.
  const waitMs = journal.record.switch?.moves.some((move) => move.state !== 'pending' && move.state !== 'skipped')
    ? 0
    : WAIT_MS;
  for (let untilMs = clock.nowMs() + waitMs; ; await clock.sleep(POLL_MS, signal)) {
    // A hook is never cut short. It may be a long migration, and it has a timeout of its own.
    if (isLocked(ctx.deps, stack) && listRunningHooks(ctx.deps, stack).length > 0) untilMs = clock.nowMs() + waitMs;
    const isLate = clock.nowMs() >= untilMs;
    try {
      await reserveClient(ctx, stack, journal.record.id, signal);
      const work = await findRunningWork(ctx, stack, signal);
      if (work === null) return reportClient(journal, stack, 'ready for the switch');
      if (isLate) return reportClient(journal, stack, `was still running its ${work} at the switch`, true);
      reportClient(journal, stack, `waiting for its ${work}`);
    } catch (error) {
      if (isLate || !(error instanceof Fault) || error.code !== 'LOCK_HELD' || isLeaseLost(error)) throw error;
      reportClient(journal, stack, 'waiting for its deploy, hooks or backup');
    }
  }
}

/** Throws LOCK_HELD while another operation works on the client. */
async function reserveClient(ctx: OperationContext, stack: string, id: string, signal: AbortSignal): Promise<void> {
  if (findClientStopCause(ctx.deps, stack) !== null) return holdClient(ctx.deps, stack, id);
  await withStackAccess(
    ctx.deps,
    [{ operation: 'crash-recovery', stack }],
    { signal, outermost: true },
    async (signal) => {
      // Crash recovery would otherwise resume this work, and start services, in the middle of the switch.
      await finishInterruptedWork(ctx, stack, { signal, around: (resume) => resume().catch(ignoreUnresolved) }).catch(
        ignoreFault,
      );
      signal.throwIfAborted();
      holdClient(ctx.deps, stack, id);
    },
  );
}

async function findRunningWork(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<string | null> {
  const [job] = listRunningJobs(ctx.deps, stack);
  if (job) return `job ${job.action.job.name}`;
  const applied = ctx.deps.store.applied(stack);
  if (!applied) return null;
  const running = await listRunningContainers(ctx, applied.project, Boolean(applied.desired.swarm), signal);
  const oneShot = running.find(({ service }) => isOneShot(applied, service));
  return oneShot ? `one-shot ${oneShot.service}` : null;
}

async function stopClient(
  journal: RestoreJournal,
  stack: string,
  services: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const ctx = journal.ctx.unrouted.forStack(stack);
  const applied = ctx.deps.store.applied(stack);
  if (!applied) return;
  const planned: ClientStop['containers'] = applied.desired.swarm
    ? await planSwarmStops(journal, applied, services, signal)
    : await planComposeStops(ctx, stack, services);
  // The earlier entry of a container says how it ran before anything was stopped.
  const addPlanned = (stop: ClientStop): ClientStop => {
    const added = planned.filter(({ id }) => !stop.containers.some((known) => known.id === id));
    return { ...stop, containers: [...stop.containers, ...added] };
  };
  if (planned.length === 0 || !updateClientStop(ctx.deps, stack, addPlanned)) return;
  await stopListed(ctx, stack, planned, { signal });
  reportClient(journal, stack, 'stopped for the switch');
}

/** A failed release may have added services. Their settings are not known, so they count as clients. */
export const isOfFailedRelease = ({ deps: { store } }: OperationContext, stack: string, service: string): boolean =>
  Boolean(
    store.attempt(stack)?.touched && store.applied(stack)?.desired.services.every(({ name }) => name !== service),
  );

async function planComposeStops(
  ctx: OperationContext,
  stack: string,
  services: readonly string[],
): Promise<ClientStop['containers']> {
  const containers = await observeStack(ctx, stack);
  const added = containers.map(({ service }) => service).filter((name) => isOfFailedRelease(ctx, stack, name));
  return (await planQuiesce(ctx, stack, toStops([...services, ...added]))).map((entry) => {
    const restart = containers.find(({ id }) => id === entry.id)?.detail?.resources.restart ?? 'no';
    return entry.how === 'stop' && /^(?:always|on-failure)/.test(restart) ? { ...entry, restart } : entry;
  });
}

/** Swarm replaces a container instead of stopping it, so a service that would lose data by that keeps running. */
export async function planSwarmStops(
  journal: RestoreJournal,
  { stack, project, desired }: Applied,
  services: readonly string[],
  signal: AbortSignal,
): Promise<ClientStop['containers']> {
  const ctx = journal.ctx.unrouted.forStack(stack);
  const onKept = (service: string, why: string): void =>
    reportClient(journal, stack, `kept ${service} running, perhaps with the replaced rows in memory (${why})`, true);
  const next = await planNextBackup(ctx, stack, { purpose: 'safety' }, signal).catch(ignoreUnresolved);
  const irreplaceable =
    next && (await findIrreplaceableServices(next.dataCtx, desired, next.capture.locations, services, signal));
  const planned: ClientStop['containers'][number][] = [];
  for (const service of services)
    try {
      if (irreplaceable?.has(service)) onKept(service, 'its data may be tied to the host name of its container');
      else planned.push(...(await planServiceQuiesce(ctx, project, toStops([service]), signal)));
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault)) throw error;
      onKept(service, error.message);
    }
  return planned;
}
