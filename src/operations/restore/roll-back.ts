// Returns a stack to the data, secrets and revision that it had before a failed restore. The rollback blocks other work
// only until the data is back. What fails after that is reported, and left to the controller.

import { isStoredOutsideDocker } from '../../core/archive/archived-volumes.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { LABELS } from '../../core/state/labels.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { getLocationName } from '../../ports/data-mover.ts';
import { attempts } from '../../state/attempts.ts';
import { putGeneration } from '../../state/data-generations.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { describeStuckRollback, isReplaceable } from '../guards/stuck-rollback.ts';
import { endPostPhase } from '../hooks/end-open-phases.ts';
import { finishInterruptedWork } from '../lifecycle/resume-interrupted.ts';
import { findInterruption, findNodeOutage } from '../runtime/node-outage.ts';
import { removePlaintext } from '../sops/plaintext.ts';
import { getTreeDir } from '../stack-paths.ts';
import { startClients } from './clients/start-clients.ts';
import { deleteUnusedCommits, recordClientHooks, retainForRemoval } from './finish-restore.ts';
import { removeFirstBoot } from './first-boot.ts';
import { suggestNextSteps } from './next-steps.ts';
import { describeLeftovers } from './partial/restart-deployed.ts';
import { resetOverlayRecords } from './partial/tracked-files.ts';
import { unpinOverlayPaths } from './plan/overlay-data.ts';
import { findReplacedRollback, returnToRollback } from './replace-rollback.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { listProjectVolumes, reinstateStack } from './restore-record.ts';
import { rollBackSecrets } from './restore-secrets.ts';
import { removeStagedData } from './stage-data.ts';
import { keepStartingIfSuspended, removeArchivedVersion, startPreviousVersion } from './start-previous.ts';
import { getPlannedRuntime } from './swarm/restore-context.ts';
import { releaseUsers, removeSwitchLeftovers, undoSwitch } from './switch/data-switch.ts';
import { holdsUndoneData, keepUsedData, listStagedCopies, retainUndoneData } from './switch/undone-data.ts';
import { removeLogTool } from './write-ahead-logs.ts';

/** A rollback cannot be cancelled, because the stack has no usable data until it ends. */
const { signal } = new AbortController();

/**
 * Returns the stack to its previous data, and tries to start its previous revision. It is idempotent, and is resumed
 * later if it throws. The result says what became of that start and of `post_restore`, and where the data is on which
 * the stack had started.
 */
