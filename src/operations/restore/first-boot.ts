// Runs the "first boot" of a restore: an isolated, temporary copy of the stack that rebuilds the restored volumes from
// dumps before they go live.

import { type DatabaseRecord, MANIFEST_VERSION } from '../../core/archive/manifest.ts';
import { parseDocument, stringifyDocument } from '../../core/spec/yaml.ts';
import type { Desired } from '../../core/state/desired.ts';
import { FIRST_BOOT_SUFFIX, formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import { putGeneration } from '../../state/data-generations.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { SyntheticCommit } from '../../state/records/synthetic-commit.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { protectSealed } from '../archive/sealed-files.ts';
import { computeSyntheticId, createSyntheticFile, putSyntheticCommit } from '../archive/synthetic-commit.ts';
import type { OperationContext } from '../context.ts';
import { clearHookRun } from '../hooks/run-history.ts';
import { runPhase } from '../hooks/run-phase.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { stopService } from '../runtime/compose/stop-service.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { removeScratchVolumes } from '../runtime/swarm/data/cluster-volumes.ts';
import { stopStackServices } from '../runtime/swarm/data/stop-services.ts';
import { getTreeDir } from '../stack-paths.ts';
import { deployForRestore, evaluateForRestore, evaluateWithImages } from './deploy-restored.ts';
import { listDeployedImages } from './partial/compare-versions.ts';
import { recordBootFailure } from './record-replay.ts';
import { assertStagedDirectory, type ReplayOptions, replayDatabases } from './replay-databases.ts';
import { createPrivateFolders, listFolderHosts } from './swarm/folder-nodes.ts';
import { getPlannedRuntime } from './swarm/restore-context.ts';
import { findVolumeAliases, listStagedVolumes } from './switch/volume-aliases.ts';

export const toFirstBootName = (target: string): string =>
  formatStackId(
    `${getProjectName(target).slice(0, 63 - FIRST_BOOT_SUFFIX.length)}${FIRST_BOOT_SUFFIX}`,
    getNodeName(target),
  );

const buildRestoreHooks = ({ restoreJobs }: RestorePlan) => ({ post_restore: restoreJobs.map((job) => ({ job })) });

/** Declares the stack under its temporary name, with no published ports and only the restore jobs as hooks. */
function buildBootCommit(plan: RestorePlan): SyntheticCommit {
  const name = toFirstBootName(plan.target);
  const declaresTarget = (document: Record<string, unknown>): boolean =>
    formatStackId(String(document['name']), String(document['node'])) === plan.target;
  const files = plan.made.files.map((file) => {
    if (file.text === undefined || file.path === 'fleet.yaml') return file;
    const value = parseDocument(file.path, file.text).parsed?.value as Record<string, unknown> | undefined;
    if (value?.['kind'] !== 'Stack' || !declaresTarget(value)) return file;
    const { hooks: _hooks, ports: _ports, ...rest } = value;
    const hooks = plan.restoreJobs.length > 0 ? { hooks: buildRestoreHooks(plan) } : {};
    return createSyntheticFile(
      file.path,
      stringifyDocument({ ...rest, ...hooks, name: getProjectName(name), prune: false }),
    );
  });
  const { ports: _ports, ...synthetic } = plan.made;
  return {
    ...synthetic,
    ...listBootData(plan),
    stack: name,
    files,
    isolated: true,
    ...(plan.bootOnly && { only: plan.bootOnly }),
  };
}

/** The first boot must mount the staged copy of shared and anonymous data too, never the live one. */
function listBootData({ made, volumes, folders }: RestorePlan): Pick<SyntheticCommit, 'private'> {
  const data = {
    volumes: [...(made.private?.volumes ?? []), ...volumes.flatMap(({ key, live }) => (live ? key : []))],
    paths: [
      ...(made.private?.paths ?? []),
      ...folders.flatMap(({ kind, payload }) => (kind === 'host' ? payload : [])),
    ],
    anonymous: volumes.flatMap(({ anonymous, name }) => (anonymous ? { ...anonymous, name } : [])),
  };
  return Object.values(data).some((list) => list.length > 0) ? { private: data } : {};
}

/**
 * Starts the temporary stack, replays the dumps and stops it again, while the live stack keeps running. The caller must
 * call `removeFirstBoot` afterwards, also on failure.
 */
export async function runFirstBoot(
  ctx: OperationContext,
  plan: RestorePlan,
  { signal, note, report }: ReplayOptions,
): Promise<void> {
  const { deps } = ctx;
  const { state, settings, clock } = deps;
  const name = toFirstBootName(plan.target);
  const tree = getTreeDir(settings.stateDir, plan.target);
  const { manifest: whole } = await readArchive(requireArchiveTools(deps).archives, plan.archive);
  putGeneration(state, name, {
    volumes: listStagedVolumes(plan, findVolumeAliases(deps, plan, whole)),
    folders: Object.fromEntries(Object.entries(plan.generation.folders).map(([path, to]) => [path, `${tree}/${to}`])),
  });
  state.stack.secretRedirects.put(name, plan.target);
  const synthetic = buildBootCommit(plan);
  await protectSealed(deps, synthetic);
  const commit = putSyntheticCommit(state, synthetic);
  note(`first boot as ${name}`);
  const isReplayed = ({ service }: DatabaseRecord): boolean => plan.bootOnly?.unchecked.includes(service) ?? true;
  const manifest = { ...whole, databases: (whole.databases ?? []).filter(isReplayed) };
  const planned = await evaluateBoot(ctx, plan, commit);
  for (const database of manifest.databases ?? []) await assertStagedDirectory(ctx, plan, planned.resolved, database);
  await createPrivateFolders(deps, plan, planned.resolved.desired);
  const recordFailure = (error: unknown): never => {
    if (!signal.aborted) recordBootFailure(deps, { archive: plan.archive, manifest }, error);
    throw error;
  };
  const evaluated = await deployForRestore(ctx, planned, 'heal', signal).catch(recordFailure);
  await replayDatabases(ctx, plan, manifest, evaluated.resolved, { signal, note, report }).catch(recordFailure);
  if (plan.restoreJobs.length > 0) {
    // The app's own post_restore hooks run later, on the restored stack.
    const stack = { ...evaluated.stack, hooks: buildRestoreHooks(plan) as unknown as EvaluatedStack['stack']['hooks'] };
    note(`running ${plan.restoreJobs.join(', ')}`);
    const result = await runPhase(
      ctx,
      { ...evaluated, stack, runningRevision: 'this' },
      { operation: 'restore', phase: 'post_restore', attempt: clock.nowMs() },
      { signal, note },
    );
    if (result) clearHookRun(ctx, result);
    if (result?.fault) throw result.fault;
  }
  note(`stopping ${name}`);
  const { desired } = evaluated.resolved;
  await (plan.volumeNodes ? stopStackServices(ctx, desired.project, signal) : stopCleanly(ctx, desired, signal));
}

/** The first boot runs the images that will get its data: the archived ones, or in a partial restore the deployed ones. */
function evaluateBoot(ctx: OperationContext, { target, only }: RestorePlan, commit: string): Promise<EvaluatedStack> {
  const name = toFirstBootName(target);
  const applied = ctx.deps.store.applied(target);
  if (!only || !applied) return evaluateForRestore(ctx, name, commit);
  const images = listDeployedImages(applied);
  return evaluateWithImages(ctx, name, commit, { images, version: MANIFEST_VERSION, hasOtherVars: false });
}

/** Removes the temporary stack and its own volumes, but keeps the staged volumes. It is idempotent. */
export async function removeFirstBoot(ctx: OperationContext, plan: RestorePlan, signal: AbortSignal): Promise<void> {
  const { deps } = ctx;
  const { state, settings } = deps;
  const { payloads } = requireArchiveTools(deps);
  const name = toFirstBootName(plan.target);
  // `runFirstBoot` stores this record before it creates anything, so without it there is nothing to remove.
  if (state.stack.generations.get(name) === null) return;
  const project = getProjectName(name);
  await ctx.node.runtime(getPlannedRuntime(plan)).remove({ project }, signal);
  if (plan.volumeNodes) await removeScratchVolumes(ctx, project, signal);
  else
    for (const volume of (await ctx.observer.observe('known')).observed.volumes)
      if (volume.project === project) await payloads.removeVolume(volume.name, signal);
  for (const { files } of new Set([deps, ...listFolderHosts(deps, plan)]))
    await files.removeFolder(`${settings.stateDir}/stacks/${name}`);
  state.clearStack(name, 'reset');
  state.archive.syntheticCommits.delete(computeSyntheticId(buildBootCommit(plan)));
  state.stack.secretRedirects.delete(name);
  putGeneration(state, name, null);
}

/** Stops the services in reverse dependency order, each with its own grace period. */
async function stopCleanly(ctx: OperationContext, desired: Desired, signal: AbortSignal): Promise<void> {
  const containers = await observeProjectContainers(ctx, desired.project);
  for (const { name } of sortByStartOrder(desired.services).toReversed())
    await stopService(
      { deps: ctx.deps, signal },
      containers.filter(({ service, state }) => service === name && state === 'running'),
      'halt',
    );
}
