// Returns a stack to the data, secrets and revision that it had before a failed restore.

import { isStoredOutsideDocker } from '../../core/archive/archived-volumes.ts';
import { listPreStartNames } from '../../core/diff/compose-hooks.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { Applied } from '../../core/state/applied.ts';
import { LABELS } from '../../core/state/labels.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { getLocationName } from '../../ports/data-mover.ts';
import { putGeneration } from '../../state/data-generations.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { toDeployedVersion } from '../deploy/version-history.ts';
import { endPostPhase } from '../hooks/end-open-phases.ts';
import { resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { unquiesceStack } from '../lifecycle/quiesce.ts';
import { needsWork } from '../reconcile/needs-work.ts';
import { removePlaintext } from '../sops/plaintext.ts';
import { getTreeDir } from '../stack-paths.ts';
import { createEarlyStart, leaveRecovery, startClients } from './clients/start-clients.ts';
import { deployForRestore, evaluateWithImages } from './deploy-restored.ts';
import { deleteUnusedCommits, recordClientHooks } from './finish-restore.ts';
import { removeFirstBoot } from './first-boot.ts';
import { describeLeftovers } from './partial/restart-deployed.ts';
import { resetOverlayRecords } from './partial/tracked-files.ts';
import { unpinOverlayPaths } from './plan/overlay-data.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { isTransientRestoreError, listProjectVolumes, reinstateStack } from './restore-record.ts';
import { rollBackSecrets } from './restore-secrets.ts';
import { removeStagedData } from './stage-data.ts';
import { getPlannedRuntime } from './swarm/restore-context.ts';
import { releaseProviders, releaseUsers, removeSwitchLeftovers, undoSwitch } from './switch/data-switch.ts';
import {
  holdsUndoneData,
  keepUsedData,
  retainUndoneData,
  toStagedFolder,
  type UsedData,
} from './switch/undone-data.ts';
import { removeLogTool } from './write-ahead-logs.ts';

/**
 * Returns the stack to its previous data and revision. It is idempotent, and is resumed later if it fails. The result
 * says what became of `post_restore`, and where the data is on which the stack had started.
 */
export async function rollBack(journal: RestoreJournal): Promise<readonly string[]> {
  const { store, state, clock, files, settings } = journal.ctx.deps;
  const { signal } = new AbortController();
  const { plan, before } = journal.record;
  const { target } = plan;
  const remarks: string[] = [];
  const endHooks = () => endPostPhase(journal.ctx, { stack: target, operation: 'restore' }, { note: journal.note });
  try {
    await removeFirstBoot(journal.ctx, plan, signal);
    await removeLogTool(journal, signal);
    // Hooks may start services, so they must end before the data moves. If they fail, the deploy sets the replica counts.
    if (plan.live !== null && !journal.record.switch?.undo)
      await resumeInterruptedHooks(journal.ctx, [target], { signal }).catch(() => []);
    // A stack that this restore created is about to be removed, so its `always` actions must run now.
    if (plan.live === null && !journal.record.switch?.undo) remarks.push(...(await endHooks()));
    await undoSwitch(journal, signal);
    unpinOverlayPaths(journal.ctx.deps, plan);
    resetOverlayRecords(journal.ctx.deps, journal.record);
    putGeneration(state, target, before.generation);
    await rollBackSecrets(journal);
    if (store.attempt(target)?.operation === 'restore') store.deleteAttempt(target);
    const applied = store.applied(target);
    if (applied && plan.live !== null) {
      await redeployPrevious(journal, applied, signal);
    } else if (plan.live === null) {
      await journal.ctx.node.runtime(getPlannedRuntime(plan)).remove({ project: getProjectName(target) }, signal);
      await removePlaintext(journal.ctx.deps, target);
      await keepMountedStaging(journal, signal);
      await removeNewVolumes(journal, signal);
      await files.materialize({
        directory: getTreeDir(settings.stateDir, target),
        files: [],
        before: store.written(target),
        read: () => Promise.reject(new Error("unexpected read while removing the stack's files")),
      });
      state.clearStack(target, 'reset');
      state.stack.installing.delete(target);
      journal.report(target, 'removed by the rollback');
    }
    await releaseUsers(journal, signal);
    state.request.switchLocks.delete(journal.record.id);
    await startClients(journal, signal);
    await removeJobContainers(journal, signal);
    await keepMountedStaging(journal, signal);
    await removeSwitchLeftovers(journal, signal);
    await removeStagedData(journal, signal);
    for (const { name } of plan.volumes) journal.report(`volume ${name}`, 'removed by the rollback');
    remarks.push(...retainUndoneData(journal), ...describeLeftovers(journal), ...(journal.record.clientRemarks ?? []));
    reinstateStack(journal.ctx.deps, journal.record);
    deleteUnusedCommits(journal);
    if (journal.record.clients && journal.record.hasStarted) await recordClientHooks(journal, clock.nowMs());
  } catch (error) {
    const fault = asFault(error, 'RESTORE_FAILED');
    // Once the data is back, the other containers that use it need not wait for this stack. If they cannot be started,
    // the next attempt at the rollback reports that.
    if (journal.record.switch?.isUndone)
      for (const release of [releaseUsers, startClients]) await release(journal, signal).catch(() => {});
    journal.report('going back', `the rollback is incomplete: ${journal.ctx.deps.redact(fault.message)}`);
    const message = `the restore of ${target} failed (${journal.record.fault?.message ?? ''}), and its rollback is incomplete: ${fault.message}`;
    throw new Fault('RESTORE_FAILED', [message, ...retainUndoneData(journal)].join('; '), {
      data: { restore: journal.record.id },
      cause: error,
    });
  }
  remarks.push(...(await endHooks()));
  const { fault } = journal.record;
  if (fault && remarks.length > 0)
    journal.save({ fault: { ...fault, message: [fault.message, ...remarks].join('; ') } });
  publishEvent(journal.ctx.deps, {
    stack: target,
    level: 'error',
    reason: 'RestoreFailed',
    message: `${journal.record.fault?.message ?? ''}; ${plan.live === null ? 'the new stack was removed' : 'rolled back to the previous data'}`,
    revision: plan.commit,
  });
  journal.save({ phase: 'failed', endedAtMs: clock.nowMs(), vaultBefore: null });
  return remarks;
}

/** Sets aside the restored data that could not get its declared name, and that the stack mounted where it was staged. */
async function keepMountedStaging(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { volumes, folders } = journal.plan;
  const { targets = [], spared = [] } = journal.record.switch ?? {};
  const unmounted = [...targets, ...spared].map(({ staged }) => getLocationName(staged));
  const outermost = folders.filter(({ to }) => !folders.some((outer) => isStrictlyWithin(to, outer.to)));
  const staged: readonly UsedData[] = [
    ...volumes.map(({ name, key }): UsedData => ({ from: { kind: 'volume', name }, key })),
    ...outermost.map(({ to, isFile }) => ({ from: toStagedFolder(journal, to, isFile) })),
  ];
  for (const data of staged)
    if (!unmounted.includes(getLocationName(data.from)))
      await keepUsedData(journal, { ...data, mayStay: true }, signal);
}

/** Removes the volumes of a stack that this restore created. It may have written to some that the archive lacks. */
async function removeNewVolumes(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  for (const name of await listProjectVolumes(journal.ctx, journal.plan)) {
    if (journal.record.before.volumes.includes(name) || holdsUndoneData(journal, name)) continue;
    const volume = await payloads.inspectVolume(name, signal);
    if (volume === null) continue;
    const isOfRestore = LABELS.restore in volume.labels || LABELS.retained in volume.labels;
    // The data of a share or a bound folder outlasts its volume.
    if (!isOfRestore && !isStoredOutsideDocker(volume)) {
      const key = volume.labels['com.docker.compose.volume'];
      await keepUsedData(journal, { from: { kind: 'volume', name }, key, mayStay: true }, signal);
    }
    if (!holdsUndoneData(journal, name)) await payloads.removeVolume(name, signal);
  }
}

async function redeployPrevious(journal: RestoreJournal, applied: Applied, signal: AbortSignal): Promise<void> {
  const { ctx } = journal;
  const { revision } = applied;
  const { target } = journal.plan;
  if (!leaveRecovery(ctx.deps, target, isTransientRestoreError(journal.record.fault?.code ?? ''))) return;
  await unquiesceStack(ctx, target, signal);
  await releaseProviders(journal, revision, signal);
  const evaluated = await evaluateWithImages(ctx, target, revision);
  // The switch has removed the one-shots, so they run again, on data that a failed release may have migrated.
  const excusableOneShots = [...(toDeployedVersion(applied).completed ?? []), ...listPreStartNames(applied.desired)];
  if (needsWork(evaluated))
    await deployForRestore(ctx, { ...evaluated, excusableOneShots }, 'heal', signal, createEarlyStart(journal));
  journal.report(target, 'rolled back to its previous data');
}

/** Finished hook jobs still mount the staged and new volumes and would block their removal. */
async function removeJobContainers(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  if (journal.plan.volumeNodes) return;
  const names = new Set([
    ...journal.plan.volumes.map((volume) => volume.name),
    ...(journal.record.switch?.created ?? []),
  ]);
  const { containers } = (await journal.ctx.observer.observe('known')).observed;
  for (const container of containers)
    if (
      container.project === getProjectName(journal.plan.target) &&
      container.mounts.some((mount) => names.has(mount.name))
    )
      await journal.ctx.deps.engine.remove(container.id, signal);
}
