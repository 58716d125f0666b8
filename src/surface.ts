// The application's use cases. They take plain input and return plain data, and never print or prompt.

import { Controller, FLEET } from './controller/controller.ts';
import { Nudges } from './controller/nudges.ts';
import type { StackDiff } from './core/diff/change.ts';
import { indexObserved } from './core/diff/index-observed.ts';
import { asFault, Fault } from './core/fault.ts';
import type { HookPhase } from './core/hook/phase.ts';
import { orderStacks, requiredStacks } from './core/plan/dependencies.ts';
import { renderMistakes } from './core/render/hooks.ts';
import type { RequestSnapshot } from './core/request/life.ts';
import type { Diagnostic } from './core/spec/diagnostic.ts';
import type { Request as SignedRequest } from './core/spec/request.ts';
import { neverDeployed, unknownStack } from './core/spec/unknown-stack.ts';
import type { Applied, Attempt, Hold } from './core/state/applied.ts';
import type { Desired } from './core/state/desired.ts';
import type { RequestEvaluation } from './core/state/trust/request-evaluation.ts';
import type { Condition, ConditionType } from './core/status/condition.ts';
import type { HookRecord, RunRecord, StackEvent } from './core/status/event.ts';
import type { Outcome } from './core/status/outcome.ts';
import { settle } from './core/status/settle.ts';
import type { Observer } from './engine/observer.ts';
import { Archives, INTENTS } from './operations/archive/archives.ts';
import { archiveMaker, backup } from './operations/archive/backup.ts';
import { type BackupStatus, backupStatusOf } from './operations/archive/backup-due.ts';
import { backupGroup, type GroupBackedUp } from './operations/archive/backup-group.ts';
import type { BackedUp } from './operations/archive/backup-record.ts';
import type { Copied } from './operations/archive/copy-archive.ts';
import { globMistakes } from './operations/archive/data-holders.ts';
import { type Discard, formatDiscard, formatDiscarded } from './operations/archive/discards.ts';
import { drill } from './operations/archive/drill.ts';
import { type DrillStatus, drillStatusOf } from './operations/archive/drill-due.ts';
import type { LastDrill } from './operations/archive/drill-record.ts';
import { forgetMove, movedBy } from './operations/archive/quiesce.ts';
import {
  bringBack,
  type ReplicaStatus,
  type Replicated,
  type ReplicateOptions,
  replicaNamed,
  replicaStatuses,
  replicateOnRecord,
} from './operations/archive/replicate.ts';
import { unfinishedRestores } from './operations/archive/restore-record.ts';
import { madeCommit } from './operations/archive/synthetic-commit.ts';
import { type ByHand, byHand, type DoneByHand } from './operations/by-hand.ts';
import { forgetByRequest, isOnItsWay, livesByRequest } from './operations/by-request.ts';
import { type DeployOptions, type DeployOutcome, deploy, deployWhatCan } from './operations/deploy.ts';
import { planDeploy } from './operations/deploy-plan.ts';
import { comingOf, type Judged, type Surveyed } from './operations/evaluated-stack.ts';
import type { FleetAt } from './operations/fleet-at.ts';
import { forgetUndeclared } from './operations/forget-undeclared.ts';
import { type Gone, goneNamed, goneOf } from './operations/gone.ts';
import { type Succession, successionsOf } from './operations/handover.ts';
import { awaitsArchive, holdNow, holdsShown, settleHolds } from './operations/hold-now.ts';
import { runByHand } from './operations/hook-by-hand.ts';
import { unfitNames } from './operations/hook-check.ts';
import { previewUninstall } from './operations/hook-subject.ts';
import { hookLogs } from './operations/hooks/run-history.ts';
import { describeLeft, notBack } from './operations/hooks/unfinished-work.ts';
import { type HookPreview, previewHooks } from './operations/hooks-of.ts';
import type { House } from './operations/house.ts';
import { everDeployed, isOnRecord, leftOf } from './operations/inventory.ts';
import { isHeld, leaseName } from './operations/leases.ts';
import { accept, brokenLineage } from './operations/lineage.ts';
import { findRootStack } from './operations/load/stack-names.ts';
import { maskModel } from './operations/mask-model.ts';
import type { ServiceFile } from './operations/mounted-files/ownership.ts';
import { type Resolution, resolveConflicts } from './operations/mounted-files/resolve-conflicts.ts';
import { listAllServiceFiles } from './operations/mounted-files/roots.ts';
import { clashesOf, ownClash } from './operations/ports-claimed.ts';
import { previewRollback, type RollbackPreview } from './operations/preview-rollback.ts';
import { isUnrestored } from './operations/request-holds.ts';
import { hideDeployedSecrets } from './operations/resolve/deployed-secrets.ts';
import { InvalidStack } from './operations/resolve/invalid-stack.ts';
import { manualRollback, rollBack } from './operations/rollback.ts';
import { type Scaled, scaleStack } from './operations/scale-stack.ts';
import { settleStack, untouchedOutcome } from './operations/settle-stack.ts';
import { tolerateMissingKeys } from './operations/sops/decrypt.ts';
import { formatTakenUp, stacksLeft, takeUp } from './operations/take-up.ts';
import type { TrustLook } from './operations/trust/look.ts';
import { type RecordedSignature, requestOf, signaturesOf } from './operations/trust/request-record.ts';
import type { RequestWork } from './operations/trust/request-work.ts';
import { type Spoken, spokenOf } from './operations/trust/spoken.ts';
import { itemsOf, type WorkItem } from './operations/trust/work-items.ts';
import { type Orphan, orphans, uninstall, withoutHooks } from './operations/uninstall.ts';
import { unverified, verificationOf } from './operations/unverified.ts';
import { type SecretName, VaultDesk } from './operations/vault-desk.ts';
import { needsWork, Workbench } from './operations/workbench.ts';
import type { KeptLog } from './ports/hooks.ts';
import type { Receipt } from './ports/ledger.ts';

