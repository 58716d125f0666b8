// The stored progress of restores, which lets them resume after a crash.

import { getGeneration } from '../../state/data-generations.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { Dependencies } from '../dependencies.ts';

export const restoreKey = (id: string): string => `restore/${id}`;
/** The pin on the archive that a stack runs from. The text is stored and parsed, so it must not change. */
export const restorePin = (target: string): string => `the stack ${target} is restored from it`;

export const getRestoreRecord = (deps: Pick<Dependencies, 'store'>, id: string): RestoreRecord | null =>
  (deps.store.value(restoreKey(id)) as RestoreRecord | undefined) ?? null;

/**
 * An interrupted restore with this ID prefix belongs to a drill and is cleaned up, not resumed. No request ID can
 * match.
 */
export const DRILL_RESTORE_PREFIX = 'drill/';

/** Lists the running and interrupted restores, oldest first. Drills are excluded. */
export const listUnfinishedRestores = ({ store }: Pick<Dependencies, 'store'>): readonly RestoreRecord[] =>
  ([...store.values('restore/').values()] as RestoreRecord[])
    .filter((unfinished) => unfinished.endedAtMs === 0 && !unfinished.id.startsWith(DRILL_RESTORE_PREFIX))
    .sort((a, b) => a.startedAtMs - b.startedAtMs);

export const createRestoreRecord = (
  { store, clock }: Dependencies,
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
    generation: getGeneration(store, plan.target),
    hold: store.holds(plan.target).find((hold) => hold.kind === 'held' && hold.service === '') ?? null,
    volumes,
  },
  safetyArchive: null,
  vaultBefore: null,
  staged: [],
  isBooting: false,
  fault: null,
  items: {},
});
