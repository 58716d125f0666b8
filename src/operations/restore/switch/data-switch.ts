// The switch of a restore: moves the staged data to the stack's declared volumes and folders while no container uses
// them. A rollback puts the previous data back.

import { isStoredOutsideDocker } from '../../../core/archive/archived-volumes.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { LABELS } from '../../../core/state/labels.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { Written } from '../../../ports/files.ts';
import type { DataMove, DataSwitch, DataUser, SwitchTarget } from '../../../state/records/data-switch.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { putSwitchLock } from '../../guards/switch-lock.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { findOwnClients, stopOwnServices } from '../clients/own-clients.ts';
import { isOfFailedRelease, stopClients } from '../clients/stop-clients.ts';
import { reportLostMetadata } from '../lost-metadata.ts';
import { assertChosenUnpacked } from '../partial/check-chosen.ts';
import { selectFileRecords } from '../partial/tracked-files.ts';
import { assertSpace } from '../plan/free-space.ts';
import { explainKeptData } from '../plan/other-owners.ts';
import { findReplacedRollback } from '../replace-rollback.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { assertStoppableUsers, findActiveUser, stopVolumeUsers } from '../swarm/restore-context.ts';
import { checkMoves } from './check-moves.ts';
import { hasPlacingBegun, isMoveComplete, planMoves, planUndo, runMove } from './data-moves.ts';
import {
  bringBackUsers,
  declaresData,
  findDataReach,
  findUnstoppableUser,
  isHelper,
  listDataUsers,
  stopUsers,
  toDataUser,
} from './data-users.ts';
import { isExcludedPath } from './excluded-paths.ts';
import { listDeletedFiles, resetPins } from './restored-files.ts';
import { listSwitchTargets, type SwitchPlan } from './switch-targets.ts';
import { keepsRestoredData, keepUsedData } from './undone-data.ts';

/** A container that keeps starting again is controlled by something else, such as systemd. */
const MAX_STOP_ROUNDS = 3;

function getSwitch({ record }: RestoreJournal): DataSwitch {
  if (!record.switch) throw new Error(`restore ${record.id} has not begun its switch`);
  return record.switch;
}

const saveSwitch = (journal: RestoreJournal, change: Partial<DataSwitch>): void =>
  journal.save({ switch: { ...getSwitch(journal), ...change } });

/**
 * Moves the restored data into the live volumes and folders. The containers that use them stay stopped. It can be
 * repeated.
 */
export async function switchData(journal: RestoreJournal, signal: AbortSignal): Promise<DataSwitch> {
  if (!journal.record.switch) await beginSwitch(journal, signal);
  await stopClients(journal, signal);
  const { targets, moves } = getSwitch(journal);
  if (targets.length === 0) return getSwitch(journal);
  if (!moves.every(isMoveComplete)) await createVolumes(journal, signal);
  if (moves.some(({ state }) => state !== 'pending' && state !== 'skipped')) await assertUnused(journal, signal);
  await stopDataUsers(journal, signal);
  await runMoves(journal, 'moves', signal);
  await assertUnused(journal, signal);
  const { ctx, plan } = journal;
  putFileRecords(journal, await listRestoredRecords(journal));
  resetPins(ctx.deps, plan, targets);
  await removeOwnUsers(journal, signal);
  limitLock(journal, () => true);
  return getSwitch(journal);
}

/** Returns the records that the tracked files in the switched folders get. */
async function listRestoredRecords(journal: RestoreJournal): Promise<Written> {
  const { ctx, plan } = journal;
  const isReplaced = (path: string): boolean => isSwitched(journal, getSwitch(journal).targets, path);
  if (plan.upgrade) return {};
  if (plan.only) return selectFileRecords(plan.only, isReplaced);
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, plan.archive);
  return listDeletedFiles(ctx.deps, plan, manifest, isReplaced);
}

async function beginSwitch(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan } = journal;
  const { archives, payloads } = requireArchiveTools(ctx.deps);
  const { manifest } = await readArchive(archives, plan.archive);
  const { targets, generation, lines, unkept, kept, spared } = await listSwitchTargets(ctx, plan, manifest, signal);
  if (plan.only) await assertChosenUnpacked(payloads, targets, signal);
  if (plan.volumeNodes)
    await assertStoppableUsers(
      ctx,
      plan,
      targets.map(({ live }) => getLocationName(live)),
      signal,
    );
  // The data may have grown since the plan. A disk that fills up later does so while the services are down.
  assertSpace((await checkMoves(ctx, plan, manifest, targets, { signal, checksAccess: false })).needs);
  await planSwitch(journal, { targets, generation, unkept, spared }, signal);
  for (const part of kept)
    journal.report(
      part.path === '' ? part.name : `${part.path} in ${part.name}`,
      `not taken from this archive: ${explainKeptData(part)}`,
    );
  for (const line of lines) journal.note(line);
}

