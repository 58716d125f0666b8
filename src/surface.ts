// The application's use cases. They take plain input and return plain data, and never print or prompt.

import { Controller, FLEET } from './controller/controller.ts';
import { ReconcileTriggers } from './controller/reconcile-triggers.ts';
import type { StackDiff } from './core/diff/change.ts';
import { indexObserved } from './core/diff/observed-index.ts';
import { asFault, Fault } from './core/fault.ts';
import type { HookPhase } from './core/hook/phase.ts';
import { listRequiredStacks, orderStacks } from './core/plan/dependencies.ts';
import { checkRenderedHooks } from './core/render/hooks.ts';
import type { RequestSnapshot } from './core/request/lifecycle.ts';
import type { Diagnostic } from './core/spec/diagnostic.ts';
import type { Request as SignedRequest } from './core/spec/kinds/request.ts';
import { stackNotDeployedFault, unknownStackFault } from './core/spec/unknown-stack.ts';
import type { Applied, Attempt, Hold } from './core/state/applied.ts';
import type { Desired } from './core/state/desired.ts';
import { computeStatus } from './core/status/compute-status.ts';
import type { Condition, ConditionType } from './core/status/condition.ts';
import type { HookRecord, RunRecord, StackEvent } from './core/status/event.ts';
import type { Outcome } from './core/status/outcome.ts';
import type { RequestEvaluation } from './core/trust/request/request-evaluation.ts';
import type { Observer } from './engine/observer.ts';
import { ArchiveCatalog, REQUEST_INTENT_PREFIX } from './operations/archive/catalog.ts';
import type { ArchiveCopyResult } from './operations/archive/copy-archive.ts';
import {
  fetchFromReplica,
  listReplicaStatuses,
  type ReplicaStatus,
  type ReplicateOptions,
  type ReplicationResult,
  replicateAndRecord,
  requireReplica,
} from './operations/archive/replicate.ts';
import { getSyntheticCommit } from './operations/archive/synthetic-commit.ts';
import { backup, createBackupAction } from './operations/backup/backup.ts';
import { backupGroup, type GroupBackupResult } from './operations/backup/backup-group.ts';
import type { BackupResult } from './operations/backup/backup-record.ts';
import { type BackupStatus, getBackupStatus } from './operations/backup/backup-schedule.ts';
import { validateBackupGlobs } from './operations/backup/data-locations.ts';
import { abandonMove, getActiveMove } from './operations/backup/quiesce.ts';
import { needsWork, OperationContext } from './operations/context.ts';
import type { Dependencies } from './operations/dependencies.ts';
import { type DeployOptions, type DeployOutcome, deploy, deployUnblocked } from './operations/deploy/deploy.ts';
import { planDeploy } from './operations/deploy/deploy-plan.ts';
import { previewRollback, type RollbackPreview } from './operations/deploy/preview-rollback.ts';
import { recordAutomaticRollback, recordManualRollback } from './operations/deploy/rollback.ts';
import { type HookPreview, previewHooks } from './operations/hooks/due-phases.ts';
import { previewUninstall } from './operations/hooks/load-revision.ts';
import { readHookLogs } from './operations/hooks/run-history.ts';
import { runHookManually } from './operations/hooks/run-manually.ts';
import { describeUnfinishedWork, findUnrestoredReplicas } from './operations/hooks/unfinished-work.ts';
import { validateHookReferences } from './operations/hooks/validate-references.ts';
import { isLocked, leaseName } from './operations/leases.ts';
import { deleteUndeclaredStatus } from './operations/lifecycle/delete-undeclared-status.ts';
import { isInInventory, listInventory, listUndeclared } from './operations/lifecycle/inventory.ts';
import { type PrunePlan, planNamedPrune, planPrune } from './operations/lifecycle/prune-plan.ts';
import {
  formatResumedPhase,
  listInterruptedStacks,
  resumeInterruptedWork,
} from './operations/lifecycle/resume-interrupted.ts';
import { type ScaledService, scaleStack } from './operations/lifecycle/scale.ts';
import { type LifecycleAction, type LifecycleResult, runLifecycleAction } from './operations/lifecycle/start-stop.ts';
import {
  describeLostHooks,
  listOrphanedVolumes,
  type OrphanedVolume,
  uninstall,
} from './operations/lifecycle/uninstall.ts';
import type { ServiceFile } from './operations/mounted-files/ownership.ts';
import { type Resolution, resolveConflicts } from './operations/mounted-files/resolve-conflicts.ts';
import { listAllServiceFiles } from './operations/mounted-files/roots.ts';
import {
  findCurrentHold,
  findPendingRestoreHold,
  listVisibleHolds,
  updateRestoreHolds,
} from './operations/reconcile/current-hold.ts';
import {
  type EvaluatedStack,
  listChangedStacks,
  type StackEvaluation,
} from './operations/reconcile/evaluated-stack.ts';
import { findHandovers, type Handover } from './operations/reconcile/handover.ts';
import { findClaimConflicts, findInternalPortConflict } from './operations/reconcile/port-and-name-conflicts.ts';
import { isUnrestoredHold } from './operations/reconcile/request-holds.ts';
import { deleteRequestStack, isTemporaryStack, listRequestStacks } from './operations/reconcile/request-stacks.ts';
import { getIdleOutcome, updateStackStatus } from './operations/reconcile/update-status.ts';
import {
  type RecordedSignature,
  readReceiptRequest,
  readReceiptSignatures,
} from './operations/requests/read-receipt.ts';
import type { RequestOperation } from './operations/requests/request-operation.ts';
import { listRequestProgress, type RequestProgressItem } from './operations/requests/request-progress.ts';
import { hideDeployedSecrets } from './operations/resolve/deployed-secrets.ts';
import { InvalidStack } from './operations/resolve/invalid-stack.ts';
import { maskModel } from './operations/resolve/mask-model.ts';
import { drill } from './operations/restore/drill/drill.ts';
import type { LastDrill } from './operations/restore/drill/drill-record.ts';
import { type DrillStatus, getDrillStatus } from './operations/restore/drill/drill-schedule.ts';
import { type Discard, formatDiscard, formatDiscarded } from './operations/restore/plan/discards.ts';
import { listUnfinishedRestores } from './operations/restore/restore-record.ts';
import { tolerateMissingKeys } from './operations/sops/decrypt.ts';
import { acceptRevision, checkAncestry } from './operations/source/accept-revision.ts';
import type { FleetSnapshot } from './operations/source/fleet-reader.ts';
import { findRootStack } from './operations/source/stack-names.ts';
import { checkRevisionSignatures, getRevisionVerification } from './operations/source/verify-revision.ts';
import { listSignerComments, type SignerComment } from './operations/trust/signer-comments.ts';
import type { TrustSnapshot } from './operations/trust/trust-snapshot.ts';
import { type SecretName, VaultService } from './operations/vault-service.ts';
import type { StoredActionLog } from './ports/hooks.ts';
import type { Receipt } from './ports/ledger.ts';

