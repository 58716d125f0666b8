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

export interface ServiceHold extends HoldFacts {
  /** The services whose containers wait for the hold. */
  readonly services: readonly string[];
}

export interface StartHoldRecord extends HeldChange, ServiceHold {
  /** Set if services have been down ever since the hold began. Its alert then reports their outage too. */
  readonly isDown?: boolean;
  /** Set if the hold is of a heal, while the status is about a newer commit that is not deployed. */
  readonly isBehind?: boolean;
  /** Set if only the deploy could find the stakes, as after it has pulled or built an image. */
  readonly isFromDeploy?: boolean;
  /** Set from the acceptance until the status shows what has become of the change. */
  readonly isAccepted?: boolean;
  /** The time of an acceptance that this hold has followed, or 0. */
  readonly afterAcceptanceAtMs?: number;
}

export interface Acceptance extends HeldChange {
  /** The messages of the accepted stakes. */
  readonly stakes: readonly string[];
  readonly atMs: number;
}
