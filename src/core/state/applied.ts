// The stored records of a stack: its last successful deploy, its unfinished attempt and its hold. None is kept on
// containers.

import type { ServiceAnswer } from '../ask/compare.ts';
import type { FailedCommand } from '../hook/run-state.ts';
import type { Schedule } from '../status/schedule.ts';
import type { Desired } from './desired.ts';
import { haveSameImages, type ImagePins } from './image-pin.ts';
import type { Placement } from './placement.ts';

export type Role = 'running' | 'completed';

/** A job with `manual` or `schedule`. */
export interface AppliedJob {
  readonly name: string;
  readonly manual: boolean;
  readonly schedule?: Schedule;
  /** When this schedule was deployed. Runs that it would have started before then are not made up for. */
  readonly sinceMs: number;
}

export interface Applied extends Placement {
  readonly stack: string;
  readonly project: string;
  readonly desired: Desired;
  /** The source of the revision, which a rollback needs to render it again. */
  readonly source: string;
  readonly revision: string;
  /** The revision that first had this desired state, if a heal or an image update has recorded a later one since. */
  readonly firstRevision?: string;
  /** The commit that made this version, if it is older than `revision`. People know the version by it. */
  readonly commitId?: string;
  /** When this record was made, which a heal does too. */
  readonly atMs: number;
  /** When the version was deployed, if a heal has renewed the record since. */
  readonly deployedAtMs?: number;
  /** By service, the ID of its image. An older record has the ID that the image's tag pointed to at deploy time. */
  readonly imageIds: Readonly<Record<string, string>>;
  /** The images that the containers got. Absent in older records. */
  readonly images?: ImagePins;
  /** Whether each service was running or had completed at the end of the deploy. */
  readonly roles: Readonly<Record<string, Role>>;
  /** The one-shots that failed in the rollback to this version. They count as completed. */
  readonly failedOneShots?: readonly string[];
  /** Whether the containers may be removed when the stack is deleted from git. */
  readonly prune: boolean;
  /** The digest of the hooks, which an uninstall runs but `desired` does not cover. Empty without hooks. */
  readonly hooks?: string;
  readonly jobs?: readonly AppliedJob[];
  /** The digest of what the jobs outside hooks read, such as their scripts. Absent without such jobs, and in older records. */
  readonly jobInputs?: string;
  /** Where the containers have anonymous volumes. Stored only for a remote node, which may be unreachable when it matters. */
  readonly anonymousVolumes?: readonly string[];
}

export const getDeployTime = ({ deployedAtMs, atMs }: Applied): number => deployedAtMs ?? atMs;

/** A Swarm service just before a deploy updated it. Only a later update status belongs to that deploy. */
export interface SentUpdate {
  readonly id: string;
  readonly version: number;
  readonly statusStartedAt: string | null;
}

