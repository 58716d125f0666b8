// Defines the status document that the controller publishes to git. It informs people and never authorises anything.
import type { RestoreCaveat } from '../archive/caveats.ts';
import type { FailedDrill } from '../archive/failed-drill.ts';
import type { ArchiveReason } from '../archive/reason.ts';
import type { RequestSummary } from '../request/summary.ts';
import type { SharedPlace } from '../storage/shared-places.ts';

export const STATUS_FORMAT = 1;
export const MAX_STATUS_BYTES = 2 * 1024 * 1024;
/** An unchanged document is published again after this long, so that its age shows whether the controller runs. */
export const STATUS_REFRESH_MS = 15 * 60_000;
export const STATUS_STALE_MS = 4 * STATUS_REFRESH_MS;

interface ArchiveFacts {
  readonly id: string;
  readonly partial?: true;
  readonly vanished?: true;
  /** When the archive last passed `backups verify`. */
  readonly readAtMs: number | null;
  /** When the archive last passed a drill. */
  readonly verifiedAtMs: number | null;
  /** Set if the last drill of the archive, or of a member of the group, has failed. */
  readonly failedDrill?: FailedDrill;
  readonly damagedAtMs: number | null;
  readonly durationMs: number | null;
  readonly replicas: readonly string[];
  /** The replica to read the archive from. Present only if the main store lacks the archive. */
  readonly store?: string;
  /** Set if retention or `backups remove` took the archive out of the main store. */
  readonly removed?: true;
  readonly wasOf: string | null;
  /** The document of an earlier release has neither of these two. */
  readonly commit?: string | null;
  readonly reason?: ArchiveReason | null;
}

/** An entry of `backups list -o json`, with the data that a partial archive leaves out. */
export type PublishedArchive = ArchiveFacts &
  (
    | {
        readonly kind: 'archive';
        readonly stack: string;
        readonly group: string | null;
        readonly purpose: 'backup' | 'safety';
        readonly madeAtMs: number;
        readonly orderMs?: number;
        readonly sizeBytes: number;
        readonly blobs: number;
        readonly uncovered?: readonly string[];
        readonly caveats?: readonly RestoreCaveat[];
        /** Set for the safety archive of a partial restore, which holds only these volumes and folders. */
        readonly only?: readonly string[];
      }
    | {
        readonly kind: 'group';
        readonly group: string;
        readonly madeAtMs: number;
        readonly orderMs?: number;
        readonly members: readonly { readonly stack: string; readonly archive: string }[];
      }
    | { readonly kind: 'damaged'; readonly code: string; readonly why: string }
  );

/** A ledger receipt, as `requests --receipt` prints it. */
export interface PublishedReceipt {
  readonly id: string;
  readonly claimedAtMs: number;
}

/** The fleet and environment of the trust anchor. */
export interface StatusIdentity {
  readonly fleet: string;
  readonly environment: string;
}

export interface StatusContent {
  /** Null for a controller without a trust anchor. */
  readonly identity: StatusIdentity | null;
  /** The last commit that the controller accepted. */
  readonly commit: string | null;
  /** The declared and the deployed stacks. */
  readonly stacks: readonly string[];
  /** Newest first. Null if the archive store could not be listed, which `problems` explains. */
  readonly archives: readonly PublishedArchive[] | null;
  /** The IDs of the archives that only a replica has. Null if they are unknown, or too many to list. */
  readonly replicaOnly?: readonly string[] | null;
  /** The volumes and folders that several stacks mount. Absent if there are none. */
  readonly sharedData?: readonly SharedPlace[];
  /** Absent if there are none. */
  readonly sharedServers?: readonly SharedServer[];
  /** Unfinished requests first, then newest first. */
  readonly requests: readonly RequestSummary[];
  /** Newest first. */
  readonly receipts: readonly PublishedReceipt[];
  /** How many of the oldest entries the size limit dropped. If any were, absence from a list proves nothing. */
  readonly omitted: { readonly archives: number; readonly requests: number; readonly receipts: number };
  /** What the controller could not read. */
  readonly problems: readonly string[];
}

export interface StatusDocument extends StatusContent {
  readonly format: typeof STATUS_FORMAT;
  /** Increases with every document of a controller, even if its clock goes back. */
  readonly sequence: number;
  readonly publishedAtMs: number;
}

export type StatusUnknownReason =
  | 'not-published'
  | 'no-remote'
  | 'unreachable'
  | 'oversized'
  | 'malformed'
  | 'bad-signature'
  | 'untrusted-key'
  | 'other-fleet'
  | 'rolled-back';

/** What a clone knows about the controller. */
export type StatusReading =
  | {
      readonly kind: 'verified';
      readonly document: StatusDocument;
      readonly ageMs: number;
      readonly isStale: boolean;
      /** The fingerprint of the controller's key. */
      readonly key: string;
      /**
       * True if nothing vouched for the controller's key, so that this clone has just recorded it as trusted on first
       * use.
       */
      readonly isFirstUse: boolean;
    }
  | { readonly kind: 'unknown'; readonly reason: StatusUnknownReason; readonly detail: string; readonly help: string };

/** Each fleet and environment has its own ref, so that several controllers can share a repository. */
export function getStatusRef(identity: StatusIdentity | null): string {
  if (identity === null) return 'refs/windlass/status/default';
  const name = `${identity.environment}-${identity.fleet}`;
  return `refs/windlass/status/${name.replace(/[^A-Za-z0-9-]/g, '_')}`;
}

/** The database servers of a stack, and the other stacks that depend on that stack or can reach them. */
export interface SharedServer {
  readonly stack: string;
  readonly services: readonly string[];
  readonly clients: readonly string[];
}
