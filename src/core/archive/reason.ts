// Says why an archive was taken. The values are stored and printed, so they must not change.

/** A `client-update` is the update of another stack, which uses a database of the archived one. */
export const UPDATE_REASONS = ['update', 'client-update'] as const;

/** Retention depends on these reasons, so the manifest has them. The others are only in the controller's state. */
type UpdateReason = (typeof UPDATE_REASONS)[number];

export type ArchiveReason =
  UpdateReason | 'schedule' | 'manual' | 'hook' | 'rehearsal' | 'drill' | 'request' | 'restore' | 'upgrade';

export const isUpdateReason = (reason: ArchiveReason | null | undefined): reason is UpdateReason =>
  UPDATE_REASONS.some((other) => other === reason);

const DESCRIPTIONS: Readonly<Record<ArchiveReason, string>> = {
  update: 'before an update',
  'client-update': "before a client's update",
  schedule: 'on schedule',
  manual: 'on command',
  hook: 'by a hook',
  rehearsal: 'for a rehearsal',
  drill: 'for a drill',
  request: 'for a request',
  restore: 'for a restore',
  upgrade: 'before a database upgrade',
};

export const describeReason = (reason: ArchiveReason): string => DESCRIPTIONS[reason];
