// Reads again what a prune rests on. Retention decides from cached manifests, but old archives may go only while the
// store itself still returns the ones that replace them.
import type { RetentionDecision } from '../../core/archive/retention.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../ports/archive-store.ts';

const MIN_CONFIRMED = 3;
const CONCURRENCY = 8;

/**
 * Downloads the manifests of the newest backups that one stack keeps, at least one for each archive that it loses.
 * `entries` are ordered newest first. Throws if a manifest is missing or damaged, or has lost its trusted signature.
 */
export async function confirmKeptArchives(
  store: ArchiveStore,
  keys: Pick<ArchiveBackend, 'check'>,
  entries: readonly ArchiveStoreEntry[],
  decisions: readonly RetentionDecision[],
): Promise<void> {
  const keptIds = new Set(decisions.flatMap(({ id, isKept }) => (isKept ? id : [])));
  const expiredCount = decisions.length - keptIds.size;
  if (expiredCount === 0) return;
  const kept = entries.filter(
    (entry) => entry.kind === 'archive' && entry.purpose === 'backup' && keptIds.has(entry.id),
  );
  await forEachConcurrently(kept.slice(0, Math.max(MIN_CONFIRMED, expiredCount)), CONCURRENCY, async ({ id }) => {
    const judged = await store.manifest(id, 'cached');
    const { bytes, signature } = await store.manifest(id, 'fresh');
    if (signature !== judged.signature) keys.check(bytes, signature);
  });
}
