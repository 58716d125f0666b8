// Starts the deployed version again after the switch of a partial restore.

import { isOneShot } from '../../../core/diff/one-shots.ts';
import { listOwnPhases } from '../../../core/hook/select-phases.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { getServiceKey, listStackServices } from '../../../core/swarm/stack-objects.ts';
import { attempts } from '../../../state/attempts.ts';
import type { PartialRestore } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { followsFailedRelease } from '../../archive/unfinished-deploy.ts';
import { openPostPhase } from '../../hooks/open-phases.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { EarlyStart } from '../clients/early-start.ts';
import { beginRestoreAttempt, deployForRestore, evaluateWithImages } from '../deploy-restored.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { putOverlayRecords } from './tracked-files.ts';

/** Call this before anything is stopped. One broken program must not keep another from being repaired. */
export async function recordBrokenServices(
  journal: RestoreJournal,
  { stopped, oneShots }: PartialRestore,
): Promise<void> {
  const { ctx, plan, record } = journal;
  if (record.brokenServices) return;
  const evaluated = await evaluateWithImages(ctx, plan.target, plan.commit);
  const brokenServices = evaluated.resolved.desired.services
    .map(({ name }) => name)
    .filter((name) => !stopped.includes(name) && !oneShots.includes(name) && !isOneShot(evaluated.applied, name))
    .filter((name) => ctx.runtimeFor(evaluated.stack).assessService(evaluated, name) !== 'working');
  journal.save({ brokenServices });
  for (const name of brokenServices)
    journal.report(`service ${name}`, 'did not work before the restore, which does not wait for it');
}

/** Call this before the restore is stored as switched, so that a crash does not make a one-shot or hook run twice. */
export async function prepareRestart(
  { ctx, plan }: RestoreJournal,
  only: PartialRestore,
  signal: AbortSignal,
): Promise<void> {
  const { engine, swarm, state } = ctx.deps;
  const project = getProjectName(plan.target);
  putOverlayRecords(ctx.deps, plan.target, only);
  // The restored data has not seen the `once: revision` actions, and a skipped one may yet be run by hand.
  for (const phase of [...(only.phases ?? []), ...(only.skippedActions ?? []).map(({ phase }) => phase)])
    for (const id of state.stack.hookOnceMarkers.entries(`${plan.target}/${phase}/`).keys())
      state.stack.hookOnceMarkers.delete(id);
  if (only.phases) {
    const omitted = only.skippedActions && {
      omittedActions: only.skippedActions.map(({ phase, id }) => ({ phase, id })),
    };
    openPostPhase(ctx.deps, { stack: plan.target, operation: 'restore', ...omitted });
    beginRestoreAttempt(ctx.deps, await evaluateWithImages(ctx, plan.target, plan.commit), 'restore', {
      dueOneShots: only.oneShots,
      ...omitted,
      ...(only.migration && { migration: only.migration }),
    });
  }
  if (plan.volumeNodes) {
    for (const service of listStackServices(await swarm.observe(signal), project))
      if (only.oneShots.includes(getServiceKey(service, project))) await swarm.removeService(service.ID, signal);
    return;
  }
  for (const { id, service, oneOff } of await observeProjectContainers(ctx, project))
    if (!oneOff && only.oneShots.includes(service)) await engine.remove(id, signal);
}

/** It can be repeated. Throws the deploy's Fault. */
export async function restartDeployed(
  journal: RestoreJournal,
  { oneShots, phases }: PartialRestore,
  signal: AbortSignal,
): Promise<EvaluatedStack> {
  const { ctx, plan } = journal;
  const { deps } = ctx;
  const evaluate = () => evaluateWithImages(ctx, plan.target, plan.commit);
  const current = await evaluate();
  const { before, after } = listOwnPhases('restore');
  // The attempt that `prepareRestart` stores tracks the hooks, and is gone once all of them have run.
  const attempt = deps.store.attempt(plan.target);
  // It must outlast the change of a host file too, because a new attempt would run every hook.
  if (phases && attempt?.operation === 'restore')
    attempts(deps.store, plan.target).retarget(current.resolved.desired.digest);
  else beginRestoreAttempt(deps, current, 'restore', { completedPhases: [...before, ...after], dueOneShots: oneShots });
  const { manifest } = await readArchive(requireArchiveTools(deps).archives, plan.archive);
  const excusableOneShots = [
    ...(current.applied?.failedOneShots ?? []),
    ...(followsFailedRelease(deps, manifest) ? oneShots : []),
  ];
  return deployForRestore(
    ctx,
    { ...(await evaluate()), excusableOneShots },
    'restore',
    signal,
    new EarlyStart(journal),
  );
}

/** Says what the one-shots and hooks of a failed partial restore may have left outside the data that was put back. */
export function describeLeftovers({ plan: { only, target }, record }: RestoreJournal): readonly string[] {
  if (!only || !Object.hasOwn(record.items, 'reference')) return [];
  const remarks: string[] = [];
  if (only.exposed)
    remarks.push(
      `its one-shots or hooks may have changed ${only.exposed.map(({ name }) => name).join(', ')}, whose earlier state is in archive ${record.safetyArchive?.slice(0, 12)}`,
    );
  if (only.phases?.includes('pre_update') && only.phases.includes('post_update'))
    remarks.push(`if pre_update has left something on, run \`windlass hooks run ${target} post_update\``);
  return remarks;
}
