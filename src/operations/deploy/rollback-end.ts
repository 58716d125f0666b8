// Ends a rollback when git has a new version of the stack, and reports the services for which that brings back the very
// version that was rolled back.
import type { StackVersion } from '../../core/state/stack-version.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import type { OperationContext } from '../context.ts';
import { deleteRollback, findOutdatedRollback, readRollback } from '../reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { findLastChange } from '../source/last-change.ts';

/**
 * The version that was rolled back, the one that the rollback returned to, and the new one from git. A version that
 * cannot be resolved is null.
 */
export interface RollbackVersions {
  readonly rejected: StackVersion | null;
  readonly target: StackVersion | null;
  readonly proposed: StackVersion | null;
}

/**
 * Lists the services that the proposed version would deploy exactly as they were when they were rolled back. The list
 * is empty if the service or hook that caused the rollback has changed.
 */
export function listReturningServices(
  { cause }: RollbackRecord,
  { rejected, target, proposed }: RollbackVersions,
): readonly string[] {
  if (!rejected || !proposed || (cause?.isHook && proposed.hooks !== rejected.hooks)) return [];
  const rolledBack = [...rejected.services].filter(([name, digest]) => target?.services.get(name) !== digest);
  const failed = rolledBack.filter(([name]) => name === cause?.service);
  return (failed.length > 0 ? failed : rolledBack).flatMap(([name, digest]) =>
    proposed.services.get(name) === digest ? name : [],
  );
}

export const describeRollbackEnd = (returning: readonly string[]): string =>
  returning.length > 0
    ? `the version of ${returning.join(', ')} that was rolled back is deployed again`
    : 'the stack follows git again';

/** Describes the end of the rollback that a deploy of this evaluation brings, or returns null if it ends none. */
export async function findRollbackEnd(ctx: OperationContext, evaluated: EvaluatedStack): Promise<string | null> {
  const { name, snapshot } = evaluated;
  const rollback = findOutdatedRollback(ctx.deps, evaluated);
  if (!rollback || rollback.isImageOnly) return null;
  const returning = listReturningServices(rollback, {
    rejected: await ctx.versions.read(name, rollback.from ?? rollback.revision),
    target: await ctx.versions.read(name, rollback.instead),
    proposed: await ctx.versions.read(name, snapshot.revision.commit),
  });
  // A reverted rollback has already ended for the user, so it is mentioned only if a service returns.
  return rollback.isReverted && returning.length === 0 ? null : describeRollbackEnd(returning);
}

/**
 * Deletes the rollback record. Call this when a new version from git is deployed. Otherwise, if git later returned to
 * the rejected version, the record would roll the stack back to a version older than this one.
 */
export async function endRollback(ctx: OperationContext, evaluated: EvaluatedStack): Promise<void> {
  const { name: stack, snapshot } = evaluated;
  const rollback = findOutdatedRollback(ctx.deps, evaluated);
  if (!rollback) return;
  const revision = snapshot.revision.commit;
  const effect = await findRollbackEnd(ctx, evaluated);
  const isByCommit =
    effect !== null &&
    (rollback.jobs !== undefined ||
      (await ctx.versions.compare(stack, rollback.revision, revision, { areTrusted: true })) !== 'same');
  const change =
    isByCommit && rollback.jobs === undefined ? await findLastChange(ctx, snapshot.fleet, stack, revision) : null;
  // The operator may have asked for another rollback in the meantime.
  if (readRollback(ctx.deps, stack)?.request?.atMs !== rollback.request?.atMs) return;
  if (effect !== null) {
    const cause = isByCommit ? `commit ${shortenRevision(change?.id ?? revision)}` : 'a change outside git';
    const message = `${cause} ended the rollback: ${effect}`;
    publishEvent(ctx.deps, { stack, level: 'info', reason: 'RollbackEnded', message, revision });
  }
  deleteRollback(ctx.deps.state, stack);
}
