// A backup of the controller in the form of an archive, and the order and retention of those backups.
import { canonicalBytes } from '../archive/canonical-json.ts';
import { ARCHIVE_FORMAT, type BlobRef, readManifest } from '../archive/manifest.ts';

export interface Rank {
  /**
   * Each `windlass bootstrap` raises the generation, and a higher one wins over a later time. A replaced controller
   * therefore cannot outrank its successor by writing a later backup.
   */
  readonly generation: number;
  readonly madeAtMs: number;
}

export interface BackupEntry extends Rank {
  readonly id: string;
  /**
   * The encrypted backup. Null for a probe, an empty entry with which `windlass bootstrap` asks a running controller
   * for a sign of life.
   */
  readonly blob: BlobRef | null;
}

const KEPT_BACKUPS = 10;
/**
 * Old backups are removed only once a store has more entries than this, because each removal costs several calls to it.
 */
const MAX_ENTRIES = 15;

export const compareRanks = (a: Rank, b: Rank): number => a.generation - b.generation || a.madeAtMs - b.madeAtMs;

export const encodeEntry = (controller: string, { generation, madeAtMs, blob }: Omit<BackupEntry, 'id'>): Uint8Array =>
  canonicalBytes({
    format: ARCHIVE_FORMAT,
    version: 1,
    madeAtMs,
    stack: 'controller',
    spec: { controller, generation },
    payloads: [],
    files: blob ? [{ path: 'controller.json.gz.age', mode: '100644', blob }] : [],
  });

/** Returns null for the backup of another controller, which may have the same signing key. */
export function parseEntry(controller: string, bytes: Uint8Array): BackupEntry | null {
  const parsed = readManifest(bytes);
  if (parsed.kind !== 'archive' || parsed.manifest.spec['controller'] !== controller) return null;
  const { spec, madeAtMs, files } = parsed.manifest;
  return { id: parsed.id, generation: Number(spec['generation']), madeAtMs, blob: files[0]?.blob ?? null };
}

/** Selects the controller's backups and probes to remove from a store. `entries` are sorted, highest rank first. */
export function selectExpired(entries: readonly BackupEntry[]): readonly BackupEntry[] {
  if (entries.length <= MAX_ENTRIES) return [];
  const kept = entries.filter(({ blob }) => blob !== null).slice(0, KEPT_BACKUPS);
  return entries.filter((entry) => !kept.includes(entry));
}
