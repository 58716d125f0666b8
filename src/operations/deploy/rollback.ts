// Records a rollback: the revision to run instead, and the rejected desired state, which is not retried until it
// changes.

import { Fault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { withoutInheritedDigests } from '../../core/render/desired-digest.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { State } from '../../state/state.ts';
import type { OperationContext } from '../context.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { digestDeployHooks } from '../hooks/hooks-digest.ts';
import { isCommitLost, loadStackAtRevision } from '../hooks/load-revision.ts';
import { hasImageUpdates, rejectImages } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';

/** Whether the deploy failed before its first hook and its first change to a container, as with a pull or a build. */
const hasChangedNothing = (attempt: Attempt | null, { code }: Fault): boolean =>
  !attempt?.touched && listOwedPhases(attempt).length === 0 && code !== 'HOOK_FAILED';

/** Returns false if there is nothing to undo or no revision to return to, or if an outage caused the failure. */
export async function recordAutomaticRollback(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  fault: Fault,
): Promise<boolean> {
  const { store, state, redact } = ctx.deps;
  const { applied, images } = evaluated;
  if (isOutageCode(fault.code) || !applied || hasChangedNothing(store.attempt(evaluated.name), fault)) return false;
  const isImageOnly = applied.desired.digest === evaluated.resolved.desired.digest;
  if (isImageOnly && (images.isRollback || !hasImageUpdates(images))) return false;
  // A registry outage says nothing about the new image.
  if (isImageOnly && fault.code === 'IMAGE_PULL_FAILED') return false;
  const target = await ctx.reader.read(applied.revision);
  if (!target.fleet.stacks.has(evaluated.name)) return false;
  const existing = state.stack.rollbacks.get(evaluated.name);
  // The operator has asked for this rollback while the deploy was failing.
  if (existing?.isHeld && !evaluated.rolledBackFrom) return true;
  const { service } = fault.data;
  // An image update of a revision that already replaces a rejected one must not bring the rejected one back.
  const earlier = isImageOnly && evaluated.rolledBackFrom ? existing : null;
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
  const references = [...new Set(Object.values(images.updates).map(({ reference }) => reference))];
  publishEvent(ctx.deps, {
    stack: evaluated.name,
    level: 'warning',
    reason: 'RolledBack',
    message: isImageOnly
      ? `the new image of ${references.join(', ')} failed; rolling back to the deployed one: ${redact(fault.message)}`
      : `revision ${evaluated.snapshot.revision.commit.slice(0, 7)} failed; rolling back to ${applied.revision.slice(0, 7)}`,
    revision: evaluated.snapshot.revision.commit,
  });
  return true;
}

/**
 * Returns the default target of a manual rollback: the applied revision if a newer change has not been deployed, or
 * else the revision before it. Returns undefined if there is none.
 */
export async function findRollbackTarget(
  ctx: OperationContext,
  stack: string,
  snapshot: FleetSnapshot,
): Promise<string | undefined> {
  const { store, state } = ctx.deps;
  const applied = store.applied(stack);
  if (applied && (await hasUndeployedChange(ctx, stack, snapshot, applied))) return applied.revision;
  return state.stack.previous.get(stack)?.revision;
}

/** Returns the images that ran with the target commit, or undefined if the deployed ones or the tags apply. */
export async function findRollbackImages(
  ctx: OperationContext,
  stack: string,
  snapshot: FleetSnapshot,
  commit: string,
): Promise<{ readonly digest: string; readonly images: ImagePins } | undefined> {
  const { store, state } = ctx.deps;
  const applied = store.applied(stack);
  const previous = state.stack.previous.get(stack);
  // After an image update, the previous deploy can have the same commit as the current one.
  if (
    commit === applied?.revision &&
    (previous?.revision !== commit || (await hasUndeployedChange(ctx, stack, snapshot, applied)))
  )
    return store.attempt(stack) && applied.images
      ? { digest: applied.desired.digest, images: applied.images }
      : undefined;
  return previous?.revision === commit && previous.images
    ? { digest: previous.digest, images: previous.images }
    : undefined;
}

/** Returns who asked for the rollback that this deploy carries out. A retry or a resync may start it before their trigger arrives. */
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
  if (record.isImageOnly && !record.isHeld) state.stack.rollbacks.delete(stack);
  else state.stack.rollbacks.put(stack, rest);
}

