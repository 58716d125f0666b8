// Removes the replaced data, safety archive pins and records of past restores once they expire.

import { dirname } from 'node:path';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { mayMountPath } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { contains, getHostPath } from '../../core/storage/location.ts';
import { parseArchivePin } from '../../state/codecs/archive-pin.ts';
import { GENERATION_FOLDER, NO_GENERATION } from '../../state/data-generations.ts';
import { listRestoresWithoutBackup } from '../../state/last-restore.ts';
import type { RetainedData } from '../../state/records/volume.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { State } from '../../state/state.ts';
import { awaitsAcknowledgement, getHolderNode, listUndoneWrites } from '../../state/undone-writes.ts';
import { findUnfinishedRestore, listDueSafetyArchives } from '../../state/unfinished-restores.ts';
import { readEarliestNowMs } from '../../state/watched-clock.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { hasEnded, isTaskContainer, removeNodeVolume } from '../runtime/swarm/data/cluster-volumes.ts';
import { getRetainedDir, getStacksDir } from '../stack-paths.ts';
import { listFleetMounts } from '../storage/fleet-mounts.ts';

/** How long the data that a restore replaced is kept. */
export const RESTORE_GRACE_MS = 7 * 24 * 60 * 60_000;

/** A safety archive stays pinned as long as the replaced data is kept. After that, normal retention applies. */
function releaseSafetyArchives(state: State, nowMs: number): void {
  for (const [archive, reason] of state.archive.pins.entries()) {
    const pin = parseArchivePin(reason);
    if (pin?.kind !== 'safety') continue;
    const record = state.request.restores.get(pin.restore);
    if (record && (record.endedAtMs === 0 || (record.phase === 'done' && record.safetyDue))) continue;
    if (!record || (record.safetyCompletedAtMs ?? record.endedAtMs) + RESTORE_GRACE_MS <= nowMs)
      state.archive.pins.delete(archive);
  }
}

/** How long the detailed result of a request is kept. Its receipt is kept forever. */
const RECORD_RETENTION_MS = 90 * 24 * 60 * 60_000;

/**
 * Records are large because they contain plans. They expire unless they are unfinished, still have retained data,
 * or tell a bootstrap which archive a stack needs.
 */
function deleteExpiredRecords(state: State, nowMs: number): void {
  const needed = new Set(state.volume.retained.list().map((retained) => retained.restore));
  if (state.controller.selfBackup.get()) for (const { id } of listRestoresWithoutBackup(state)) needed.add(id);
  const { restores, recoveries, clones, discards } = state.request;
  for (const repository of [restores, recoveries, clones, discards])
    for (const [id, { endedAtMs }] of repository.entries()) {
      if (endedAtMs > 0 && endedAtMs + RECORD_RETENTION_MS <= nowMs && !needed.has(id)) repository.delete(id);
    }
}

/** Returns true unless it is certain that the stack no longer uses this data. */
function mayBeInUse({ deps }: OperationContext, retained: RetainedData): boolean {
  const { store, state, settings } = deps;
  const applied = store.applied(retained.stack);
  // Without applied state, only the operator can tell which copy of the data matters.
  if (applied === null) return true;
  // A restore may be switching back to this location.
  if (findUnfinishedRestore({ state }, retained.stack)) return true;
  // While a safety archive still lacks the last writes, only the replaced data has them. A later restore may have moved
  // that data, so all of the stack's retained data stays.
  if (listDueSafetyArchives({ state }).some(({ plan }) => plan.target === retained.stack)) return true;
  if (isWithin(retained.name, getRetainedDir(settings.stateDir, retained.stack))) return false;
  const generation = state.stack.generations.get(retained.stack) ?? NO_GENERATION;
  if (retained.kind === 'volume') {
    if (Object.values(generation.volumes).includes(retained.name)) return true;
    return store
      .allApplied()
      .filter(({ stack }) => getNodeName(stack) === getNodeName(retained.stack))
      .some(({ desired }) => desired.volumes.some((volume) => volume.name === retained.name));
  }
  // Another stack may share the folder, and need not have a container at the moment.
  const location = { kind: 'path', node: getNodeName(retained.stack), path: retained.name } as const;
  const others = listFleetMounts(deps).filter(({ stack }) => stack !== retained.stack);
  if (others.some(({ uses }) => uses.some((use) => contains(location, use.location)))) return true;
  // A restore does not move a mount that the archive lacks, such as an excluded subfolder or a single file.
  const seen = state.stack.storage.get(retained.stack)?.uses.flatMap(({ location }) => getHostPath(location) ?? []);
  const isRetained = (path: string): boolean => isWithin(path, retained.name);
  if (applied.desired.services.some((service) => mayMountPath(service, isRetained, seen))) return true;
  const path = retained.name.slice(`${settings.stateDir}/stacks/${retained.stack}/tree/`.length);
  if (Object.values(generation.folders).some((used) => isWithin(used, path))) return true;
  return !GENERATION_FOLDER.test(`${path}/`) && generation.folders[path] === undefined;
}

