// Records a rollback: the revision to run instead, and the rejected desired state, which is not retried until it
// changes.

import { Fault } from '../../core/fault.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { isDeclared } from '../../core/preview/changed-stacks.ts';
import { withoutInheritedDigests } from '../../core/render/desired-digest.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { isByValues } from '../../core/status/run-cause.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import { nameRestoredVersions } from '../../state/restored-revisions.ts';
import type { State } from '../../state/state.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { BLOCKING_STATES } from '../guards/blocking-states.ts';
import { digestDeployHooks } from '../hooks/hooks-digest.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { hasImageUpdates, rejectImages } from '../images/stack-images.ts';
import { digestDeployedJobs } from '../jobs/deployed-jobs.ts';
import { findLastDeploy } from '../reconcile/deploy-causes.ts';
import { findVersionCommit } from '../reconcile/list-versions.ts';
import { isRestoredHold } from '../reconcile/request-holds.ts';
import { resetOneShotAttempts } from '../reconcile/reset-one-shot-attempts.ts';
import { concernsCommit } from '../reconcile/stack-versions.ts';
import { deleteRollback, findRestoredHold, isRejectedBy, readRollback } from '../reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { findChangeId, findLastChange } from '../source/last-change.ts';
import { findRollbackObstacle } from './rollback-hazards.ts';
import { findRollbackTarget, hasChangedNothing } from './rollback-target.ts';

/** No rollback brings back the earlier value of a secret or host file. Only those change a stack that is rolled back. */
function isCausedOutsideGit({ deps }: OperationContext, { name, rolledBackFrom, images }: EvaluatedStack): boolean {
  if (rolledBackFrom && !hasImageUpdates(images)) return true;
  return isByValues(findLastDeploy(deps, name)?.causes);
}

/**
 * Records the rollback of a failed deploy. Returns false if there is nothing to undo or no revision to return to, or if
 * an outage caused the failure. Returns the reason if `onFailure: rollback-if-safe` rules the rollback out.
 */
export async function recordAutomaticRollback(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  fault: Fault,
): Promise<boolean | { readonly obstacle: string }> {
  const { store, state, redact } = ctx.deps;
  const { applied, images } = evaluated;
  if (isOutageCode(fault.code) || !applied || hasChangedNothing(store.attempt(evaluated.name), fault.code))
    return false;
  if (isCausedOutsideGit(ctx, evaluated)) return false;
  const isImageOnly = applied.desired.digest === evaluated.resolved.desired.digest;
  if (isImageOnly && (images.isRollback || !hasImageUpdates(images))) return false;
  // A registry outage says nothing about the new image.
  if (isImageOnly && fault.code === 'IMAGE_PULL_FAILED') return false;
  const target = await ctx.reader.read(applied.revision);
  if (!target.fleet.stacks.has(evaluated.name)) return false;
  const obstacle =
    evaluated.stack.onFailure === 'rollback-if-safe' && (await findRollbackObstacle(ctx, applied, evaluated));
  if (obstacle) return { obstacle };
  if (!evaluated.rolledBackFrom) await pinRejected(ctx, evaluated.name, evaluated.snapshot);
  const existing = readRollback(ctx.deps, evaluated.name);
  // The operator has asked for this rollback while the deploy was failing.
  if (!evaluated.rolledBackFrom && (existing?.isHeld || (existing?.request && isRejectedBy(existing, evaluated))))
    return true;
  const { service } = fault.data;
  // If an image update fails while the stack is already rolled back, keep the existing record, so that the revision
  // that it rejected does not come back.
  const earlier = evaluated.rolledBackFrom ? existing : null;
  state.stack.rollbacks.put(evaluated.name, {
    ...(earlier ?? {
      digest: evaluated.resolved.desired.digest,
      ownDigest: withoutInheritedDigests(evaluated.resolved.desired).digest,
      hooks: digestDeployHooks(evaluated),
      revision: evaluated.snapshot.revision.commit,
      instead: applied.revision,
      reason: redact(fault.message),
      cause: { ...(typeof service === 'string' && { service }), ...(fault.code === 'HOOK_FAILED' && { isHook: true }) },
      ...(existing?.isHeld && { isHeld: true }),
      ...(isImageOnly ? { isImageOnly } : {}),
    }),
    ...(evaluated.attempt ? { images: readAppliedImages(applied, evaluated.index) } : {}),
  });
  if (!images.isRollback) rejectImages(ctx.deps, evaluated.name, images.updates);
  const failed = await findChangeId(ctx, evaluated.name, evaluated.snapshot.revision.commit);
  const references = [...new Set(Object.values(images.updates).map(({ reference }) => reference))];
  publishEvent(ctx.deps, {
    stack: evaluated.name,
    level: 'warning',
    reason: 'RolledBack',
    message: isImageOnly
      ? `the new image of ${references.join(', ')} failed; rolling back to the deployed one: ${redact(fault.message)}`
      : `revision ${failed.slice(0, 7)} failed; rolling back to ${findVersionCommit(ctx.deps, evaluated.name, applied.revision).slice(0, 7)}`,
    revision: evaluated.snapshot.revision.commit,
  });
  return true;
}