/**
 * Plans and stores the moves that put the restored data in place. Until the first move begins, it can be called again
 * with other targets.
 */
export async function planSwitch(
  journal: RestoreJournal,
  {
    targets,
    generation,
    unkept,
    spared = [],
  }: Pick<SwitchPlan, 'targets' | 'generation' | 'unkept'> & Pick<DataSwitch, 'spared'>,
  signal: AbortSignal,
): Promise<void> {
  const { ctx, plan } = journal;
  const { payloads } = requireArchiveTools(ctx.deps);
  // The containers that a replaced rollback has stopped get back the state that it has recorded.
  const { users = [] } = journal.record.switch ?? findReplacedRollback(ctx.deps.state, journal.record)?.switch ?? {};
  const exists = async (location: DataLocation): Promise<boolean> =>
    location.kind === 'volume'
      ? (await payloads.inspectVolume(location.name, signal)) !== null
      : (await payloads.findContents(location, signal)) !== 'missing';
  const created: string[] = [];
  for (const { live, retained } of targets) {
    if (await exists(retained))
      throw new Fault(
        'PAYLOAD_EXISTS',
        `cannot keep the contents of ${describeLocation(live)}: ${describeLocation(retained)} already exists`,
      );
    if (live.kind === 'volume' && !(await exists(live))) created.push(live.name);
  }
  // A new volume that points to a device, such as an NFS share, has that device's contents.
  const isEmpty = ({ live, create }: SwitchTarget): boolean =>
    created.includes(getLocationName(live)) &&
    !isStoredOutsideDocker({ driver: create?.driver ?? 'local', driverOpts: create?.driverOpts ?? {} });
  const written = Object.fromEntries(
    Object.entries(ctx.deps.store.written(plan.target)).filter(([path]) => isSwitched(journal, targets, path)),
  );
  const moves = planMoves(targets, isEmpty);
  journal.save({
    switch: {
      targets,
      generation,
      created,
      written,
      users,
      moves,
      ...(unkept.length > 0 && { unkept }),
      ...(spared.length > 0 && { spared }),
    },
  });
}

function isSwitched({ ctx, plan }: RestoreJournal, targets: readonly SwitchTarget[], path: string): boolean {
  const hostPath = `${getTreeDir(ctx.deps.settings.stateDir, plan.target)}/${path}`;
  return targets.some(
    ({ live, keeps = [], excluded = [] }) =>
      live.kind !== 'volume' &&
      isWithin(hostPath, live.path) &&
      !keeps.some((kept) => isWithin(hostPath, `${live.path}/${kept}`)) &&
      !isExcludedPath(excluded, hostPath.slice(live.path.length + 1)),
  );
}

/** Replaces the records of the tracked files in the switched folders, because the files themselves were replaced. */
function putFileRecords(journal: RestoreJournal, records: Written): void {
  const { store } = journal.ctx.deps;
  const { target } = journal.plan;
  const { targets } = getSwitch(journal);
  if (targets.every(({ live }) => live.kind === 'volume')) return;
  const others = Object.entries(store.written(target)).filter(([path]) => !isSwitched(journal, targets, path));
  store.putWritten(target, { ...Object.fromEntries(others), ...records });
}

async function createVolumes(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { deps } = journal.ctx;
  const { payloads } = requireArchiveTools(deps);
  const { targets, created, moves } = getSwitch(journal);
  const isMissing = async (name: string): Promise<boolean> => (await payloads.inspectVolume(name, signal)) === null;
  for (const { live, create } of targets)
    if (live.kind === 'volume' && created.includes(live.name) && (await isMissing(live.name))) {
      deps.state.volume.owners.delete(toVolumeKey(journal.plan.target, live.name));
      await payloads.createVolume(create ?? live, signal);
    }
  for (const { to, role, state, target } of moves)
    if (role === 'retain' && state === 'pending' && to.kind === 'volume' && (await isMissing(to.name))) {
      // Compose's own volume label would make it mistake this volume for the declared one.
      const key = targets[target]?.create?.labels?.['com.docker.compose.volume'] ?? '';
      const labels = { 'com.docker.compose.project': getProjectName(journal.plan.target), [LABELS.retained]: key };
      await payloads.createVolume({ ...to, labels }, signal);
    }
}

