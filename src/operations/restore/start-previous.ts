// Starts the version that a stack had before a failed restore, once its data is back. People restore a stack because it
// is broken, so this may well fail. The stack is then an ordinary unhealthy one, and the controller takes over.

import type { Cause } from '../../core/diff/change.ts';
import { listPreStartNames } from '../../core/diff/compose-hooks.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Applied } from '../../core/state/applied.ts';
import { toStoppedSpec } from '../../core/swarm/stopped.ts';
import type { QuiescedContainer } from '../../state/records/quiesce.ts';
import { putQuiesced } from '../../state/stops.ts';
import { findUnrecordedUpgrade } from '../databases/version-change.ts';
import { isSuspended } from '../hooks/supersede.ts';
import { unquiesceStack } from '../lifecycle/quiesce.ts';
import { observeStack } from '../lifecycle/running-containers.ts';
import { toDeployedVersion } from '../reconcile/list-versions.ts';
import { needsWork } from '../reconcile/needs-work.ts';
import { stopServices } from '../runtime/swarm/data/stop-services.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { getTreeDir } from '../stack-paths.ts';
import { EarlyStart } from './clients/early-start.ts';
import { leaveRecovery } from './clients/start-clients.ts';
import { deployForRestore, evaluateWithImages } from './deploy-restored.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { isTransientRestoreError } from './restore-record.ts';
import { getPlannedRuntime } from './swarm/restore-context.ts';
import { hasAnonymousVolume, releaseProviders } from './switch/data-switch.ts';
import { stopUsers } from './switch/data-users.ts';

/** Throws the deploy's Fault. */
export async function startPreviousVersion(
  journal: RestoreJournal,
  applied: Applied,
  signal: AbortSignal,
): Promise<void> {
  const { ctx } = journal;
  const { revision } = applied;
  const { target } = journal.plan;
  if (!leaveRecovery(ctx.deps, target, isTransientRestoreError(journal.record.fault?.code ?? ''))) return;
  await unquiesceStack(ctx, target, { signal });
  const { upgrade } = findUnrecordedUpgrade(ctx.deps, target) ?? {};
  // The applied revision still names the old server, which must never run again. The next deploy starts the new one.
  if (upgrade)
    throw new Fault(
      'UPGRADE_FAILED',
      `database ${upgrade.service} is upgraded to PostgreSQL ${upgrade.to}, and no deploy has succeeded with that version yet`,
    );
  await releaseProviders(journal, revision, signal);
  const evaluated = await evaluateWithImages(ctx, target, revision);
  // The switch has removed the one-shots, so they run again, on data that a failed release may have migrated.
  const excusableOneShots = [...(toDeployedVersion(applied).completed ?? []), ...listPreStartNames(applied.desired)];
  if (needsWork(evaluated))
    await deployForRestore(ctx, { ...evaluated, excusableOneShots }, 'undo', signal, new EarlyStart(journal));
  journal.report(target, 'rolled back to its previous data');
}

/**
 * Nothing heals a suspended stack, so crash recovery is left to start the containers that the engine has refused.
 * Returns true if the stack is suspended.
 */
export async function keepStartingIfSuspended({ ctx, plan }: RestoreJournal, refusal: string): Promise<boolean> {
  const { target } = plan;
  const applied = ctx.deps.store.applied(target);
  const declared = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet.stacks.get(target);
  if (!applied || !declared || !isSuspended(ctx, declared)) return false;
  const unstarted = (plan.volumeNodes ? [] : await observeStack(ctx, target))
    .filter(({ service, state, oneOff }) => !oneOff && state === 'created' && applied.roles[service] === 'running')
    .map(({ id }): QuiescedContainer => ({ id, how: 'stop', by: 'restore', refusal }));
  // Only a deploy can tell whether the one-shots have done their work, and which server may run after an upgrade.
  const isSafe = !Object.values(applied.roles).includes('completed') && !findUnrecordedUpgrade(ctx.deps, target);
  if (unstarted.length > 0 && isSafe) putQuiesced(ctx.deps, target, unstarted);
  return true;
}

/** The causes which say that a container or Swarm service belongs to another version. */
const OTHER_VERSION: ReadonlySet<Cause> = new Set([
  'service-removed',
  'definition-changed',
  'definition-foreign',
  'build-changed',
  'content-changed',
  'image-moved',
  'image-differs',
  'mode-changed',
]);

/**
 * Removes the containers of the archived version that a failed start has not replaced, and stops its Swarm services.
 * They are compared with the stored record, because the previous version may no longer render.
 */
export async function removeArchivedVersion(
  { ctx, plan, record }: RestoreJournal,
  applied: Applied,
  signal: AbortSignal,
): Promise<void> {
  // Without a finished switch, the archived version was never deployed. A partial restore does not deploy it at all.
  if (plan.only || !Object.hasOwn(record.items, 'reference')) return;
  const { engine, settings, state } = ctx.deps;
  const { desired } = applied;
  const index = await ctx.observer.observe([desired.project]);
  const { diff } = ctx.node.runtime(getPlannedRuntime(plan)).compare({
    desired,
    index,
    applied,
    created: state.stack.createdContainers.get(plan.target) ?? undefined,
    images: { pins: applied.images ?? {}, updates: {}, isRollback: false, skipped: [] },
    adopt: false,
    attempted: true,
    isReverting: true,
    edited: [],
  });
  const ids = diff.changes
    .filter(({ cause, repair }) => OTHER_VERSION.has(cause) && repair !== 'restart' && repair !== 'signal')
    .flatMap(({ id }) => id ?? []);
  if (plan.volumeNodes) return stopServices(ctx, ids, toStoppedSpec, signal);
  const tree = getTreeDir(settings.stateDir, plan.target);
  // After an upgrade, even a server that matches the stored record is of another version than its files.
  const upgraded = findUnrecordedUpgrade(ctx.deps, plan.target)?.upgrade?.service;
  const containers = index.observed.containers.filter(
    ({ id, service, workingDir }) => (ids.includes(id) || service === upgraded) && isWithin(workingDir, tree),
  );
  await stopUsers(ctx, containers, signal);
  for (const container of containers) if (!hasAnonymousVolume(container)) await engine.remove(container.id, signal);
}
