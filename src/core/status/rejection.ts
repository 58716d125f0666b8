// The reasons for which the newest commit of a reachable source is rejected.
import type { Fault } from '../fault.ts';

const REASONS_BY_CODE = {
  NOT_VERIFIED: 'NotVerified',
  HISTORY_REWRITTEN: 'HistoryRewritten',
  COMMIT_NOT_PUSHED: 'CommitNotPushed',
} as const;

export type RejectionReason = (typeof REASONS_BY_CODE)[keyof typeof REASONS_BY_CODE];

export const REJECTION_REASONS: readonly RejectionReason[] = Object.values(REASONS_BY_CODE);

export const isRejectionReason = (reason: string): boolean => REJECTION_REASONS.some((known) => known === reason);

/** Undefined for a fault that is no rejection. */
export const findRejectionReason = ({ code }: Fault): RejectionReason | undefined =>
  (REASONS_BY_CODE as Readonly<Record<string, RejectionReason>>)[code];

/** The commit does not descend from the accepted one. */
export const isAncestryFault = ({ code }: Fault): boolean =>
  code === 'HISTORY_REWRITTEN' || code === 'COMMIT_NOT_PUSHED';
