// The six status conditions of a stack, and the reasons that they can have.

export const CONDITION_TYPES = ['Ready', 'Reconciling', 'Stalled', 'Healthy', 'Drifted', 'Verified'] as const;
export type ConditionType = (typeof CONDITION_TYPES)[number];

export const REASONS = [
  'Succeeded',
  'Progressing',
  'Retrying',
  'Failed',
  'InvalidSpec',
  'RenderFailed',
  'Conflict',
  'DependencyNotReady',
  'DependencyCycle',
  'EngineUnreachable',
  'EngineChanged',
  'EngineDuplicate',
  'SourceUnreachable',
  'DiskFull',
  'ImageMissing',
  'ImageReplaced',
  'BuildFailed',
  'PortConflict',
  'VolumeChanged',
  'Unhealthy',
  'CrashLoop',
  'OneShotFailed',
  'SettleTimeout',
  'Settled',
  'DriftDetected',
  'DriftHealed',
  'PersistentDrift',
  'DriftIgnored',
  'InSync',
  'Suspended',
  'Stopped',
  'Held',
  'BackingUp',
  'OutsideWindow',
  'WaitingForJob',
  'WaitingForBackup',
  'PruneGuarded',
  'UninstallFailed',
  'Removed',
  'HookFailed',
  'RehearsalFailed',
  'RehearsalInconclusive',
  'RestoreFailed',
  'UpgradeRequired',
  'UpgradeFailed',
  'RolledBack',
  'RollbackFailed',
  'Superseded',
  'NotVerified',
  'Verified',
  'VerifyDisabled',
  'HistoryRewritten',
  'CommitNotPushed',
  'PolicyDrift',
  'Idle',
  'Unknown',
] as const;
export type Reason = (typeof REASONS)[number];

export interface Condition {
  readonly type: ConditionType;
  readonly status: 'True' | 'False' | 'Unknown';
  readonly reason: Reason;
  readonly message: string;
  /** The commit that the condition describes, or '' if none is known. */
  readonly revision: string;
  /** The hook action or the service that has failed. It tells two failures with the same reason apart. */
  readonly subject?: string;
  /** How a paused or rolled back stack last compared with git. Ready keeps it for the lists, which do not read git. */
  readonly sync?: 'synced' | 'pending' | 'unknown';
  /** When status, reason or subject last changed. */
  readonly sinceMs: number;
}

export const findCondition = (conditions: readonly Condition[], type: ConditionType): Condition | undefined =>
  conditions.find((condition) => condition.type === type);
