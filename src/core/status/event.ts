// Events and run history. Only a change of state produces an event; a reconcile that changes nothing produces none.

import type { ActionOutline } from '../hook/outline.ts';
import { parseRequestTrigger } from '../request/run-trigger.ts';
import type { RestoredVersion } from '../state/revision.ts';
import type { Reason } from './condition.ts';
import type { Rehearsal } from './rehearsal.ts';
import type { RunCause } from './run-cause.ts';

/** A change of a condition is published under the condition's reason. */
export type EventReason =
  | Reason
  | 'ActionFailed'
  | 'ActionRequested'
  | 'ArchiveRemoved'
  | 'BackedUp'
  | 'BackupFailed'
  | 'BackupOpened'
  | 'BackupSkipped'
  | 'BackupStands'
  | 'Bootstrapped'
  | 'ControllerBackedUp'
  | 'DataEmptied'
  | 'ControllerBackupFailed'
  | 'CommandStarted'
  | 'CountChanged'
  | 'DataAcknowledged'
  | 'Deployed'
  | 'DriftEnded'
  | 'Drilled'
  | 'DrillFailed'
  | 'DrillPartial'
  | 'DumpReplaced'
  | 'DumpUnproven'
  | 'EngineRecovered'
  | 'FileConflictResolved'
  | 'FilesAhead'
  | 'ForgeFailed'
  | 'ForgeRecovered'
  | 'HoldEnded'
  | 'HookIncomplete'
  | 'HookResumed'
  | 'HooksLost'
  | 'ImageAvailable'
  | 'ImageCheckFailed'
  | 'ImageCheckRecovered'
  | 'ImageFound'
  | 'ImageNotFollowed'
  | 'ImageRecorded'
  | 'JobFailed'
  | 'PageFailed'
  | 'PageRecovered'
  | 'JobRecovered'
  | 'KeptDataRemoved'
  | 'LeaseLost'
  | 'LossAccepted'
  | 'PortExposed'
  | 'ProjectSkipped'
  | 'FileIgnored'
  | 'Recovered'
  | 'Rehearsed'
  | 'RollbackRequested'
  | 'TablesShrank'
  | 'UpdateUnrehearsed'
  | 'RehearsalSkipped'
  | 'ReplicaNotPruned'
  | 'Replicated'
  | 'StoreDamaged'
  | 'ReplicationFailed'
  | 'Request'
  | 'Restored'
  | 'RollbackEnded'
  | 'Upgraded'
  | 'Resumed'
  | 'RetiredMarkFailed'
  | 'RetentionTightened'
  | 'ClockJumped'
  | 'StatusPublished'
  | 'StatusPublishFailed'
  | 'SafetyArchive'
  | 'ScaledByHand'
  | 'ImageFilesHidden'
  | 'FilesKeepOwner'
  | 'SecretNotRead'
  | 'SecretRemoved'
  | 'SecretRevealed'
  | 'SecretSet'
  | 'SecretsExported'
  | 'SecretsImported'
  | 'SourceRecovered'
  | 'StillStopped'
  | 'Uninstalled'
  | 'OldCopyStopped'
  | 'VariableUnset'
  | 'VolumeLeft'
  | 'DataVanished'
  | 'WriteAheadLog';

export type NewEvent = Omit<StackEvent, 'seq' | 'atMs' | 'reason'> & { readonly reason: EventReason };

export interface StackEvent {
  /** The sequence number, which the store increments for each event. It is 0 until the event is stored. */
  readonly seq: number;
  readonly atMs: number;
  readonly stack: string;
  readonly level: 'info' | 'warning' | 'error';
  /** An `EventReason`, unless another version of Windlass stored the event. */
  readonly reason: string;
  readonly message: string;
  readonly revision: string;
  /** Set if `revision` is that of a restore, and so no commit of the repository. It is looked up when the event is read. */
  readonly restored?: RestoredVersion;
}

/** The redacted end of a failed container's log. It may quote data, so it is shown only where logs are. */
export interface KeptLog {
  readonly service: string;
  readonly lines: readonly string[];
}