export interface PlanView {
  readonly snapshot: FleetSnapshot;
  readonly evaluations: readonly StackEvaluation[];
  /** The stacks that need a deploy and are neither blocked nor held. */
  readonly work: readonly EvaluatedStack[];
  /** The hold of each held stack. */
  readonly held: ReadonlyMap<string, Hold>;
  /** Describes each stack's interrupted hooks, which are resumed before anything else. */
  readonly interrupted: ReadonlyMap<string, readonly string[]>;
  /** HISTORY_REWRITTEN or NOT_VERIFIED if the commit is rejected. Nothing may be applied then. */
  readonly rejection: Fault | null;
  readonly layers: readonly (readonly string[])[];
  /** The hook phases that each stack's deploy or uninstall will run. */
  readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
  /** For each stack whose uninstall hooks cannot run, the reason. */
  readonly lostHooks: ReadonlyMap<string, string>;
  readonly prunePlan: PrunePlan;
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  /** The pruned stacks whose port or name is taken over. Each is removed just before its successor starts. */
  readonly handovers: readonly Handover[];
  /** The plan's digest, or '' if there is nothing to deploy. */
  readonly digest: string;
}

export interface RequestView {
  readonly id: string;
  /** Null until a controller has seen the request. */
  readonly snapshot: RequestSnapshot | null;
  /** Null if the request is not in the newest commit. */
  readonly evaluation: RequestEvaluation | null;
  /** The request as it was claimed, or null before that. Signatures are only included when it is queried by ID. */
  readonly claimed: {
    readonly request: SignedRequest | null;
    readonly signatures: readonly RecordedSignature[];
  } | null;
  /**
   * The live data that the request would replace or remove; for a claimed request, as of the claim. Null if this is
   * unknown or the request was not queried by ID.
   */
  readonly discards: readonly Discard[] | null;
  /** The results of the request's work so far. */
  readonly items: readonly RequestProgressItem[];
  /** The reasons that the signers gave. They are only included when the request is queried by ID. */
  readonly said: readonly SignerComment[];
}

/** The file that `plan --out` writes. It holds digests instead of actions: `apply` plans again and compares them. */
export interface SavedPlan {
  readonly windlass: 'plan';
  readonly version: 1;
  readonly source: string;
  readonly revision: string;
  readonly stacks: readonly string[];
  readonly digest: string;
  /** The digest of the list of stacks to uninstall. */
  readonly prune: string;
  readonly madeAtMs: number;
}

export interface StackStatus {
  readonly name: string;
  readonly conditions: readonly Condition[];
  readonly applied: Applied | null;
  readonly attempt: Attempt | null;
  readonly holds: readonly Hold[];
  /** Only set for a single stack. Null if it has neither archives nor a backup schedule. */
  readonly backup?: BackupStatus | null;
  /** Only set for a single stack. Null if it has no drills. */
  readonly drill?: DrillStatus | null;
  /** Only for a single stack: the tracked files that its services have changed. */
  readonly serviceFiles?: readonly ServiceFile[];
}

export interface ReplicaRun {
  readonly name: string;
  readonly done: ReplicationResult | null;
  readonly fault: Fault | null;
}

export interface ContainerTrace {
  readonly container: string;
  readonly service: string;
  readonly stack: string;
  readonly image: string;
  readonly revision: string;
  readonly subject: string;
  readonly author: string;
  readonly signer: string | null;
}