/** Keeps the rejected commit, so that git's newest one can be compared with it even after a force push. */
const pinRejected = ({ deps }: OperationContext, stack: string, { revision }: FleetSnapshot): Promise<void> =>
  deps.source.pin(`stack-${stack}-rejected`, revision.commit);

/**
 * Returns who asked for the rollback that this deploy carries out. The deploy's own trigger may not tell, because a
 * retry or a resync may start the deploy before the requester's trigger arrives.
 */
export function findRollbackRequester(
  state: State,
  { name, rolledBackFrom, applied, attempt, diff }: EvaluatedStack,
): string | undefined {
  const request = rolledBackFrom && state.stack.rollbacks.get(name)?.request;
  const isHeal = diff.situation === 'drift' && (attempt?.operation ?? 'heal') === 'heal';
  return request && !isHeal && (applied?.atMs ?? 0) <= request.atMs ? request.trigger : undefined;
}

/** Call this when the images of a rollback are deployed. The list of rejected images keeps the newer ones away. */
export function finishImageRollback(state: State, stack: string): void {
  const record = state.stack.rollbacks.get(stack);
  if (!record) return;
  const { images: _deployed, ...rest } = record;
  if (record.isImageOnly && !record.isHeld) deleteRollback(state, stack);
  else state.stack.rollbacks.put(stack, rest);
}

/**
 * Throws during an unfinished restore. That would replace the rollback when it finishes, so the operator has to decide
 * afterwards.
 */
export function assertNotRestoring(deps: Dependencies, stack: string): void {
  const restore = BLOCKING_STATES.restore(deps, { stack });
  if (restore)
    throw new Fault(restore.code, `stack ${stack} is blocked: ${restore.reason}`, { data: { stack, ...restore.data } });
}

/**
 * Throws if commits must be signed and the rollback's target is not an ancestor of the accepted commit, because only
 * those ancestors are covered by a signature.
 */
export async function assertAcceptedTarget(
  { deps: { trust, source } }: OperationContext,
  accepted: FleetSnapshot,
  commit: string,
): Promise<void> {
  if (trust && trust.deploy !== 'none' && !(await source.descends(accepted.revision.commit, commit)))
    throw new Fault('NOT_VERIFIED', `commit ${commit.slice(0, 12)} is not in the accepted history`);
}

/**
 * Rejects the current desired state until it changes, or with `hold` every state until the stack is resumed. Pins the
 * stack to `to` or to the default target. Throws NOT_FOUND if there is no revision to roll back to.
 */
