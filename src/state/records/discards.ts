// The live data that a request replaces or deletes.
import type { Discard } from '../../core/request/discard.ts';

/** Stored as `discards/<id>`, with the same retention as other request records. */
export interface DiscardsRecord {
  readonly id: string;
  readonly discards: readonly Discard[];
  /** When the request was claimed. */
  readonly endedAtMs: number;
}
