// Decides from the stored state whether the wait for a stack is over, and why it has failed.
import { ignoreFault } from '../../core/fault.ts';
import { listDeclaredDependencies } from '../../core/plan/dependencies.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { type Condition, type ConditionType, findCondition } from '../../core/status/condition.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { isFailure } from '../../core/status/status-events.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findUnrestoredReplicas } from '../../operations/hooks/unfinished-work.ts';
import { listUndeployedFindings } from '../../operations/images/available-updates.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { findController } from '../system/controller-link.ts';
import { AwaitedRevision, type Relation } from './awaited-revision.ts';
import { withLiveState } from './status.ts';

/** With these reasons of Ready, no commit is going to replace the version that runs. */
const KEPT_FROM_GIT: readonly Condition['reason'][] = ['Suspended', 'Held', 'RolledBack'];

export interface WaitGoal {
  readonly type: ConditionType;
  /** A prefix of the commit at which the condition must be true, or null for any commit. */
  readonly revision: string | null;
  /** Nobody has named `revision`. It stands for the present, so the status of any later commit counts too. */
  readonly isNewest?: boolean;
  /** Gives up at the first failure, although the controller may retry it. */
  readonly failFast?: boolean;
  /**
   * Set if the caller has just had the registry checked for new images. The wait then fails if a new image was rolled
   * back.
   */
  readonly checkImages?: boolean;
}

export interface WaitResult {
  readonly stack: string;
  /** `waiting` remains after a timeout, or if the failure of another stack has ended the wait. */
  readonly outcome: 'met' | 'failed' | 'waiting';
  readonly condition: Condition | null;
  /** Why it has failed. */
  readonly cause?: string;
}

const MAX_COMPARED_DEPLOYS = 20;

export class WaitJudge {
  readonly #ctx: OperationContext;
  readonly #goal: WaitGoal;
  readonly #revision: AwaitedRevision | null;
  readonly #awaitingImages = new Set<string>();
  #declared: { readonly commit: string; readonly fleet: LoadedFleet | undefined } | undefined;

  constructor(ctx: OperationContext, goal: WaitGoal) {
    this.#ctx = ctx;
    this.#goal = goal;
    this.#revision = goal.revision === null ? null : new AwaitedRevision(ctx, goal.revision);
  }

  async judge(stacks: readonly string[]): Promise<readonly WaitResult[]> {
    const ctx = this.#ctx;
    const unrestored = findUnrestoredReplicas(ctx);
    const results: WaitResult[] = [];
    for (const stack of stacks)
      results.push(
        await this.#judgeStack(stack, withLiveState(ctx, stack, ctx.deps.store.conditions(stack), unrestored)),
      );
    return results;
  }

