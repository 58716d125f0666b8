// The stored progress of restores, which lets them resume after a crash.
import type { Generation } from '../../core/render/variant.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { Dependencies } from '../dependencies.ts';
import { getGeneration } from './data-generations.ts';
import type { RestorePlan } from './plan/restore-plan.ts';

export type RestorePhase =
  | 'begun'
  | 'archived'
  | 'vault'
  | 'staged'
  | 'booted'
  | 'switched'
  | 'deployed'
  | 'done'
  /** The restore is rolling back to the previous data. */
  | 'back'
  | 'failed';

/** The progress of a restore, stored as `restore/<id>`. Any secrets in it are encrypted. */
export interface RestoreRecord {
  readonly id: string;
  readonly plan: RestorePlan;
  readonly phase: RestorePhase;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly before: {
    readonly generation: Generation | null;
    readonly hold: Hold | null;
    /** The Docker volumes that the target's project already had. */
    readonly volumes: readonly string[];
  };
  readonly safetyArchive: string | null;
  /** The previous values of the restored vault keys, encrypted for this controller. */
  readonly vaultBefore: string | null;
  /** The volumes and folders that have been written and verified. */
  readonly staged: readonly string[];
  readonly isBooting: boolean;
  readonly fault: { readonly code: string; readonly message: string } | null;
  /** The status of each step and resource, for display. The keys appear in JSON output and must not change. */
  readonly items: Readonly<Record<string, string>>;
}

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
