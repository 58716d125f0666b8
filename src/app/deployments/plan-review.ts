// Adds a review of each stack to a plan: the settings that change, such as backups and hooks, and the risks of the
// deploy. It makes no engine call for a stack that is in sync.
import { listBackupRisks } from '../../core/plan/backup-risks.ts';
import { type Risk, type StackReview, toRisks } from '../../core/plan/review.ts';
import { isHookChange, listSettingChanges } from '../../core/plan/setting-changes.ts';
import { listRollbackRisks } from '../../core/protect/rollback-hazards.ts';
import { createHoldFault, readHoldFacts } from '../../core/start-check/stake.ts';
import { dropAccepted } from '../../operations/accepted-stakes.ts';
import type { OperationContext } from '../../operations/context.ts';
import { resolveRevision } from '../../operations/deploy/resolve-revision.ts';
import { findRollbackEnd } from '../../operations/deploy/rollback-end.ts';
import { findRollbackHazards } from '../../operations/deploy/rollback-hazards.ts';
import { listBackupStakes } from '../../operations/deploy/steps/safeguards.ts';
import { computeHooksDigest } from '../../operations/hooks/hooks-digest.ts';
import { isAttemptOf } from '../../operations/images/stack-images.ts';
import { digestJobInputs } from '../../operations/jobs/deployed-jobs.ts';
import { listAccess, listAccessRisks, listDataRisks, listRemovalRisks } from '../../operations/preview/stack-risks.ts';
import { describeHoldEnd, findEndedHold } from '../../operations/reconcile/bound-holds.ts';
import { type EvaluatedStack, getEvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../../operations/resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { getTreeDir } from '../../operations/stack-paths.ts';
import { readBriefSummary } from '../../operations/status/read-summary.ts';
import type { PlanView } from './plan.ts';
import type { NamedReview } from './plan-outline.ts';

export async function addReviews(ctx: OperationContext, view: PlanView): Promise<PlanView> {
  const { state, source } = ctx.deps;
  // Settings take effect when their commit is accepted, without a deploy.
  const commit = state.source.acceptedCommits.get(source.spec.name);
  const accepted = commit === view.snapshot.revision.commit ? view.snapshot : await readRevision(ctx, commit);
  const reviews: NamedReview[] = await Promise.all(
    view.evaluations
      .filter(({ name }) => !view.dormant.includes(name))
      .flatMap((evaluation) => getEvaluatedStack(evaluation) ?? [])
      .map(async (evaluated) => ({ name: evaluated.name, ...(await reviewStack(ctx, view, accepted, evaluated)) })),
  );
  for (const { stack, desired } of view.prunePlan.removable)
    reviews.push({ name: stack, risks: listRemovalRisks(desired), settings: [] });
  return { ...view, reviews: reviews.filter(({ risks, settings }) => risks.length + settings.length > 0) };
}

/**
 * Loads the fleet at an earlier commit, or returns null if that commit is lost, as after a force push. The plan then
 * has less to compare with.
 */
const readRevision = async (ctx: OperationContext, commit: string | null | undefined): Promise<FleetSnapshot | null> =>
  commit ? ctx.reader.read(commit).catch(ignoreUnresolved) : null;

async function reviewStack(
  ctx: OperationContext,
  view: PlanView,
  accepted: FleetSnapshot | null,
  evaluated: EvaluatedStack,
): Promise<StackReview> {
  const { name, applied, resolved } = evaluated;
  // A rolled back stack is evaluated at an older commit, but its settings are those of the newest.
  const stack = view.snapshot.fleet.stacks.get(name) ?? evaluated.stack;
  const hasPendingHooks =
    (applied?.hooks !== undefined && applied.hooks !== computeHooksDigest(evaluated.stack)) ||
    (applied?.jobInputs !== undefined && applied.jobInputs !== digestJobInputs(evaluated));
  const current = accepted?.fleet.stacks.get(name);
  const deployed =
    applied && (hasPendingHooks || !current)
      ? (await readRevision(ctx, applied.revision))?.fleet.stacks.get(name)
      : null;
  const before = applied ? (current ?? deployed ?? stack) : null;
  const settings = before
    ? [
        ...listSettingChanges(deployed ?? before, deployed ? evaluated.stack : stack).filter(isHookChange),
        ...listSettingChanges(before, stack).filter((change) => !isHookChange(change)),
      ]
    : listSettingChanges(undefined, stack).filter(({ path }) => /^jobs\..*\.schedule$/.test(path));
  const isChanged = applied?.desired.digest !== resolved.desired.digest;
  const backupRisks =
    before && (isChanged || settings.length > 0)
      ? listBackupRisks(
          { stack: before, desired: applied?.desired },
          { stack, desired: resolved.desired },
          getTreeDir(ctx.deps.settings.stateDir, name),
        )
      : [];
  const endedHold = await findEndedHold(ctx, name, view.snapshot);
  const rollbackEnd = isChanged ? await findRollbackEnd(ctx, evaluated) : null;
  const risks = [
    ...toRisks('held', view.work.includes(evaluated) ? await listDeployHolds(ctx, evaluated) : []),
    ...toRisks('hold', endedHold ? [describeHoldEnd(endedHold)] : []),
    ...toRisks('rollback', rollbackEnd ? [rollbackEnd] : []),
    ...listDataRisks(evaluated.leftBehind ?? []),
    ...toRisks(
      'unsafe-rollback',
      isChanged || hasPendingHooks ? ((await findRollbackRisks(ctx, evaluated).catch(ignoreUnresolved)) ?? []) : [],
    ),
    ...toRisks('backup', backupRisks),
    ...(isChanged || hasPendingHooks ? ((await findNewAccess(ctx, evaluated).catch(ignoreUnresolved)) ?? []) : []),
  ];
  return { settings, risks };
}

/** Describes the holds that only a deploy meets: those that this change has met already, and a backup that lacks data. */
async function listDeployHolds(parent: OperationContext, evaluated: EvaluatedStack): Promise<readonly string[]> {
  const { name, attempt } = evaluated;
  const ctx = parent.forStack(evaluated.stack);
  const { deps } = ctx;
  const { signal } = new AbortController();
  const stakes = await listBackupStakes({ ctx, deps }, evaluated, signal).catch(ignoreUnresolved);
  const predicted = createHoldFault(name, dropAccepted(deps, evaluated, stakes ?? []));
  const facts = predicted && readHoldFacts(predicted);
  if (facts) return [deps.redact(`${facts.code}: ${facts.stakes.join('; ')}; ${facts.cure}`)];
  // A commit that changes only settings may be the cure, so a hold is known to stand only for the commit that met it.
  if (!isAttemptOf(attempt, evaluated) || attempt?.revision !== evaluated.snapshot.revision.commit) return [];
  return readBriefSummary(deps, name)
    .holds.filter(({ kind }) => kind === 'gate' || kind === 'start-check')
    .map(({ message, end }) => `${message}; ${end.help}`);
}

/**
 * Lists the access to the host that the stack gains with this deploy. If the deployed revision cannot be resolved any
 * more, all of its access counts as new.
 */
async function findNewAccess(ctx: OperationContext, evaluated: EvaluatedStack): Promise<readonly Risk[]> {
  const { resolved } = evaluated;
  const { deps } = ctx.forStack(evaluated.stack);
  const modelText = await resolved.modelText();
  const access = listAccess(deps.settings, { ...evaluated, desired: resolved.desired, modelText });
  const deployed =
    access.length > 0
      ? await resolveRevision(ctx, evaluated.name, evaluated.applied?.revision).catch(ignoreUnresolved)
      : null;
  const deployedText = await deployed?.resolved.modelText().catch(ignoreUnresolved);
  if (!deployed || !deployedText) return listAccessRisks([], access);
  const before = listAccess(deps.settings, {
    ...deployed,
    desired: deployed.resolved.desired,
    modelText: deployedText,
  });
  return listAccessRisks(before, access);
}

/** If the deployed revision cannot be resolved any more, all that makes a rollback unsafe counts as new. */
async function findRollbackRisks(ctx: OperationContext, evaluated: EvaluatedStack): Promise<readonly string[]> {
  const { applied, stack } = evaluated;
  if (!applied || stack.onFailure !== 'rollback') return [];
  const { signal } = new AbortController();
  const hazards = await findRollbackHazards(ctx, applied, evaluated, signal);
  const deployed =
    hazards.length > 0
      ? await resolveRevision(ctx, evaluated.name, evaluated.applied?.revision).catch(ignoreUnresolved)
      : null;
  return listRollbackRisks(deployed ? await findRollbackHazards(ctx, applied, deployed, signal) : [], hazards);
}