  async #judgeStack(stack: string, conditions: readonly Condition[]): Promise<WaitResult> {
    const { type, failFast, checkImages } = this.#goal;
    const { deps } = this.#ctx;
    const condition = findCondition(conditions, type) ?? null;
    // The conditions cannot show how an image update ended: it has no commit, and the stack is Ready both before the
    // update and after its rollback.
    const images = type === 'Ready' ? listUndeployedFindings(deps, stack).filter(({ isRequested }) => isRequested) : [];
    const awaitsImage = images.some(({ isRejected }) => !isRejected);
    if (awaitsImage || checkImages) this.#awaitingImages.add(stack);
    const rejected = this.#awaitingImages.has(stack) ? images.find(({ isRejected }) => isRejected) : undefined;
    if (rejected) {
      const [run] = listChangingRuns(deps.store, { stack, outcome: 'failed', limit: 1 });
      const reason = run && run.endedAtMs >= rejected.foundAtMs ? `: ${run.message}` : '';
      return {
        stack,
        outcome: 'failed',
        condition,
        cause: `the new image of ${rejected.pin.reference} is rolled back${reason}`,
      };
    }
    if (condition?.status === 'True' && !awaitsImage && (await this.#isAtRevision(stack, condition, conditions)))
      return { stack, outcome: 'met', condition };
    const past = failFast && condition && (await this.#findPastSuccess(stack, condition));
    if (past) return { stack, outcome: 'met', condition: past };
    const cause = failFast ? await this.#findFailure(stack, conditions) : await this.#findStall(stack, conditions);
    return cause === null ? { stack, outcome: 'waiting', condition } : { stack, outcome: 'failed', condition, cause };
  }

  async #relate(stack: string, { revision }: Pick<Condition, 'revision'>): Promise<Relation> {
    const relation = (await this.#revision?.relate(stack, revision)) ?? 'same';
    return relation === 'replaced' && this.#goal.isNewest ? 'same' : relation;
  }

  async #isAtRevision(stack: string, condition: Condition, all: readonly Condition[]): Promise<boolean> {
    if ((await this.#relate(stack, condition)) === 'same') return true;
    if (this.#goal.isNewest) {
      // Healthy may name the deployed version. Only Ready always names the last commit that was evaluated.
      const ready = findCondition(all, 'Ready') ?? condition;
      // While the commit is on its way or refused, the health is still that of the release before it.
      const isBehind = condition.type === 'Healthy' && ready.status !== 'True' && !KEPT_FROM_GIT.includes(ready.reason);
      const basis = isBehind ? condition : ready;
      if ((await this.#relate(stack, basis)) === 'same') return true;
      return (await this.#revision?.leavesAlone(stack, basis.revision)) === true;
    }
    return (
      (condition.type === 'Ready' || condition.type === 'Healthy') && (await this.#revision?.isApplied(stack)) === true
    );
  }

  /** Finds a successful deploy of the awaited commit, which still counts if a later commit has replaced it since. */
  async #findPastSuccess(stack: string, ready: Condition): Promise<Condition | null> {
    if ((await this.#relate(stack, ready)) !== 'replaced') return null;
    const { store } = this.#ctx.deps;
    for (const run of store.runs({
      operations: ['deploy'],
      stack,
      outcome: 'succeeded',
      limit: MAX_COMPARED_DEPLOYS,
    })) {
      if ((await this.#relate(stack, run)) !== 'same') continue;
      const message = `deployed, and since superseded by commit ${shortenRevision(ready.revision)}`;
      return { ...ready, status: 'True', reason: 'Succeeded', message, revision: run.revision, sinceMs: run.endedAtMs };
    }
    return null;
  }

  /**
   * Returns the message of a Stalled condition, which only the operator can clear. It ends the wait only if it is about
   * the awaited commit, because otherwise it might be left from an older one.
   */
  async #findStall(stack: string, conditions: readonly Condition[]): Promise<string | null> {
    const stalled = findCondition(conditions, 'Stalled');
    if (this.#goal.type !== 'Ready' || !this.#revision || stalled?.status !== 'True' || this.#isRetryPending(stack))
      return null;
    return (await this.#relate(stack, stalled)) === 'same' ? stalled.message : null;
  }

  async #findFailure(stack: string, conditions: readonly Condition[]): Promise<string | null> {
    const ready = findCondition(conditions, 'Ready');
    const isRetryPending = this.#isRetryPending(stack);
    const relation = ready ? await this.#relate(stack, ready) : 'unknown';
    if (!ready || relation === 'unknown') return (await this.#revision?.findRejection())?.message ?? null;
    if (relation === 'replaced')
      return `superseded by commit ${shortenRevision(ready.revision)}${isFailure(ready) ? `, which fails: ${ready.message}` : ''}`;
    if (isFailure(ready)) return isRetryPending ? null : ready.message;
    return ready.reason === 'DependencyNotReady' ? this.#findFailedProvider(stack, ready.revision) : null;
  }

  /** Searches the stacks that this one waits for, and those that they wait for. */
  async #findFailedProvider(stack: string, commit: string): Promise<string | null> {
    if (this.#declared?.commit !== commit)
      this.#declared = { commit, fleet: (await readCurrentFleet(this.#ctx).catch(ignoreFault))?.fleet };
    const chain = new Set([stack]);
    for (const name of chain) {
      const ready = findCondition(this.#ctx.deps.store.conditions(name), 'Ready');
      if (ready?.revision !== commit) continue;
      if (name !== stack && isFailure(ready) && !this.#isRetryPending(name))
        return `it waits for ${name}, which failed: ${ready.message}`;
      const declared = this.#declared.fleet?.stacks.get(name);
      if (!declared || ready.reason !== 'DependencyNotReady') continue;
      for (const provider of listDeclaredDependencies(declared)) chain.add(provider);
      if (declared.previousCopy) chain.add(declared.previousCopy);
    }
    return null;
  }

  /**
   * Whether the failure in the status is from before a `reconcile` or `resume` that the controller is still working on.
   */
  #isRetryPending(stack: string): boolean {
    const { state, store } = this.#ctx.deps;
    const askedAtMs = state.controller.pendingRetries.get(stack);
    if (askedAtMs === null || askedAtMs < (findController(this.#ctx)?.sinceMs ?? Number.POSITIVE_INFINITY))
      return false;
    const [failed] = listChangingRuns(store, { stack, outcome: 'failed', limit: 1 });
    return failed?.operation !== 'deploy' || failed.startedAtMs <= askedAtMs;
  }
}