async function runMoves(journal: RestoreJournal, list: 'moves' | 'undo', signal: AbortSignal): Promise<void> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  const getMoves = (): readonly DataMove[] => getSwitch(journal)[list] ?? [];
  for (const [index, move] of getMoves().entries()) {
    const save = (state: DataMove['state'], lostAttributes: readonly string[] = []): void => {
      // The losses are stored first, because a move that is stored as complete is not repeated.
      if (move.role !== 'retain') reportLostMetadata(journal, describeLocation(move.to), lostAttributes);
      else if (lostAttributes.length > 0) reportRetainedLosses(journal, move, lostAttributes);
      saveSwitch(journal, { [list]: getMoves().with(index, { ...move, state }) });
      if (state === 'copying') journal.note(`copying ${describeLocation(move.from)} to ${describeLocation(move.to)}`);
    };
    // If the previous data is gone, the move fails, and the restored data must then stay in place.
    const isReplacing = list === 'undo' && move.role === 'place' && move.state === 'pending';
    if (isReplacing && (await payloads.findContents(move.from, signal)) !== 'missing')
      await keepLiveData(journal, move.target, signal);
    await journal.withProgress((report) =>
      runMove(payloads, move, save, signal, (pass, ...bytes) =>
        report(`${pass} ${describeLocation(move.from)}`, ...bytes),
      ),
    );
  }
}

/** The restored data is not affected, but a rollback would bring the previous data back without these attributes. */
function reportRetainedLosses(journal: RestoreJournal, { from }: DataMove, losses: readonly string[]): void {
  const state = journal.ctx.deps.redact(`set aside without: ${losses.join(', ')}`);
  journal.report(`previous data of ${describeLocation(from)}`, state);
}

/** Sets aside the restored data in a target's live location, if something has started on it. */
async function keepLiveData(journal: RestoreJournal, target: number, signal: AbortSignal): Promise<void> {
  const { targets, moves } = getSwitch(journal);
  if (!keepsRestoredData(journal) || !hasPlacingBegun(moves, target)) return;
  const { live, staged, create } = targets[target]!;
  // Where data is copied, the staged original is still there, and the copy that is kept may need its space.
  if (moves.some((move) => move.target === target && move.role === 'place' && move.state === 'copied'))
    await requireArchiveTools(journal.ctx.deps).payloads.clearData(staged, signal).catch(ignoreFault);
  await keepUsedData(journal, { from: live, staged, key: create?.labels?.['com.docker.compose.volume'] }, signal);
}

/** Names a container that is running on the live data. */
async function findRunningUser(journal: RestoreJournal, signal: AbortSignal): Promise<string | null> {
  const { ctx, plan } = journal;
  const container = (await listUsers(journal, signal)).find((user) => isActiveContainer(user) && !isHelper(user));
  return container ? `container ${container.name}` : findActiveUser(ctx, plan, listLiveNames(journal));
}

/** A container that someone started by hand may have written to partial data, so the restore must roll back. */
async function assertUnused(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const started = await findRunningUser(journal, signal);
  if (started) throw new Fault('RESTORE_FAILED', `${started} was started while its data was being replaced`);
}

/**
 * Lists the live data that nothing may use during the switch. For an upgrade, that includes the old files even if the
 * new ones go elsewhere.
 */
const listLiveData = (journal: RestoreJournal): readonly DataLocation[] => [
  ...getSwitch(journal).targets.map(({ live }) => live),
  ...(journal.plan.upgrade ? [journal.plan.upgrade.source] : []),
];

const listLiveNames = (journal: RestoreJournal): readonly string[] => listLiveData(journal).map(getLocationName);

const findReach = (journal: RestoreJournal, signal: AbortSignal) =>
  findDataReach(journal.ctx, listLiveData(journal), signal);

/**
 * Lists the containers that use the live data. Returns none for a Swarm stack, whose volumes may be on other nodes than
 * the one that this context observes.
 */
const listUsers = async (journal: RestoreJournal, signal: AbortSignal): Promise<readonly ObservedContainer[]> =>
  journal.plan.volumeNodes ? [] : listDataUsers(journal.ctx, await findReach(journal, signal));

/**
 * Locks the other stacks that use the data, then records and stops every container that uses it. A call after a crash
 * also finds the containers that were started meanwhile.
 */
