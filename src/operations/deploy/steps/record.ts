// The last deploy step, which stores the applied revision. A stack counts as deployed only after all other steps
// succeeded.

import { readAppliedImages } from '../../../core/images/pins.ts';
import { type Applied, getDeployTime } from '../../../core/state/applied.ts';
import { LOCAL_NODE, toStoredPlacement } from '../../../core/state/placement.ts';
import { listOutsideCauses } from '../../../core/status/run-cause.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { findRestoredVersion } from '../../../state/restored-revisions.ts';
import { endAcceptance } from '../../accepted-stakes.ts';
import { rememberRepairs } from '../../ask/known-answers.ts';
import type { OperationContext } from '../../context.ts';
import { computeHooksDigest } from '../../hooks/hooks-digest.ts';
import { warnAboutHiddenFiles } from '../../images/hidden-files.ts';
import { recordUnpinnedImages } from '../../images/needed-images.ts';
import { hasImageUpdates } from '../../images/stack-images.ts';
import { describeDeployedJobs } from '../../jobs/deployed-jobs.ts';
import { recordWritableFiles } from '../../mounted-files/ownership.ts';
import { openPageCheck } from '../../reconcile/check-pages.ts';
import { findLastDeploy } from '../../reconcile/deploy-causes.ts';
import { recordSettled } from '../../reconcile/health-record.ts';
import { findVersionCommit } from '../../reconcile/list-versions.ts';
import { isRecorded } from '../../reconcile/needs-work.ts';
import { clearLeftData } from '../../reconcile/node-change.ts';
import { listAnonymousVolumes } from '../../reconcile/node-data.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { pruneKeptSecrets } from '../../resolve/kept-secrets.ts';
import { recordRunningInputs } from '../../resolve/running-inputs.ts';
import { findDeployedChange } from '../../source/last-change.ts';
import { recheckWatchedData } from '../../storage/vanished-data.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';
import { dropRetriedFailure } from '../report-waiting.ts';
import { finishImageRollback } from '../rollback.ts';
import { endRollback } from '../rollback-end.ts';
import { changesJobs, recordDeployedVersion } from '../version-history.ts';
import { removeRetainedFiles } from './materialize.ts';
import { settledKey } from './settle.ts';

export function buildAppliedRecord(ctx: OperationContext, evaluated: EvaluatedStack, roles: Applied['roles']): Applied {
  const { desired } = evaluated.resolved;
  const runtime = ctx.runtimeFor(evaluated.stack);
  const images = runtime.observeImages(evaluated);
  const anonymousVolumes =
    evaluated.stack.node === LOCAL_NODE || desired.swarm ? [] : listAnonymousVolumes(evaluated.index, desired.project);
  const { commit } = evaluated.snapshot.revision;
  const before = ctx.deps.store.applied(evaluated.name);
  const firstRevision = before?.desired.digest === desired.digest ? (before.firstRevision ?? before.revision) : commit;
  return {
    stack: evaluated.name,
    project: desired.project,
    desired,
    source: evaluated.snapshot.revision.source,
    revision: commit,
    ...(firstRevision === commit ? {} : { firstRevision }),
    atMs: ctx.deps.clock.nowMs(),
    imageIds: Object.fromEntries(desired.services.map((service) => [service.name, images[service.name]?.id ?? ''])),
    images,
    roles,
    ...(evaluated.failedOneShots?.length ? { failedOneShots: evaluated.failedOneShots } : {}),
    prune: evaluated.stack.prune,
    hooks: computeHooksDigest(evaluated.stack),
    ...describeDeployedJobs(evaluated, before, ctx.deps.clock.nowMs()),
    ...(anonymousVolumes.length > 0 ? { anonymousVolumes } : {}),
    ...toStoredPlacement(evaluated.stack),
  };
}

export function record(run: DeployRun): Step<DeployTarget> {
  const { store, source } = run.deps;
  return {
    name: 'record',
    title: 'record the deployment',
    touches: 'nothing',
    applicable: () => true,
    async check(ctx, { payload }) {
      const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, payload.stack);
      const applied = store.applied(payload.stack);
      return isRecorded(evaluated, applied) && store.attempt(payload.stack) === null;
    },
    async execute(ctx, { payload }) {
      const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, payload.stack);
      const before = store.applied(payload.stack);
      await source.pin(`stack-${payload.stack}`, evaluated.snapshot.revision.commit);
      await keepPreviousVersion(run, evaluated, before);
      await finishOnNode(run, ctx, evaluated);
      if (before?.desired.digest !== evaluated.resolved.desired.digest) warnAboutSecrets(run, ctx, evaluated);
      const { hasNewJobs } = await storeApplied(run, ctx, evaluated, before);
      await closeAttempt(run, evaluated, hasNewJobs);
    },
    verify: () => {},
  };
}

const isNewVersion = ({ resolved, images }: EvaluatedStack, before: Applied | null): boolean =>
  before !== null && (before.desired.digest !== resolved.desired.digest || hasImageUpdates(images));

/** Keeps the commit and the images that a rollback would return to. */
async function keepPreviousVersion(
  { deps }: DeployRun,
  evaluated: EvaluatedStack,
  before: Applied | null,
): Promise<void> {
  const { name, index } = evaluated;
  recordUnpinnedImages(deps, evaluated, isNewVersion(evaluated, before));
  if (!before || !isNewVersion(evaluated, before)) return;
  await deps.source.pin(`stack-${name}-previous`, before.revision);
  deps.state.stack.previous.put(name, {
    revision: before.revision,
    digest: before.desired.digest,
    images: readAppliedImages(before, index),
  });
}

