// Finds out at which commit an archive was taken, and why. The reason comes from its manifest, from the state, or for
// an archive of an earlier release from the run history.
import type { ArchiveReason } from '../core/archive/reason.ts';
import { parseRequestTrigger } from '../core/request/run-trigger.ts';
import type { RunRecord } from '../core/status/event.ts';
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { StateStore } from '../ports/store.ts';
import { formatBackupRunMessage } from './codecs/backup-run-message.ts';
import { findRestoredVersion } from './restored-revisions.ts';
import type { State } from './state.ts';

type Sources = { readonly state: State; readonly store: Pick<StateStore, 'runs'> };

export interface ArchiveOrigin {
  /** The commit of the repository that the stack ran, or null if that is not known. */
  readonly commit: string | null;
  /** Why the archive was taken, or null if that is not known. */
  readonly reason: ArchiveReason | null;
}

export function createOriginFinder(deps: Sources): (entry: ArchiveStoreEntry) => ArchiveOrigin {
  const findReason = createReasonFinder(deps);
  return (entry) => {
    const revision = entry.kind === 'archive' ? (entry.commit ?? undefined) : undefined;
    // A restored stack runs a revision that git lacks.
    const { commit = null } = findRestoredVersion(deps.state, revision) ?? { commit: revision };
    return { commit, reason: findReason(entry) };
  };
}

/** Translates the trigger of a backup's run. */
export function toArchiveReason(purpose: 'backup' | 'safety', trigger: string): ArchiveReason {
  if (purpose === 'safety') return 'restore';
  if (trigger === 'schedule' || trigger === 'hook') return trigger;
  return parseRequestTrigger(trigger) === null ? 'manual' : 'request';
}

/** The returned function gives null if nothing records the reason. It reads each stack's history at most once. */
export function createReasonFinder(deps: Sources): (entry: ArchiveStoreEntry) => ArchiveReason | null {
  const { reasons, takenForClients } = deps.state.archive;
  const histories = new Map<string, ReadonlyMap<string, ArchiveReason>>();
  return (entry) => {
    if (entry.kind !== 'archive') return null;
    const { id, stack, purpose } = entry;
    const recorded = entry.reason ?? reasons.get(id);
    if (recorded) return recorded;
    if (takenForClients.get(id)) return 'client-update';
    if (purpose === 'safety') return 'restore';
    if (!histories.has(stack)) histories.set(stack, indexReasons(deps.store.runs({ stack })));
    return histories.get(stack)?.get(formatBackupRunMessage(id)) ?? null;
  };
}

/** Maps the message of each backup to its reason. The backup before an update is one that ran inside a deploy. */
function indexReasons(runs: readonly RunRecord[]): ReadonlyMap<string, ArchiveReason> {
  const deploys = runs.filter(({ operation }) => operation === 'deploy' || operation === 'rollback');
  const isInDeploy = (backup: RunRecord): boolean =>
    deploys.some(
      ({ startedAtMs, endedAtMs }) => startedAtMs <= backup.startedAtMs && backup.endedAtMs <= (endedAtMs || Infinity),
    );
  const toReason = (backup: RunRecord): ArchiveReason =>
    backup.trigger === 'hook' && isInDeploy(backup) ? 'update' : toArchiveReason('backup', backup.trigger);
  return new Map(runs.filter(({ operation }) => operation === 'backup').map((run) => [run.message, toReason(run)]));
}
