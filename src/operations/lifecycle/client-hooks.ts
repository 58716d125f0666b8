// Runs the `post_restore` hooks of a stack whose provider was restored. The stack owes them until a run has ended, so
// they survive a crash, and wait while the stack is busy, down or on hold.

import { ignoreFault } from '../../core/fault.ts';
import { omitFinishedWork } from '../../core/hook/open-phase.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listActiveHolds, selectActiveHold } from '../guards/active-holds.ts';
import { findBlocker } from '../guards/find-blocker.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { CLIENT_OPERATION, describeClientFailure } from '../hooks/open-phases.ts';
import { clearHookRun, toHookRecord } from '../hooks/run-history.ts';
import { type PhaseOptions, runPhase } from '../hooks/run-phase.ts';
import { hasServerDown } from '../reconcile/partial-heal.ts';
import { isRestoredHold } from '../reconcile/request-holds.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';

/** The hooks run unattended, so they wait for the same states as a scheduled job. */
const GUARD = 'scheduled-job';

export function areClientHooksDue(deps: Dependencies, stack: string): boolean {
  const owed = deps.state.stack.restoredProviders.get(stack);
  return (
    owed !== null &&
    !findUnfinishedRestore(deps, owed.provider) &&
    listActiveHolds(deps.store.holds(stack), deps.clock.nowMs()).every(isRestoredHold) &&
    findBlocker(deps, GUARD, { stack }) === null
  );
}

export const listDueClients = (deps: Dependencies): readonly string[] =>
  [...deps.state.stack.restoredProviders.entries().keys()].filter((stack) => areClientHooksDue(deps, stack));

/** Runs the hooks that the clients of `providers` owe, and returns remarks for the outcome of the request. */
export async function runHooksOfClients(
  ctx: OperationContext,
  providers: readonly string[],
  options: Pick<PhaseOptions, 'signal' | 'note'>,
): Promise<readonly string[]> {
  const remarks: string[] = [];
  for (const [stack, { provider }] of [...ctx.deps.state.stack.restoredProviders.entries()]) {
    if (!providers.includes(provider)) continue;
    // The restore has succeeded whatever happens here. Crash recovery tries again, and reports the error.
    const remark = await runClientHooks(ctx, stack, { ...options, takesLease: true }).catch((error: unknown) =>
      error instanceof InvalidStack ? null : ignoreFault(error),
    );
    remarks.push(remark ?? `post_restore of ${stack} follows once that stack is up, idle and not on hold`);
  }
  return remarks;
}

/** Returns how the hooks ended, or null if they did not run. Set `takesLease` unless the stack's lease is held. */
export async function runClientHooks(
  parent: OperationContext,
  stack: string,
  { takesLease, ...options }: Pick<PhaseOptions, 'signal' | 'note'> & { readonly takesLease?: true },
): Promise<string | null> {
  if (!areClientHooksDue(parent.deps, stack)) return null;
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const { restoredProviders } = deps.state.stack;
  const access = { signal: options.signal, leases: takesLease ? [stack] : [], exclusive: true };
  return withStackRun(deps, { operation: GUARD, stack }, access, async (signal, run) => {
    const [owed, applied] = [restoredProviders.get(stack), deps.store.applied(stack)];
    if (!owed || !applied) return null;
    const declared = (await readCurrentFleet(ctx))?.fleet.stacks.get(stack);
    if (declared && selectActiveHold(declared, [], deps.clock.nowMs())) return null;
    // A client may have exited while its database was away, and is healed first. Swarm restarts its tasks by itself.
    const index = await ctx.observer.observeFor(applied);
    if (!applied.desired.swarm && hasServerDown(deps, { name: stack, applied, index })) return null;
    const subject = await loadDeployedSubject(ctx, applied, signal);
    const { revision, desired } = applied;
    run.start({ operation: 'hook', trigger: `restore of ${owed.provider}`, revision, digest: desired.digest });
    const identity = { operation: CLIENT_OPERATION, phase: 'post_restore', attempt: owed.sinceMs } as const;
    const { actions } = renderPhaseActions(subject.stack, subject.snapshot, identity.phase);
    const remainder = { actions: omitFinishedWork(actions, owed), outputs: owed.outputs };
    const result = await runPhase(ctx, { ...subject, runningRevision: 'this' }, identity, {
      ...options,
      signal,
      remainder,
    });
    if (!result) {
      restoredProviders.delete(stack);
      return `${stack} has no post_restore hooks left to run`;
    }
    run.addHook(toHookRecord(result.state));
    clearHookRun(ctx, result);
    if (!result.fault) return `ran post_restore of ${stack}`;
    if (result.outcome === 'cancelled') throw result.fault;
    run.finish('failed', result.fault.message);
    return describeClientFailure(stack);
  });
}