export async function rollBack(journal: RestoreJournal): Promise<readonly string[]> {
  const { store, state, clock } = journal.ctx.deps;
  const { plan } = journal;
  const { target } = plan;
  const remarks: string[] = [];
  // The rollback that this restore has replaced goes on afterwards. Until it ends, nothing may start on the data.
  const earlier = findReplacedRollback(state, journal.record);
  const endHooks = async (): Promise<readonly string[]> =>
    earlier ? [] : endPostPhase(journal.ctx, { stack: target, operation: 'restore' }, { note: journal.note });
  try {
    if (journal.record.switch?.isUndone) await spareUsedVolumes(journal);
    await removeFirstBoot(journal.ctx, plan, signal);
    await removeLogTool(journal, signal);
    // Hooks may start services, so they must end before the data moves. If they fail, the deploy sets the replica counts.
    if (plan.live !== null && !journal.record.switch?.undo)
      await finishInterruptedWork(journal.ctx, target, { signal, leaves: 'stops' }).catch(() => []);
    // A stack that this restore created is about to be removed, so its `always` actions must run now.
    if (plan.live === null && !journal.record.switch?.undo) remarks.push(...(await endHooks()));
    await undoSwitch(journal, signal);
    await resetRecords(journal);
    const applied = store.applied(target);
    if (plan.live === null) {
      await removeNewStack(journal);
      remarks.push(...suggestNextSteps(journal, false));
    } else if (applied && earlier) await removeArchivedVersion(journal, applied, signal);
    else if (applied) remarks.push(...(await tryPreviousVersion(journal, applied)));
    if (earlier) {
      returnToRollback(journal, earlier);
      const { why = 'its rollback goes on', cure = '' } = describeStuckRollback(journal.ctx.deps, earlier) ?? {};
      remarks.push(`the restore ${earlier.id} is still not finished: ${why}${cure && `; ${cure}`}`);
    } else {
      await releaseUsers(journal, signal);
      state.request.switchLocks.delete(journal.record.id);
      await startClients(journal, signal);
    }
    await removeJobContainers(journal);
    await keepMountedStaging(journal);
    remarks.push(...(await removeLeftovers(journal)));
    remarks.push(...retainUndoneData(journal), ...describeLeftovers(journal), ...(journal.record.clientRemarks ?? []));
    reinstateStack(journal.ctx.deps, journal.record);
    deleteUnusedCommits(journal);
    if (!earlier && journal.record.clients && journal.record.hasStarted)
      await recordClientHooks(journal, clock.nowMs());
  } catch (error) {
    throw await reportIncomplete(journal, asFault(error, 'RESTORE_FAILED'));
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
  if (Object.hasOwn(journal.record.items, 'going back')) journal.report('going back', 'completed');
  journal.endRollback();
  return remarks;
}

/** Gives the stack its previous secrets back, and the records that say where its data is. */
async function resetRecords(journal: RestoreJournal): Promise<void> {
  const { ctx, plan, record } = journal;
  const { store, state } = ctx.deps;
  unpinOverlayPaths(ctx.deps, plan);
  resetOverlayRecords(ctx.deps, record);
  putGeneration(state, plan.target, record.before.generation);
  if (store.attempt(plan.target)?.operation === 'restore') attempts(store, plan.target).abandon();
  await rollBackSecrets(journal);
}

/** Runs a step that puts no data at risk if it fails, and returns the error. Only an interruption is thrown. */
async function tryStep({ ctx, plan }: RestoreJournal, step: () => Promise<void>): Promise<string | null> {
  try {
    await step();
    return null;
  } catch (error) {
    const fault = asFault(error, 'RESTORE_FAILED');
    const interruption = await findInterruption(ctx, [plan.target], fault, signal);
    // An engine that answers may time out on one container for ever, as on one whose network share is gone.
    if (interruption && fault.code !== 'ENGINE_TIMEOUT') throw interruption;
    const outage = interruption && (await findNodeOutage(ctx, [plan.target]));
    if (outage) throw outage;
    return ctx.deps.redact(fault.message);
  }
}

async function tryPreviousVersion(journal: RestoreJournal, applied: Applied): Promise<readonly string[]> {
  const { target } = journal.plan;
  const problem = await tryStep(journal, () => startPreviousVersion(journal, applied, signal));
  if (problem === null) return suggestNextSteps(journal, false);
  await removeArchivedVersion(journal, applied, signal);
  const isSuspended = await keepStartingIfSuspended(journal, problem);
  journal.report(target, `has its previous data, but did not start on it: ${problem}`);
  return [
    `${target} has its previous data again, but did not start on it either (${problem})`,
    ...suggestNextSteps(journal, true),
    ...(isSuspended ? [`it is suspended, so heals and commits wait for \`windlass resume ${target}\``] : []),
  ];
}

/** Returns a remark if something has to be left to the garbage collection. */
async function removeLeftovers(journal: RestoreJournal): Promise<readonly string[]> {
  const problem = await tryStep(journal, async () => {
    await removeSwitchLeftovers(journal, signal);
    await removeStagedData(journal, signal);
  });
  if (problem === null) {
    for (const { name } of journal.plan.volumes) journal.report(`volume ${name}`, 'removed by the rollback');
    return [];
  }
  const retained = journal.record.switch?.targets.map(({ retained }) => retained) ?? [];
  const staged = listStagedCopies(journal).filter(({ from }) => journal.record.staged.includes(getLocationName(from)));
  for (const copy of [...retained, ...staged.map(({ from }) => from)])
    if (!holdsUndoneData(journal, getLocationName(copy))) retainForRemoval(journal, copy);
  return [`its temporary copies are not removed yet (${problem})`];
}

async function reportIncomplete(journal: RestoreJournal, fault: Fault): Promise<Fault> {
  const { ctx, plan, record } = journal;
  // Once the data is back, the other containers that use it need not wait for this stack. If they cannot be started,
  // the next attempt at the rollback reports that.
  if (record.switch?.isUndone && !record.replaces)
    for (const release of [releaseUsers, startClients]) await release(journal, signal).catch(() => {});
  // A restore that replaces this rollback must not take the archived secrets for the current ones.
  if (isReplaceable(record)) await resetRecords(journal).catch(() => {});
  journal.report('going back', `the rollback is incomplete: ${ctx.deps.redact(fault.message)}`);
  const message = `the restore of ${plan.target} failed (${record.fault?.message ?? ''}), and its rollback is incomplete: ${fault.message}`;
  return new Fault(
    'RESTORE_FAILED',
    [message, ...retainUndoneData(journal), describeStuckRollback(ctx.deps, journal.record)?.cure].join('; '),
    {
      data: { restore: record.id },
      cause: fault,
    },
  );
}

/**
 * A rollback removes the volumes that the switch had to create. But since an earlier attempt at the rollback, the
 * previous version may have been writing to those that it declares.
 */
async function spareUsedVolumes(journal: RestoreJournal): Promise<void> {
  const { ctx, plan } = journal;
  const { payloads } = requireArchiveTools(ctx.deps);
  for (const { name } of (plan.live !== null && ctx.deps.store.applied(plan.target)?.desired.volumes) || []) {
    const current = journal.record.switch;
    if (!current?.created.includes(name) || (await payloads.inspectVolume(name, signal)) === null) continue;
    if (['missing', 'empty'].includes(await payloads.findContents({ kind: 'volume', name }, signal))) continue;
    journal.save({ switch: { ...current, created: current.created.filter((other) => other !== name) } });
  }
}

async function removeNewStack(journal: RestoreJournal): Promise<void> {
  const { ctx, plan } = journal;
  const { store, state, files, settings } = ctx.deps;
  const { target } = plan;
  await ctx.node.runtime(getPlannedRuntime(plan)).remove({ project: getProjectName(target) }, signal);
  await removePlaintext(ctx.deps, target);
  await keepMountedStaging(journal);
  await removeNewVolumes(journal);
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

/** Sets aside the restored data that could not get its declared name, and that the stack mounted where it was staged. */
async function keepMountedStaging(journal: RestoreJournal): Promise<void> {
  const { targets = [], spared = [] } = journal.record.switch ?? {};
  const unmounted = [...targets, ...spared].map(({ staged }) => getLocationName(staged));
  for (const data of listStagedCopies(journal))
    if (!unmounted.includes(getLocationName(data.from)))
      await keepUsedData(journal, { ...data, mayStay: true }, signal);
}

/** Removes the volumes of a stack that this restore created. It may have written to some that the archive lacks. */
async function removeNewVolumes(journal: RestoreJournal): Promise<void> {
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
    if (holdsUndoneData(journal, name)) continue;
    const problem = await tryStep(journal, () => payloads.removeVolume(name, signal));
    if (problem !== null) journal.report(`leftover volume ${name}`, `not removed: ${problem}`);
  }
}

/** Finished hook jobs still mount the staged and new volumes and would block their removal. */
async function removeJobContainers(journal: RestoreJournal): Promise<void> {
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