export async function recordManualRollback(
  ctx: OperationContext,
  stack: string,
  snapshot: FleetSnapshot,
  to: string | undefined,
  trigger?: string,
  options: { readonly hold?: boolean | undefined; readonly user?: string | undefined } = {},
): Promise<{ readonly from: string; readonly to: string }> {
  const { store, state, source, clock } = ctx.deps;
  if (!isDeclared(snapshot.fleet, stack))
    throw new Fault('NOT_FOUND', `cannot roll back stack ${stack}: it is not declared`);
  const { from, commit, version } = await findRollbackTarget(ctx, stack, snapshot, to);
  await assertAcceptedTarget(ctx, snapshot, commit);
  await loadStackAtRevision(ctx, commit, stack);
  const rejected = await describeRejected(ctx, stack, snapshot, commit);
  // The search for a stack's last change passes over the commits that change only jobs.
  const change = rejected.jobs === undefined ? await findLastChange(ctx, snapshot.fleet, stack, commit) : null;
  const commitId = change?.id ?? commit;
  const left = await findChangeId(ctx, stack, from);
  const leaves = left === commitId ? '' : nameRestoredVersions(state, `; it leaves ${left.slice(0, 7)}`);
  await pinRejected(ctx, stack, snapshot);
  await source.pin(`stack-${stack}-instead`, commit);
  assertNotRestoring(ctx.deps, stack);
  const earlier = version?.images && { digest: version.digest, images: version.images };
  const current = { ...store.applied(stack)?.images, ...store.attempt(stack)?.imageUpdates };
  const replaced = Object.entries(current).filter(([service, { id, reference, build }]) => {
    const target = earlier?.images[service];
    return target?.reference === reference && target.build === build && target.id !== id;
  });
  const restored = findRestoredHold(ctx.deps, stack);
  const { user } = options;
  state.stack.resumedRollbacks.delete(stack);
  state.stack.rollbacks.put(stack, {
    ...rejected,
    revision: snapshot.revision.commit,
    from,
    instead: commit,
    ...(commitId !== commit && { commitId }),
    reason: 'manual rollback',
    ...(trigger ? { request: { trigger, atMs: clock.nowMs(), ...(user && { user }) } } : {}),
    ...((options.hold || readRollback(ctx.deps, stack)?.isHeld) && { isHeld: true }),
    ...(earlier ? { images: earlier.images } : {}),
    ...(earlier?.digest === rejected.digest && replaced.length > 0 ? { isImageOnly: true } : {}),
  });
  // The rollback is the newer decision, so it replaces the restore's hold. Like that hold, it keeps git's version out.
  if (restored) store.deleteHold(stack, restored.kind, restored.service);
  resetOneShotAttempts(ctx.deps, stack);
  rejectImages(ctx.deps, stack, Object.fromEntries(replaced));
  publishEvent(ctx.deps, {
    stack,
    level: 'warning',
    reason: 'RollbackRequested',
    message: `rollback to ${commitId.slice(0, 7)} requested${trigger ? ` by ${user ?? trigger}` : ''}${leaves}`,
    revision: snapshot.revision.commit,
  });
  return { from, to: commit };
}

/**
 * Returns the hold that a rollback has to wait for. The hold after a finished restore does not count, because a
 * rollback ends it.
 */
export const findPostponingHold = ({ store, clock }: Dependencies, stack: LoadedStack): Hold | null =>
  selectActiveHold(
    stack,
    store.holds(stack.name).filter((hold) => !isRestoredHold(hold)),
    clock.nowMs(),
  );

/**
 * Returns the digests of the version that the rollback rejects, which is the one in git. If that is invalid, the
 * deployed version is rejected instead, because git may return to it.
 */
async function describeRejected(
  ctx: OperationContext,
  name: string,
  snapshot: FleetSnapshot,
  target: string,
): Promise<Pick<RollbackRecord, 'digest' | 'ownDigest' | 'hooks' | 'jobs'>> {
  const { store } = ctx.deps;
  const stack = snapshot.fleet.stacks.get(name);
  try {
    const resolved = stack && (await ctx.forStack(name).resolver.resolve(stack, snapshot));
    if (resolved) {
      const { desired } = resolved;
      const hooks = digestDeployHooks({ stack, snapshot, resolved });
      const rejected = { digest: desired.digest, ownDigest: withoutInheritedDigests(desired).digest, hooks };
      const compare = (onlyJobs: boolean) =>
        ctx.versions.compare(name, target, snapshot.revision.commit, { areTrusted: true, onlyJobs });
      const undoesOnlyJobs = (await compare(false)) === 'same' && (await compare(true)) === 'changed';
      return undoesOnlyJobs ? { ...rejected, jobs: digestDeployedJobs({ stack, snapshot, resolved }) } : rejected;
    }
  } catch (error) {
    if (!(error instanceof InvalidStack || (error instanceof Fault && concernsCommit(error.code)))) throw error;
  }
  return { digest: store.attempt(name)?.digest ?? store.applied(name)?.desired.digest ?? '' };
}