/**
 * Removes a folder in the stacks' directory. If that fails, as with other users' files, a helper container tries it,
 * which may need `archives.helperImage`.
 */
export async function removeDataFolder(
  { files, payloads, settings }: Dependencies,
  path: string,
  signal: AbortSignal,
): Promise<void> {
  try {
    await files.removeFolder(path);
  } catch (error) {
    const within = getStacksDir(settings.stateDir);
    if (!payloads || !isWithin(path, within)) throw error;
    await payloads.removePath({ kind: 'folder', path, within }, signal).catch(() => Promise.reject(error));
  }
}

/** Stops naming the writes of a failed restore once someone has deleted them by hand. */
async function forgetDeletedWrites(ctx: OperationContext, signal: AbortSignal): Promise<void> {
  const { state } = ctx.deps;
  const isDeleted = async (data: RetainedData): Promise<boolean> => {
    const { payloads } = ctx.forNode(getHolderNode(data)).deps;
    if (data.kind === 'volume') return (await payloads?.inspectVolume(data.name, signal)) === null;
    const isMissing = async (path: string): Promise<boolean> =>
      (await payloads?.findContents({ kind: 'folder', path, within: '/' }, signal)) === 'missing';
    // If the parent is missing too, the disk may only be unmounted.
    return (await isMissing(data.name)) && !(await isMissing(dirname(data.name)));
  };
  for (const data of listUndoneWrites(state).filter(({ stack }) => getNodeName(stack) === ctx.node.name))
    if (await isDeleted(data).catch(ignoreFault)) state.volume.retained.delete(toVolumeKey(data.stack, data.name));
}

/**
 * Removes the unused data on the context's node whose grace period has ended. Data that cannot be removed stays listed
 * for a retry.
 */
export async function removeExpiredData(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  const { state, payloads, engine: runtime } = ctx.deps;
  const nowMs = readEarliestNowMs(ctx.deps);
  releaseSafetyArchives(state, nowMs);
  deleteExpiredRecords(state, nowMs);
  await forgetDeletedWrites(ctx, signal);
  const expired = state.volume.retained
    .list()
    .filter(({ stack, untilMs }) => getNodeName(stack) === ctx.node.name && untilMs <= nowMs)
    .filter((retained) => !awaitsAcknowledgement(retained));
  if (expired.length === 0 || payloads === null) return [];
  const { containers } = (await ctx.observer.observe('known')).observed;
  const removed: string[] = [];
  const remove = async (retained: RetainedData): Promise<void> => {
    if (mayBeInUse(ctx, retained)) return;
    const holder = retained.node === undefined ? null : ctx.forNode(retained.node);
    const candidates = holder ? (await holder.deps.engine.observe({ inspect: 'known' })).containers : containers;
    const mountsData = ({ mounts }: ObservedContainer): boolean =>
      mounts.some((mount) => mount.name === retained.name || isWithin(mount.source, retained.name));
    const users = candidates.filter(mountsData);
    // Finished job containers are kept only for their logs, so they do not count as users.
    const isUser = (user: ObservedContainer): boolean =>
      holder ? !isTaskContainer(user) || !hasEnded(user) : !user.oneOff || user.state === 'running';
    if (users.some(isUser)) return;
    // The engine refuses to remove a mounted volume. Nothing protects a mounted folder, so a second listing must agree.
    if (retained.kind !== 'volume') {
      const again = await (holder ?? ctx).deps.engine.observe({ inspect: 'known' });
      if (again.containers.filter(mountsData).some(isUser)) return;
    }
    if (!holder) for (const user of users) await runtime.remove(user.id, signal);
    if (retained.kind !== 'volume') await removeDataFolder((holder ?? ctx).deps, retained.name, signal);
    else if (holder) await removeNodeVolume(holder, retained.name, signal);
    else await payloads.removeVolume(retained.name, signal);
    state.volume.owners.delete(toVolumeKey(retained.stack, retained.name));
    state.volume.retained.delete(toVolumeKey(retained.stack, retained.name));
    removed.push(retained.name);
  };
  let failed: { readonly error: unknown } | null = null;
  for (const retained of expired)
    try {
      await remove(retained);
    } catch (error) {
      // Continue with the remaining items and report the first error at the end.
      failed ??= { error };
    }
  if (failed !== null) throw failed.error;
  return removed;
}
