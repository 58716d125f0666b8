// The last deploy step, which stores the applied revision. A stack counts as deployed only after all other steps
// succeeded.

import { readAppliedImages } from '../../../core/images/pins.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { LOCAL_NODE, toStoredPlacement } from '../../../core/state/placement.ts';
import type { Step } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { rememberRepairs } from '../../ask/known-answers.ts';
import { computeHooksDigest } from '../../hooks/hooks-digest.ts';
import { warnAboutHiddenFiles } from '../../images/hidden-files.ts';
import { recordUnpinnedImages } from '../../images/needed-images.ts';
import { hasImageUpdates } from '../../images/stack-images.ts';
import { describeDeployedJobs } from '../../jobs/deployed-jobs.ts';
import { recordWritableFiles } from '../../mounted-files/ownership.ts';
import { openPageCheck } from '../../reconcile/check-pages.ts';
import { recordSettled } from '../../reconcile/health-record.ts';
import { isRecorded } from '../../reconcile/needs-work.ts';
import { clearLeftData } from '../../reconcile/node-change.ts';
import { listAnonymousVolumes } from '../../reconcile/node-data.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { pruneKeptSecrets } from '../../resolve/kept-secrets.ts';
import { recordRunningInputs } from '../../resolve/running-inputs.ts';
import { recheckWatchedData } from '../../storage/vanished-data.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';
import { dropRetriedFailure } from '../report-waiting.ts';
import { finishImageRollback } from '../rollback.ts';
import { endRollback } from '../rollback-end.ts';
import { changesJobs, keepDeployedVersions, recordDeployedVersion } from '../version-history.ts';
import { removeRetainedFiles } from './materialize.ts';
import { settledKey } from './settle.ts';

export function buildAppliedRecord(
  run: Pick<DeployRun, 'ctx' | 'deps'>,
  evaluated: EvaluatedStack,
  roles: Applied['roles'],
): Applied {
  const { desired } = evaluated.resolved;
  const runtime = run.ctx.runtimeFor(evaluated.stack);
  const images = runtime.observeImages(evaluated);
  const anonymousVolumes =
    evaluated.stack.node === LOCAL_NODE || desired.swarm ? [] : listAnonymousVolumes(evaluated.index, desired.project);
  const { commit } = evaluated.snapshot.revision;
  const before = run.deps.store.applied(evaluated.name);
  const firstRevision = before?.desired.digest === desired.digest ? (before.firstRevision ?? before.revision) : commit;
  return {
    stack: evaluated.name,
    project: desired.project,
    desired,
    source: evaluated.snapshot.revision.source,
    revision: commit,
    ...(firstRevision === commit ? {} : { firstRevision }),
    atMs: run.deps.clock.nowMs(),
    imageIds: Object.fromEntries(desired.services.map((service) => [service.name, images[service.name]?.id ?? ''])),
    images,
    roles,
    ...(evaluated.failedOneShots?.length ? { failedOneShots: evaluated.failedOneShots } : {}),
    prune: evaluated.stack.prune,
    hooks: computeHooksDigest(evaluated.stack),
    ...describeDeployedJobs(evaluated, before, run.deps.clock.nowMs()),
    ...(anonymousVolumes.length > 0 ? { anonymousVolumes } : {}),
    ...toStoredPlacement(evaluated.stack),
  };
}

export function record(run: DeployRun): Step<DeployTarget> {
  const { store, state, source } = run.deps;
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
      const isNewVersion =
        before !== null &&
        (before.desired.digest !== evaluated.resolved.desired.digest || hasImageUpdates(evaluated.images));
      recordUnpinnedImages(run.deps, evaluated, isNewVersion);
      keepDeployedVersions(run.deps, payload.stack);
      if (isNewVersion) {
        await source.pin(`stack-${payload.stack}-previous`, before.revision);
        state.stack.previous.put(payload.stack, {
          revision: before.revision,
          digest: before.desired.digest,
          images: readAppliedImages(before, evaluated.index),
        });
      }
      const health = ctx.cache.get(settledKey.at(payload.stack)) ?? evaluated.health;
      const runtime = run.ctx.runtimeFor(evaluated.stack);
      if (runtime.usesProjectFolder) {
        const stackCtx = run.ctx.forStack(evaluated.stack);
        await removeRetainedFiles(stackCtx, evaluated, ctx.signal);
        await recordWritableFiles(stackCtx.deps, evaluated, { deployed: true });
      }
      await runtime.finishDeploy(evaluated, ctx);
      await recordRunningInputs(run.ctx.forStack(evaluated.stack).deps, evaluated, () =>
        evaluated.resolved.model(ctx.signal),
      );
      await pruneKeptSecrets(run.deps, evaluated, ctx.signal);
      for (const message of evaluated.resolved.desired.secretWarnings ?? []) {
        if (before?.desired.digest === evaluated.resolved.desired.digest) break;
        const revision = evaluated.snapshot.revision.commit;
        ctx.note(message);
        publishEvent(run.deps, { stack: payload.stack, level: 'warning', reason: 'SecretNotRead', message, revision });
      }
      const after = buildAppliedRecord(run, evaluated, health.roles);
      if (before) await warnAboutHiddenFiles(run.ctx.forStack(evaluated.stack).deps, evaluated, { before, after }, ctx);
      const hasNewJobs = before !== null && !isNewVersion && (await changesJobs(run.ctx, evaluated, before, after));
      const change = hasNewJobs ? 'jobs' : null;
      await recordDeployedVersion(run.deps, after, isNewVersion ? 'services' : change);
      await recheckWatchedData(run.ctx.forStack(evaluated.stack).deps, evaluated, 'deployed');
      // A heal, or a commit that leaves the stack as it is, does nothing about a restore hook that has failed.
      if ((isNewVersion || before?.hooks !== after.hooks) && state.stack.failedClientHooks.get(payload.stack))
        state.stack.failedClientHooks.delete(payload.stack);
      store.putApplied(after);
      if (!before) clearLeftData(run.deps, evaluated.snapshot.fleet, payload.stack);
      const operation = store.attempt(payload.stack)?.operation;
      if (operation === 'update' || operation === 'scale' || hasNewJobs) await endRollback(run.ctx, evaluated);
      rememberRepairs(state, payload.stack, store.attempt(payload.stack)?.answers?.ofCopy ?? []);
      openPageCheck(run.deps, payload.stack, operation);
      recordSettled(run.deps, payload.stack, operation === 'heal');
      // The new status is stored only after another observation. The old error must not show again until then.
      const retried = dropRetriedFailure(run.deps, payload.stack, store.conditions(payload.stack));
      if (retried) store.putConditions(payload.stack, retried);
      attempts(store, payload.stack).finish();
      state.stack.installing.delete(payload.stack);
      if (evaluated.images.isRollback) finishImageRollback(state, payload.stack);
    },
    verify: () => {},
  };
}