/** Removes what only the old version needed, and records the files and inputs with which the new one runs. */
async function finishOnNode(run: DeployRun, ctx: StepContext, evaluated: EvaluatedStack): Promise<void> {
  const runtime = run.ctx.runtimeFor(evaluated.stack);
  const stackCtx = run.ctx.forStack(evaluated.stack);
  if (runtime.usesProjectFolder) {
    await removeRetainedFiles(stackCtx, evaluated, ctx.signal);
    await recordWritableFiles(stackCtx.deps, evaluated, { deployed: true });
  }
  await runtime.finishDeploy(evaluated, ctx);
  await recordRunningInputs(stackCtx.deps, evaluated, () => evaluated.resolved.model(ctx.signal));
  await pruneKeptSecrets(run.deps, evaluated, ctx.signal);
}

function warnAboutSecrets(
  { deps }: DeployRun,
  ctx: StepContext,
  { name: stack, resolved, snapshot }: EvaluatedStack,
): void {
  const revision = snapshot.revision.commit;
  for (const message of resolved.desired.secretWarnings ?? []) {
    ctx.note(message);
    publishEvent(deps, { stack, level: 'warning', reason: 'SecretNotRead', message, revision });
  }
}

const getCommitId = ({ commitId, revision }: Applied): string => commitId ?? revision;

/** Finds the commit that made the version which is being deployed. */
async function findCommitId(
  { ctx, deps }: DeployRun,
  evaluated: EvaluatedStack,
  before: Applied | null,
): Promise<string> {
  const { name, snapshot } = evaluated;
  const { commit } = snapshot.revision;
  if (findRestoredVersion(deps.state, commit)) return commit;
  if (before?.revision === commit || evaluated.rolledBackFrom) return findVersionCommit(deps, name, commit);
  const causes = findLastDeploy(deps, name)?.causes ?? [];
  if (before && causes.length > 0 && listOutsideCauses(causes).length === causes.length) return getCommitId(before);
  return findDeployedChange(ctx, snapshot.fleet, name, commit);
}

/** `hasNewJobs` is set if the deploy has changed the stack's jobs, but none of its services. */
async function storeApplied(
  run: DeployRun,
  ctx: StepContext,
  evaluated: EvaluatedStack,
  before: Applied | null,
): Promise<{ readonly hasNewJobs: boolean }> {
  const { store, state } = run.deps;
  const { name } = evaluated;
  const nodeDeps = run.ctx.forStack(evaluated.stack).deps;
  const health = ctx.cache.get(settledKey.at(name)) ?? evaluated.health;
  const built = buildAppliedRecord(run.ctx, evaluated, health.roles);
  if (before) await warnAboutHiddenFiles(nodeDeps, evaluated, { before, after: built }, ctx);
  const isNew = isNewVersion(evaluated, before);
  const hasNewJobs = before !== null && !isNew && (await changesJobs(run.ctx, evaluated, before, built));
  const isHeal = (store.attempt(name)?.operation ?? 'heal') === 'heal';
  // A version that git takes over from a restore gets git's commit and a new time, even if no container changes.
  const continued = before?.revision !== built.revision && findRestoredVersion(state, before?.revision) ? null : before;
  const isSameDeploy = continued && isHeal && !isNew && !hasNewJobs && (continued.hooks ?? built.hooks) === built.hooks;
  const commitId =
    continued && (isSameDeploy || hasNewJobs) ? getCommitId(continued) : await findCommitId(run, evaluated, continued);
  const after: Applied = {
    ...built,
    ...(commitId !== built.revision && { commitId }),
    ...(isSameDeploy && { deployedAtMs: getDeployTime(continued) }),
  };
  const change = hasNewJobs ? 'jobs' : null;
  await recordDeployedVersion(run.deps, after, isNew ? 'services' : change);
  await recheckWatchedData(nodeDeps, evaluated, 'deployed');
  // A heal, or a commit that leaves the stack as it is, does nothing about a restore hook that has failed.
  if ((isNew || before?.hooks !== after.hooks) && state.stack.failedClientHooks.get(name))
    state.stack.failedClientHooks.delete(name);
  store.putApplied(after);
  if (!before) clearLeftData(run.deps, evaluated.snapshot.fleet, name);
  return { hasNewJobs };
}

/** Call this after the applied record is stored. Until the attempt is deleted, a crash makes the deploy run again. */
async function closeAttempt({ ctx, deps }: DeployRun, evaluated: EvaluatedStack, hasNewJobs: boolean): Promise<void> {
  const { store, state } = deps;
  const { name } = evaluated;
  const operation = store.attempt(name)?.operation;
  if (operation === 'update' || operation === 'scale' || hasNewJobs) await endRollback(ctx, evaluated);
  store.flushOnce(() => {
    rememberRepairs(state, name, store.attempt(name)?.answers?.ofCopy ?? []);
    openPageCheck(deps, name, operation);
    recordSettled(deps, name, operation === 'heal');
    // The new status is stored only after another observation. The old error must not show again until then.
    const retried = dropRetriedFailure(deps, name, store.conditions(name));
    if (retried) store.putConditions(name, retried);
    endAcceptance(deps, evaluated);
    attempts(store, name).finish();
    state.stack.installing.delete(name);
    if (evaluated.images.isRollback) finishImageRollback(state, name);
  });
}