export interface PlanView {
  readonly at: FleetAt;
  readonly surveyed: readonly Surveyed[];
  /** The stacks that need a deploy and are neither blocked nor held. */
  readonly work: readonly Judged[];
  /** The hold of each held stack. */
  readonly held: ReadonlyMap<string, Hold>;
  /** Describes each stack's interrupted hooks, which are resumed before anything else. */
  readonly left: ReadonlyMap<string, readonly string[]>;
  /** HISTORY_REWRITTEN or NOT_VERIFIED if the commit is rejected. Nothing may be applied then. */
  readonly denied: Fault | null;
  readonly layers: readonly (readonly string[])[];
  /** The hook phases that each stack's deploy or uninstall will run. */
  readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
  /** For each stack whose uninstall hooks cannot run, the reason. */
  readonly lostHooks: ReadonlyMap<string, string>;
  readonly gone: Gone;
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  /** The pruned stacks whose port or name is taken over. Each is removed just before its successor starts. */
  readonly successions: readonly Succession[];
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
  readonly items: readonly WorkItem[];
  /** The reasons that the signers gave. They are only included when the request is queried by ID. */
  readonly said: readonly Spoken[];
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
  readonly done: Replicated | null;
  readonly fault: Fault | null;
}

export interface Traced {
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

export class Surface {
  readonly house: House;
  readonly bench: Workbench;
  readonly vault: VaultDesk;

  constructor(deps: House) {
    this.house = deps;
    this.bench = new Workbench(deps);
    this.bench.makeArchive = archiveMaker(this.bench);
    this.vault = new VaultDesk(deps);
  }

  /** The stack that the name `root` addresses. */
  findRootStack({ deployedOnly }: { readonly deployedOnly: boolean }): Promise<string> {
    return findRootStack(this.house.store, deployedOnly ? null : async () => (await this.fleet()).fleet);
  }

  /** The declared fleet at the newest commit. */
  async fleet(): Promise<FleetAt> {
    return this.bench.reader.read(await this.house.source.fetch());
  }

  /**
   * Returns all diagnostics of the newest commit, including its requests and policies. It resolves every stack, so
   * Compose's errors are included.
   */
  async validate(): Promise<{
    readonly at: FleetAt;
    readonly diagnostics: readonly Diagnostic[];
    readonly faults: readonly Fault[];
  }> {
    const { at: snapshot, diagnostics: declared } = await this.declared();
    const diagnostics = [...declared];
    const faults: Fault[] = [];
    const claimants: { name: string; resolved: { desired: Desired } }[] = [];
    await Promise.all(
      [...snapshot.fleet.stacks.values()].map(async (stack) => {
        try {
          const resolved = await this.bench.resolver.resolve(stack, snapshot, undefined, { closed: true });
          const { desired } = resolved;
          claimants.push({ name: stack.name, resolved });
          diagnostics.push(...resolved.diagnostics);
          diagnostics.push(...(await globMistakes(this.house, stack, snapshot, resolved)));
          // The loader has already checked a plain project's service names against its Compose file, so skip
          // duplicates.
          const reported = new Set(stack.warnings.map(({ code, place }) => JSON.stringify([code, place])));
          for (const diagnostic of await unfitNames(this.house, stack, snapshot, desired, null))
            if (!reported.has(JSON.stringify([diagnostic.code, diagnostic.place]))) diagnostics.push(diagnostic);
        } catch (error) {
          if (error instanceof Error && 'diagnostics' in error)
            diagnostics.push(...tolerateMissingKeys(stack, error.diagnostics as Diagnostic[]));
          else faults.push(asFault(error, 'COMPOSE_FAILED'));
        }
      }),
    );
    const selfConflicting = new Set(claimants.filter((stack) => ownClash(stack) !== null).map(({ name }) => name));
    for (const [name, { code, message, help }] of clashesOf(claimants, NOTHING_OBSERVED)) {
      const place = snapshot.fleet.stacks.get(name)?.place;
      // A conflict between two stacks is only a warning, because one of them may be stopped.
      const severity = selfConflicting.has(name) ? 'error' : 'warning';
      diagnostics.push({ severity, code, summary: message, help, ...(place ? { place } : {}), stack: name });
    }
    return { at: snapshot, diagnostics, faults };
  }

  /** Like `validate`, but without resolving the stacks through Compose. */
  async declared(): Promise<{ readonly at: FleetAt; readonly diagnostics: readonly Diagnostic[] }> {
    const snapshot = await this.fleet();
    const diagnostics: Diagnostic[] = [...snapshot.fleet.diagnostics];
    for (const broken of snapshot.fleet.broken.values()) diagnostics.push(...broken);
    for (const stack of snapshot.fleet.stacks.values()) {
      diagnostics.push(...stack.warnings, ...renderMistakes(stack, snapshot.fleet.stacks));
    }
    // The import is lazy, so that a fleet without requests or policies does not load the key parsers.
    if (snapshot.listing.entries.some(({ path }) => path.startsWith('requests/') || path.startsWith('trust/policy/'))) {
      const { checkTrustDocuments } = await import('./operations/trust/check-documents.ts');
      diagnostics.push(...(await checkTrustDocuments(this.house, snapshot.listing.entries)));
    }
    return { at: snapshot, diagnostics };
  }