export const BACKUP_OPERATIONS: readonly string[] = ['backup', 'drill'];

/** One run of an operation, as `windlass history` shows it. */
export interface RunRecord {
  readonly id: string;
  readonly stack: string;
  readonly operation: string;
  readonly trigger: string;
  /** What made a deploy, heal or request necessary. Empty if that is not known. Absent in other runs and older records. */
  readonly causes?: readonly RunCause[];
  readonly revision: string;
  readonly digest: string;
  readonly startedAtMs: number;
  /** This is 0 while the run is in progress. */
  readonly endedAtMs: number;
  readonly outcome: 'running' | 'succeeded' | 'failed' | 'cancelled' | 'superseded' | 'interrupted' | 'inconclusive';
  readonly message: string;
  readonly changes: readonly string[];
  /** What the health check printed that made the run fail, redacted. It may have several lines. */
  readonly healthCheck?: string;
  /** The last lines of the database tool that made the run fail, redacted. They may quote data, so they are never published. */
  readonly output?: readonly string[];
  /** The log of the service that made the run fail, or of the failing one that a rollback replaced. */
  readonly log?: KeptLog;
  /** The name of the job, if the operation is `job`. */
  readonly job?: string;
  /** The result of a run whose operation is `rehearsal`. Only such a run can be `inconclusive`. */
  readonly rehearsal?: Rehearsal;
  /** Set if `stack` is the temporary copy of a drill or rehearsal. The history of the fleet omits such a run. */
  readonly isCopy?: true;
  /** Set if a deploy has ended before it ran a hook or changed a container, as when its rehearsal has failed. */
  readonly hasChangedNothing?: true;
  /** The hook phases that ran, in order. Absent if none ran. */
  readonly hooks?: readonly HookRecord[];
}

/** Says what became of a version after its deploy had succeeded. */
export const LATER_FAILURES = {
  crashed: 'this version got into a crash loop afterwards',
  'rolled-back': 'this version was rolled back afterwards',
} as const;
export type LaterFailure = keyof typeof LATER_FAILURES;

/** A return to the deployed version in git runs the hooks of a rollback and is stored as one, but nobody has rolled back. */
export const nameOperation = ({ operation, causes = [] }: Pick<RunRecord, 'operation' | 'causes'>): string =>
  operation === 'rollback' && causes.length > 0 && causes.every(({ kind }) => kind !== 'rollback')
    ? 'revert'
    : operation;

/**
 * Whether the run stands for a request as a whole, whose steps are runs of their own. Its `revision` is then the commit at
 * which the request was carried out, and no version of the stack. Its `changes` are the lines of the request's plan.
 */
export const isWholeRequest = ({ trigger, causes = [] }: Pick<RunRecord, 'trigger' | 'causes'>): boolean =>
  causes.some(({ kind, name }) => kind === 'request' && name === parseRequestTrigger(trigger));

/** Whether the run's hooks ran on a temporary copy of the stack. Their logs were then removed with that copy. */
export const runsHooksOnCopy = ({ operation }: Pick<RunRecord, 'operation'>): boolean =>
  operation === 'drill' || operation === 'rehearsal';

/** The result of one hook phase of a run. `windlass hooks log` shows an action's full log. */
export interface HookRecord {
  readonly phase: string;
  readonly outcome: string;
  /** The redacted explanation of the outcome. It may be empty. */
  readonly message: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** Describes the replica counts that were changed externally during the phase, and how each was handled. */
  readonly changed?: readonly string[];
  /** How often the phase was resumed after an interruption. */
  readonly resumes: number;
  /** All actions of the phase, from which the run's state diagram is built again. Absent in older records. */
  readonly outline?: readonly ActionOutline[];
  readonly actions: readonly {
    /** Absent in older records. */
    readonly id?: string;
    /** The branch that an `if` took. */
    readonly branch?: 'yes' | 'no';
    readonly name: string;
    readonly result: string;
    readonly message: string;
    readonly tries: number;
    readonly durationMs: number;
    /** The last lines of the action's log, redacted. */
    readonly tail: readonly string[];
  }[];
}
