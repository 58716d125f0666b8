// The stored state of drills: what a running drill must clean up, and each stack's last result.
import type { Store } from '../../../ports/store.ts';

/** Stored as `drilling/<id>` before the drill changes anything, and deleted after its cleanup. */
export interface ActiveDrillRecord {
  readonly id: string;
  readonly stack: string;
  readonly startedAtMs: number;
  /** The archives that must be kept until the drill ends. */
  readonly archives: readonly string[];
  /** The Compose projects that the drill may have created, in creation order. */
  readonly names: readonly string[];
  /** The pin that each archive had before the drill, or null if it had none. */
  readonly pinsBefore: Readonly<Record<string, string | null>>;
}

/** The result of a stack's last drill, stored as `last-drill/<stack>`. */
export interface LastDrill {
  /** The archive ID, or an empty string if no archive was found. */
  readonly archive: string;
  readonly outcome: 'verified' | 'failed';
  /** The error code, or an empty string on success. */
  readonly code: string;
  /** The summary or error message, with secrets redacted. */
  readonly message: string;
  readonly atMs: number;
  readonly durationMs: number;
}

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