/** A deploy that has started but not yet succeeded. */
export interface Attempt {
  readonly stack: string;
  readonly digest: string;
  readonly revision: string;
  /** The images that replace deployed ones of the same name, which `digest` does not cover. */
  readonly imageUpdates?: ImagePins;
  readonly count: number;
  readonly startedAtMs: number;
  /** The operation that selects the hook phases. */
  readonly operation: 'install' | 'update' | 'scale' | 'rollback' | 'restore' | 'heal';
  readonly completedPhases: readonly string[];
  /** The digest of each completed phase's hooks when it ran. A phase whose hooks have changed since is due again. */
  readonly phaseDigests?: Readonly<Record<string, string>>;
  /**
   * The post hook phases that must still run, because an operation of this attempt, or of an attempt that it replaced,
   * has run a pre hook or changed containers. Each phase is stored before the operation does either. Absent in older
   * records.
   */
  readonly owedPhases?: readonly string[];
  /** The unfinished operation that last changed containers, in this attempt or in one that it replaced. */
  readonly changedBy?: 'install' | 'update' | 'scale' | 'rollback';
  /** Set once the converge step has succeeded, so that only the stability wait and the post hooks remain. */
  readonly converged: boolean;
  /** Set if an earlier try at the same desired state has converged. */
  readonly wasConverged?: boolean;
  /** Set before the first converge and kept across retries: the containers may no longer match the applied state. */
  readonly touched?: boolean;
  /** Set if this attempt replaced one of another desired state that had already changed containers. */
  readonly followsPartialDeploy?: boolean;
  /** The archive that was taken for this update, before its hooks or containers could change the data. */
  readonly backup?: string;
  /** The same for each other stack whose database the update uses. Null if the update has gone on without one. */
  readonly databaseBackups?: Readonly<Record<string, string | null>>;
  /**
   * The mounts that the archive in `backup` leaves out, by mistake (`uncovered`) and on purpose (`excluded`). Absent if
   * the archive holds all of the stack's data.
   */
  readonly backupGaps?:
    | { readonly uncovered: readonly string[]; readonly excluded: readonly string[]; readonly isEmpty: boolean }
    | undefined;
  /**
   * The services that stay stopped until they are replaced, with the replica counts that a failure restores. An attempt
   * inherits them from the one that it replaces.
   */
  readonly stopped?: Readonly<Record<string, number>> | undefined;
  /**
   * For an update with a gate: how the live stack answered before any attempt changed it, and how the rehearsal's copy
   * answered after this update, which shows the ports that speak HTTP. `failure` describes the live stack's bad answers,
   * which keep it from being healthy until a deploy succeeds.
   */
  readonly answers?: {
    readonly before: readonly ServiceAnswer[];
    readonly ofCopy: readonly ServiceAnswer[];
    /** The services whose `ofCopy` is from an older version, because the rehearsal did not get to ask them. */
    readonly untried?: readonly string[];
    readonly failure?: string;
  };
  /** How often a one-shot service, the pre phase or a start-first update has failed at this revision and digest. */
  readonly oneShotFailures?: number;
  /** The completed one-shots whose containers a partial restore has removed, so that they run again. */
  readonly dueOneShots?: readonly string[];
  /** The hook actions that a partial restore skips. */
  readonly omittedActions?: readonly { readonly phase: string; readonly id: string }[];
  /** Set if a partial restore runs the update hooks. `earlyServices` are started before `pre_update`. */
  readonly migration?: { readonly earlyServices: readonly string[] };
  /** The one-shots whose failure this rollback has got past. */
  readonly failedOneShots?: readonly string[];
  /** Set if `lastFault` is a failure of the kind that `oneShotFailures` counts, which is retried only a few times. */
  readonly isLimited?: boolean;
  /**
   * Set if `lastFault` is that of a migration that is not run again. It is the digest of the deploy hooks, because a
   * commit that changes those may be the fix.
   */
  readonly unrepeatedHooks?: string;
  /** When a try last failed because of a migration. A one-shot that has failed since has not been reported. */
  readonly migrationFailedAtMs?: number;
  /** A failure of `pre_update` that no try has recorded yet. `phase` is the digest of that phase. */
  readonly unreportedCommand?:
    | { readonly command: FailedCommand; readonly message: string; readonly phase: string }
    | undefined;
  /** Set if `lastFault` is that of a rehearsal that an operator has cancelled, which is not retried at all. */
  readonly isCancelled?: boolean;
  /** By Swarm service, its state just before this deploy updated it. Each entry is stored before the update is sent. */
  readonly sentUpdates?: Readonly<Record<string, SentUpdate>>;
  /** By service, how often an update that Swarm paused has been continued. */
  readonly continuations?: Readonly<Record<string, number>>;
  readonly lastFault: { readonly code: string; readonly message: string } | null;
}

/** What an attempt deploys. */
export type AttemptTarget = Pick<Attempt, 'stack' | 'digest' | 'revision' | 'imageUpdates'>;

/** Whether the attempt was for this desired state and these images. */
export const hasSameTarget = (attempt: Attempt | null, digest: string, imageUpdates: ImagePins): boolean =>
  attempt?.digest === digest && haveSameImages(attempt.imageUpdates, imageUpdates);

/** Whether containers may come from an unfinished deploy of another desired state, or of other images. */
export const hasPartialDeploy = (attempt: Attempt | null, digest: string, imageUpdates: ImagePins): boolean =>
  attempt?.touched === true && (!hasSameTarget(attempt, digest, imageUpdates) || attempt.followsPartialDeploy === true);

export const listStoppedServices = (attempt: Attempt | null): readonly string[] => Object.keys(attempt?.stopped ?? {});

/** Counts the failures with limited retries at this commit and desired state. A change of either resets the count. */
export const countOneShotFailures = (attempt: Attempt | null, revision: string, digest: string): number =>
  attempt?.revision === revision && attempt.digest === digest ? (attempt.oneShotFailures ?? 0) : 0;

/** Pauses the reconciliation of a stack. The operator or an operation on data sets it. */
export interface Hold {
  readonly kind: 'suspended' | 'stopped' | 'held';
  readonly reason: string;
  readonly sinceMs: number;
  /** If 0, the hold lasts until the stack is resumed. */
  readonly untilMs: number;
  /** The service that the hold is limited to. Empty for the whole stack. */
  readonly service: string;
  /** The stack's source digest when the hold began. The hold ends when a commit changes that version of the stack. */
  readonly whileDeclared?: string;
  /**
   * Why an operation on data set the hold:
   * - `restored`: keeps a deploy from git from replacing the restored version.
   * - `unrestored`: keeps a stack whose restore did not finish from starting with empty volumes.
   * - `moved`: keeps a stack from starting under its old name during or after a move.
   */
  readonly because?: 'restored' | 'unrestored' | 'moved';
  /** The stack on another node that has taken this one's place. Nothing may start this one, and it is stopped if it runs. */
  readonly replacedBy?: string;
}
