// A stack that has started on restored data may have accepted writes, even if the restore then fails. The rollback
// therefore sets that data aside instead of deleting it, and it stays until someone acknowledges it.
// Data that has not changed since the switch expires like the data that a restore replaces.

import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { type Fault, ignoreFault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { LABELS } from '../../../core/state/labels.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../../ports/data-mover.ts';
import { putRetainedData, toUndoneVolumeName } from '../../../state/data-generations.ts';
import type { DataMove } from '../../../state/records/data-switch.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import { formatUndoneCure } from '../../../state/undone-writes.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { getRetainedDir, getTreeDir } from '../../stack-paths.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { RESTORE_GRACE_MS } from '../retained-data.ts';
import { findVolumeNode } from '../swarm/restore-context.ts';
import { isMoveComplete, runMove } from './data-moves.ts';
import { findDataReach, isHelper, listDataUsers } from './data-users.ts';

/** How many volumes and folders are scanned at once. The stack is down meanwhile. */
const SCANS = 4;

/** Whether the rollback must keep the restored data. The data of a drill is a throwaway copy in any case. */
export function keepsRestoredData({ plan, record }: RestoreJournal): boolean {
  // The rollback of an earlier release does not record a start, so there a finished switch counts as one.
  return !plan.made.enclosed && (record.hasStarted ?? Object.hasOwn(record.items, 'reference'));
}

export function toStagedFolder({ ctx, plan }: RestoreJournal, to: string, isFile = false): DataLocation {
  const within = getTreeDir(ctx.deps.settings.stateDir, plan.target);
  return { kind: isFile ? 'file' : 'folder', path: `${within}/${to}`, within };
}

/**
 * Whether it is certain that the failed deploy has started no service on the restored data. Only the process that has
 * watched the whole deploy may ask, because a container may have been removed while no process watched.
 */
export async function hasNothingStarted(journal: RestoreJournal, fault: Fault): Promise<boolean> {
  const { ctx, plan, record } = journal;
  const { signal } = new AbortController();
  const [applied, attempt] = [ctx.deps.store.applied(plan.target), ctx.deps.store.attempt(plan.target)];
  if (applied?.revision === plan.commit && applied.atMs >= record.startedAtMs) return false;
  const isTouched = attempt?.operation === 'restore' && attempt.touched === true;
  // Swarm starts and removes tasks by itself, so their absence proves nothing.
  if (plan.volumeNodes) return !isTouched;
  if (isTouched && (attempt.converged || fault.code !== 'COMPOSE_FAILED')) return false;
  const locations = [
    ...(record.switch?.targets ?? []).map(({ live }) => live),
    ...plan.volumes.map(({ name }): DataLocation => ({ kind: 'volume', name })),
    ...plan.folders.map(({ to }) => toStagedFolder(journal, to)),
  ];
  const wasStoppedBySwitch = ({ id, project, state }: ObservedContainer): boolean =>
    state === 'exited' &&
    (record.switch?.users ?? []).some((user) => user.id === id) &&
    !(isTouched && project === getProjectName(plan.target));
  const users = await listDataUsers(ctx, await findDataReach(ctx, locations, signal));
  return users.every((user) => user.state === 'created' || user.oneOff || isHelper(user) || wasStoppedBySwitch(user));
}

export interface UsedData {
  /** Holds the data now. No container may be using it. */
  readonly from: DataLocation;
  /** Where the restore staged this data, which decides the name and the node of its new place. Default: `from`. */
  readonly staged?: DataLocation;
  /** The key of a volume in the Compose file. */
  readonly key?: string | undefined;
  /** Set if the rollback does not need the place, so that data which is hard to move can stay there. */
  readonly mayStay?: boolean;
}

/** Lists the volumes and the outermost folders into which the restore unpacks its archive. */
export function listStagedCopies(journal: RestoreJournal): readonly UsedData[] {
  const { volumes, folders } = journal.plan;
  const outermost = folders.filter(({ to }) => !folders.some((outer) => isStrictlyWithin(to, outer.to)));
  return [
    ...volumes.map(({ name, key }): UsedData => ({ from: { kind: 'volume', name }, key })),
    ...outermost.map(({ to, isFile }) => ({ from: toStagedFolder(journal, to, isFile) })),
  ];
}

/** Returns null if a write might not show in the data's metadata, or if the data cannot be scanned. */
async function fingerprintData(journal: RestoreJournal, data: DataLocation, signal: AbortSignal) {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  const found = await payloads.fingerprint(data, { signal, mayUseHelper: true }).catch(ignoreFault);
  return found?.digest ?? null;
}

/** Records the state of the restored data, so that a rollback can tell whether anything has written to it. */
export async function recordUnwrittenData(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { targets = [], spared = [] } = journal.record.switch ?? {};
  if (journal.plan.made.enclosed) return;
  const unmounted = [...targets, ...spared].map(({ staged }) => getLocationName(staged));
  const mounted = listStagedCopies(journal).filter(({ from }) => !unmounted.includes(getLocationName(from)));
  const unwritten: Record<string, string> = {};
  await forEachConcurrently(
    [...targets.map(({ live }) => live), ...mounted.map(({ from }) => from)],
    SCANS,
    async (data) => {
      const digest = await fingerprintData(journal, data, signal);
      if (digest !== null) unwritten[getLocationName(data)] = digest;
    },
  );
  if (Object.keys(unwritten).length > 0) journal.save({ unwritten });
}

/** Forgets the fingerprint of data that has changed. Call it before the move, which changes the fingerprint too. */
async function detectWrites(journal: RestoreJournal, data: DataLocation, signal: AbortSignal): Promise<void> {
  const { [getLocationName(data)]: digest, ...others } = journal.record.unwritten ?? {};
  if (digest && digest !== (await fingerprintData(journal, data, signal))) journal.save({ unwritten: others });
}

const findMove = ({ record }: RestoreJournal, from: DataLocation): DataMove | undefined =>
  record.undone?.find((move) => getLocationName(move.from) === getLocationName(from));

/** Whether the volume or folder holds data that the rollback keeps. */
export const holdsUndoneData = ({ record }: RestoreJournal, name: string): boolean =>
  (record.undone ?? []).some(({ to }) => isWithin(name, getLocationName(to)));

/**
 * Moves the data to a place of its own if the stack has started on it. Call this before the data is removed or
 * overwritten, and again after a crash.
 */
export async function keepUsedData(journal: RestoreJournal, data: UsedData, signal: AbortSignal): Promise<void> {
  if (!keepsRestoredData(journal)) return;
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  const move = findMove(journal, data.from) ?? (await planMove(journal, data, signal));
  if (!move) return;
  const { from, to } = move;
  if (!isMoveComplete(move) || !findMove(journal, from)) await detectWrites(journal, from, signal);
  const save = (state: DataMove['state']): void => {
    const others = (journal.record.undone ?? []).filter((other) => other !== findMove(journal, from));
    journal.save({ undone: [...others, { ...move, state }] });
  };
  save(move.state);
  if (move.state === 'pending' && to.kind === 'volume' && (await payloads.inspectVolume(to.name, signal)) === null) {
    const project = getProjectName(journal.plan.target);
    const labels = { 'com.docker.compose.project': project, [LABELS.retained]: data.key ?? '' };
    await payloads.createVolume({ ...to, labels }, signal);
  }
  await journal.withProgress((report) =>
    runMove(payloads, move, save, signal, (pass, ...bytes) => report(`${pass} ${describeLocation(from)}`, ...bytes)),
  );
}

/** Returns null if there is nothing to keep. Data that stays where it is gets a skipped move to its own place. */
async function planMove(
  journal: RestoreJournal,
  { from, staged = from, mayStay }: UsedData,
  signal: AbortSignal,
): Promise<DataMove | null> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  if (from.kind === 'volume' && (await payloads.inspectVolume(from.name, signal)) === null) return null;
  if (['missing', 'empty'].includes(await payloads.findContents(from, signal))) return null;
  const move = { target: -1, role: 'retain', from } as const;
  if (mayStay) {
    // A folder that cannot be renamed may have files that this process cannot read. A helper copies any volume.
    const method = await payloads.findMoveMethod(from, signal);
    if (method !== 'rename' && !(method === 'copy' && from.kind === 'volume'))
      return { ...move, to: from, state: 'skipped' };
  }
  // A restore that is retried after an interruption stages its data under the same names again.
  for (let number = 1; ; number++) {
    const to = toUndoneLocation(journal, staged, number);
    const exists =
      to.kind === 'volume'
        ? (await payloads.inspectVolume(to.name, signal)) !== null
        : (await payloads.findContents(to, signal)) !== 'missing';
    if (!exists) return { ...move, to, state: 'pending' };
  }
}

