// Finds the restores that are running or must be resumed.

import type { Clock } from '../ports/clock.ts';
import type { RestoreRecord } from './records/restore.ts';
import type { State } from './state.ts';

/**
 * An interrupted restore with this ID prefix belongs to a drill and is cleaned up, not resumed. No request ID can
 * match.
 */
export const DRILL_RESTORE_PREFIX = 'drill/';

/**
 * Lists the running and interrupted restores, oldest first. Drills are excluded, and so is a rollback while another
 * restore takes its place.
 */
export function listUnfinishedRestores({ state }: { readonly state: State }): readonly RestoreRecord[] {
  const unfinished = state.request.restores
    .list()
    .filter(({ endedAtMs, id }) => endedAtMs === 0 && !id.startsWith(DRILL_RESTORE_PREFIX));
  return unfinished
    .filter(({ id }) => !unfinished.some(({ replaces }) => replaces?.id === id))
    .sort((a, b) => a.startedAtMs - b.startedAtMs);
}

export const findUnfinishedRestore = (deps: { readonly state: State }, stack: string): RestoreRecord | null =>
  listUnfinishedRestores(deps).find(({ plan }) => plan.target === stack) ?? null;

/**
 * Whether a restore has brought the whole stack up after `sinceMs`, so that its earlier failures are over. Recoveries,
 * moves and upgrades consist of restores. One that is dated in the future ended before the clock was set back.
 */
export const isRepairedSince = (
  { state, clock }: { readonly state: State; readonly clock: Clock },
  stack: string,
  sinceMs: number,
): boolean =>
  state.request.restores
    .list()
    .filter(({ endedAtMs }) => endedAtMs > sinceMs && endedAtMs <= clock.nowMs())
    .some(
      ({ plan, phase, fault, brokenServices = [] }) =>
        plan.target === stack && phase === 'done' && !fault && brokenServices.length === 0,
    );

/** Whether a successful restore has taken the place of this restore's rollback. */
export const isReplaced = ({ state }: { readonly state: State }, id: string): boolean =>
  state.request.restores.list().some(({ phase, replaces }) => phase === 'done' && replaces?.id === id);

/** Lists the successful restores whose safety archive still lacks the writes that came just before the switch. */
export const listDueSafetyArchives = ({ state }: { readonly state: State }): readonly RestoreRecord[] =>
  state.request.restores.list().filter(({ phase, safetyDue }) => phase === 'done' && safetyDue);
