// Applies the changes of a diff to the engine, each with the smallest call that repairs it. Obstacles are removed first.
// Then containers are created and started in stages, so that a migration or a rollout ends before its dependents
// are touched.

import type { Change } from '../../../core/diff/change.ts';
import { hasComposeHooks } from '../../../core/diff/compose-hooks.ts';
import { RUNNING } from '../../../core/diff/containers.ts';
import { affectsProcess, planStages, type Stage, startsContainer } from '../../../core/diff/stages.ts';
import { readUpdateConfig } from '../../../core/diff/update-config.ts';
import { listUnfitMountPoints, removeMountPoint } from '../../mounted-files/mount-points.ts';
import { recordCoveredData } from '../../storage/covered-data.ts';
import { findForbiddenChange } from '../forbidden-changes.ts';
import { checkFileVariables } from './check-model.ts';
import { createAndStart } from './compose-up.ts';
import type { ConvergeRun } from './converge-run.ts';
import { recreatesNetwork, removeDisplacedNetworks } from './displaced-networks.ts';
import { splitAtFailingDependencies } from './failing-dependencies.ts';
import { startAtFixedAddresses } from './fixed-addresses.ts';
import { keepHostnames } from './kept-hostnames.ts';
import { probeNewNetworks } from './network-probe.ts';
import { needsPreStartJobs, upWithPreStartJobs } from './pre-start-jobs.ts';
import { removeContainers, splitRemovals, stopPredecessors } from './removals.ts';
import { removeUnusedNetworks, repairInPlace } from './repairs.ts';
import { rollOut } from './rollout.ts';
import { stopForOneShots } from './stop-early.ts';
import { stopService } from './stop-service.ts';
import { clearOwnersOfMissingVolumes } from './volume-owners.ts';
import { getCheckMs, waitForDependency, waitUntilCompleted, waitUntilHealthy } from './wait.ts';

export async function converge(run: ConvergeRun): Promise<void> {
  const fault = findForbiddenChange(run.evaluated);
  if (fault) throw fault;
  const created = run.changes.filter(({ repair }) => repair === 'create' || repair === 'recreate');
  if (created.length > 0) {
    const services = created.map(({ service }) => service);
    await checkFileVariables(run.evaluated, new Set(services), run.signal);
    await keepHostnames(run.deps, { desired: run.desired, index: run.evaluated.index }, services, run.signal);
  }
  recordCoveredData(run.deps, run.evaluated.name, run.evaluated.index);
  await probeNewNetworks(run);
  clearOwnersOfMissingVolumes(run);
  const stages = planStages(run);
  const removals = splitRemovals(run, stages);
  await removeContainers(run, removals.first);
  await repairInPlace(run, new Set(removals.first.map((change) => change.id)));
  const started = new Set<string>();
  const networkStage = stages.find((stage) => recreatesNetwork(run, stage));
  for (const planned of stages)
    for (const [position, stage] of (await splitAtFailingDependencies(run, planned)).entries()) {
      const changes = run.changes.filter(
        (change) => affectsProcess(change) && stage.services.has(change.service) && !removals.first.includes(change),
      );
      // If another change has repaired a dependency, only its next health check shows that.
      const mayBeRepaired = changes.length < run.changes.length;
      for (const name of stage.awaited)
        await waitUntilHealthy(run, name, mayBeRepaired ? getCheckMs(run.desired, name) : 0);
      await waitForDependencies(run, changes, started);
      if (planned === stages.at(-1) && position === 0) await removeContainers(run, removals.orphans);
      await stopForOneShots(run, stage);
      await stopPredecessors(run, stage);
      if (planned === networkStage && position === 0) await removeDisplacedNetworks(run);
      await removeUnfitMountPoints(run, changes);
      await convergeStage(run, stage, changes);
      for (const change of changes.filter(startsContainer)) started.add(change.service);
    }
  await removeUnusedNetworks(run);
}

/**
 * Waits until the dependencies of the changed services are healthy. Compose waits only for the services of the same
 * `up` call, which leaves out those of earlier stages and those that an interrupted deploy has started.
 */
