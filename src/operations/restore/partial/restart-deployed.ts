// Starts the deployed version again after the switch of a partial restore.

import { listOwnPhases } from '../../../core/hook/select-phases.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { getServiceKey, listStackServices } from '../../../core/swarm/stack-objects.ts';
import type { PartialRestore } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { followsFailedRelease } from '../../archive/unfinished-deploy.ts';
import { isOneShot } from '../../lifecycle/restart-watch.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { createAttempt, deployForRestore, evaluateWithImages } from '../deploy-restored.ts';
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

/** Call this before the restore is stored as switched, so that a crash does not make a one-shot run twice. */
export async function prepareRestart(
  { ctx, plan }: RestoreJournal,
  only: PartialRestore,
  signal: AbortSignal,
): Promise<void> {
  const { engine, swarm } = ctx.deps;
  const project = getProjectName(plan.target);
  putOverlayRecords(ctx.deps, plan.target, only);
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
  { ctx, plan }: RestoreJournal,
  { oneShots }: PartialRestore,
  signal: AbortSignal,
): Promise<EvaluatedStack> {
  const { deps } = ctx;
  const evaluate = () => evaluateWithImages(ctx, plan.target, plan.commit);
  const current = await evaluate();
  // The hooks of a restore were written for all of the data. One that loads a dump would overwrite data that must stay.
  const { before, after } = listOwnPhases('restore');
  deps.store.putAttempt({
    ...createAttempt(deps, current, 'restore'),
    completedPhases: [...before, ...after],
    dueOneShots: oneShots,
  });
  const { manifest } = await readArchive(requireArchiveTools(deps).archives, plan.archive);
  const excusableOneShots = [
    ...(current.applied?.failedOneShots ?? []),
    ...(followsFailedRelease(deps, manifest) ? oneShots : []),
  ];
  return deployForRestore(ctx, { ...(await evaluate()), excusableOneShots }, 'restore', signal);
}
