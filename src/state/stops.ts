// Owns what Windlass has stopped on purpose: says what is stopped, by whom, and whether that owner is still at work.
//
// No other module touches the keys `quiesced`, `clientStops` and `moveMarkers`. The stops of a deploy and of a hook are
// part of the deploy's attempt and of the hook's run, and are only read here. Record a stop before the first container
// stops, so that another process can end it after a crash.
import type { HookState } from '../core/hook/run-state.ts';
import { isHookWorking, listScaledServices } from '../core/hook/running-hooks.ts';
import { listStoppedServices } from '../core/state/applied.ts';
import type { ObservedContainer } from '../core/state/observed.ts';
import type { ServiceProblem } from '../core/status/service-problems.ts';
import { isStoppedDeliberately } from '../core/status/stop-grace.ts';
import { findActivityInTheWay, type LeaseDependencies as Stored } from './activities.ts';
import { isLocked } from './leases.ts';
import type { ClientStop, MoveMarker, QuiescedContainer } from './records/quiesce.ts';
import { findUnfinishedRestore } from './unfinished-restores.ts';

// Quiesced containers, which the next operation or crash recovery starts again

export const listQuiesced = ({ state }: Stored, stack: string): readonly QuiescedContainer[] =>
  state.stack.quiesced.get(stack) ?? [];

/** Replaces the stack's record. An empty list ends it. */
export function putQuiesced({ state }: Stored, stack: string, containers: readonly QuiescedContainer[]): void {
  if (containers.length > 0) state.stack.quiesced.put(stack, containers);
  else state.stack.quiesced.delete(stack);
}

/** A container that is on record already gets the new entry. */
export function addQuiesced(deps: Stored, stack: string, added: readonly QuiescedContainer[]): void {
  const containers = [
    ...listQuiesced(deps, stack).filter((entry) => !added.some(({ id }) => id === entry.id)),
    ...added,
  ];
  if (containers.length > 0) putQuiesced(deps, stack, containers);
}

/** Keeps the containers on record while `restart` runs. If it throws, the next operation starts them. */
export async function withQuiesced(
  deps: Stored,
  stack: string,
  containers: readonly QuiescedContainer[],
  restart: () => Promise<void>,
): Promise<void> {
  const previous = listQuiesced(deps, stack);
  addQuiesced(deps, stack, containers);
  await restart();
  putQuiesced(deps, stack, previous);
}

/** Lists the stacks that are to be started again, as after a crash. A move or restore that still needs a stop keeps it. */
export function listQuiescedStacks(deps: Stored): readonly string[] {
  const { quiesced, clientStops } = deps.state.stack;
  const released = [...clientStops.entries().keys()].filter((stack) => findClientStopCause(deps, stack) === null);
  return [...new Set([...quiesced.entries().keys(), ...released])].filter((stack) => !getMoveMarker(deps, stack));
}

/** Returns the operation that quiesced the stack, for use in messages. */
export function getQuiesceCause(deps: Stored, stack: string): 'backup' | 'restart' | 'restore' {
  const causes = listQuiesced(deps, stack).map(({ by }) => by ?? 'backup');
  // Without such containers, the stack is a stopped client of a restored database.
  return causes.includes('backup') ? 'backup' : (causes[0] ?? 'restore');
}

/** Whether a running backup has stopped or paused containers of the stack, or still waits for them to recover. */
export const isQuiescedByBackup = (deps: Stored, stack: string): boolean =>
  getQuiesceCause(deps, stack) === 'backup' && getActiveMove(deps, stack) === null && isLocked(deps, stack);

// Moves, which keep the quiesced containers down until they end

export const getMoveMarker = ({ state }: Stored, stack: string): MoveMarker | null =>
  state.stack.moveMarkers.get(stack);

/** Returns the ID of the move that stopped the stack, or null. */
export const getActiveMove = (deps: Stored, stack: string): string | null => getMoveMarker(deps, stack)?.move ?? null;

export function markMove({ state }: Stored, stack: string, move: string, all: readonly ObservedContainer[]): void {
  const starts = Object.fromEntries(all.map(({ id, detail }) => [id, detail?.startedAt ?? '']));
  state.stack.moveMarkers.put(stack, { move, starts });
}

/** From here on, the next operation or crash recovery starts the containers that the move has stopped. */
export const releaseFromMove = ({ state }: Stored, stack: string): void => state.stack.moveMarkers.delete(stack);

// Clients, which stay down for the restore of their database. Whether they must follows from the records of that restore
// and its recovery, so no way in which those end can leave a client down.

export const getClientStop = ({ state }: Stored, stack: string): ClientStop | null =>
  state.stack.clientStops.get(stack);

/** Whether the recovery has yet to restore the stack. A recovery that was given up no longer holds its stacks. */
export function awaitsRecovery({ state, store }: Stored, stack: string, id: string | undefined): boolean {
  const recovery = id === undefined ? null : state.request.recoveries.get(id);
  return (
    recovery?.endedAtMs === 0 &&
    Object.hasOwn(recovery.holdsBefore, stack) &&
    (recovery.outcomes[stack]?.state ?? 'waits') === 'waits' &&
    store.holds(stack).some(({ kind, because }) => kind === 'held' && because === undefined)
  );
}