/** A controller counts as stopped after this long without a heartbeat, even if it ran on another host. */
const HEARTBEAT_TIMEOUT_MS = 15_000;
/** How often `wait` reports what it is waiting for. */
const WAIT_PROGRESS_MS = 10_000;
/** An empty engine, for checks that use only the declarations. */
const NOTHING_OBSERVED = indexObserved({
  engineId: '',
  atMs: 0,
  containers: [],
  networks: [],
  volumes: [],
  images: [],
});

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

  /** The stack that the name `root` addresses. */
  findRootStack({ deployedOnly }: { readonly deployedOnly: boolean }): Promise<string> {
    return findRootStack(this.deps.store, deployedOnly ? null : async () => (await this.fleet()).fleet);
  }

  /** The declared fleet at the newest commit. */
  async fleet(): Promise<FleetSnapshot> {
    return this.ctx.reader.read(await this.deps.source.fetch());
  }

  /**
   * Returns all diagnostics of the newest commit, including its requests and policies. It resolves every stack, so
   * Compose's errors are included.
   */
  async validate(): Promise<{
    readonly snapshot: FleetSnapshot;
    readonly diagnostics: readonly Diagnostic[];
    readonly faults: readonly Fault[];
  }> {
    const { snapshot, diagnostics: declared } = await this.validateDeclarations();
    const diagnostics = [...declared];
    const faults: Fault[] = [];
    const claimants: { name: string; resolved: { desired: Desired } }[] = [];
    await Promise.all(
      [...snapshot.fleet.stacks.values()].map(async (stack) => {
        try {
          const resolved = await this.ctx.resolver.resolve(stack, snapshot, undefined, { closed: true });
          const { desired } = resolved;
          claimants.push({ name: stack.name, resolved });
          diagnostics.push(...resolved.diagnostics);
          diagnostics.push(...(await validateBackupGlobs(this.deps, stack, snapshot, resolved)));
          // The loader has already checked a plain project's service names against its Compose file, so skip
          // duplicates.
          const reported = new Set(stack.warnings.map(({ code, place }) => JSON.stringify([code, place])));
          for (const diagnostic of await validateHookReferences(this.deps, stack, snapshot, desired, null))
            if (!reported.has(JSON.stringify([diagnostic.code, diagnostic.place]))) diagnostics.push(diagnostic);
        } catch (error) {
          if (error instanceof Error && 'diagnostics' in error)
            diagnostics.push(...tolerateMissingKeys(stack, error.diagnostics as Diagnostic[]));
          else faults.push(asFault(error, 'COMPOSE_FAILED'));
        }
      }),
    );
    const selfConflicting = new Set(
      claimants.filter((stack) => findInternalPortConflict(stack) !== null).map(({ name }) => name),
    );
    for (const [name, { code, message, help }] of findClaimConflicts(claimants, NOTHING_OBSERVED)) {
      const place = snapshot.fleet.stacks.get(name)?.place;
      // A conflict between two stacks is only a warning, because one of them may be stopped.
      const severity = selfConflicting.has(name) ? 'error' : 'warning';
      diagnostics.push({ severity, code, summary: message, help, ...(place ? { place } : {}), stack: name });
    }
    return { snapshot, diagnostics, faults };
  }

  /** Like `validate`, but without resolving the stacks through Compose. */
  async validateDeclarations(): Promise<{
    readonly snapshot: FleetSnapshot;
    readonly diagnostics: readonly Diagnostic[];
  }> {
    const snapshot = await this.fleet();
    const diagnostics: Diagnostic[] = [...snapshot.fleet.diagnostics];
    for (const broken of snapshot.fleet.broken.values()) diagnostics.push(...broken);
    for (const stack of snapshot.fleet.stacks.values()) {
      diagnostics.push(...stack.warnings, ...checkRenderedHooks(stack, snapshot.fleet.stacks));
    }
    // The import is lazy, so that a fleet without requests or policies does not load the key parsers.
    if (snapshot.listing.entries.some(({ path }) => path.startsWith('requests/') || path.startsWith('trust/policy/'))) {
      const { checkTrustDocuments } = await import('./operations/trust/check-documents.ts');
      diagnostics.push(...(await checkTrustDocuments(this.deps, snapshot.listing.entries)));
    }
    return { snapshot, diagnostics };
  }

  /** The resolved Compose project, secrets masked. `report` gets its warnings and the errors that only prevent a deploy. */
  async render(name: string, report?: (diagnostic: Diagnostic) => void): Promise<unknown> {
    const newest = await this.fleet();
    const requestStack = listRequestStacks(this.deps.store, newest.fleet).find((applied) => applied.stack === name);
    const snapshot = requestStack ? await this.ctx.reader.read(requestStack.revision) : newest;
    const stack = snapshot.fleet.stacks.get(name);
    const errors = snapshot.fleet.broken.get(name);
    if (!stack) throw errors ? new InvalidStack(errors) : this.#createUnknownStackFault(name, snapshot);
    const resolved = await this.ctx.resolver.resolve(stack, snapshot, undefined, {
      closed: true,
      allowBlocked: true,
    });
    for (const diagnostic of resolved.diagnostics) report?.(diagnostic);
    return maskModel(await resolved.modelText(), resolved.desired, this.deps.redact);
  }

  /**
   * `withoutData` also deploys new stacks whose approved restore is pending. With `prune: false`, undeclared stacks are
   * kept.
   */
  async plan(stacks: readonly string[] = [], { withoutData = false, prune = true } = {}): Promise<PlanView> {
    const snapshot = await this.fleet();
    const declared = [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys()];
    // A rejected tip cannot prove that a stack does not exist, so the rejection is reported first.
    const rejection = await this.#checkSnapshot(snapshot);
    for (const name of stacks)
      if (!declared.includes(name)) throw rejection ?? this.#createUnknownStackFault(name, snapshot);
    const names = stacks.length > 0 ? stacks : declared;
    // Unmanaged containers are listed but not inspected, so that a hung one cannot block the plan.
    const index = await this.ctx.observer.observe(declared);
    const inventory = listInventory(this.deps.store);
    const prunePlan = planPrune(snapshot.fleet, stacks.length > 0 ? [] : inventory, this.deps.settings.pruneLimit);
    const outgoing = prune && prunePlan.guard === null ? prunePlan.removable : [];
    const evaluations = await this.ctx.evaluate(names, snapshot, index, {
      pruned: outgoing,
      undeclared: listUndeclared(snapshot.fleet, inventory),
    });
    const held = await this.#findHolds(evaluations, snapshot, withoutData);
    const work = evaluations.filter(
      (evaluation): evaluation is EvaluatedStack =>
        evaluation.kind === 'judged' && needsWork(evaluation) && !held.has(evaluation.name),
    );
    const handovers = findHandovers(listChangedStacks(evaluations), index, outgoing);
    const layers = orderStacks(snapshot.fleet.stacks, work);
    const digest = work.length > 0 ? planDeploy(work, layers, this.deps.settings.concurrency).digest : '';
    const uninstallHooks = await this.#previewUninstallHooks(prunePlan);
    const hooks = new Map([
      ...work.map((planned) => [planned.name, previewHooks(planned)] as const),
      ...uninstallHooks.hooks,
    ]);
    return {
      snapshot,
      evaluations,
      work,
      held,
      interrupted: this.#describeInterrupted(stacks),
      hooks,
      lostHooks: uninstallHooks.lost,
      rejection,
      layers,
      prunePlan,
      byRequest: listRequestStacks(this.deps.store, snapshot.fleet).map(({ stack }) => stack),
      handovers,
      digest,
    };
  }

  #describeInterrupted(selected: readonly string[]): ReadonlyMap<string, readonly string[]> {
    const interrupted = listInterruptedStacks(this.ctx).filter(
      (name) => (selected.length === 0 || selected.includes(name)) && !isLocked(this.deps, name),
    );
    return new Map(interrupted.sort().map((name) => [name, describeUnfinishedWork(this.ctx, name)]));
  }

  /**
   * Returns HISTORY_REWRITTEN or NOT_VERIFIED if the newest commit is rejected, in which case none of its requests run.
   * Repository errors are thrown, because they say nothing about the commit.
   */
  async checkTip(): Promise<Fault | null> {
    const tip = await this.deps.source.fetch();
    const broken = await checkAncestry(this.deps, tip);
    if (broken || (this.deps.trust?.deploy ?? 'none') === 'none') return broken;
    return checkRevisionSignatures(this.ctx, await this.ctx.reader.read(tip));
  }

  async #checkSnapshot(snapshot: FleetSnapshot): Promise<Fault | null> {
    return (
      (await checkAncestry(this.deps, snapshot.revision.commit)) ?? (await checkRevisionSignatures(this.ctx, snapshot))
    );
  }

  async #previewUninstallHooks({ removable }: PrunePlan): Promise<{
    readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
    readonly lost: ReadonlyMap<string, string>;
  }> {
    const hooks = new Map<string, readonly HookPreview[]>();
    const lost = new Map<string, string>();
    for (const applied of removable) {
      const preview = await previewUninstall(this.ctx, applied);
      hooks.set(applied.stack, preview.hooks);
      if (preview.lost !== null) lost.set(applied.stack, describeLostHooks(preview.lost));
    }
    return { hooks, lost };
  }

  /** Returns the step-by-step output of a dry run. */
  async previewSteps(view: PlanView): Promise<string> {
    let text = '';
    if (view.work.length > 0)
      await deploy({
        ...this.#baseDeployOptions(view),
        stacks: view.work,
        trigger: 'plan',
        dryRun: true,
        preview: (part) => {
          text += part;
        },
      });
    return text.trimEnd();
  }

  #baseDeployOptions(view: PlanView): Pick<DeployOptions, 'ctx' | 'layers'> {
    return { ctx: this.ctx, layers: view.layers };
  }

  async #findHolds(
    evaluations: readonly StackEvaluation[],
    snapshot: FleetSnapshot,
    withoutData: boolean,
  ): Promise<ReadonlyMap<string, Hold>> {
    const held = new Map<string, Hold>();
    const unfinished = listUnfinishedRestores(this.deps);
    for (const evaluation of evaluations) {
      if (evaluation.kind !== 'judged') continue;
      const hold = findCurrentHold(this.deps, evaluation.stack, unfinished);
      if (hold) held.set(evaluation.name, hold);
    }
    const isNew = ({ name }: StackEvaluation): boolean => !held.has(name) && this.deps.store.applied(name) === null;
    if (withoutData || !this.deps.trust?.anchor || !evaluations.some(isNew)) return held;
    const { findPendingRestores } = await import('./operations/requests/pending-restores.ts');
    const awaited = await findPendingRestores(this.deps, snapshot.revision.commit);
    for (const evaluation of evaluations) {
      const hold = isNew(evaluation) ? findPendingRestoreHold(this.deps, awaited, evaluation.name) : null;
      if (hold) held.set(evaluation.name, hold);
    }
    return held;
  }

  savePlan(view: PlanView, stacks: readonly string[]): SavedPlan {
    return {
      windlass: 'plan',
      version: 1,
      source: this.deps.source.spec.name,
      revision: view.snapshot.revision.commit,
      stacks,
      digest: view.digest,
      prune: view.prunePlan.digest,
      madeAtMs: this.deps.clock.nowMs(),
    };
  }

  /** Recomputes a saved plan. Throws PLAN_STALE if the repository or the engine has changed. */
  async revalidatePlan(
    saved: SavedPlan,
    options: { readonly withoutData?: boolean; readonly prune?: boolean } = {},
  ): Promise<PlanView> {
    const view = await this.plan(saved.stacks, options);
    if (view.digest !== saved.digest || view.prunePlan.digest !== saved.prune)
      throw new Fault(
        'PLAN_STALE',
        `the plan saved at ${saved.revision.slice(0, 12)} is stale: the repository or the engine has changed`,
        {
          data: { saved: saved.digest || 'nothing to do', now: view.digest || 'nothing to do' },
        },
      );
    return view;
  }

  /**
   * Deploys the plan's stacks, prunes unless the guard forbids it, and updates the conditions as the controller does.
   * Throws HISTORY_REWRITTEN or LOCK_HELD before changing anything. Errors of single stacks are returned in `failures`.
   */
  async apply(
    view: PlanView,
    {
      withoutData = false,
      note = () => {},
      ...options
    }: Pick<DeployOptions, 'signal' | 'stop' | 'progress' | 'trigger'> & {
      readonly prune: boolean;
      /** Receives progress from outside the deploy, such as resumed hooks and rollbacks. */
      readonly note?: (line: string) => void;
      readonly withoutData?: boolean;
    },
  ): Promise<{
    readonly outcome: DeployOutcome | null;
    readonly removed: readonly RunRecord[];
    /** The undeclared stacks that keep running because their successor was not deployed. */
    readonly kept: readonly Handover[];
    readonly failures: ReadonlyMap<string, Fault>;
  }> {
    if (view.rejection) throw view.rejection;
    await this.#accept(view.snapshot);
    // A stack may have been suspended since the plan was shown.
    const held = await this.#findHolds(view.evaluations, view.snapshot, withoutData);
    const work = view.work.filter((planned) => !held.has(planned.name));
    await this.#updateIdleStatuses(view, work, held);
    const failures = new Map<string, Fault>();
    const outgoing = options.prune && view.prunePlan.guard === null ? view.prunePlan.removable : [];
    // Deploys and uninstalls resume their own interrupted hooks, because their result depends on them.
    const selfRecovering = new Set([...work.map((entry) => entry.name), ...outgoing.map((entry) => entry.stack)]);
    const recoverStacks = async (names: readonly string[]): Promise<void> => {
      await Promise.all(names.map((name) => this.#recoverStack(name, view, failures, note, options)));
    };
    await recoverStacks([...view.interrupted.keys()].filter((name) => !selfRecovering.has(name)));
    let outcome: DeployOutcome | null = null;
    if (work.length > 0) {
      outcome = await deployUnblocked({
        ...this.#baseDeployOptions(view),
        ...options,
        stacks: work,
        outgoing,
      });
      for (const [name, fault] of outcome.failures) failures.set(name, fault);
      for (const planned of work)
        if (!outcome.notStarted.includes(planned.name))
          await this.#updateDeployStatus(planned, failures.get(planned.name));
      for (const planned of work) await this.#rollBack(planned, failures.get(planned.name), view, note, options);
    }
    await recoverStacks((outcome?.notStarted ?? []).filter((name) => view.interrupted.has(name)));
    if (outcome) await this.#updateWaitingStatuses(view, outcome, failures);
    const kept: Handover[] = [];
    const removed: RunRecord[] = [...(outcome?.removed ?? [])];
    const deployed = new Set(outcome?.runs.filter((run) => run.outcome === 'succeeded').map((run) => run.stack));
    if (options.prune && view.prunePlan.guard === null)
      for (const applied of view.prunePlan.removable)
        try {
          if (removed.some((run) => run.stack === applied.stack)) continue;
          if (options.stop?.aborted || options.signal?.aborted) break;
          // Keep a running stack if its successor was not deployed.
          const handover = view.handovers.find(
            ({ predecessor, successor }) => predecessor.stack === applied.stack && !deployed.has(successor),
          );
          if (handover) {
            kept.push(handover);
            if (view.interrupted.has(applied.stack)) await recoverStacks([applied.stack]);
            continue;
          }
          removed.push(
            await uninstall(this.ctx, applied, options.trigger, options.signal ?? new AbortController().signal),
          );
        } catch (error) {
          failures.set(applied.stack, asFault(error, 'ENGINE_REFUSED'));
        }
    return { outcome, removed, kept, failures };
  }

  /** Implements `onFailure: rollback` as the controller does. The apply still counts as failed. */
  async #rollBack(
    planned: EvaluatedStack,
    fault: Fault | undefined,
    view: PlanView,
    note: (line: string) => void,
    options: Pick<DeployOptions, 'signal' | 'stop' | 'progress'>,
  ): Promise<void> {
    if (!fault || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD' || planned.stack.onFailure !== 'rollback')
      return;
    const index = await this.ctx.observer.observe([planned.name]);
    if (!(await recordAutomaticRollback(this.ctx, await this.ctx.evaluator.reevaluate(planned, index), fault))) return;
    const [rolledBack] = await this.ctx.evaluate([planned.name], view.snapshot, index);
    if (rolledBack?.kind !== 'judged')
      return note(`${planned.name}: cannot be rolled back; run \`windlass plan\` for the reason`);
    const { failures } = await deploy({
      ...this.#baseDeployOptions(view),
      ...options,
      stacks: [rolledBack],
      trigger: 'rollback',
    });
    const failed = failures.get(planned.name);
    await this.#updateDeployStatus(rolledBack, failed, view.snapshot);
    note(
      `${planned.name}: ${failed ? `the rollback failed too: ${failed.message}` : `rolled back to ${rolledBack.snapshot.revision.commit.slice(0, 7)}`}`,
    );
  }

  /**
   * Resumes interrupted hooks and restores replica counts, even for a stack that is not deployed now, such as a
   * suspended one.
   */
  async #recoverStack(
    name: string,
    view: PlanView,
    failures: Map<string, Fault>,
    note: (line: string) => void,
    { signal = new AbortController().signal, stop }: Pick<DeployOptions, 'signal' | 'stop'>,
  ): Promise<void> {
    if (stop?.aborted || signal.aborted) return;
    const log = (line: string): void => note(`${name}: ${line}`);
    let fault: Fault | undefined;
    try {
      await resumeInterruptedWork(this.ctx, name, {
        signal,
        note: log,
        newest: () => view.snapshot,
        onResumed: (phase) => log(`${formatResumedPhase(phase)}${phase.fault ? `: ${phase.fault.message}` : ''}`),
      });
    } catch (error) {
      fault = asFault(error, 'HOOK_FAILED');
      // A running process has locked the stack since the plan was made.
      if (fault.code === 'LOCK_HELD') return;
      failures.set(name, fault);
      if (fault.code === 'CANCELLED') return;
    }
    const evaluation = view.evaluations.find((candidate) => candidate.name === name);
    if (evaluation?.kind !== 'judged') return;
    try {
      const evaluated = await this.ctx.evaluator.reevaluate(evaluation, await this.ctx.observer.observe('known'));
      const hold = view.held.get(name) ?? null;
      this.#updateStatus(evaluated, view.snapshot, fault ? { kind: 'failed', fault } : getIdleOutcome(evaluated, hold));
    } catch (error) {
      // The hook's error takes precedence. Neither error stops the other stacks.
      if (!fault) failures.set(name, asFault(error, 'ENGINE_REFUSED'));
    }
  }

  async #accept(snapshot: FleetSnapshot): Promise<void> {
    await acceptRevision(this.deps, snapshot.revision.commit);
    updateRestoreHolds(this.deps, snapshot);
  }

  /** Accepts a commit that needs no deploy, so that its other settings, such as those for backups, take effect. */
  async acceptWithoutDeploy(view: PlanView): Promise<void> {
    if (view.rejection) throw view.rejection;
    try {
      await this.#accept(view.snapshot);
    } catch (error) {
      // Another process has accepted a newer commit in the meantime.
      if (error instanceof Fault && (error.code === 'PLAN_STALE' || error.code === 'HISTORY_REWRITTEN')) return;
      throw error;
    }
    await this.#updateIdleStatuses(view, [], view.held);
  }

  /**
   * Updates the status of the stacks that are in sync or held. They are observed again, because the confirmation may
   * have taken a long time. A locked stack is left to the process that holds its lease.
   */
  async #updateIdleStatuses(
    view: PlanView,
    work: readonly EvaluatedStack[],
    held: ReadonlyMap<string, Hold>,
  ): Promise<void> {
    const names = new Set([...work.map((planned) => planned.name), ...view.interrupted.keys()]);
    const untouched = view.evaluations.filter(
      (evaluation): evaluation is EvaluatedStack =>
        evaluation.kind === 'judged' && !names.has(evaluation.name) && !isLocked(this.deps, evaluation.name),
    );
    if (untouched.length === 0) return;
    const index = await this.ctx.observer.observe(untouched.map((planned) => planned.name));
    for (const planned of untouched) {
      // With secrets still to be generated, the stack would be resolved again, and the vault might refuse that.
      const evaluated =
        planned.resolved.unminted.length > 0 ? planned : await this.ctx.evaluator.reevaluate(planned, index);
      this.#updateStatus(evaluated, view.snapshot, getIdleOutcome(evaluated, held.get(planned.name) ?? null));
    }
  }

  /** Updates the status of the stacks that were skipped because a direct or indirect dependency failed. */
  async #updateWaitingStatuses(
    view: PlanView,
    { notStarted: notBegun }: DeployOutcome,
    failures: ReadonlyMap<string, Fault>,
  ): Promise<void> {
    const hasFailed = (name: string): boolean => (failures.get(name)?.code ?? 'CANCELLED') !== 'CANCELLED';
    const waiting = new Set<string>();
    // Go through the layers in order, so that each dependency comes before its dependents.
    for (const name of view.layers.flat()) {
      const planned =
        notBegun.includes(name) && !hasFailed(name) ? view.work.find((work) => work.name === name) : undefined;
      const provider = listRequiredStacks(planned?.dependencies ?? []).find(
        (dependency) => waiting.has(dependency) || hasFailed(dependency),
      );
      if (!planned || provider === undefined) continue;
      waiting.add(name);
      const evaluated = await this.ctx.evaluator.reevaluate(planned, await this.ctx.observer.observe('known'));
      this.#updateStatus(evaluated, planned.snapshot, { kind: 'waiting', provider });
    }
  }

  /**
   * Stores the status of invalid and blocked stacks, and deletes that of undeclared stacks that were never deployed.
   */
  updateBlockedStatuses(view: PlanView): void {
    const newest = view.snapshot.revision.commit;
    const restoring = listUnfinishedRestores(this.deps);
    deleteUndeclaredStatus(
      this.deps.store,
      view.snapshot.fleet,
      (stack) => isLocked(this.deps, stack) || restoring.some(({ plan }) => plan.target === stack),
    );
    for (const evaluation of view.evaluations)
      if (evaluation.kind === 'invalid')
        updateStackStatus(this.deps, evaluation.name, {
          evaluated: null,
          newest,
          outcome: { kind: 'invalid', diagnostics: evaluation.diagnostics },
          failures: 0,
        });
      else if (evaluation.kind === 'refused' && evaluation.stack !== null)
        updateStackStatus(this.deps, evaluation.name, {
          evaluated: evaluation.evaluated,
          newest,
          outcome: { kind: 'failed', fault: evaluation.fault },
          failures: 0,
        });
  }

  async #updateDeployStatus(
    planned: EvaluatedStack,
    fault: Fault | undefined,
    newest = planned.snapshot,
  ): Promise<void> {
    if (fault?.code === 'CANCELLED') return;
    const evaluated = await this.ctx.evaluator.reevaluate(planned, await this.ctx.observer.observe('known'));
    const outcome: Outcome = fault
      ? { kind: 'failed', fault }
      : planned.diff.situation === 'drift' && planned.diff.changes.length > 0
        ? { kind: 'healed', healsInARow: 1, changes: planned.diff.changes.length }
        : { kind: 'deployed' };
    this.#updateStatus(evaluated, newest, outcome);
  }

  #updateStatus(evaluated: EvaluatedStack, { revision }: FleetSnapshot, outcome: Outcome): void {
    const verified = getRevisionVerification(this.deps, null, revision.commit);
    updateStackStatus(this.deps, evaluated.name, {
      evaluated,
      newest: revision.commit,
      verified,
      outcome,
      failures: 0,
    });
  }

  status(): readonly StackStatus[] {
    const { store } = this.deps;
    const conditions = store.allConditions();
    const withConditions = [...conditions].filter(([, list]) => list.length > 0).map(([name]) => name);
    // A hold for a missed restore does not list a stack on its own. If git declares the stack, it has conditions.
    const held = [...store.allHolds()].filter(([, list]) => !list.every(isUnrestoredHold)).map(([name]) => name);
    const unrestored = findUnrestoredReplicas(this.ctx);
    const names = new Set([...withConditions, ...store.allApplied().map((applied) => applied.stack), ...held]);
    return [...names].sort().map((name) => ({
      name,
      conditions: this.#withUnrestoredReplicas(name, conditions.get(name) ?? [], unrestored),
      applied: store.applied(name),
      attempt: store.attempt(name),
      holds: listVisibleHolds(this.deps, name),
    }));
  }

  /**
   * Overrides the stored conditions of a stack whose replica counts a hook did not restore, because it is not ready.
   */
  #withUnrestoredReplicas(
    stack: string,
    previous: readonly Condition[],
    unrestored: ReturnType<typeof findUnrestoredReplicas>,
  ): readonly Condition[] {
    const failure = unrestored.get(stack);
    if (!failure) return previous;
    const { conditions } = computeStatus({
      nowMs: failure.atMs,
      previous,
      revision: previous.find(({ type }) => type === 'Ready')?.revision ?? '',
      appliedRevision: this.deps.store.applied(stack)?.revision ?? '',
      rolledBack: null,
      verified: { kind: 'disabled' },
      outcome: {
        kind: 'failed',
        fault: { code: failure.fault.code, message: this.deps.redact(failure.fault.message) },
      },
      health: null,
      failures: 0,
    });
    const isOverridden = ({ type }: Condition): boolean =>
      type === 'Ready' || type === 'Reconciling' || type === 'Stalled';
    return conditions.map((computed) =>
      isOverridden(computed) ? computed : (previous.find(({ type }) => type === computed.type) ?? computed),
    );
  }

  /** Throws NOT_FOUND if the stack is neither in the state nor in the newest commit. */
  async getStackStatus(name: string): Promise<StackStatus> {
    const stored = this.status().find((status) => status.name === name);
    if (stored)
      return {
        ...stored,
        backup: getBackupStatus(this.ctx, name),
        drill: getDrillStatus(this.ctx, name),
        serviceFiles: await listAllServiceFiles(this.deps, name),
      };
    await this.#requireStack(name);
    return { name, conditions: [], applied: null, attempt: null, holds: [] };
  }

  /** Throws NOT_FOUND like `getStackStatus`, without loading the stack's details. */
  async #requireStack(name: string): Promise<void> {
    if (this.status().some((status) => status.name === name)) return;
    const snapshot = await this.fleet();
    if (!snapshot.fleet.stacks.has(name) && !snapshot.fleet.broken.has(name))
      throw this.#createUnknownStackFault(name, snapshot);
  }

  /** Throws if the newest commit is rejected, because it then does not define the desired state. */
  async diff(name: string): Promise<StackEvaluation> {
    const snapshot = await this.fleet();
    // A stack created by a request is not part of the plan. It is compared with its synthetic commit.
    if (listRequestStacks(this.deps.store, snapshot.fleet).some(({ stack }) => stack === name))
      return this.#requireEvaluation(
        name,
        await this.ctx.evaluate([name], snapshot, await this.ctx.observer.observe([name])),
      );
    const { evaluations, rejection } = await this.plan([name]);
    if (rejection) throw rejection;
    return this.#requireEvaluation(name, evaluations);
  }

  async resolveFiles(name: string, choice: Parameters<typeof resolveConflicts>[2]): Promise<readonly Resolution[]> {
    const resolutions = await resolveConflicts(this.deps, await this.diff(name), choice);
    if (resolutions.length > 0) await this.notifyController(name, true);
    return resolutions;
  }

  #requireEvaluation(name: string, [evaluation]: readonly StackEvaluation[]): StackEvaluation {
    if (!evaluation) throw new Fault('NOT_FOUND', `stack ${name} was not found`);
    return evaluation;
  }

  /** The controller that runs on this state directory, if any. */
  controller(): { readonly owner: string; readonly sinceMs: number } | null {
    const stored = this.deps.store.value('controller') as
      | { owner: string; sinceMs: number; beatMs?: number }
      | undefined;
    if (!stored || this.deps.settings.hasEnded(stored.owner)) return null;
    return this.deps.clock.nowMs() - (stored.beatMs ?? stored.sinceMs) < HEARTBEAT_TIMEOUT_MS ? stored : null;
  }

  /**
   * Asks the running controller to reconcile, and waits for its acknowledgement. Returns false if no controller is
   * running.
   */
  async triggerReconcile(stack: string, fetch: boolean, timeoutMs: number): Promise<boolean> {
    if (!this.controller()) return false;
    const { store, clock } = this.deps;
    const triggers = new ReconcileTriggers(store);
    const trigger = { id: clock.id(), stack, fetch, atMs: clock.nowMs() };
    triggers.add(trigger);
    const deadlineMs = clock.nowMs() + timeoutMs;
    while (!triggers.isAcknowledged(trigger)) {
      if (clock.nowMs() > deadlineMs)
        throw new Fault('ENGINE_TIMEOUT', `the controller did not respond within ${Math.round(timeoutMs / 1000)} s`);
      await clock.sleep(50);
    }
    return true;
  }

  /**
   * Waits until the condition is True, at `revision` if one is given. Returns null on timeout, or as soon as a stack
   * that should become Ready is Stalled at that revision.
   */
  async wait(
    stack: string,
    type: ConditionType,
    timeoutMs: number,
    revision: string | null,
    signal?: AbortSignal,
    note?: (line: string) => void,
  ): Promise<Condition | null> {
    const { store, clock } = this.deps;
    let lastReportMs = clock.nowMs();
    const deadlineMs = clock.nowMs() + timeoutMs;
    for (;;) {
      const conditions = this.#withUnrestoredReplicas(stack, store.conditions(stack), findUnrestoredReplicas(this.ctx));
      const matchesRevision = (condition: Condition): boolean =>
        revision === null || condition.revision.startsWith(revision);
      const found = conditions.find((condition) => condition.type === type);
      if (found?.status === 'True' && matchesRevision(found)) return found;
      // A stall needs the operator. Give up early only for a given revision, or the stall might be an older one.
      const stalled = revision === null ? undefined : conditions.find((condition) => condition.type === 'Stalled');
      if (type === 'Ready' && stalled?.status === 'True' && matchesRevision(stalled)) return null;
      if (clock.nowMs() >= deadlineMs) return null;
      if (clock.nowMs() - lastReportMs >= WAIT_PROGRESS_MS) {
        lastReportMs = clock.nowMs();
        note?.([`still waiting for ${stack}`, found?.reason, found?.message].filter(Boolean).join(': '));
      }
      await clock.sleep(100, signal);
    }
  }

  history(stack: string | undefined, limit: number): readonly RunRecord[] {
    return this.deps.store.runs({ ...(stack === undefined ? {} : { stack }), limit });
  }

  events(filter: {
    readonly stack?: string;
    readonly afterSeq?: number;
    readonly limit?: number;
  }): readonly StackEvent[] {
    return this.deps.store.events(filter);
  }

  /** Traces a stack's containers, or one container by name or ID, to the commit that deployed them. */
  async trace(subject: string): Promise<readonly ContainerTrace[]> {
    const index = await this.ctx.observer.observe('known');
    const found = index.observed.containers.filter(
      (container) =>
        container.project === subject ||
        container.name === subject ||
        (subject.length >= 6 && container.id.startsWith(subject)),
    );
    if (found.length === 0) throw new Fault('NOT_FOUND', `no container or stack with containers matches ${subject}`);
    const { identifyCommitSigner } = await import('./operations/trust/verify-deploy.ts');
    return Promise.all(
      found.map(async (container) => {
        const applied = this.deps.store.allApplied().find((record) => record.project === container.project);
        const commit = applied ? await this.deps.source.commit(applied.revision).catch(() => null) : null;
        return {
          container: container.name,
          service: container.service,
          stack: applied?.stack ?? '',
          image: container.image,
          revision: applied?.revision ?? '',
          subject: commit?.subject ?? '',
          author: commit?.author ?? '',
          // A synthetic commit is not a git object and has no signature.
          signer:
            commit && !getSyntheticCommit(this.deps.store, commit.id)
              ? await identifyCommitSigner(this.deps, commit.id)
              : null,
        };
      }),
    );
  }

  /**
   * Triggers a reconcile of the stack. Returns false if no controller responds; stored changes still take effect later.
   */
  async notifyController(stack: string, fetch = false): Promise<boolean> {
    try {
      return await this.triggerReconcile(stack, fetch, 10_000);
    } catch (error) {
      if (error instanceof Fault && error.code === 'ENGINE_TIMEOUT') return false;
      throw error;
    }
  }

  /** Returns the run that is in progress on a stack, or null if the stack is not locked. */
  findActiveRun(stack: string): RunRecord | null {
    if (!isLocked(this.deps, stack)) return null;
    return this.deps.store.runs({ stack, outcome: 'running', limit: 1 })[0] ?? null;
  }

  hold(stack: string, hold: Omit<Hold, 'sinceMs' | 'service'>): void {
    this.deps.store.putHold(stack, { ...hold, service: '', sinceMs: this.deps.clock.nowMs() });
  }

  async runLifecycleAction(stack: string, action: LifecycleAction, signal: AbortSignal): Promise<LifecycleResult> {
    await this.#requireStack(stack);
    const result = await runLifecycleAction(this.ctx, stack, action, signal);
    await this.notifyController(stack);
    return result;
  }

  async logs(
    stack: string,
    service: string | undefined,
    options: { readonly tail: number; readonly follow: boolean; readonly signal: AbortSignal },
    onLine: (container: string, line: string) => void,
  ): Promise<void> {
    const index = await this.ctx.observer.observe('known');
    const containers = (index.containers.get(stack) ?? []).filter(
      (container) => service === undefined || container.service === service,
    );
    if (containers.length === 0) {
      await this.#requireStack(stack);
      if (!isInInventory(this.deps.store, stack)) throw stackNotDeployedFault(stack);
      throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
    }
    await hideDeployedSecrets(this.ctx, stack);
    await Promise.all(
      containers.map(async (container) => {
        try {
          for await (const line of this.deps.engine.logs(container.id, options))
            onLine(container.name, this.deps.redact(line.text));
        } catch (error) {
          if (!options.signal.aborted) throw error;
        }
      }),
    );
  }

  /** Accepts a tip that does not descend from the last accepted commit. */
  async accept(expectedTip: string): Promise<string> {
    const { source } = this.deps;
    const tip = await source.fetch();
    if (!tip.startsWith(expectedTip))
      throw new Fault('PLAN_STALE', `${source.spec.ref} is at ${tip}, not at ${expectedTip}`);
    await this.#verifyTip(tip);
    await acceptRevision(this.deps, tip, { rewritten: true });
    await this.notifyController('', true);
    return tip;
  }

  /** If signatures are required, the operator may accept a rewritten history only if its tip is signed. */
  async #verifyTip(tip: string): Promise<void> {
    const { trust } = this.deps;
    if (!trust || trust.deploy === 'none') return;
    const { verifyDeploy } = await import('./operations/trust/verify-deploy.ts');
    await verifyDeploy({ ...this.deps, trust: { ...trust, deploy: 'head' } }, await this.ctx.reader.read(tip), null);
  }

  /** Returns the anchor, the effective policy and any policy drift. Throws USAGE if no anchor is configured. */
  async trustStatus(): Promise<TrustSnapshot> {
    const { loadTrustSnapshot } = await import('./operations/trust/trust-snapshot.ts');
    return loadTrustSnapshot(this.deps, await this.deps.source.fetch());
  }

  /** Evaluates the requests of the newest commit and adds those in the ledger, sorted by ID. */
  async requests(only?: string): Promise<readonly RequestView[]> {
    const trust = await this.trustStatus();
    const views = new Map<string, RequestView>();
    const add = async (id: string, evaluation: RequestEvaluation | null): Promise<void> => {
      const receipt = trust.ledger.receipt(id);
      const claimed = receipt && {
        request: readReceiptRequest(receipt),
        signatures: only === undefined ? [] : await readReceiptSignatures(receipt, trust.anchor.clockSkewMs),
      };
      const reasons = only === undefined ? [] : await listSignerComments(trust, id);
      const items = listRequestProgress(this.deps, id);
      const unclaimed = only === undefined || claimed !== null ? null : (evaluation?.request ?? null);
      const discards = unclaimed
        ? await this.#findDiscards(unclaimed)
        : only === undefined
          ? null
          : await this.#readStoredDiscards(id);
      views.set(id, { id, snapshot: trust.ledger.snapshot(id), evaluation, claimed, discards, items, said: reasons });
    };
    const evaluations = new Map(trust.requests.map(({ id, evaluation }) => [id, evaluation]));
    for (const id of new Set([...trust.ledger.snapshots().map((request) => request.id), ...evaluations.keys()]))
      if (only === undefined || only === id) await add(id, evaluations.get(id) ?? null);
    for (const { id, evaluation } of trust.misnamed)
      if (only === undefined || only === id)
        views.set(id, { id, snapshot: null, evaluation, claimed: null, discards: null, items: [], said: [] });
    return [...views.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  async #findDiscards(request: SignedRequest): Promise<readonly Discard[] | null> {
    const { listRequestDiscards } = await import('./operations/requests/request-discards.ts');
    try {
      return await listRequestDiscards(this.ctx, request, new AbortController().signal);
    } catch (error) {
      if (error instanceof Fault) return null;
      throw error;
    }
  }

  async #readStoredDiscards(id: string): Promise<readonly Discard[] | null> {
    const { getStoredDiscards } = await import('./operations/requests/request-discards.ts');
    return getStoredDiscards(this.deps, id);
  }

  /** Returns the receipt of a claimed request. Throws NOT_FOUND. */
  receipt(id: string): Receipt {
    const receipt = this.deps.trust?.ledger?.receipt(id);
    if (!receipt) throw new Fault('NOT_FOUND', `no receipt exists for request ${id}`);
    return receipt;
  }

  /** Creates an archive of a deployed stack. */
  async backup(stack: string, signal: AbortSignal, note: (line: string) => void): Promise<BackupResult> {
    await this.#requireStack(stack);
    if (!isInInventory(this.deps.store, stack)) throw stackNotDeployedFault(stack);
    return backup(this.ctx, stack, { signal, note });
  }

  /** Archives each stack of a group, and stores a group manifest with their dependency graph. */
  backupGroup(group: string, signal: AbortSignal, note: (line: string) => void): Promise<GroupBackupResult> {
    return backupGroup(this.ctx, group, signal, note);
  }

  /** Rehearses a restore of the newest archive of a stack. */
  drill(stack: string, signal: AbortSignal, note: (line: string) => void): Promise<LastDrill> {
    return drill(this.ctx, stack, { signal, note });
  }

  get archives(): ArchiveCatalog {
    return new ArchiveCatalog(this.deps);
  }

  /** Returns the archives of the named replica, or by default those of the main store. */
  openArchives(replica: string | undefined): ArchiveCatalog {
    return new ArchiveCatalog(this.deps, replica);
  }

  /** Returns the stored status of each replica, without contacting it. */
  replicas(): readonly ReplicaStatus[] {
    return listReplicaStatuses(this.deps);
  }

  /** Copies the missing archives to the replicas. A failing replica does not stop the others. */
  async replicate({ to, ...options }: ReplicateOptions & { readonly to?: string }): Promise<readonly ReplicaRun[]> {
    const replicas = this.deps.archives?.replicas ?? [];
    const runs: ReplicaRun[] = [];
    for (const replica of to === undefined ? replicas : [requireReplica(this.deps, to)])
      runs.push({ name: replica.name, ...(await replicateAndRecord(this.deps, replica, options)) });
    return runs;
  }

  /**
   * Copies an archive from a replica into the main store. `trust` permanently adds another controller's key to the
   * trusted keys.
   */
  fetchFromReplica(
    from: string,
    id: string,
    trust: string | undefined,
    signal: AbortSignal,
  ): Promise<ArchiveCopyResult> {
    const replica = requireReplica(this.deps, from);
    return this.archives.withTrustedKey(trust, (extraKeys) =>
      fetchFromReplica(this.deps, replica, id, signal, extraKeys),
    );
  }

  /** Lifts and returns the stack's holds. Throws LOCK_HELD while a restore or move of the stack is unfinished. */
  liftHolds(stack: string): readonly Hold[] {
    const { store } = this.deps;
    this.#assertNotRestoring(stack);
    this.#assertNotMoving(stack);
    abandonMove(this.ctx, stack);
    const lifted = store.holds(stack);
    for (const hold of lifted) store.deleteHold(stack, hold.kind, hold.service);
    store.deleteValue(`refused/${stack}`);
    return lifted;
  }

  /** Also checks the stored requests, because the source stack has a quiesce record during only a part of a move. */
  #assertNotMoving(stack: string): void {
    const { trust, store } = this.deps;
    const moves = [...store.values(REQUEST_INTENT_PREFIX)].flatMap(([key, work]) => {
      const { operation, plan } = work as RequestOperation;
      return operation === 'move' && plan.stack === stack ? [key.slice(REQUEST_INTENT_PREFIX.length)] : [];
    });
    const quiescedBy = getActiveMove(this.ctx, stack);
    for (const move of quiescedBy === null ? moves : [quiescedBy, ...moves]) {
      const state = trust?.ledger?.snapshot(move)?.state;
      // Without the controller's trust settings there is no ledger, so assume that the move is unfinished.
      if (!trust?.ledger || state === 'claimed' || state === 'executing')
        throw new Fault('LOCK_HELD', `the request ${move}, which moves ${stack}, is not finished`);
    }
  }

  #assertNotRestoring(stack: string): void {
    const restoring = listUnfinishedRestores(this.deps).find(({ plan }) => plan.target === stack);
    if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
  }

  /** Returns the changes that a rollback would make. */
  async previewRollback(stack: string, to: string | undefined): Promise<RollbackPreview> {
    await this.#requireStack(stack);
    return previewRollback(this.ctx, stack, to);
  }

  async rollback(stack: string, to: string | undefined): Promise<{ readonly from: string; readonly to: string }> {
    const { snapshot, rejection } = await this.plan([stack]);
    if (rejection) throw rejection;
    return recordManualRollback(this.ctx, stack, snapshot, to);
  }

  /**
   * Plans a prune of all undeclared stacks, or of `names` even with `prune: false`. `blocker` is an error that no
   * confirmation overrides. Throws HISTORY_REWRITTEN or NOT_VERIFIED, because a rejected tip cannot prove that a stack
   * was removed.
   */
  async previewPrune(names: readonly string[] = []): Promise<{
    readonly prunePlan: PrunePlan;
    /** The undeclared stacks that were created by a request and were never in git. */
    readonly byRequest: readonly string[];
    readonly lostHooks: ReadonlyMap<string, string>;
    readonly orphans: readonly OrphanedVolume[];
    readonly blocker: Fault | null;
  }> {
    const snapshot = await this.fleet();
    const rejection = await this.#checkSnapshot(snapshot);
    if (rejection) throw rejection;
    const { store, settings } = this.deps;
    const inventory = listInventory(store);
    const prunePlan =
      names.length > 0
        ? planNamedPrune(snapshot.fleet, inventory, names)
        : planPrune(snapshot.fleet, inventory, settings.pruneLimit);
    for (const name of names) this.#assertNotRestoring(name);
    for (const applied of names.length > 0 ? prunePlan.removable : [])
      if (isTemporaryStack(store, applied))
        throw new Fault(
          'LOCK_HELD',
          `cannot prune stack ${applied.stack}: it belongs to a restore or a drill, which will remove it`,
        );
    const unreadable = snapshot.fleet.diagnostics.find((diagnostic) => diagnostic.severity === 'error');
    return {
      prunePlan,
      byRequest: listRequestStacks(store, snapshot.fleet).map(({ stack }) => stack),
      lostHooks: (await this.#previewUninstallHooks(prunePlan)).lost,
      orphans: listOrphanedVolumes(this.deps),
      blocker: unreadable ? new Fault('PRUNE_GUARD', `cannot load the fleet: ${unreadable.summary}`) : null,
    };
  }

  /** Prunes the list that the operator reviewed, identified by `digest`. A failing stack does not stop the others. */
  async prune(
    digest: string,
    stop: AbortSignal,
    signal: AbortSignal,
    names: readonly string[] = [],
  ): Promise<{ readonly removed: readonly RunRecord[]; readonly failures: ReadonlyMap<string, Fault> }> {
    const { prunePlan, byRequest: requestStacks, blocker } = await this.previewPrune(names);
    if (blocker) throw blocker;
    if (digest !== prunePlan.digest)
      throw new Fault(
        'PLAN_STALE',
        `the prune list changed since it was reviewed; its digest is now ${prunePlan.digest}`,
      );
    const removed: RunRecord[] = [];
    const failures = new Map<string, Fault>();
    for (const applied of prunePlan.removable) {
      if (stop.aborted) break;
      try {
        removed.push(await uninstall(this.ctx, applied, 'prune', signal));
        if (requestStacks.includes(applied.stack)) deleteRequestStack(this.deps.store, applied.stack, false);
      } catch (error) {
        failures.set(applied.stack, asFault(error, 'ENGINE_REFUSED'));
      }
    }
    return { removed, failures };
  }

  /** Runs one hook phase of the deployed revision manually. A failure is recorded in the history and thrown. */
  async runHooks(
    name: string,
    phase: HookPhase,
    signal: AbortSignal,
    note: (line: string) => void,
  ): Promise<HookRecord | null> {
    return runHookManually(this.ctx, await this.fleet(), name, phase, { signal, note });
  }

  /** Returns the output of each action in the phase's last run. */
  hookLogs(stack: string, phase: HookPhase): readonly StoredActionLog[] {
    return readHookLogs(this.ctx, stack, phase);
  }

  /** Changes the replica counts of a suspended stack's services. */
  async scale(
    stack: string,
    wanted: ReadonlyMap<string, number>,
    signal: AbortSignal,
  ): Promise<readonly ScaledService[]> {
    const evaluation = this.#requireEvaluation(stack, (await this.plan([stack])).evaluations);
    const evaluated =
      evaluation.kind === 'judged' ? evaluation : evaluation.kind === 'refused' ? evaluation.evaluated : null;
    if (evaluated) return scaleStack(this.ctx, evaluated, wanted, signal);
    if (evaluation.kind === 'refused') throw evaluation.fault;
    throw new Fault('USAGE', `stack ${stack} is invalid; run \`windlass validate\` for details`);
  }

  /**
   * Breaks a stack's lease, or returns false if it has none. Without `force`, throws LOCK_HELD if the owner may still
   * be running.
   */
  unlock(stack: string, force: boolean): boolean {
    const { store, clock, settings } = this.deps;
    const lease = store.leases().find((entry) => entry.name === leaseName(stack));
    if (!lease) return false;
    if (!force && lease.expiresAtMs > clock.nowMs() && !settings.hasEnded(lease.owner))
      throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${lease.owner}, which may still be running`, {
        data: { stack, owner: lease.owner, until: new Date(lease.expiresAtMs).toISOString() },
      });
    store.breakLease(lease.name);
    return true;
  }

  createController(options: {
    readonly pollMs: number;
    readonly intervalMs: number;
    readonly log: (line: string) => void;
    readonly progress?: (stack: string) => Observer;
  }): Controller {
    return new Controller({ deps: this.deps, ...options });
  }

  #createUnknownStackFault(name: string, snapshot: FleetSnapshot): Fault {
    if (listRequestStacks(this.deps.store, snapshot.fleet).some(({ stack }) => stack === name))
      return new Fault(
        'NOT_FOUND',
        `stack ${name} was created by a request and is not declared in git; run \`windlass diff ${name}\` to see its drift, or \`windlass prune ${name}\` to remove it`,
      );
    return unknownStackFault(name, snapshot.fleet, snapshot.revision);
  }
}

export type { ListedArchive } from './operations/archive/catalog.ts';
export type { Handover, SecretName, StackDiff };
export { FLEET, formatDiscard, formatDiscarded };
