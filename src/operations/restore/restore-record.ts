// Creates the record that lets a restore resume after a crash.

import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { attempts } from '../../state/attempts.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';

/** Whether a larger operation repeats a restore that was rolled back after this error. */
export const isTransientRestoreError = (code: string): boolean => code === 'CANCELLED' || isEngineUnavailable(code);

export const createRestoreRecord = (
  { store, state, clock }: Dependencies,
  id: string,
  plan: RestorePlan,
  volumes: readonly string[],
): RestoreRecord => ({
  id,
  plan,
  phase: 'begun',
  startedAtMs: clock.nowMs(),
  endedAtMs: 0,
  before: {
    generation: state.stack.generations.get(plan.target),
    hold: store.holds(plan.target).find((hold) => hold.kind === 'held' && hold.service === '') ?? null,
    volumes,
    attempt: store.attempt(plan.target),
    ...(plan.only && { overlayFiles: state.stack.overlayFiles.get(plan.target)?.written ?? {} }),
  },
  safetyArchive: null,
  vaultBefore: null,
  staged: [],
  isBooting: false,
  fault: null,
  items: {},
});

/** Gives the stack the hold and the unfinished deploy that it had before the restore. */
export function reinstateStack({ store }: Dependencies, { plan, before: { hold, attempt } }: RestoreRecord): void {
  if (attempt && attempt.operation !== 'heal') attempts(store, plan.target).reinstate(attempt);
  if (hold) store.putHold(plan.target, hold);
  else store.deleteHold(plan.target, 'held', '');
}

/**
 * Lists the target's volumes, so that a rollback can tell which ones the restore has created. It lists none for a Swarm
 * stack, because the old volumes of a node that did not answer at first would look new.
 */
export async function listProjectVolumes(
  ctx: OperationContext,
  { target: stack, volumeNodes }: RestorePlan,
): Promise<readonly string[]> {
  if (volumeNodes) return [];
  const project = getProjectName(stack);
  const { volumes } = (await ctx.forStack(stack).observer.observe('known')).observed;
  return volumes.filter((volume) => volume.project === project).map((volume) => volume.name);
}