export async function stopDataUsers(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  const locations = listLiveNames(journal);
  const clients = await findOwnClients(journal, signal);
  if (plan.volumeNodes) {
    await putSwitchLock(ctx.deps, { restore: record.id, stack: plan.target, dependents: [], locations }, signal);
    await stopVolumeUsers(ctx, plan, locations, signal);
    return stopOwnServices(journal, clients, signal);
  }
  const reach = await findReach(journal, signal);
  const projects = new Set((await listDataUsers(ctx, reach)).map(({ project }) => project));
  for (const { project } of getSwitch(journal).users) projects.add(project);
  const dependents = ctx.deps.store
    .allApplied()
    .filter(({ stack }) => stack !== plan.target && getNodeName(stack) === ctx.node.name)
    .filter(({ project, desired }) => projects.has(project) || declaresData(reach, desired))
    .map(({ stack }) => stack);
  await putSwitchLock(ctx.deps, { restore: record.id, stack: plan.target, dependents, locations }, signal);
  // The clients of a restored server may cache its data, or migrate it as they start.
  const stopped = [...clients, ...(plan.only?.stopped ?? [])];
  const isAdded = (service: string): boolean =>
    !plan.upgrade && !plan.only && isOfFailedRelease(ctx, plan.target, service);
  const isClient = (container: ObservedContainer): boolean =>
    container.project === getProjectName(plan.target) &&
    (stopped.includes(container.service) || isAdded(container.service)) &&
    !container.oneOff &&
    isActiveContainer(container);
  for (let round = 1; ; round++) {
    const users = await listDataUsers(ctx, reach, isClient);
    const known = getSwitch(journal).users;
    // A rollback must not start the containers of the restored version on the previous data.
    const isRestoredVersion = ({ project }: DataUser): boolean =>
      record.phase === 'back' && project === getProjectName(plan.target);
    const added = users
      .filter((user) => !isHelper(user) && !known.some(({ id }) => id === user.id))
      .map(toDataUser)
      .filter((user) => !isRestoredVersion(user));
    const unstoppable = record.phase === 'back' ? null : findUnstoppableUser(users);
    if (unstoppable !== null) throw new Fault('RESTORE_FAILED', unstoppable);
    if (added.length > 0) saveSwitch(journal, { users: [...known, ...added] });
    const active = users.filter(isActiveContainer);
    if (active.length > 0 && round > MAX_STOP_ROUNDS)
      throw new Fault('RESTORE_FAILED', `cannot stop container ${active[0]?.name}: something keeps starting it`);
    if (active.length > 0) journal.note(`stopping ${active.map(({ name }) => name).join(', ')}`);
    await stopUsers(ctx, users, signal);
    if (active.length === 0) return;
  }
}

/** Such a container must not be removed, because Compose finds its volume only through it. */
export const hasAnonymousVolume = ({ mounts }: ObservedContainer): boolean =>
  mounts.some(({ name }) => /^[0-9a-f]{64}$/.test(name));

/**
 * Removes the restored stack's own containers that use the data, so that the deploy creates fresh ones and runs
 * one-shot services again.
 */
async function removeOwnUsers(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  for (const user of await listUsers(journal, signal))
    if (
      user.project === getProjectName(journal.plan.target) &&
      user.configHash !== '' &&
      !user.oneOff &&
      !hasAnonymousVolume(user)
    )
      await journal.ctx.deps.engine.remove(user.id, signal);
}

/** Marks the data as complete, and keeps only the selected stacks locked. */
function limitLock({ ctx, record }: RestoreJournal, staysLocked: (stack: string) => boolean): void {
  const { switchLocks } = ctx.deps.state.request;
  const lock = switchLocks.get(record.id);
  if (lock) switchLocks.put(record.id, { ...lock, dependents: lock.dependents.filter(staysLocked), locations: [] });
}

/** Brings back the stopped containers of the selected stacks. Call it only while the data is complete. */
export async function releaseUsers(
  journal: RestoreJournal,
  signal: AbortSignal,
  isSelected: (stack: string) => boolean = () => true,
): Promise<void> {
  const { ctx, record } = journal;
  if (!record.switch) return;
  const users = record.switch.users.filter(({ project }) => isSelected(formatStackId(project, ctx.node.name)));
  const failures = await bringBackUsers(ctx, users, signal);
  for (const { id, name, project, state } of users) {
    const failure = failures.get(id);
    if (failure !== undefined) journal.report(`container ${name}`, `did not come back: ${ctx.deps.redact(failure)}`);
    else if (project !== getProjectName(journal.plan.target) && state !== 'stopped')
      journal.report(`container ${name}`, 'stopped for the switch and started again');
  }
  if (users.length > 0) saveSwitch(journal, { users: record.switch.users.filter((user) => !users.includes(user)) });
  limitLock(journal, (stack) => !isSelected(stack));
}

