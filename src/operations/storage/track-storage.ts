// Keeps the record of a stack's storage. A deploy stores what it will leave behind before it changes a container. Whenever
// the stack has converged, its mounts are compared with the record, whoever replaced the containers.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import { hasField } from '../../core/state/service-fields.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Health } from '../../core/status/health.ts';
import { compareStorage } from '../../core/storage/compare-storage.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { contains, getHostPath, isAnonymous, isSameLocation } from '../../core/storage/location.ts';
import { withEmptyVolume } from '../../core/storage/moved-data.ts';
import {
  formatAcknowledge,
  isSameData,
  isVolume,
  type LeftBehind,
  type RecordedUse,
  type StorageRecord,
  type StorageUpdate,
} from '../../core/storage/record.ts';
import type { DataFinding } from '../../core/storage/review.ts';
import { isSameMount, listObservedUses, listOtherUses, mergeUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import { assessSwarmHealth } from '../../core/swarm/health.ts';
import { requireSwarm } from '../../core/swarm/require-swarm.ts';
import { classifyVolume, listVolumeMounts } from '../../core/swarm/volume-placement.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { listUndoneWrites, releaseUndoneWrites, toUndoneNotice } from '../../state/undone-writes.ts';
import type { Dependencies } from '../dependencies.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { checkStorage } from './check-storage.ts';
import { findMovedUses } from './image-volumes.ts';
import { holdsData, inspectLocation } from './inspect-location.ts';
import { forgetDeletedVolumes, forgetMountedData, forgetRemovedData } from './removed-data.ts';
import { isRestoring, toLeftBehind } from './review-deploy.ts';
import { createLocator } from './swarm-nodes.ts';
import { listDataNotices } from './vanished-data.ts';

export const NO_RECORD: StorageRecord = { atMs: 0, uses: [], leftBehind: [] };

export function announceLeftBehind(deps: Dependencies, stack: string, entries: readonly LeftBehind[]): void {
  for (const { message, revision } of entries)
    publishEvent(deps, { stack, level: 'warning', reason: 'VolumeLeft', message, revision });
}

export const listUnrecorded = (entries: readonly LeftBehind[], record: StorageRecord | null): readonly LeftBehind[] =>
  entries.filter((entry) => !record?.leftBehind.some((known) => isSameData(known, entry)));

/**
 * Reports data that a new image no longer looks for. This is for a runtime that pulls an image only as it starts the
 * container, which is too late for `beginStorageChange`.
 */
export async function reportMovedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  note: (line: string) => void,
): Promise<void> {
  const { name, index, applied, resolved } = evaluated;
  if (!applied || isRestoring(deps, evaluated)) return;
  const uses = listObservedUses(resolved.desired, index).filter(({ isEphemeral }) => !isEphemeral);
  const before = await findMovedUses(deps, evaluated, uses, uses);
  const after = [...uses, ...before.map(withEmptyVolume)];
  const findings = await checkStorage({ stack: name, before, after, locate: createLocator(deps, index) });
  const record = deps.state.stack.storage.get(name) ?? NO_RECORD;
  const added = listUnrecorded(
    findings.map((finding) => toLeftBehind(deps, evaluated, finding)),
    record,
  );
  if (added.length === 0) return;
  deps.state.stack.storage.put(name, { ...record, leftBehind: [...record.leftBehind, ...added] });
  for (const { message } of added) note(message);
  announceLeftBehind(deps, name, added);
}

