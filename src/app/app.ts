// The application's use cases. They take plain input and return plain data, and never print or prompt.

import { FLEET } from '../controller/fleet-status.ts';
import type { StackDiff } from '../core/diff/change.ts';
import { ArchiveCatalog } from '../operations/archive/catalog.ts';
import { createBackupAction } from '../operations/backup/backup.ts';
import { OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { Handover } from '../operations/reconcile/handover.ts';
import { formatDiscard, formatDiscarded } from '../operations/restore/plan/discards.ts';
import { backUpGroup, backUpStack } from './backups/create.ts';
import { drillStack } from './backups/drill.ts';
import { openArchives } from './backups/list.ts';
import { fetchArchive, listReplicas, replicateArchives } from './backups/replicas.ts';
import { acceptWithoutDeploy, applyPlan } from './deployments/apply-plan.ts';
import { diffFiles, diffStack } from './deployments/diff.ts';
import { createPlan, previewSteps } from './deployments/plan.ts';
import { previewPrune, pruneStacks } from './deployments/prune.ts';
import { updateBlockedStatuses } from './deployments/record-status.ts';
import { resolveFiles } from './deployments/resolve-files.ts';
import { planRollback, recordRollback } from './deployments/rollback.ts';
import { revalidatePlan, savePlan } from './deployments/saved-plan.ts';
import { getHookLogs } from './hooks/logs.ts';
import { runHooks } from './hooks/run.ts';
import { listRequests } from './requests/list.ts';
import { getReceipt } from './requests/receipt.ts';
import { checkTip, fetchFleet } from './source.ts';
import { getStackStatus } from './stacks/details.ts';
import { listEvents } from './stacks/events.ts';
import { listRuns } from './stacks/history.ts';
import { findActiveRun, holdStack, liftHolds } from './stacks/holds.ts';
import { changeRunState, scaleServices } from './stacks/lifecycle.ts';
import { streamLogs } from './stacks/logs.ts';
import { resolveRootAlias } from './stacks/lookup.ts';
import { renderStack } from './stacks/render.ts';
import { listStatuses } from './stacks/status.ts';
import { traceContainers } from './stacks/trace.ts';
import { validateDeclarations, validateFleet } from './stacks/validate.ts';
import { waitForCondition } from './stacks/wait.ts';
import { findController, notifyController, triggerReconcile } from './system/controller-link.ts';
import { unlockStack } from './system/locks.ts';
import { createController } from './system/run-controller.ts';
import { acceptTip } from './trust/accept.ts';
import { loadTrust } from './trust/status.ts';
import { type SecretName, VaultService } from './vault/secrets.ts';

export class App {
  readonly deps: Dependencies;
  readonly ctx: OperationContext;
  readonly vault: VaultService;

  constructor(deps: Dependencies) {
    this.deps = deps;
    this.ctx = new OperationContext(deps);
    this.ctx.createArchive = createBackupAction(this.ctx);
    this.vault = new VaultService(deps);
  }

  get archives(): ArchiveCatalog {
    return new ArchiveCatalog(this.deps);
  }

  readonly findRootStack = this.#bind(resolveRootAlias);
  readonly fleet = this.#bind(fetchFleet);
  readonly validate = this.#bind(validateFleet);
  readonly validateDeclarations = this.#bind(validateDeclarations);
  readonly render = this.#bind(renderStack);
  readonly plan = this.#bind(createPlan);
  readonly checkTip = this.#bind(checkTip);
  readonly previewSteps = this.#bind(previewSteps);
  readonly savePlan = this.#bind(savePlan);
  readonly revalidatePlan = this.#bind(revalidatePlan);
  readonly apply = this.#bind(applyPlan);
  readonly acceptWithoutDeploy = this.#bind(acceptWithoutDeploy);
  readonly updateBlockedStatuses = this.#bind(updateBlockedStatuses);
  readonly status = this.#bind(listStatuses);
  readonly getStackStatus = this.#bind(getStackStatus);
  readonly diff = this.#bind(diffStack);
  readonly diffFiles = this.#bind(diffFiles);
  readonly resolveFiles = this.#bind(resolveFiles);
  readonly controller = this.#bind(findController);
  readonly triggerReconcile = this.#bind(triggerReconcile);
  readonly wait = this.#bind(waitForCondition);
  readonly history = this.#bind(listRuns);
  readonly events = this.#bind(listEvents);
  readonly trace = this.#bind(traceContainers);
  readonly notifyController = this.#bind(notifyController);
  readonly findActiveRun = this.#bind(findActiveRun);
  readonly hold = this.#bind(holdStack);
  readonly runLifecycleAction = this.#bind(changeRunState);
  readonly logs = this.#bind(streamLogs);
  readonly accept = this.#bind(acceptTip);
  readonly trustStatus = this.#bind(loadTrust);
  readonly requests = this.#bind(listRequests);
  readonly receipt = this.#bind(getReceipt);
  readonly backup = this.#bind(backUpStack);
  readonly backupGroup = this.#bind(backUpGroup);
  readonly drill = this.#bind(drillStack);
  readonly openArchives = this.#bind(openArchives);
  readonly replicas = this.#bind(listReplicas);
  readonly replicate = this.#bind(replicateArchives);
  readonly fetchFromReplica = this.#bind(fetchArchive);
  readonly liftHolds = this.#bind(liftHolds);
  readonly previewRollback = this.#bind(planRollback);
  readonly rollback = this.#bind(recordRollback);
  readonly previewPrune = this.#bind(previewPrune);
  readonly prune = this.#bind(pruneStacks);
  readonly runHooks = this.#bind(runHooks);
  readonly hookLogs = this.#bind(getHookLogs);
  readonly scale = this.#bind(scaleServices);
  readonly unlock = this.#bind(unlockStack);
  readonly createController = this.#bind(createController);

  #bind<Args extends unknown[], Result>(
    useCase: (ctx: OperationContext, ...args: Args) => Result,
  ): (...args: Args) => Result {
    return (...args) => useCase(this.ctx, ...args);
  }
}

export type { ListedArchive } from '../operations/archive/catalog.ts';
export type { Handover, SecretName, StackDiff };
export { FLEET, formatDiscard, formatDiscarded };