  /** The resolved Compose project, secrets masked. `report` gets its warnings and the errors that only prevent a deploy. */
  async render(name: string, report?: (diagnostic: Diagnostic) => void): Promise<unknown> {
    const newest = await this.fleet();
    const requestStack = livesByRequest(this.house.store, newest.fleet).find((applied) => applied.stack === name);
    const snapshot = requestStack ? await this.bench.reader.read(requestStack.revision) : newest;
    const stack = snapshot.fleet.stacks.get(name);
    const errors = snapshot.fleet.broken.get(name);
    if (!stack) throw errors ? new InvalidStack(errors) : this.#createUnknownStackFault(name, snapshot);
    const resolved = await this.bench.resolver.resolve(stack, snapshot, undefined, {
      closed: true,
      allowBlocked: true,
    });
    for (const diagnostic of resolved.diagnostics) report?.(diagnostic);
    return maskModel(await resolved.shown(), resolved.desired, this.house.redact);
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
    const index = await this.bench.look.fresh(declared);
    const inventory = everDeployed(this.house.store);
    const prunePlan = goneOf(snapshot.fleet, stacks.length > 0 ? [] : inventory, this.house.settings.pruneLimit);
    const outgoing = prune && prunePlan.guard === null ? prunePlan.removable : [];
    const evaluations = await this.bench.survey(names, snapshot, index, {
      now: outgoing,
      all: leftOf(snapshot.fleet, inventory),
    });
    const held = await this.#findHolds(evaluations, snapshot, withoutData);
    const work = evaluations.filter(
      (evaluation): evaluation is Judged =>
        evaluation.kind === 'judged' && needsWork(evaluation) && !held.has(evaluation.name),
    );
    const handovers = successionsOf(comingOf(evaluations), index, outgoing);
    const layers = orderStacks(snapshot.fleet.stacks, work);
    const digest = work.length > 0 ? planDeploy(work, layers, this.house.settings.concurrency).digest : '';
    const uninstallHooks = await this.#previewUninstallHooks(prunePlan);
    const hooks = new Map([
      ...work.map((planned) => [planned.name, previewHooks(planned)] as const),
      ...uninstallHooks.hooks,
    ]);
    return {
      at: snapshot,
      surveyed: evaluations,
      work,
      held,
      left: this.#describeInterrupted(stacks),
      hooks,
      lostHooks: uninstallHooks.lost,
      denied: rejection,
      layers,
      gone: prunePlan,
      byRequest: livesByRequest(this.house.store, snapshot.fleet).map(({ stack }) => stack),
      successions: handovers,
      digest,
    };
  }

  #describeInterrupted(selected: readonly string[]): ReadonlyMap<string, readonly string[]> {
    const interrupted = stacksLeft(this.bench).filter(
      (name) => (selected.length === 0 || selected.includes(name)) && !isHeld(this.house, name),
    );
    return new Map(interrupted.sort().map((name) => [name, describeLeft(this.bench, name)]));
  }

  /**
   * Returns HISTORY_REWRITTEN or NOT_VERIFIED if the newest commit is rejected, in which case none of its requests run.
   * Repository errors are thrown, because they say nothing about the commit.
   */
  async deniedTip(): Promise<Fault | null> {
    const tip = await this.house.source.fetch();
    const broken = await brokenLineage(this.house, tip);
    if (broken || (this.house.trust?.deploy ?? 'none') === 'none') return broken;
    return unverified(this.bench, await this.bench.reader.read(tip));
  }

