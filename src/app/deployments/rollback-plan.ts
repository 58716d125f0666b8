// Describes a rollback before it runs, with a digest by which a confirmation refers to what was shown.

import type { StackDiff } from '../../core/diff/change.ts';
import { Fault } from '../../core/fault.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import { findCondition } from '../../core/status/condition.ts';
import { describeClosedWindow, selectWindows } from '../../core/status/deploy-window.ts';
import { isAncestryFault } from '../../core/status/rejection.ts';
import { formatCauses, isByValues } from '../../core/status/run-cause.ts';
import type { WaitingChange } from '../../core/status/summary-facts.ts';
import type { OperationContext } from '../../operations/context.ts';
import { previewRollback } from '../../operations/deploy/preview-rollback.ts';
import { findPostponingHold } from '../../operations/deploy/rollback.ts';
import type { HookPreview } from '../../operations/hooks/due-phases.ts';
import { digestDeclaration, digestDeployHooks } from '../../operations/hooks/hooks-digest.ts';
import { hasImageUpdates } from '../../operations/images/stack-images.ts';
import { findLastDeploy } from '../../operations/reconcile/deploy-causes.ts';
import { isRecorded } from '../../operations/reconcile/needs-work.ts';
import { findRestoredHold, readRollback } from '../../operations/reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { findLastChange, summarizeCommit } from '../../operations/source/last-change.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
import type { StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { completeCommitId } from './commit-ids.ts';

export interface RollbackInput extends StackInput {
  /** The target commit, which may be abbreviated. By default, the previously deployed revision. */
  readonly to?: string | undefined;
  /** Makes the rollback last until the stack is resumed, whatever is committed. */
  readonly hold?: boolean | undefined;
}

export interface RollbackPlan extends StackInput {
  /** The last commit that changed the stack, as of the revision that is being rolled back. */
  readonly from: CommitSummary;
  readonly to: CommitSummary;
  /** The last commit up to `to` that changed the stack. The commit `to` itself may concern something else. */
  readonly toChange: CommitSummary;
  /** A newer change in git that was never deployed. It is not the version that the rollback leaves. */
  readonly waiting?: WaitingChange;
  /** Set if `from` is the version that runs, and its services are healthy. */
  readonly leavesHealthy?: true;
  /** True if `from` was never deployed successfully, so the target is the applied revision. */
  readonly isUndeployed: boolean;
  /**
   * Whether the rollback replaces newer images of the same names. Those images are then skipped until the stack is
   * resumed.
   */
  readonly replacesImages: boolean;
  readonly diff: StackDiff;
  readonly hooks: readonly HookPreview[];
  /** The rollback waits until this hold ends. */
  readonly hold: Hold | null;
  /** Set if the rollback replaces the version that a restore brought back, and ends that restore's hold. */
  readonly replacesRestore?: true;
  /**
   * Set if the target commit is already deployed, so that the rollback only keeps the newer version in git from being
   * deployed.
   */
  readonly isInPlace?: true;
  /** The host files and secrets whose change caused the last deploy. They keep their present values. */
  readonly keptValues?: string;
  /** Set if the rollback changes no container, but only the stack's jobs or hooks. */
  readonly keepsContainers?: true;
  /** Set if the stack's last rollback lasts until the stack is resumed, which then applies to this one too. */
  readonly staysHeld?: true;
  /** Says that the stack's deploy window is closed. The rollback goes ahead all the same. */
  readonly closedWindow?: string;
  readonly digest: string;
}

export interface PreparedRollback {
  readonly plan: RollbackPlan;
  /** The commit that is in effect at the time of the plan. Its version of the stack is the one to reject. */
  readonly newest: FleetSnapshot;
}

/**
 * Plans a rollback from the commits that were last fetched. Throws if the newest commit lacks a signature, if
 * there is no target, or if the target cannot be deployed.
 */
export async function prepareRollback(ctx: OperationContext, { stack, to }: RollbackInput): Promise<PreparedRollback> {
  await requireStack(ctx, stack);
  const newest = await readNewest(ctx);
  const commit = to && (await completeCommitId(ctx, stack, newest.revision.commit, to));
  const { leaves, isUndeployed, evaluation, hooks } = await previewRollback(ctx, stack, newest, commit);
  if (evaluation.kind === 'refused') throw evaluation.fault;
  if (evaluation.kind === 'invalid') throw new InvalidStack(evaluation.diagnostics);

  const isInPlace = !evaluation.attempt && isRecorded(evaluation, evaluation.applied);
  const isJobOnly = !isInPlace && !evaluation.attempt && evaluation.diff.changes.length === 0;
  // A commit that cannot be read is described by its ID alone. A force push may have removed the deployed commit.
  const orBare = (id: string, commit: CommitSummary | null) => commit ?? { id, subject: '', author: '', url: null };
  // The search for a stack's last change passes over the commits that change only jobs.
  const findChange = (id: string) =>
    isJobOnly ? summarizeCommit(ctx.deps, id) : findLastChange(ctx, newest.fleet, stack, id);
  const describeChange = async (id: string) => orBare(id, await findChange(id));
  const target = evaluation.snapshot.revision.commit;
  const declared = newest.fleet.stacks.get(stack) ?? evaluation.stack;
  const closedWindow = describeClosedWindow(
    selectWindows(declared.windows, ctx.deps.settings.windows),
    ctx.deps.clock.nowMs(),
  );
  const causes = findLastDeploy(ctx.deps, stack)?.causes ?? [];
  const keptValues = formatCauses(causes.filter((cause) => isByValues([cause])));
  const from = await describeChange(leaves);
  const { waiting, running } = await readSummary(ctx, stack);
  const isHealthy = findCondition(ctx.deps.store.conditions(stack), 'Healthy')?.status === 'True';
  const plan: RollbackPlan = {
    stack,
    from,
    ...(waiting && waiting.commit.id !== from.id && { waiting }),
    ...(isHealthy && !isUndeployed && leaves === running?.revision && { leavesHealthy: true }),
    to: orBare(target, await summarizeCommit(ctx.deps, target)),
    toChange: await describeChange(target),
    isUndeployed,
    replacesImages: hasImageUpdates(evaluation.images),
    diff: evaluation.diff,
    hooks,
    hold: findPostponingHold(ctx.deps, declared),
    ...(findRestoredHold(ctx.deps, stack) && { replacesRestore: true }),
    ...(isInPlace && { isInPlace }),
    ...(isJobOnly && { keepsContainers: true }),
    ...(readRollback(ctx.deps, stack)?.isHeld && { staysHeld: true }),
    ...(keptValues && { keptValues }),
    ...(closedWindow && { closedWindow }),
    digest: digestRollback(evaluation, newest),
  };
  return { plan, newest };
}

/** Reads git's newest commit. After a force push that nobody has accepted, the last accepted commit stays in effect. */
export async function readNewest(ctx: OperationContext): Promise<FleetSnapshot> {
  const { source, state } = ctx.deps;
  const tip = (await source.tip()) ?? (await source.fetch());
  const rejection = await checkRevision(ctx, tip);
  if (!rejection) return ctx.reader.read(tip);
  const accepted = state.source.acceptedCommits.get(source.spec.name);
  if (!isAncestryFault(rejection) || accepted === null || (await checkRevision(ctx, accepted))) throw rejection;
  return ctx.reader.read(accepted);
}

/** Throws PLAN_STALE unless the rollback is still the one with this digest. */
export async function revalidateRollback(
  ctx: OperationContext,
  input: RollbackInput,
  digest: string,
): Promise<PreparedRollback> {
  const prepared = await prepareRollback(ctx, input);
  if (prepared.plan.digest === digest) return prepared;
  throw new Fault('PLAN_STALE', `stack ${input.stack} has changed since its rollback was planned; nothing was done`, {
    data: { cure: 'look at the new plan, and roll back again if that is still needed' },
  });
}

const REPLACING_REPAIRS: readonly string[] = ['create', 'recreate', 'remove'];

/**
 * Computes the digest by which a confirmation refers to a rollback's plan. It leaves out which containers happen to
 * run, or the plan of a crashing stack would be stale before anyone could confirm it. Commits that do not touch the
 * stack do not count either.
 */
function digestRollback(target: EvaluatedStack, newest: FleetSnapshot): string {
  const { name, snapshot, resolved, images, applied, diff } = target;
  const rejected = newest.fleet.stacks.get(name);
  const replaced = diff.changes.filter(({ repair }) => REPLACING_REPAIRS.includes(repair));
  return digestParts(
    JSON.stringify([
      name,
      rejected && digestDeclaration(rejected),
      [applied?.desired.digest, applied?.imageIds],
      [snapshot.revision.commit, resolved.desired.digest, images.updates, digestDeployHooks(target)],
      [...new Set(replaced.map(({ service }) => service))].sort(),
      diff.leaves,
    ]),
  );
}
