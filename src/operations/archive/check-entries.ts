// Reads the entries of an archive to find what its digests do not show: that a restore could not write them.
import type { Manifest } from '../../core/archive/manifest.ts';
import { ENTRY_LIMITS, EntryValidator } from '../../core/archive/validate-entries.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { OwnerLimit } from '../../ports/payloads.ts';

/** From this version on, a backup applies the same rules. */
const FIRST_CHECKED_VERSION = 6;

/**
 * Throws PAYLOAD_HOSTILE for an entry that no restore can write, or PAYLOAD_NO_WAY for a folder or file with an owner
 * other than `owner`. It reads only the payloads that could have such an entry.
 */
export async function assertRestorableEntries(
  { files }: ArchiveBackend,
  store: ArchiveStore,
  { version, payloads }: Manifest,
  owner: OwnerLimit | null,
  signal: AbortSignal,
): Promise<void> {
  for (const payload of payloads) {
    const { kind, name, format, blob } = payload;
    const limit = kind === 'volume' || kind === 'anonymous' ? null : owner;
    if (format.startsWith('raw') || (version >= FIRST_CHECKED_VERSION && limit === null)) continue;
    const validator = new EntryValidator(ENTRY_LIMITS);
    const data = { payload: name, cure: 'get its files with `windlass backups extract`' };
    await files?.scan(store.readBlob(blob.digest, signal), payload, (entry) => {
      const violation = validator.addAlone(entry);
      if (violation)
        throw new Fault('PAYLOAD_HOSTILE', `${kind} ${name} cannot be restored: ${violation.summary}`, { data });
      if (limit && (entry.uid !== limit.uid || !limit.gids.includes(entry.gid)))
        throw new Fault(
          'PAYLOAD_NO_WAY',
          `cannot restore ${name} without root or \`archives.helperImage\`: it has files that belong to ${entry.uid}:${entry.gid}`,
          { data: { payload: name } },
        );
    });
  }
}