async function waitForDependencies(
  run: ConvergeRun,
  changes: readonly Change[],
  started: ReadonlySet<string>,
): Promise<void> {
  // A heal does not wait, because one slow dependency would delay all its other repairs.
  const wasStartedBefore = (name: string): boolean =>
    run.evaluated.diff.situation !== 'drift' &&
    !run.changes.some((change) => change.service === name && startsContainer(change)) &&
    run.containers.some(
      ({ service, state, health }) => service === name && state === 'running' && health === 'starting',
    );
  const healthy = new Set<string>();
  for (const name of new Set(changes.map(({ service }) => service)))
    for (const rule of run.getService(name).dependsOn) {
      const { condition, service } = rule;
      const isAwaited = condition === 'service_healthy' && (started.has(service) || wasStartedBefore(service));
      if (isAwaited && !healthy.has(service) && (await waitForDependency(run, name, rule))) healthy.add(service);
    }
}

/** The old containers stop first, because they would lose the mount and write to the folder around it. */
async function removeUnfitMountPoints(run: ConvergeRun, changes: readonly Change[]): Promise<void> {
  const { deps, evaluated } = run;
  for (const name of new Set(changes.filter(startsContainer).map(({ service }) => service)))
    for (const path of await listUnfitMountPoints(deps, evaluated.name, run.getService(name))) {
      const replaced = changes.filter(({ service, repair }) => service === name && repair === 'recreate');
      await run.makeWay(run.listContainersOf(replaced));
      run.note(`removing the old mount point ${path}`);
      await removeMountPoint(deps, evaluated.name, path);
    }
}

async function convergeStage(run: ConvergeRun, stage: Stage, changes: readonly Change[]): Promise<void> {
  const { engine } = run.deps;
  const rest = await createAndStart(run, await rollOutServices(run, changes));
  for (const change of rest.filter(({ repair }) => repair === 'start')) {
    run.beginChange(change);
    const { id } = change;
    if (id) await startAtFixedAddresses(run, () => engine.start(id, run.signal));
  }
  await restartContainers(
    run,
    rest.filter(({ repair }) => repair === 'restart'),
  );
  for (const change of rest.filter(({ repair }) => repair === 'signal')) {
    run.beginChange(change);
    if (change.id) await engine.kill(change.id, change.argument, run.signal);
  }
  for (const name of stage.migrations) await waitUntilCompleted(run, name);
}

/** Updates the services that are replaced in batches, and returns the changes that are left. */
async function rollOutServices(run: ConvergeRun, changes: readonly Change[]): Promise<readonly Change[]> {
  const names = new Set(changes.filter((change) => change.order).map((change) => change.service));
  const rest = changes.filter((change) => !names.has(change.service));
  for (const name of names) {
    const config = readUpdateConfig(run.getService(name));
    if (!config) throw new Error(`service ${name} has no update_config`);
    const own = changes.filter((change) => change.service === name);
    await removeContainers(
      run,
      own.filter(({ repair }) => repair === 'remove'),
    );
    for (const change of own.filter(startsContainer)) run.beginChange(change);
    await rollOut(run, name, config);
    const remaining = new Set((await run.observeService(name)).map(({ id }) => id));
    rest.push(...own.filter((change) => !startsContainer(change) && remaining.has(change.id ?? '')));
  }
  return rest;
}

async function restartContainers(run: ConvergeRun, changes: readonly Change[]): Promise<void> {
  const { engine } = run.deps;
  const restarted = new Set<string>();
  for (const change of changes) {
    if (!change.id || restarted.has(change.service)) continue;
    run.beginChange(change);
    if (hasComposeHooks(run.getService(change.service))) {
      restarted.add(change.service);
      const up = await run.buildUpInput([change.service]);
      const replicas = (await run.observeService(change.service)).filter(({ state }) => RUNNING.has(state));
      await stopService(run, replicas, 'interrupt');
      await (needsPreStartJobs(run, up) ? upWithPreStartJobs(run, up) : engine.up(up));
    } else await engine.restart(change.id, run.signal);
  }
}
