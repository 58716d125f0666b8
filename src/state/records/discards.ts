// The live data that a request replaces or deletes.

/** `name` is a Docker volume name or the absolute path of a folder. */
export interface ReplacedData {
  readonly kind: 'volume' | 'folder';
  readonly name: string;
}

export interface Discard extends ReplacedData {
  readonly stack: string;
  /** An upper bound, because Docker counts sparse files at their full length. Null if the size is unknown. */
  readonly sizeBytesAtMost: number | null;
  /** Data written after this time is not in the archive. Null means that all data is removed without a replacement. */
  readonly sinceMs: number | null;
}

/** Stored as `discards/<id>`, with the same retention as other request records. */
export interface DiscardsRecord {
  readonly id: string;
  readonly discards: readonly Discard[];
  /** When the request was claimed. */
  readonly endedAtMs: number;
}