/** Returns the record that a converged stack should have, or undefined if it has it. It only reads. */
export async function reviewRunningStack(
  deps: Dependencies,
  evaluated: EvaluatedStack,
): Promise<StorageUpdate | undefined> {
  const { name, stack, index, resolved } = evaluated;
  const { desired } = resolved;
  if (!showsAllMounts(evaluated)) return undefined;
  const before = deps.state.stack.storage.get(name);
  const record = before ?? NO_RECORD;
  if (index.observed.atMs < record.atMs) return undefined;
  const { observed, absent } = mergeUses(listObservedUses(desired, index), record.uses);
  // A service without containers, such as a pruned one-shot, has not given its storage up.
  const idle = absent.filter(({ service }) => !desired.swarm && isIdle(evaluated, service));
  const uses = [...observed.flatMap((use) => recallNode(use, record.uses)), ...idle];
  const setting = stack.onDataLeft === 'allow' ? { allowsDeletion: true as const } : {};
  const copies = evaluated.attempt && record.copies && { copies: record.copies };
  const toRecord = (leftBehind: readonly LeftBehind[]): StorageRecord => ({
    atMs: 0,
    uses,
    leftBehind,
    ...setting,
    ...copies,
  });
  const isUnchanged = (after: StorageRecord): boolean =>
    JSON.stringify([after.uses, after.leftBehind, after.allowsDeletion]) ===
    JSON.stringify([record.uses, record.leftBehind, record.allowsDeletion]);
  if (isUnchanged(toRecord([])) || isRestoring(deps, evaluated)) return undefined;
  const dropped = absent.filter((use) => !idle.includes(use));
  const others =
    dropped.length + record.leftBehind.length > 0
      ? listOtherUses(desired, await observeAllContainers(deps, index))
      : [];
  const findings = await checkStorage({
    stack: name,
    before: [...uses, ...dropped],
    after: uses,
    others,
    locate: createLocator(deps, index),
    isRelevant: ({ kind, use }) => use.isWritable && (kind !== 'deleted' || stack.onDataLeft !== 'allow'),
    guessesInPreview: true,
  });
  const found = findings.map((finding) => ({
    ...toLeftBehind(deps, evaluated, finding),
    isUnplanned: isUnplanned(evaluated, finding, uses, record),
  }));
  const open: LeftBehind[] = [];
  for (const entry of record.leftBehind)
    if (!isMountedAgain(entry, uses, others) && !(await isGone(deps, evaluated, entry))) open.push(entry);
  const after = toRecord([...open, ...listUnrecorded(found, toRecord(open))]);
  return isUnchanged(after) ? undefined : { before, after: { ...after, atMs: index.observed.atMs } };
}

/** While containers or tasks come and go, a mount that is missing from one observation means nothing. */
function showsAllMounts({ diff, health, applied, attempt, index, resolved: { desired } }: EvaluatedStack): boolean {
  // A service that Swarm has rolled back differs from git for good, and its new task may be on another node.
  const rolledBack = listRolledBack(health);
  if (diff.changes.some(({ service }) => !rolledBack.includes(service))) return false;
  if (attempt ? attempt.digest !== desired.digest : applied === null) return false;
  if (rolledBack.length > 0)
    return assessSwarmHealth({ desired, applied, index }, requireSwarm(index.observed)).state === 'healthy';
  if (desired.swarm) return health.state === 'healthy';
  return (
    listProjectContainers(index, desired.project).every(({ detail }) => detail !== null) ||
    !desired.services.some((service) => hasField(service, /\.volume\.subpath$/))
  );
}

const listRolledBack = ({ problems }: Health): readonly string[] =>
  problems.flatMap(({ code, service }) => (code === 'UPDATE_ROLLED_BACK' ? service : []));

const isIdle = ({ index, resolved: { desired } }: EvaluatedStack, service: string): boolean =>
  desired.services.some(({ name }) => name === service) &&
  !listProjectContainers(index, desired.project).some((container) => container.service === service);

/** Returns the recorded mounts for a Swarm service without tasks, which does not show which node has its data. */
function recallNode(use: Use, recorded: readonly Use[]): readonly Use[] {
  const known = use.container === undefined ? recorded.filter((other) => isSameMount(use, other)) : [];
  return known.length > 0 ? known : [use];
}

/** Whether the service has certainly started on other storage, although no deploy planned that. A cache may move. */
function isUnplanned(
  { stack, resolved: { desired } }: EvaluatedStack,
  { use, contents }: DataFinding,
  uses: readonly Use[],
  record: StorageRecord,
): boolean {
  if (stack.onDataLeft === 'allow' || (use as RecordedUse).isLeaving || isExpendable(desired, use)) return false;
  const hasNewStorage = uses.some(
    (other) =>
      other.service === use.service &&
      other.target === use.target &&
      !record.uses.some((old) => isSameMount(old, other)),
  );
  if (!hasNewStorage || !desired.swarm || contents.state === 'filled') return hasNewStorage;
  // A folder, an external volume or a plugin's volume may have the same data on every node.
  const { location } = use;
  if (!isVolume(location) || isAnonymous(location) || getHostPath(location) !== null) return false;
  return (
    desired.volumes.some(({ name, external }) => name === location.name && !external) &&
    desired.swarm.services
      .flatMap(({ spec }) => listVolumeMounts(spec.TaskTemplate))
      .some((mount) => mount.Source === location.name && classifyVolume(mount) === 'local')
  );
}

function isMountedAgain(entry: LeftBehind, uses: readonly Use[], others: readonly Use[]): boolean {
  const [finding] = compareStorage([{ ...entry, isWritable: true }], uses, [], others);
  if (entry.kind === 'replaced') {
    const own = uses.filter(({ service }) => service === entry.service);
    const wasImageVolume = entry.replacement !== null && isAnonymous(entry.replacement.location);
    if (!wasImageVolume || own.some(({ target }) => target === entry.target)) return !finding;
    // The image's volume is gone, as after a revert. A Swarm manager cannot tell, as it sees none on other nodes.
    return entry.location.swarmNode === undefined && own.some(({ location }) => contains(location, entry.location));
  }
  // A mount of a parent folder, or a reader, does not put the data back into use.
  return !finding || uses.some(({ location, isWritable }) => isWritable && isSameLocation(location, entry.location));
}

