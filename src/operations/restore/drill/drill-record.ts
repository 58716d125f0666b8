// The stored state of drills: what a running drill must clean up, and each stack's last result.
import type { Store } from '../../../ports/store.ts';
import type { ActiveDrillRecord, LastDrill } from '../../../state/records/drill.ts';

export const drillKey = (id: string): string => `drilling/${id}`;
export const listActiveDrills = (store: Store): readonly ActiveDrillRecord[] =>
  [...store.values('drilling/').values()] as ActiveDrillRecord[];

export const lastDrillKey = (stack: string): string => `last-drill/${stack}`;
export const getLastDrill = (store: Store, stack: string): LastDrill | null =>
  (store.value(lastDrillKey(stack)) as LastDrill | undefined) ?? null;

/** The state key for the archive and time of a stack's last successful drill. */
export const lastVerifiedKey = (stack: string): string => `last-verified/${stack}`;

/** The state key for the time at which an archive last passed a drill. */
export const drilledKey = (archive: string): string => `archive-drilled/${archive}`;
export const getDrilledTime = (store: Store, archive: string): number | null =>
  (store.value(drilledKey(archive)) as number | undefined) ?? null;