async function hasUndeployedChange(
  ctx: OperationContext,
  stack: string,
  snapshot: FleetSnapshot,
  applied: Applied,
): Promise<boolean> {
  const attempt = ctx.deps.store.attempt(stack);
  if (attempt?.imageUpdates && attempt.operation !== 'rollback') return true;
  // After an earlier rollback, the effective revision is that rollback's target.
  const effective = await ctx.revisions.findEffectiveSnapshot(stack, snapshot);
  const wanted = effective.fleet.stacks.get(stack);
  if (!wanted || effective.revision.commit === applied.revision) return false;
  try {
    const before = (await ctx.reader.read(applied.revision)).fleet.stacks.get(stack);
    if (before?.sourceDigest === wanted.sourceDigest) return false;
  } catch (error) {
    // The applied commit is no longer in the repository, for example after a force push, so it cannot be the target.
    if (isCommitLost(error, applied.revision)) return false;
    throw error;
  }
  try {
    return (await ctx.forStack(stack).resolver.resolve(wanted, effective)).desired.digest !== applied.desired.digest;
  } catch (error) {
    if (error instanceof InvalidStack) return true;
    throw error;
  }
}

/** When signatures are required, only the ancestors of the accepted commit are covered by one. */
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
  const { state, source } = ctx.deps;
  const spec = snapshot.fleet.stacks.get(stack);
  if (!spec) throw new Fault('NOT_FOUND', `cannot roll back stack ${stack}: it is invalid or not declared`);
  const target = to ?? (await findRollbackTarget(ctx, stack, snapshot));
  if (target === undefined)
    throw new Fault('NOT_FOUND', `stack ${stack} was deployed only once; choose a commit with --to`);
  const commit = (await source.commit(target)).id;
  await assertAcceptedTarget(ctx, snapshot, commit);
  await loadStackAtRevision(ctx, commit, stack);
  const resolved = await ctx.forStack(stack).resolver.resolve(spec, snapshot);
  const { desired } = resolved;
  await source.pin(`stack-${stack}-instead`, commit);
  const earlier = await findRollbackImages(ctx, stack, snapshot, commit);
  const current = { ...ctx.deps.store.applied(stack)?.images, ...ctx.deps.store.attempt(stack)?.imageUpdates };
  const replaced = Object.entries(current).filter(([service, { id, reference, build }]) => {
    const target = earlier?.images[service];
    return target?.reference === reference && target.build === build && target.id !== id;
  });
  const hold = selectActiveHold(spec, ctx.deps.store.holds(stack), ctx.deps.clock.nowMs());
  const { user } = options;
  state.stack.resumedRollbacks.delete(stack);
  state.stack.rollbacks.put(stack, {
    digest: desired.digest,
    ownDigest: withoutInheritedDigests(desired).digest,
    hooks: digestDeployHooks({ stack: spec, snapshot, resolved }),
    revision: snapshot.revision.commit,
    instead: commit,
    reason: 'manual rollback',
    ...(hold ? { heldSinceMs: hold.sinceMs } : {}),
    ...(trigger ? { request: { trigger, atMs: ctx.deps.clock.nowMs(), ...(user && { user }) } } : {}),
    ...((options.hold || state.stack.rollbacks.get(stack)?.isHeld) && { isHeld: true }),
    ...(earlier ? { images: earlier.images } : {}),
    ...(earlier?.digest === desired.digest && replaced.length > 0 ? { isImageOnly: true } : {}),
  });
  rejectImages(ctx.deps, stack, Object.fromEntries(replaced));
  publishEvent(ctx.deps, {
    stack,
    level: 'warning',
    reason: 'RolledBack',
    message: `manually rolled back to ${commit.slice(0, 7)}${trigger ? ` by ${user ?? trigger}` : ''}`,
    revision: snapshot.revision.commit,
  });
  return { from: snapshot.revision.commit, to: commit };
}
