// The stored progress of restores, which lets them resume after a crash.

import type { RestoreRecord } from '../../state/records/restore.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * An interrupted restore with this ID prefix belongs to a drill and is cleaned up, not resumed. No request ID can
 * match.
 */
export const DRILL_RESTORE_PREFIX = 'drill/';

/** Lists the running and interrupted restores, oldest first. Drills are excluded. */
export const listUnfinishedRestores = ({ state }: Pick<Dependencies, 'state'>): readonly RestoreRecord[] =>
  state.request.restores
    .list()
    .filter((unfinished) => unfinished.endedAtMs === 0 && !unfinished.id.startsWith(DRILL_RESTORE_PREFIX))
    .sort((a, b) => a.startedAtMs - b.startedAtMs);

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
  },
  safetyArchive: null,
  vaultBefore: null,
  staged: [],
  isBooting: false,
  fault: null,
  items: {},
});