function toUndoneLocation({ ctx, plan }: RestoreJournal, staged: DataLocation, number: number): DataLocation {
  const word = number === 1 ? 'undone' : `undone${number}`;
  if (staged.kind === 'volume') return { kind: 'volume', name: toUndoneVolumeName(staged.name, word) };
  const { stateDir } = ctx.deps.settings;
  const within = getRetainedDir(stateDir, plan.target);
  const generationPath = staged.path.slice(`${getTreeDir(stateDir, plan.target)}/.`.length);
  return { kind: staged.kind, path: `${within}/${word}/${generationPath}`, within };
}

/** Records the kept data, and returns the remarks that say where it is. It can be repeated. */
export function retainUndoneData(journal: RestoreJournal): readonly string[] {
  const { ctx, plan, record } = journal;
  const sinceMs = ctx.deps.clock.nowMs();
  const untilMs = sinceMs + RESTORE_GRACE_MS;
  const places: string[] = [];
  let hasWrites = false;
  for (const { from, to, state } of (record.undone ?? []).filter(isMoveComplete)) {
    const name = getLocationName(to);
    if (state === 'skipped' && name !== getLocationName(from)) continue;
    const { node } = findVolumeNode(plan, name) ?? {};
    const place = `${describeLocation(to)}${node ? ` on node ${node}` : ''}`;
    // A volume that still has its declared name may become live data again, so it must never expire.
    const expires = state !== 'skipped' || to.kind !== 'volume' || plan.volumes.some((volume) => volume.name === name);
    const kind = to.kind === 'volume' ? 'volume' : 'folder';
    const retained = { kind, name, stack: plan.target, ...(node && { node }), restore: record.id } as const;
    const isReleased =
      record.unwritten?.[getLocationName(from)] !== undefined ||
      ctx.deps.state.volume.retained.get(toVolumeKey(plan.target, name))?.isReleased;
    if (expires)
      putRetainedData(ctx.deps.state, {
        ...retained,
        sinceMs,
        untilMs,
        isUndone: true,
        ...(isReleased && { isReleased }),
      });
    hasWrites ||= expires && !isReleased;
    const expiry = isReleased ? `until at least ${new Date(untilMs).toISOString()}` : 'until you acknowledge it';
    const end = expires ? expiry : 'until you remove it';
    journal.report(describeLocation(from), `the stack had started on the new data, which is kept in ${place} ${end}`);
    places.push(place);
  }
  if (places.length === 0) return [];
  const kept = `${plan.target} had started on the new data, so that data and its writes are kept in ${places.join(', ')}`;
  return hasWrites ? [kept, formatUndoneCure(plan.target)] : [kept];
}