  async #checkSnapshot(snapshot: FleetAt): Promise<Fault | null> {
    return (await brokenLineage(this.house, snapshot.revision.commit)) ?? (await unverified(this.bench, snapshot));
  }

  async #previewUninstallHooks({ removable }: Gone): Promise<{
    readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
    readonly lost: ReadonlyMap<string, string>;
  }> {
    const hooks = new Map<string, readonly HookPreview[]>();
    const lost = new Map<string, string>();
    for (const applied of removable) {
      const preview = await previewUninstall(this.bench, applied);
      hooks.set(applied.stack, preview.hooks);
      if (preview.lost !== null) lost.set(applied.stack, withoutHooks(preview.lost));
    }
    return { hooks, lost };
  }

  /** Returns the step-by-step output of a dry run. */
  async steps(view: PlanView): Promise<string> {
    let text = '';
    if (view.work.length > 0)
      await deploy({
        ...this.#baseDeployOptions(view),
        judged: view.work,
        trigger: 'plan',
        dryRun: true,
        preview: (part) => {
          text += part;
        },
      });
    return text.trimEnd();
  }

  #baseDeployOptions(view: PlanView): Pick<DeployOptions, 'bench' | 'layers'> {
    return { bench: this.bench, layers: view.layers };
  }

  async #findHolds(
    evaluations: readonly Surveyed[],
    snapshot: FleetAt,
    withoutData: boolean,
  ): Promise<ReadonlyMap<string, Hold>> {
    const held = new Map<string, Hold>();
    const unfinished = unfinishedRestores(this.house);
    for (const evaluation of evaluations) {
      if (evaluation.kind !== 'judged') continue;
      const hold = holdNow(this.house, evaluation.stack, unfinished);
      if (hold) held.set(evaluation.name, hold);
    }
    const isNew = ({ name }: Surveyed): boolean => !held.has(name) && this.house.store.applied(name) === null;
    if (withoutData || !this.house.trust?.anchor || !evaluations.some(isNew)) return held;
    const { awaitedStacks } = await import('./operations/trust/awaited.ts');
    const awaited = await awaitedStacks(this.house, snapshot.revision.commit);
    for (const evaluation of evaluations) {
      const hold = isNew(evaluation) ? awaitsArchive(this.house, awaited, evaluation.name) : null;
      if (hold) held.set(evaluation.name, hold);
    }
    return held;
  }

  savePlan(view: PlanView, stacks: readonly string[]): SavedPlan {
    return {
      windlass: 'plan',
      version: 1,
      source: this.house.source.spec.name,
      revision: view.at.revision.commit,
      stacks,
      digest: view.digest,
      prune: view.gone.digest,
      madeAtMs: this.house.clock.nowMs(),
    };
  }

  /** Recomputes a saved plan. Throws PLAN_STALE if the repository or the engine has changed. */
  async again(
    saved: SavedPlan,
    options: { readonly withoutData?: boolean; readonly prune?: boolean } = {},
  ): Promise<PlanView> {
    const view = await this.plan(saved.stacks, options);
    if (view.digest !== saved.digest || view.gone.digest !== saved.prune)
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
    readonly kept: readonly Succession[];
    readonly failures: ReadonlyMap<string, Fault>;
  }> {
    if (view.denied) throw view.denied;
    await this.#accept(view.at);
    // A stack may have been suspended since the plan was shown.
    const held = await this.#findHolds(view.surveyed, view.at, withoutData);
    const work = view.work.filter((planned) => !held.has(planned.name));
    await this.#updateIdleStatuses(view, work, held);
    const failures = new Map<string, Fault>();
    const outgoing = options.prune && view.gone.guard === null ? view.gone.removable : [];
    // Deploys and uninstalls resume their own interrupted hooks, because their result depends on them.
    const selfRecovering = new Set([...work.map((entry) => entry.name), ...outgoing.map((entry) => entry.stack)]);
    const recoverStacks = async (names: readonly string[]): Promise<void> => {
      await Promise.all(names.map((name) => this.#recoverStack(name, view, failures, note, options)));
    };
    await recoverStacks([...view.left.keys()].filter((name) => !selfRecovering.has(name)));
    let outcome: DeployOutcome | null = null;
    if (work.length > 0) {
      outcome = await deployWhatCan({
        ...this.#baseDeployOptions(view),
        ...options,
        judged: work,
        leaving: outgoing,
      });
      for (const [name, fault] of outcome.failures) failures.set(name, fault);
      for (const planned of work)
        if (!outcome.notBegun.includes(planned.name))
          await this.#updateDeployStatus(planned, failures.get(planned.name));
      for (const planned of work) await this.#rollBack(planned, failures.get(planned.name), view, note, options);
    }
    await recoverStacks((outcome?.notBegun ?? []).filter((name) => view.left.has(name)));
    if (outcome) await this.#updateWaitingStatuses(view, outcome, failures);
    const kept: Succession[] = [];
    const removed: RunRecord[] = [...(outcome?.removed ?? [])];
    const deployed = new Set(outcome?.runs.filter((run) => run.outcome === 'succeeded').map((run) => run.stack));
    if (options.prune && view.gone.guard === null)
      for (const applied of view.gone.removable)
        try {
          if (removed.some((run) => run.stack === applied.stack)) continue;
          if (options.stop?.aborted || options.signal?.aborted) break;
          // Keep a running stack if its successor was not deployed.
          const handover = view.successions.find(
            ({ leaver: predecessor, by: successor }) => predecessor.stack === applied.stack && !deployed.has(successor),
          );
          if (handover) {
            kept.push(handover);
            if (view.left.has(applied.stack)) await recoverStacks([applied.stack]);
            continue;
          }
          removed.push(
            await uninstall(this.bench, applied, options.trigger, options.signal ?? new AbortController().signal),
          );
        } catch (error) {
          failures.set(applied.stack, asFault(error, 'ENGINE_REFUSED'));
        }
    return { outcome, removed, kept, failures };
  }

  /** Implements `onFailure: rollback` as the controller does. The apply still counts as failed. */
  async #rollBack(
    planned: Judged,
    fault: Fault | undefined,
    view: PlanView,
    note: (line: string) => void,
    options: Pick<DeployOptions, 'signal' | 'stop' | 'progress'>,
  ): Promise<void> {
    if (!fault || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD' || planned.stack.onFailure !== 'rollback')
      return;
    const index = await this.bench.look.fresh([planned.name]);
    if (!(await rollBack(this.bench, await this.bench.surveyor.again(planned, index), fault))) return;
    const [rolledBack] = await this.bench.survey([planned.name], view.at, index);
    if (rolledBack?.kind !== 'judged')
      return note(`${planned.name}: cannot be rolled back; run \`windlass plan\` for the reason`);
    const { failures } = await deploy({
      ...this.#baseDeployOptions(view),
      ...options,
      judged: [rolledBack],
      trigger: 'rollback',
    });
    const failed = failures.get(planned.name);
    await this.#updateDeployStatus(rolledBack, failed, view.at);
    note(
      `${planned.name}: ${failed ? `the rollback failed too: ${failed.message}` : `rolled back to ${rolledBack.at.revision.commit.slice(0, 7)}`}`,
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
      await takeUp(this.bench, name, {
        signal,
        note: log,
        newest: () => view.at,
        told: (phase) => log(`${formatTakenUp(phase)}${phase.fault ? `: ${phase.fault.message}` : ''}`),
      });
    } catch (error) {
      fault = asFault(error, 'HOOK_FAILED');
      // A running process has locked the stack since the plan was made.
      if (fault.code === 'LOCK_HELD') return;
      failures.set(name, fault);
      if (fault.code === 'CANCELLED') return;
    }
    const evaluation = view.surveyed.find((candidate) => candidate.name === name);
    if (evaluation?.kind !== 'judged') return;
    try {
      const evaluated = await this.bench.surveyor.again(evaluation, await this.bench.look.fresh('known'));
      const hold = view.held.get(name) ?? null;
      this.#updateStatus(evaluated, view.at, fault ? { kind: 'failed', fault } : untouchedOutcome(evaluated, hold));
    } catch (error) {
      // The hook's error takes precedence. Neither error stops the other stacks.
      if (!fault) failures.set(name, asFault(error, 'ENGINE_REFUSED'));
    }
  }

  async #accept(snapshot: FleetAt): Promise<void> {
    await accept(this.house, snapshot.revision.commit);
    settleHolds(this.house, snapshot);
  }

  /** Accepts a commit that needs no deploy, so that its other settings, such as those for backups, take effect. */
  async take(view: PlanView): Promise<void> {
    if (view.denied) throw view.denied;
    try {
      await this.#accept(view.at);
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
  async #updateIdleStatuses(view: PlanView, work: readonly Judged[], held: ReadonlyMap<string, Hold>): Promise<void> {
    const names = new Set([...work.map((planned) => planned.name), ...view.left.keys()]);
    const untouched = view.surveyed.filter(
      (evaluation): evaluation is Judged =>
        evaluation.kind === 'judged' && !names.has(evaluation.name) && !isHeld(this.house, evaluation.name),
    );
    if (untouched.length === 0) return;
    const index = await this.bench.look.fresh(untouched.map((planned) => planned.name));
    for (const planned of untouched) {
      // With secrets still to be generated, the stack would be resolved again, and the vault might refuse that.
      const evaluated =
        planned.resolved.unminted.length > 0 ? planned : await this.bench.surveyor.again(planned, index);
      this.#updateStatus(evaluated, view.at, untouchedOutcome(evaluated, held.get(planned.name) ?? null));
    }
  }

  /** Updates the status of the stacks that were skipped because a direct or indirect dependency failed. */
  async #updateWaitingStatuses(
    view: PlanView,
    { notBegun }: DeployOutcome,
    failures: ReadonlyMap<string, Fault>,
  ): Promise<void> {
    const hasFailed = (name: string): boolean => (failures.get(name)?.code ?? 'CANCELLED') !== 'CANCELLED';
    const waiting = new Set<string>();
    // Go through the layers in order, so that each dependency comes before its dependents.
    for (const name of view.layers.flat()) {
      const planned =
        notBegun.includes(name) && !hasFailed(name) ? view.work.find((work) => work.name === name) : undefined;
      const provider = requiredStacks(planned?.dependencies ?? []).find(
        (dependency) => waiting.has(dependency) || hasFailed(dependency),
      );
      if (!planned || provider === undefined) continue;
      waiting.add(name);
      const evaluated = await this.bench.surveyor.again(planned, await this.bench.look.fresh('known'));
      this.#updateStatus(evaluated, planned.at, { kind: 'waiting', provider });
    }
  }

  /**
   * Stores the status of invalid and blocked stacks, and deletes that of undeclared stacks that were never deployed.
   */
  settleLeftOut(view: PlanView): void {
    const newest = view.at.revision.commit;
    const restoring = unfinishedRestores(this.house);
    forgetUndeclared(
      this.house.store,
      view.at.fleet,
      (stack) => isHeld(this.house, stack) || restoring.some(({ plan }) => plan.target === stack),
    );
    for (const evaluation of view.surveyed)
      if (evaluation.kind === 'invalid')
        settleStack(this.house, evaluation.name, {
          judged: null,
          newest,
          outcome: { kind: 'invalid', diagnostics: evaluation.diagnostics },
          failures: 0,
        });
      else if (evaluation.kind === 'refused' && evaluation.stack !== null)
        settleStack(this.house, evaluation.name, {
          judged: evaluation.judged,
          newest,
          outcome: { kind: 'failed', fault: evaluation.fault },
          failures: 0,
        });
  }

  async #updateDeployStatus(planned: Judged, fault: Fault | undefined, newest = planned.at): Promise<void> {
    if (fault?.code === 'CANCELLED') return;
    const evaluated = await this.bench.surveyor.again(planned, await this.bench.look.fresh('known'));
    const outcome: Outcome = fault
      ? { kind: 'failed', fault }
      : planned.diff.situation === 'drift' && planned.diff.changes.length > 0
        ? { kind: 'healed', healsInARow: 1, changes: planned.diff.changes.length }
        : { kind: 'deployed' };
    this.#updateStatus(evaluated, newest, outcome);
  }

  #updateStatus(evaluated: Judged, { revision }: FleetAt, outcome: Outcome): void {
    const verified = verificationOf(this.house, null, revision.commit);
    settleStack(this.house, evaluated.name, {
      judged: evaluated,
      newest: revision.commit,
      verified,
      outcome,
      failures: 0,
    });
  }

  status(): readonly StackStatus[] {
    const { store } = this.house;
    const conditions = store.allConditions();
    const withConditions = [...conditions].filter(([, list]) => list.length > 0).map(([name]) => name);
    // A hold for a missed restore does not list a stack on its own. If git declares the stack, it has conditions.
    const held = [...store.allHolds()].filter(([, list]) => !list.every(isUnrestored)).map(([name]) => name);
    const unrestored = notBack(this.bench);
    const names = new Set([...withConditions, ...store.allApplied().map((applied) => applied.stack), ...held]);
    return [...names].sort().map((name) => ({
      name,
      conditions: this.#withUnrestoredReplicas(name, conditions.get(name) ?? [], unrestored),
      applied: store.applied(name),
      attempt: store.attempt(name),
      holds: holdsShown(this.house, name),
    }));
  }

  /**
   * Overrides the stored conditions of a stack whose replica counts a hook did not restore, because it is not ready.
   */
  #withUnrestoredReplicas(
    stack: string,
    previous: readonly Condition[],
    unrestored: ReturnType<typeof notBack>,
  ): readonly Condition[] {
    const failure = unrestored.get(stack);
    if (!failure) return previous;
    const { conditions } = settle({
      nowMs: failure.atMs,
      previous,
      revision: previous.find(({ type }) => type === 'Ready')?.revision ?? '',
      appliedRevision: this.house.store.applied(stack)?.revision ?? '',
      rolledBack: null,
      verified: { kind: 'disabled' },
      outcome: {
        kind: 'failed',
        fault: { code: failure.fault.code, message: this.house.redact(failure.fault.message) },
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
  async statusOf(name: string): Promise<StackStatus> {
    const stored = this.status().find((status) => status.name === name);
    if (stored)
      return {
        ...stored,
        backup: backupStatusOf(this.bench, name),
        drill: drillStatusOf(this.bench, name),
        serviceFiles: await listAllServiceFiles(this.house, name),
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
  async diff(name: string): Promise<Surveyed> {
    const snapshot = await this.fleet();
    // A stack created by a request is not part of the plan. It is compared with its synthetic commit.
    if (livesByRequest(this.house.store, snapshot.fleet).some(({ stack }) => stack === name))
      return this.#requireEvaluation(
        name,
        await this.bench.survey([name], snapshot, await this.bench.look.fresh([name])),
      );
    const { surveyed: evaluations, denied: rejection } = await this.plan([name]);
    if (rejection) throw rejection;
    return this.#requireEvaluation(name, evaluations);
  }

  async resolveFiles(name: string, choice: Parameters<typeof resolveConflicts>[2]): Promise<readonly Resolution[]> {
    const resolutions = await resolveConflicts(this.house, await this.diff(name), choice);
    if (resolutions.length > 0) await this.tell(name, true);
    return resolutions;
  }

  #requireEvaluation(name: string, [evaluation]: readonly Surveyed[]): Surveyed {
    if (!evaluation) throw new Fault('NOT_FOUND', `stack ${name} was not found`);
    return evaluation;
  }

  /** The controller that runs on this state directory, if any. */
  controller(): { readonly owner: string; readonly sinceMs: number } | null {
    const stored = this.house.store.value('controller') as
      | { owner: string; sinceMs: number; beatMs?: number }
      | undefined;
    if (!stored || this.house.settings.hasEnded(stored.owner)) return null;
    return this.house.clock.nowMs() - (stored.beatMs ?? stored.sinceMs) < HEARTBEAT_TIMEOUT_MS ? stored : null;
  }

  /**
   * Asks the running controller to reconcile, and waits for its acknowledgement. Returns false if no controller is
   * running.
   */
  async nudge(stack: string, fetch: boolean, timeoutMs: number): Promise<boolean> {
    if (!this.controller()) return false;
    const { store, clock } = this.house;
    const triggers = new Nudges(store);
    const trigger = { id: clock.id(), stack, fetch, atMs: clock.nowMs() };
    triggers.add(trigger);
    const deadlineMs = clock.nowMs() + timeoutMs;
    while (!triggers.heard(trigger)) {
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
    const { store, clock } = this.house;
    let lastReportMs = clock.nowMs();
    const deadlineMs = clock.nowMs() + timeoutMs;
    for (;;) {
      const conditions = this.#withUnrestoredReplicas(stack, store.conditions(stack), notBack(this.bench));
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
    return this.house.store.runs({ ...(stack === undefined ? {} : { stack }), limit });
  }

  events(filter: {
    readonly stack?: string;
    readonly afterSeq?: number;
    readonly limit?: number;
  }): readonly StackEvent[] {
    return this.house.store.events(filter);
  }

  /** Traces a stack's containers, or one container by name or ID, to the commit that deployed them. */
  async trace(subject: string): Promise<readonly Traced[]> {
    const index = await this.bench.look.fresh('known');
    const found = index.observed.containers.filter(
      (container) =>
        container.project === subject ||
        container.name === subject ||
        (subject.length >= 6 && container.id.startsWith(subject)),
    );
    if (found.length === 0) throw new Fault('NOT_FOUND', `no container or stack with containers matches ${subject}`);
    const { signerNow } = await import('./operations/trust/deploy-gate.ts');
    return Promise.all(
      found.map(async (container) => {
        const applied = this.house.store.allApplied().find((record) => record.project === container.project);
        const commit = applied ? await this.house.source.commit(applied.revision).catch(() => null) : null;
        return {
          container: container.name,
          service: container.service,
          stack: applied?.stack ?? '',
          image: container.image,
          revision: applied?.revision ?? '',
          subject: commit?.subject ?? '',
          author: commit?.author ?? '',
          // A synthetic commit is not a git object and has no signature.
          signer: commit && !madeCommit(this.house.store, commit.id) ? await signerNow(this.house, commit.id) : null,
        };
      }),
    );
  }

  /**
   * Triggers a reconcile of the stack. Returns false if no controller responds; stored changes still take effect later.
   */
  async tell(stack: string, fetch = false): Promise<boolean> {
    try {
      return await this.nudge(stack, fetch, 10_000);
    } catch (error) {
      if (error instanceof Fault && error.code === 'ENGINE_TIMEOUT') return false;
      throw error;
    }
  }

  /** Returns the run that is in progress on a stack, or null if the stack is not locked. */
  underWay(stack: string): RunRecord | null {
    if (!isHeld(this.house, stack)) return null;
    return this.house.store.runs({ stack, outcome: 'running', limit: 1 })[0] ?? null;
  }

  hold(stack: string, hold: Omit<Hold, 'sinceMs' | 'service'>): void {
    this.house.store.putHold(stack, { ...hold, service: '', sinceMs: this.house.clock.nowMs() });
  }

  async byHand(stack: string, action: ByHand, signal: AbortSignal): Promise<DoneByHand> {
    await this.#requireStack(stack);
    const result = await byHand(this.bench, stack, action, signal);
    await this.tell(stack);
    return result;
  }

  async logs(
    stack: string,
    service: string | undefined,
    options: { readonly tail: number; readonly follow: boolean; readonly signal: AbortSignal },
    onLine: (container: string, line: string) => void,
  ): Promise<void> {
    const index = await this.bench.look.fresh('known');
    const containers = (index.containers.get(stack) ?? []).filter(
      (container) => service === undefined || container.service === service,
    );
    if (containers.length === 0) {
      await this.#requireStack(stack);
      if (!isOnRecord(this.house.store, stack)) throw neverDeployed(stack);
      throw new Fault('NOT_FOUND', `${service ? `service ${service} of ` : ''}stack ${stack} has no containers`);
    }
    await hideDeployedSecrets(this.bench, stack);
    await Promise.all(
      containers.map(async (container) => {
        try {
          for await (const line of this.house.runtime.logs(container.id, options))
            onLine(container.name, this.house.redact(line.text));
        } catch (error) {
          if (!options.signal.aborted) throw error;
        }
      }),
    );
  }

  /** Accepts a tip that does not descend from the last accepted commit. */
  async accept(expectedTip: string): Promise<string> {
    const { source } = this.house;
    const tip = await source.fetch();
    if (!tip.startsWith(expectedTip))
      throw new Fault('PLAN_STALE', `${source.spec.ref} is at ${tip}, not at ${expectedTip}`);
    await this.#verifyTip(tip);
    await accept(this.house, tip, { rewritten: true });
    await this.tell('', true);
    return tip;
  }

  /** If signatures are required, the operator may accept a rewritten history only if its tip is signed. */
  async #verifyTip(tip: string): Promise<void> {
    const { trust } = this.house;
    if (!trust || trust.deploy === 'none') return;
    const { verifyDeploy } = await import('./operations/trust/deploy-gate.ts');
    await verifyDeploy({ ...this.house, trust: { ...trust, deploy: 'head' } }, await this.bench.reader.read(tip), null);
  }

  /** Returns the anchor, the effective policy and any policy drift. Throws USAGE if no anchor is configured. */
  async trustStatus(): Promise<TrustLook> {
    const { lookAtTrust } = await import('./operations/trust/look.ts');
    return lookAtTrust(this.house, await this.house.source.fetch());
  }

  /** Evaluates the requests of the newest commit and adds those in the ledger, sorted by ID. */
  async requests(only?: string): Promise<readonly RequestView[]> {
    const trust = await this.trustStatus();
    const views = new Map<string, RequestView>();
    const add = async (id: string, evaluation: RequestEvaluation | null): Promise<void> => {
      const receipt = trust.ledger.receipt(id);
      const claimed = receipt && {
        request: requestOf(receipt),
        signatures: only === undefined ? [] : await signaturesOf(receipt, trust.anchor.clockSkewMs),
      };
      const reasons = only === undefined ? [] : await spokenOf(trust, id);
      const items = itemsOf(this.house, id);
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
    const { discardsOf } = await import('./operations/trust/discards-of.ts');
    try {
      return await discardsOf(this.bench, request, new AbortController().signal);
    } catch (error) {
      if (error instanceof Fault) return null;
      throw error;
    }
  }

  async #readStoredDiscards(id: string): Promise<readonly Discard[] | null> {
    const { keptDiscards } = await import('./operations/trust/discards-of.ts');
    return keptDiscards(this.house, id);
  }

  /** Returns the receipt of a claimed request. Throws NOT_FOUND. */
  receipt(id: string): Receipt {
    const receipt = this.house.trust?.ledger?.receipt(id);
    if (!receipt) throw new Fault('NOT_FOUND', `no receipt exists for request ${id}`);
    return receipt;
  }

  /** Creates an archive of a deployed stack. */
  async backup(stack: string, signal: AbortSignal, note: (line: string) => void): Promise<BackedUp> {
    await this.#requireStack(stack);
    if (!isOnRecord(this.house.store, stack)) throw neverDeployed(stack);
    return backup(this.bench, stack, { signal, note });
  }

  /** Archives each stack of a group, and stores a group manifest with their dependency graph. */
  backupGroup(group: string, signal: AbortSignal, note: (line: string) => void): Promise<GroupBackedUp> {
    return backupGroup(this.bench, group, signal, note);
  }

  /** Rehearses a restore of the newest archive of a stack. */
  drill(stack: string, signal: AbortSignal, note: (line: string) => void): Promise<LastDrill> {
    return drill(this.bench, stack, { signal, note });
  }

  get archives(): Archives {
    return new Archives(this.house);
  }

  /** Returns the archives of the named replica, or by default those of the main store. */
  archivesOf(replica: string | undefined): Archives {
    return new Archives(this.house, replica);
  }

  /** Returns the stored status of each replica, without contacting it. */
  replicas(): readonly ReplicaStatus[] {
    return replicaStatuses(this.house);
  }

  /** Copies the missing archives to the replicas. A failing replica does not stop the others. */
  async replicate({ to, ...options }: ReplicateOptions & { readonly to?: string }): Promise<readonly ReplicaRun[]> {
    const replicas = this.house.archives?.replicas ?? [];
    const runs: ReplicaRun[] = [];
    for (const replica of to === undefined ? replicas : [replicaNamed(this.house, to)])
      runs.push({ name: replica.name, ...(await replicateOnRecord(this.house, replica, options)) });
    return runs;
  }

  /**
   * Copies an archive from a replica into the main store. `trust` permanently adds another controller's key to the
   * trusted keys.
   */
  bringBack(from: string, id: string, trust: string | undefined, signal: AbortSignal): Promise<Copied> {
    const replica = replicaNamed(this.house, from);
    return this.archives.trusting(trust, (extraKeys) => bringBack(this.house, replica, id, signal, extraKeys));
  }

  /** Lifts and returns the stack's holds. Throws LOCK_HELD while a restore or move of the stack is unfinished. */
  release(stack: string): readonly Hold[] {
    const { store } = this.house;
    this.#assertNotRestoring(stack);
    this.#assertNotMoving(stack);
    forgetMove(this.bench, stack);
    const lifted = store.holds(stack);
    for (const hold of lifted) store.deleteHold(stack, hold.kind, hold.service);
    store.deleteValue(`refused/${stack}`);
    return lifted;
  }

  /** Also checks the stored requests, because the source stack has a quiesce record during only a part of a move. */
  #assertNotMoving(stack: string): void {
    const { trust, store } = this.house;
    const moves = [...store.values(INTENTS)].flatMap(([key, work]) => {
      const { operation, plan } = work as RequestWork;
      return operation === 'move' && plan.stack === stack ? [key.slice(INTENTS.length)] : [];
    });
    const quiescedBy = movedBy(this.bench, stack);
    for (const move of quiescedBy === null ? moves : [quiescedBy, ...moves]) {
      const state = trust?.ledger?.snapshot(move)?.state;
      // Without the controller's trust settings there is no ledger, so assume that the move is unfinished.
      if (!trust?.ledger || state === 'claimed' || state === 'executing')
        throw new Fault('LOCK_HELD', `the request ${move}, which moves ${stack}, is not finished`);
    }
  }

  #assertNotRestoring(stack: string): void {
    const restoring = unfinishedRestores(this.house).find(({ plan }) => plan.target === stack);
    if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
  }

  /** Returns the changes that a rollback would make. */
  async previewRollback(stack: string, to: string | undefined): Promise<RollbackPreview> {
    await this.#requireStack(stack);
    return previewRollback(this.bench, stack, to);
  }

  async rollback(stack: string, to: string | undefined): Promise<{ readonly from: string; readonly to: string }> {
    const { at: snapshot, denied: rejection } = await this.plan([stack]);
    if (rejection) throw rejection;
    return manualRollback(this.bench, stack, snapshot, to);
  }

  /**
   * Plans a prune of all undeclared stacks, or of `names` even with `prune: false`. `blocker` is an error that no
   * confirmation overrides. Throws HISTORY_REWRITTEN or NOT_VERIFIED, because a rejected tip cannot prove that a stack
   * was removed.
   */
  async prunable(names: readonly string[] = []): Promise<{
    readonly gone: Gone;
    /** The undeclared stacks that were created by a request and were never in git. */
    readonly byRequest: readonly string[];
    readonly lostHooks: ReadonlyMap<string, string>;
    readonly orphans: readonly Orphan[];
    readonly never: Fault | null;
  }> {
    const snapshot = await this.fleet();
    const rejection = await this.#checkSnapshot(snapshot);
    if (rejection) throw rejection;
    const { store, settings } = this.house;
    const inventory = everDeployed(store);
    const prunePlan =
      names.length > 0
        ? goneNamed(snapshot.fleet, inventory, names)
        : goneOf(snapshot.fleet, inventory, settings.pruneLimit);
    for (const name of names) this.#assertNotRestoring(name);
    for (const applied of names.length > 0 ? prunePlan.removable : [])
      if (isOnItsWay(store, applied))
        throw new Fault(
          'LOCK_HELD',
          `cannot prune stack ${applied.stack}: it belongs to a restore or a drill, which will remove it`,
        );
    const unreadable = snapshot.fleet.diagnostics.find((diagnostic) => diagnostic.severity === 'error');
    return {
      gone: prunePlan,
      byRequest: livesByRequest(store, snapshot.fleet).map(({ stack }) => stack),
      lostHooks: (await this.#previewUninstallHooks(prunePlan)).lost,
      orphans: orphans(this.house),
      never: unreadable ? new Fault('PRUNE_GUARD', `cannot load the fleet: ${unreadable.summary}`) : null,
    };
  }

  /** Prunes the list that the operator reviewed, identified by `digest`. A failing stack does not stop the others. */
  async prune(
    digest: string,
    stop: AbortSignal,
    signal: AbortSignal,
    names: readonly string[] = [],
  ): Promise<{ readonly removed: readonly RunRecord[]; readonly failures: ReadonlyMap<string, Fault> }> {
    const { gone: prunePlan, byRequest: requestStacks, never: blocker } = await this.prunable(names);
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
        removed.push(await uninstall(this.bench, applied, 'prune', signal));
        if (requestStacks.includes(applied.stack)) forgetByRequest(this.house.store, applied.stack, false);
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
    return runByHand(this.bench, await this.fleet(), name, phase, { signal, note });
  }

  /** Returns the output of each action in the phase's last run. */
  hookLogs(stack: string, phase: HookPhase): readonly KeptLog[] {
    return hookLogs(this.bench, stack, phase);
  }

  /** Changes the replica counts of a suspended stack's services. */
  async scale(stack: string, wanted: ReadonlyMap<string, number>, signal: AbortSignal): Promise<readonly Scaled[]> {
    const evaluation = this.#requireEvaluation(stack, (await this.plan([stack])).surveyed);
    const evaluated =
      evaluation.kind === 'judged' ? evaluation : evaluation.kind === 'refused' ? evaluation.judged : null;
    if (evaluated) return scaleStack(this.bench, evaluated, wanted, signal);
    if (evaluation.kind === 'refused') throw evaluation.fault;
    throw new Fault('USAGE', `stack ${stack} is invalid; run \`windlass validate\` for details`);
  }

  /**
   * Breaks a stack's lease, or returns false if it has none. Without `force`, throws LOCK_HELD if the owner may still
   * be running.
   */
  unlock(stack: string, force: boolean): boolean {
    const { store, clock, settings } = this.house;
    const lease = store.leases().find((entry) => entry.name === leaseName(stack));
    if (!lease) return false;
    if (!force && lease.expiresAtMs > clock.nowMs() && !settings.hasEnded(lease.owner))
      throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${lease.owner}, which may still be running`, {
        data: { stack, owner: lease.owner, until: new Date(lease.expiresAtMs).toISOString() },
      });
    store.breakLease(lease.name);
    return true;
  }

  newController(options: {
    readonly pollMs: number;
    readonly intervalMs: number;
    readonly log: (line: string) => void;
    readonly progress?: (stack: string) => Observer;
  }): Controller {
    return new Controller({ house: this.house, ...options });
  }

  #createUnknownStackFault(name: string, snapshot: FleetAt): Fault {
    if (livesByRequest(this.house.store, snapshot.fleet).some(({ stack }) => stack === name))
      return new Fault(
        'NOT_FOUND',
        `stack ${name} was created by a request and is not declared in git; run \`windlass diff ${name}\` to see its drift, or \`windlass prune ${name}\` to remove it`,
      );
    return unknownStack(name, snapshot.fleet, snapshot.revision);
  }
}

export type { ListedArchive } from './operations/archive/archives.ts';
export type { SecretName, StackDiff, Succession };
export { FLEET, formatDiscard, formatDiscarded };
