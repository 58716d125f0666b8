// The application's services, which the CLI calls. They never print or prompt.

import { createBackupAction } from '../operations/backup/backup.ts';
import { createCoverageCheck } from '../operations/backup/unarchived-data.ts';
import { OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { createRehearseAction } from '../operations/rehearse/gate.ts';
import { acceptArchiveStore } from './backups/accept.ts';
import { checkArchiveStores } from './backups/check.ts';
import { listCoverage } from './backups/coverage.ts';
import { backUpGroup, backUpStack, selectAllStacks } from './backups/create.ts';
import { drillStack } from './backups/drill.ts';
import { extractArchivedFiles, listArchivedFiles } from './backups/files.ts';
import { listArchivesWithCommits, showArchive } from './backups/list.ts';
import { openStackBackup } from './backups/open.ts';
import { pruneArchives, removeArchives } from './backups/remove.ts';
import { fetchArchive, listReplicas, replicateArchives } from './backups/replicas.ts';
import { listSharedData } from './backups/shared-data.ts';
import { listTimelines } from './backups/timeline.ts';
import { exportArchiveFile, importArchiveFile } from './backups/transfer.ts';
import { verifyArchives } from './backups/verify.ts';
import { apply } from './deployments/apply.ts';
import { awaitRollback } from './deployments/await-rollback.ts';
import { diffStack } from './deployments/diff.ts';
import { previewPlan } from './deployments/preview.ts';
import { confirmPrune, reviewPrune } from './deployments/prune-review.ts';
import { reconcileNow } from './deployments/reconcile.ts';
import { rehearseStack } from './deployments/rehearse.ts';
import { resolveFiles } from './deployments/resolve-files.ts';
import { rollBackStack } from './deployments/rollback.ts';
import { expose, exposeDetailed, exposeUnredacted } from './expose.ts';
import { getHookLogs } from './hooks/logs.ts';
import { runHooks } from './hooks/run.ts';
import { getHookRun, listHookRuns } from './hooks/runs.ts';
import { getHookChart, listHookSequences } from './hooks/sequences.ts';
import { acceptEngine } from './nodes/accept.ts';
import { listNodes } from './nodes/list.ts';
import { listFirstBackups, skipFirstBackups } from './protect/first-backups.ts';
import { proposeProtection } from './protect/protect.ts';
import { inspectHost } from './published/inspect-host.ts';
import { thenPublish } from './published/republish.ts';
import type { checkRequest } from './requests/check.ts';
import { countRequests } from './requests/count.ts';
import { followRequest } from './requests/follow.ts';
import { listRequests } from './requests/list.ts';
import type { offerRestore } from './requests/offer-restore.ts';
import type { describeParts, listParts, reviewSecrets } from './requests/parts.ts';
import { getReceipt } from './requests/receipt.ts';
import type { reviewRequests } from './requests/review.ts';
import { followRecovery } from './self-backup/follow-recovery.ts';
import { takeOver } from './self-backup/take-over.ts';
import { writeKit } from './self-backup/write-kit.ts';
import { useLastFetch } from './serving/fetched-source.ts';
import { createServingService } from './serving/serving.ts';
import { listSessions, revokeSessions } from './serving/sessions.ts';
import { listKnownStacks, resolveAddress, resolveRootAlias } from './stacks/address.ts';
import { cancelStackWork } from './stacks/cancel.ts';
import { checkPullRequest } from './stacks/check.ts';
import { getStack } from './stacks/details.ts';
import { followEvents, listEvents } from './stacks/events.ts';
import { listRuns } from './stacks/history.ts';
import { resumeStack, suspendStack } from './stacks/holds.ts';
import { execInService, getJobLog, runJobByHand } from './stacks/jobs.ts';
import { acknowledgeData } from './stacks/left-behind.ts';
import { changeRunState, restartServices, scaleServices } from './stacks/lifecycle.ts';
import { streamLogs } from './stacks/logs.ts';
import { getOverview } from './stacks/overview.ts';
import { renderStack } from './stacks/render.ts';
import { saveValues } from './stacks/save-values.ts';
import { listStackServices } from './stacks/services.ts';
import { listStacks } from './stacks/status.ts';
import { traceContainers } from './stacks/trace.ts';
import { readUpgradeTarget } from './stacks/upgrade-target.ts';
import { measureUsage } from './stacks/usage.ts';
import { validateFleet } from './stacks/validate.ts';
import { waitForStacks } from './stacks/wait.ts';
import { findController } from './system/controller-link.ts';
import { runDoctor } from './system/doctor/doctor.ts';
import { listLocks, unlockStack } from './system/locks.ts';
import { collectMetrics } from './system/metrics.ts';
import { requireNoController, runController, runControllerOnce } from './system/run-controller.ts';
import { isControllerReady, watchTimings } from './system/running-controller.ts';
import { testReceivers } from './system/test-receivers.ts';
import { warnIfVolatile } from './system/volatile-path.ts';
import { acceptTip } from './trust/accept.ts';
import { findDeniedTip } from './trust/denied-tip.ts';
import { createStandby } from './trust/standby.ts';
import { getTrustStatus } from './trust/status.ts';
import { checkFleetValue } from './vault/fleet-value.ts';
import { refreshSecrets } from './vault/refresh.ts';
import { getSecretMetadata, listSecrets, removeSecret, revealSecret, setSecret } from './vault/secrets.ts';
import { copySecrets, exportSecrets, getRecipient, importSecrets } from './vault/transfer.ts';

/**
 * A method takes plain input and, if it can take long, a `Call`. It returns the redacted JSON that `-o json` prints,
 * either alone or as the `result` of a `Detailed` reply. Thrown errors are not redacted: the caller that prints them does that.
 */
export class App {
  readonly stacks;
  readonly deployments;
  readonly hooks;
  readonly jobs;
  readonly backups;
  readonly requests;
  readonly trust;
  readonly vault;
  readonly nodes;
  readonly system;
  readonly serving;
  /** Returns services on the same state that use the last fetch of the source, and never fetch themselves. */
  readonly withoutFetching: () => App;

  constructor(deps: Dependencies, parent?: OperationContext) {
    const ctx = new OperationContext(deps);
    ctx.createArchive = createBackupAction(ctx);
    ctx.findUnarchivedData = createCoverageCheck(ctx);
    ctx.rehearseUpdate = createRehearseAction(ctx);
    this.withoutFetching = () => new App({ ...deps, source: useLastFetch(deps.source) }, ctx);
    this.serving = createServingService(ctx, parent ?? ctx);
    this.stacks = {
      list: expose(ctx, listStacks),
      get: expose(ctx, getStack),
      overview: expose(ctx, getOverview),
      services: expose(ctx, listStackServices),
      usage: expose(ctx, measureUsage),
      wait: expose(ctx, waitForStacks),
      history: expose(ctx, listRuns),
      events: expose(ctx, listEvents),
      followEvents: expose(ctx, followEvents),
      logs: expose(ctx, streamLogs),
      trace: expose(ctx, traceContainers),
      upgradeTarget: expose(ctx, readUpgradeTarget),
      validate: exposeDetailed(ctx, validateFleet),
      check: exposeDetailed(ctx, checkPullRequest),
      render: exposeDetailed(ctx, renderStack),
      saveValues: expose(ctx, saveValues),
      suspend: exposeDetailed(ctx, suspendStack),
      resume: expose(ctx, resumeStack),
      acknowledge: expose(ctx, acknowledgeData),
      changeRunState: expose(ctx, changeRunState),
      restart: expose(ctx, restartServices),
      cancel: expose(ctx, cancelStackWork),
      scale: expose(ctx, scaleServices),
      // The stack names that these three methods return are not redacted, because they become the input of other
      // methods.
      listIds: exposeUnredacted(ctx, listKnownStacks),
      resolveAddress: exposeUnredacted(ctx, resolveAddress),
      resolveRootAlias: exposeUnredacted(ctx, resolveRootAlias),
    };
    this.deployments = {
      plan: exposeDetailed(ctx, previewPlan),
      diff: exposeDetailed(ctx, diffStack),
      apply: exposeDetailed(ctx, thenPublish(apply)),
      reconcile: exposeDetailed(ctx, thenPublish(reconcileNow)),
      rehearse: expose(ctx, rehearseStack),
      rollback: exposeDetailed(ctx, rollBackStack),
      awaitRollback: expose(ctx, awaitRollback),
      previewPrune: exposeDetailed(ctx, reviewPrune),
      prune: exposeDetailed(ctx, thenPublish(confirmPrune)),
      resolveFiles: expose(ctx, resolveFiles),
    };
    this.hooks = {
      show: expose(ctx, listHookSequences),
      graph: expose(ctx, getHookChart),
      run: expose(ctx, runHooks),
      logs: expose(ctx, getHookLogs),
      listRuns: expose(ctx, listHookRuns),
      getRun: expose(ctx, getHookRun),
    };
    this.jobs = { run: expose(ctx, runJobByHand), log: expose(ctx, getJobLog), exec: expose(ctx, execInService) };
    this.backups = {
      create: expose(ctx, thenPublish(backUpStack)),
      selectAll: expose(ctx, selectAllStacks),
      createGroup: expose(ctx, thenPublish(backUpGroup, { force: true })),
      list: expose(ctx, listArchivesWithCommits),
      timeline: expose(ctx, listTimelines),
      coverage: expose(ctx, listCoverage),
      sharedData: expose(ctx, listSharedData),
      listFirst: expose(ctx, listFirstBackups),
      skipFirst: expose(ctx, skipFirstBackups),
      protect: exposeDetailed(ctx, proposeProtection),
      show: exposeDetailed(ctx, showArchive),
      listFiles: expose(ctx, listArchivedFiles),
      extract: expose(ctx, extractArchivedFiles),
      verify: expose(ctx, thenPublish(verifyArchives)),
      drill: expose(ctx, thenPublish(drillStack)),
      open: expose(ctx, openStackBackup),
      prune: exposeDetailed(ctx, thenPublish(pruneArchives, { force: true })),
      remove: expose(ctx, thenPublish(removeArchives, { force: true })),
      replicas: expose(ctx, listReplicas),
      replicate: exposeDetailed(ctx, thenPublish(replicateArchives)),
      fetch: expose(ctx, thenPublish(fetchArchive, { force: true })),
      check: expose(ctx, thenPublish(checkArchiveStores)),
      accept: expose(ctx, thenPublish(acceptArchiveStore, { force: true })),
      export: expose(ctx, exportArchiveFile),
      import: expose(ctx, thenPublish(importArchiveFile, { force: true })),
    };
    this.requests = {
      list: expose(ctx, listRequests),
      count: expose(ctx, countRequests),
      receipt: expose(ctx, getReceipt),
      follow: expose(ctx, followRequest),
      reviewSecrets: expose(ctx, async (...args: Parameters<typeof reviewSecrets>) =>
        (await import('./requests/parts.ts')).reviewSecrets(...args),
      ),
      listParts: expose(ctx, async (...args: Parameters<typeof listParts>) =>
        (await import('./requests/parts.ts')).listParts(...args),
      ),
      describeParts: expose(ctx, async (...args: Parameters<typeof describeParts>) =>
        (await import('./requests/parts.ts')).describeParts(...args),
      ),
      check: expose(ctx, async (...args: Parameters<typeof checkRequest>) =>
        (await import('./requests/check.ts')).checkRequest(...args),
      ),
      // Loaded on first use, because it needs the signature libraries.
      offerRestore: expose(ctx, async (...args: Parameters<typeof offerRestore>) =>
        (await import('./requests/offer-restore.ts')).offerRestore(...args),
      ),
      review: expose(ctx, async (...args: Parameters<typeof reviewRequests>) =>
        (await import('./requests/review.ts')).reviewRequests(...args),
      ),
    };
    this.trust = {
      status: expose(ctx, getTrustStatus),
      checkTip: expose(ctx, findDeniedTip),
      accept: expose(ctx, acceptTip),
      createStandby: expose(ctx, createStandby),
    };
    this.vault = {
      list: expose(ctx, listSecrets),
      describe: expose(ctx, getSecretMetadata),
      reveal: exposeUnredacted(ctx, revealSecret),
      set: expose(ctx, setSecret),
      checkFleetValue: expose(ctx, checkFleetValue),
      remove: expose(ctx, removeSecret),
      recipient: expose(ctx, getRecipient),
      export: exposeUnredacted(ctx, exportSecrets),
      import: expose(ctx, importSecrets),
      copy: expose(ctx, copySecrets),
      refresh: expose(ctx, refreshSecrets),
    };
    this.nodes = { list: expose(ctx, listNodes), accept: expose(ctx, acceptEngine) };
    this.system = {
      nowMs: (): number => deps.clock.nowMs(),
      inspectHost: exposeUnredacted(ctx, inspectHost),
      controller: expose(ctx, findController),
      isControllerReady: (): boolean => isControllerReady(ctx),
      metrics: expose(ctx, collectMetrics),
      watchTimings: watchTimings.bind(null, ctx),
      requireNoController: expose(ctx, requireNoController),
      runController: expose(ctx, runController),
      runControllerOnce: expose(ctx, runControllerOnce),
      locks: expose(ctx, listLocks),
      unlock: expose(ctx, unlockStack),
      sessions: expose(ctx, listSessions),
      revokeSessions: expose(ctx, revokeSessions),
      doctor: expose(ctx, runDoctor),
      warnIfVolatile: expose(ctx, warnIfVolatile),
      writeKit: expose(ctx, writeKit),
      takeOver: expose(ctx, thenPublish(takeOver, { force: true })),
      followRecovery: expose(ctx, followRecovery),
      testReceivers: expose(ctx, testReceivers),
    };
  }
}