/** Names the restore or recovery for which nothing may start the stack, or returns null. */
export function findClientStopCause(deps: Stored, stack: string): string | null {
  const { restores = [], recovery } = getClientStop(deps, stack) ?? {};
  const restore = restores.find((id) => deps.state.request.restores.get(id)?.endedAtMs === 0);
  if (restore !== undefined) return `restore ${restore}`;
  return awaitsRecovery(deps, stack, recovery) ? `recovery ${recovery}` : null;
}

/** Keeps new work away from the client until the restore ends. */
export function holdClient(deps: Stored, stack: string, restore: string): void {
  const stop = getClientStop(deps, stack) ?? { restores: [], containers: [] };
  if (!stop.restores.includes(restore))
    deps.state.stack.clientStops.put(stack, { ...stop, restores: [...stop.restores, restore] });
}

/** Returns the client's new record. A stack that is no stopped client gets none, and the result is null. */
export function updateClientStop(
  { state }: Stored,
  stack: string,
  change: (stop: ClientStop) => ClientStop,
): ClientStop | null {
  const stored = state.stack.clientStops.get(stack);
  const stop = stored && change(stored);
  if (stop) state.stack.clientStops.put(stack, stop);
  return stop;
}

/** Hands the clients of one restore to another that takes its place. */
export function passClientsOn({ state }: Stored, from: string, to: string): void {
  for (const [stack, stop] of state.stack.clientStops.entries())
    if (stop.restores.includes(from))
      state.stack.clientStops.put(stack, { ...stop, restores: stop.restores.map((id) => (id === from ? to : id)) });
}

/** Call this once the client's containers are on record as quiesced, or a deploy has replaced or started them. */
export function endClientStop({ state }: Stored, stack: string): void {
  if (state.stack.clientStops.get(stack)) state.stack.clientStops.delete(stack);
}

// All kinds of stop

/** Deletes the records without restarting anything, because the stack has been replaced or given up. */
export function dropStops({ state }: Stored, stack: string): void {
  state.stack.quiesced.delete(stack);
  state.stack.clientStops.delete(stack);
  state.stack.moveMarkers.delete(stack);
}

/** Whether stopped containers have yet to start. Nothing waits for those that the engine has refused before. */
export const isStartOwed = (deps: Stored, stack: string): boolean =>
  listQuiesced(deps, stack).some(({ refusal }) => refusal === undefined) ||
  Boolean(getClientStop(deps, stack)?.containers.length);

export const listRunningHooks = ({ state }: Stored, stack: string): readonly HookState[] =>
  state.hookJournal.all().filter(({ run, ended }) => run.stack === stack && !ended);

export type StopOwner = 'move' | 'restore' | 'backup' | 'restart' | 'uninstall';

/** Names the operation that has taken the stack down for a while and is still at work, or returns null. */
export function findStopOwner(deps: Stored, stack: string): StopOwner | null {
  if (getActiveMove(deps, stack) !== null) return 'move';
  const sharesData = deps.state.request.switchLocks.list().some(({ dependents }) => dependents.includes(stack));
  const restore = findUnfinishedRestore(deps, stack);
  // An upgrade stops nothing until it has been rehearsed and backed up.
  const isPreparing = restore?.plan.upgrade && restore.phase === 'begun';
  const isStoppedClient = getClientStop(deps, stack)?.containers.length && findClientStopCause(deps, stack);
  if (sharesData || isStoppedClient || (restore && !isPreparing)) return 'restore';
  // Services that an interrupted operation has left stopped are down.
  if (!isLocked(deps, stack)) return null;
  const [quiesced] = listQuiesced(deps, stack);
  if (quiesced) return quiesced.by ?? 'backup';
  return deps.store.runs({ stack, outcome: 'running', operations: ['uninstall'] }).length > 0 ? 'uninstall' : null;
}

/** Whether a running hook or command accounts for the problem of one service. */
export function isStoppedByOperation(deps: Stored, stack: string, { service, container }: ServiceProblem): boolean {
  if (!isLocked(deps, stack)) return false;
  const hooks = listRunningHooks(deps, stack);
  if (hooks.flatMap(listScaledServices).includes(service)) return true;
  const attempt = deps.store.attempt(stack);
  if (!attempt?.converged && !attempt?.lastFault && listStoppedServices(attempt).includes(service)) return true;
  const isOnlyDeploying = attempt?.lastFault === null && !hooks.some(isHookWorking);
  return !isOnlyDeploying && container !== undefined && isStoppedDeliberately(container);
}

/**
 * Lists the services that a running backup or its hooks have stopped, which a heal must leave alone. Pass the stack's
 * `containers` to include the services that a hook's job may have stopped.
 */
export function listBackupStops(
  deps: Stored,
  stack: string,
  containers: readonly ObservedContainer[] = [],
): ReadonlySet<string> {
  const backup = findActivityInTheWay(deps, stack, 'backup');
  if (!backup) return new Set();
  const hooks = listRunningHooks(deps, stack);
  // A job may stop a service in order to work on its data, and may leave its start to the post phase.
  const mayHookHaveStopped = hooks.some(isHookWorking) || deps.state.stack.openPhases.list(`${stack}/`).length > 0;
  const stoppedByHook = mayHookHaveStopped
    ? containers.filter((each) => !each.oneOff && isStoppedDeliberately(each))
    : [];
  return new Set([
    ...(backup.stopped ?? []),
    ...hooks.flatMap(listScaledServices),
    ...stoppedByHook.map(({ service }) => service),
  ]);
}