async function isGone(deps: Dependencies, { name, index, attempt }: EvaluatedStack, entry: LeftBehind) {
  const { location, except } = entry;
  // Do not look for the data during a deploy, which evaluates the stack many times while it waits for health.
  if (attempt) return false;
  // The stack has moved away from this data, and its new node knows nothing about it.
  if (location.node !== getNodeName(name)) return false;
  if (isVolume(location) && getHostPath(location) === null && location.swarmNode === undefined)
    return !index.observed.engineFault && !index.volumes.has(location.name);
  const host = await createLocator(deps, index)(location);
  return !holdsData(await inspectLocation(host, location, { stack: name, except, guessesInPreview: true }));
}

/** Stores an evaluation's update, unless the record has changed since. Returns the data that it newly names. */
export function storeStorageUpdate(deps: Dependencies, evaluated: EvaluatedStack): readonly LeftBehind[] {
  const { name, index, storageUpdate } = evaluated;
  if (showsAllMounts(evaluated)) forgetDeletedVolumes(deps, getNodeName(name), index);
  const { storage } = deps.state.stack;
  if (!storageUpdate || JSON.stringify(storage.get(name)) !== JSON.stringify(storageUpdate.before)) return [];
  forgetMountedData(deps, storageUpdate.after.uses);
  storage.put(name, storageUpdate.after);
  const added = listUnrecorded(storageUpdate.after.leftBehind, storageUpdate.before);
  announceLeftBehind(deps, name, added);
  return added;
}

/** Throws DATA_LEFT_BEHIND if the containers of a deploy lack data that its plan kept. */
export function confirmStorage(deps: Dependencies, evaluated: EvaluatedStack, note?: (line: string) => void): void {
  const { name } = evaluated;
  const lost = storeStorageUpdate(deps, evaluated).filter(({ isUnplanned }) => isUnplanned);
  if (lost.length === 0) return;
  // Swarm's rollback fails the deploy with its own code, which keeps the update from being sent again.
  if (listRolledBack(evaluated.health).length > 0) {
    for (const { message } of lost) note?.(message);
    return;
  }
  const cure = `bring the data back, or run \`${formatAcknowledge(name)}\``;
  throw new Fault(
    'DATA_LEFT_BEHIND',
    `stack ${name} runs on other storage than before: ${lost.map(({ message }) => message).join('; ')}`,
    { data: { stack: name, cure } },
  );
}

/** Copies the warnings about the data that a stack left behind to its successor. It is idempotent. */
export function handOverLeftBehind({ state }: Dependencies, stack: string, target: string): void {
  const { storage } = state.stack;
  const source = storage.get(stack);
  if (!source?.leftBehind.length || stack === target) return;
  const record = storage.get(target) ?? NO_RECORD;
  const added = listUnrecorded(source.leftBehind, record).map((entry) => ({
    ...entry,
    message: `${entry.message} (from ${stack})`,
    // The new stack has the data that its request asked for, so this warning must not keep it from being Ready.
    isUnplanned: false,
  }));
  storage.put(target, { ...record, leftBehind: [...record.leftBehind, ...added] });
}

/** Stops showing the stack's data that was left behind or has vanished, and returns it. Undone data then expires. */
export function acknowledgeLeftBehind(
  deps: Dependencies,
  stack: string,
  isSelected: (data: LeftBehind) => boolean,
): readonly LeftBehind[] {
  const { storage, watchedData, coveredData } = deps.state.stack;
  const selected = listDataNotices(deps, stack).filter(isSelected);
  forgetRemovedData(deps, stack, isSelected);
  for (const data of listUndoneWrites(deps.state, stack))
    if (isSelected(toUndoneNotice(data))) releaseUndoneWrites(deps.state, data);
  const record = storage.get(stack);
  if (record) storage.put(stack, { ...record, leftBehind: record.leftBehind.filter((data) => !isSelected(data)) });
  const covered = coveredData.get(stack);
  if (covered)
    coveredData.put(
      stack,
      covered.filter((data) => !isSelected(data)),
    );
  const watched = watchedData.get(stack);
  if (watched)
    watchedData.put(stack, { ...watched, vanished: watched.vanished.filter(({ notice }) => !isSelected(notice)) });
  return selected;
}
