// Starts a stack whose containers are still those of a release that was rolled back. They are replaced, not started.

import { Fault } from '../../core/fault.ts';
import { haveSameImages } from '../../core/state/image-pin.ts';
import type { OperationContext } from '../../operations/context.ts';
import { selectActiveHold } from '../../operations/guards/active-holds.ts';
import { assertUnblocked } from '../../operations/guards/find-blocker.ts';
import { loadStackAtRevision } from '../../operations/hooks/load-revision.ts';
import { readRollback } from '../../operations/reconcile/wanted-version.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import type { Call } from '../call.ts';
import { awaitRollback } from '../deployments/await-rollback.ts';
import { deployRollback } from '../deployments/rollback.ts';
import { notifyController } from '../system/controller-link.ts';

const TIMEOUT_MS = 15 * 60_000;

export interface ReplacedRelease {
  /** The commit that takes the place of the rejected release: the rollback's target, or a fix that has ended it. */
  readonly commit: string;
  /** False if the controller has yet to deploy that commit. */
  readonly isDeployed: boolean;
}

/**
 * Ends the stack's stop, and deploys the version that should run. Returns null, and changes nothing, unless the stack
 * has containers of a rejected release.
 */
export async function replaceRejectedRelease(
  ctx: OperationContext,
  stack: string,
  call: Call,
): Promise<ReplacedRelease | null> {
  const { store, clock } = ctx.deps;
  const rollback = readRollback(ctx.deps, stack);
  if (!rollback || !(await hasRejectedContainers(ctx, stack, rollback))) return null;
  const newest = await readCurrentFleet(ctx);
  if (!newest) return null;
  assertUnblocked(ctx.deps, 'start', { stack });
  const declared = newest.fleet.stacks.get(stack) ?? (await loadStackAtRevision(ctx, rollback.instead, stack)).stack;
  const otherHolds = store.holds(stack).filter(({ kind }) => kind !== 'stopped');
  const hold = selectActiveHold(declared, otherHolds, clock.nowMs());
  if (hold) {
    const cure = hold.sinceMs === 0 ? 'remove `suspend` from its settings in git' : `run \`windlass resume ${stack}\``;
    const problem = `its containers are those of the release that was rolled back, and the rollback waits while the stack is ${hold.kind}`;
    throw new Fault('LOCK_HELD', `cannot start stack ${stack}: ${problem}`, { data: { stack, cure } });
  }
  const { commit } = (await ctx.revisions.findEffectiveSnapshot(stack, newest)).revision;
  const sinceMs = clock.nowMs();
  store.deleteHold(stack, 'stopped', '');
  if (!(await notifyController(ctx, stack, false, call.trigger))) {
    const [fault] = (await deployRollback(ctx, stack, newest, call)).failures.values();
    if (fault) throw fault;
    return { commit, isDeployed: store.applied(stack)?.revision === commit };
  }
  // A fix may wait for a deploy window or a rehearsal.
  if (commit !== rollback.instead) return { commit, isDeployed: false };
  const end = await awaitRollback(ctx, { stack, to: commit, timeoutMs: TIMEOUT_MS }, call, sinceMs);
  if (end.outcome !== 'failed') return { commit, isDeployed: end.outcome === 'succeeded' };
  const cure = `run \`windlass get ${stack}\` for its state`;
  throw new Fault('ENGINE_REFUSED', `cannot start stack ${stack}: ${end.message}`, { data: { stack, cure } });
}

async function hasRejectedContainers(ctx: OperationContext, stack: string, rollback: RollbackRecord): Promise<boolean> {
  const applied = ctx.deps.store.applied(stack);
  const attempt = ctx.deps.store.attempt(stack);
  if (!applied || rollback.isReverted) return false;
  if (attempt?.touched && attempt.operation !== 'heal') {
    const isRejected =
      attempt.digest === rollback.digest || [rollback.revision, rollback.from].includes(attempt.revision);
    if (isRejected || attempt.operation === 'rollback') return true;
  }
  if (rollback.images && applied.images && !haveSameImages(rollback.images, applied.images)) return true;
  return (await ctx.versions.compare(stack, rollback.instead, applied.revision, { areTrusted: true })) !== 'same';
}
