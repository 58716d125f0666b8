// Describes the live data that a request replaces or deletes.
import { formatSize } from '../size.ts';

/** `name` is a Docker volume name or the absolute path of a folder. */
export interface ReplacedData {
  readonly kind: 'volume' | 'folder';
  readonly name: string;
  /** The node that holds a volume of a Swarm stack. */
  readonly node?: string;
}

export interface Discard extends ReplacedData {
  readonly stack: string;
  /** An upper bound, because Docker counts sparse files at their full length. Null if the size is unknown. */
  readonly sizeBytesAtMost: number | null;
  /** Data written after this time is not in the archive. Null means that all data is removed without a replacement. */
  readonly sinceMs: number | null;
}

export const formatUtcMinute = (ms: number): string => new Date(ms).toISOString().slice(0, 16).replace('T', ' ');

const formatName = ({ kind, name, node, sizeBytesAtMost }: Discard): string =>
  `${kind} ${name}${node === undefined ? '' : ` on node ${node}`}${sizeBytesAtMost === null ? '' : ` (up to ${formatSize(sizeBytesAtMost)})`}`;

export const formatDiscard = (discard: Discard): string =>
  discard.sinceMs === null
    ? `${formatName(discard)} is removed with all its data`
    : `${formatName(discard)} is replaced; data written since ${formatUtcMinute(discard.sinceMs)} is discarded`;

/** Describes the discarded data after the operation has finished. */
export const formatDiscarded = (discard: Discard): string =>
  discard.sinceMs === null
    ? `${formatName(discard)}, all data`
    : `${formatName(discard)}, data written since ${formatUtcMinute(discard.sinceMs)}`;
