// A stack that has started on restored data may have accepted writes, even if the restore then fails. The rollback
// therefore sets that data aside instead of deleting it, and it is kept like the data that a restore replaces.

import type { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { LABELS } from '../../../core/state/labels.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../../ports/data-mover.ts';
import { putRetainedData, toUndoneVolumeName } from '../../../state/data-generations.ts';
import type { DataMove } from '../../../state/records/data-switch.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { getRetainedDir, getTreeDir } from '../../stack-paths.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { RESTORE_GRACE_MS } from '../retained-data.ts';
import { findVolumeNode } from '../swarm/restore-context.ts';
import { isMoveComplete, runMove } from './data-moves.ts';
import { findDataReach, isHelper, listDataUsers } from './data-users.ts';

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

/** Starts the grace period of the kept data, and returns a remark that says where it is. It can be repeated. */
export function retainUndoneData(journal: RestoreJournal): readonly string[] {
  const { ctx, plan, record } = journal;
  const sinceMs = ctx.deps.clock.nowMs();
  const untilMs = sinceMs + RESTORE_GRACE_MS;
  const places: string[] = [];
  for (const { from, to, state } of (record.undone ?? []).filter(isMoveComplete)) {
    const name = getLocationName(to);
    if (state === 'skipped' && name !== getLocationName(from)) continue;
    const { node } = findVolumeNode(plan, name) ?? {};
    const place = `${describeLocation(to)}${node ? ` on node ${node}` : ''}`;
    // A volume that still has its declared name may become live data again, so it must never expire.
    const expires = state !== 'skipped' || to.kind !== 'volume' || plan.volumes.some((volume) => volume.name === name);
    const kind = to.kind === 'volume' ? 'volume' : 'folder';
    const retained = { kind, name, stack: plan.target, ...(node && { node }), restore: record.id } as const;
    if (expires) putRetainedData(ctx.deps.state, { ...retained, sinceMs, untilMs, isUndone: true });
    const end = expires ? `until at least ${new Date(untilMs).toISOString()}` : 'until you remove it';
    journal.report(describeLocation(from), `the stack had started on the new data, which is kept in ${place} ${end}`);
    places.push(place);
  }
  if (places.length === 0) return [];
  return [`${plan.target} had started on the new data, so that data and its writes are kept in ${places.join(', ')}`];
}
