// What the start check holds a stack for, and what an operator has accepted of that.

import type { HoldFacts } from '../../core/start-check/stake.ts';

/** Identifies the change that a hold or an acceptance is about. */
export interface HeldChange {
  /** The digest of the desired state. */
  readonly digest: string;
  readonly commit: string;
  /** Set if the deploy itself may change the digest, by generating a secret or by keeping an identical build. */
  readonly isProvisional?: boolean;
}

export interface StartHoldRecord extends HeldChange, HoldFacts {
  /** Set if services have been down ever since the hold began. Its alert then reports their outage too. */
  readonly isDown?: boolean;
  /** Set if the hold is of a heal, while the status is about a newer commit that is not deployed. */
  readonly isBehind?: boolean;
}

export interface Acceptance extends HeldChange {
  /** The messages of the accepted stakes. */
  readonly stakes: readonly string[];
  readonly atMs: number;
}