/** Brings back the stacks that the revision depends on, because it cannot become healthy without them. */
export async function releaseProviders(journal: RestoreJournal, commit: string, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  if (!ctx.deps.state.request.switchLocks.get(record.id)?.dependents.length) return;
  const snapshots = [await ctx.reader.read(commit), await readCurrentFleet(ctx).catch(() => null)];
  // The commit of a restore keeps the stack's plugs, but not its `dependsOn`.
  const providers = snapshots.flatMap((snapshot) => {
    const stack = snapshot?.fleet.stacks.get(plan.target);
    return stack ? [...Object.values(stack.integrate), ...stack.dependsOn] : [];
  });
  const isProvider = ({ project }: DataUser): boolean => providers.includes(formatStackId(project, ctx.node.name));
  if (record.phase === 'switched' && record.switch?.users.some(isProvider)) journal.save({ hasStarted: true });
  await releaseUsers(journal, signal, (stack) => providers.includes(stack));
}

/** Drops the stack's own services from the journal once a deploy has set their state and restart policy. */
export async function dropDeployedUsers(journal: RestoreJournal): Promise<void> {
  const { ctx, plan, record } = journal;
  if (!record.switch?.users.length) return;
  const { containers } = (await ctx.observer.observe('known')).observed;
  const services = ctx.deps.store.applied(plan.target)?.desired.services.map(({ name }) => name) ?? [];
  const isDeployed = ({ id, project }: DataUser): boolean =>
    project === getProjectName(plan.target) &&
    containers.some((container) => container.id === id && !container.oneOff && services.includes(container.service));
  saveSwitch(journal, { users: record.switch.users.filter((user) => !isDeployed(user)) });
}

/**
 * Moves the previous data back into the live volumes and folders. Restored data on which something has started is set
 * aside first. The containers that use the data stay stopped. It can be repeated.
 */
export async function undoSwitch(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  if (!journal.record.switch) return;
  const { targets, moves, undo, written, isUndone } = getSwitch(journal);
  if (!isUndone) {
    // Someone may have started a container by hand, for example while no controller was running.
    const hasPlaced = targets.some((_, target) => hasPlacingBegun(moves, target));
    if (!undo && hasPlaced && !keepsRestoredData(journal) && (await findRunningUser(journal, signal)) !== null)
      journal.save({ hasStarted: true });
    if (!undo) saveSwitch(journal, { undo: await planUndo(payloads, moves, signal) });
    const added = moves.filter(
      ({ role, state, target }) => role === 'retain' && state === 'skipped' && hasPlacingBegun(moves, target),
    );
    if (added.length + (getSwitch(journal).undo?.length ?? 0) > 0) {
      await stopClients(journal, signal);
      await stopDataUsers(journal, signal);
      // Remove the paths that the restore added before the undo moves run, because those moves may put the previous
      // data of an enclosing folder at the same path.
      if (getSwitch(journal).undo?.every(({ state }) => state === 'pending'))
        for (const { from, target } of added) {
          await keepLiveData(journal, target, signal);
          await (from.kind === 'volume' ? payloads.clearData(from, signal) : payloads.removePath(from, signal));
        }
      await runMoves(journal, 'undo', signal);
      if (moves.every(isMoveComplete)) await removeOwnUsers(journal, signal);
    }
    if (targets.length > 0) putFileRecords(journal, written);
    saveSwitch(journal, { isUndone: true });
  }
  limitLock(journal, () => true);
}

/** Removes the locations that a rolled back switch created. The previous data is back in place, so none is needed. */
export async function removeSwitchLeftovers(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { deps } = journal.ctx;
  const { payloads } = requireArchiveTools(deps);
  if (!journal.record.switch?.isUndone) return;
  const { targets, created } = journal.record.switch;
  for (const { retained } of targets)
    await (retained.kind === 'volume'
      ? payloads.removeVolume(retained.name, signal)
      : payloads.removePath(retained, signal));
  for (const name of created) {
    await payloads.removeVolume(name, signal);
    deps.state.volume.owners.delete(toVolumeKey(journal.plan.target, name));
  }
}
