// Checks that a restore could write every file entry in an archive's payloads. Intact digests do not show that.
import type { Manifest } from '../../core/archive/manifest.ts';
import { ENTRY_LIMITS, EntryValidator } from '../../core/archive/validate-entries.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';

/** Archives with this manifest version or a later one need no check, because their backup applied the same rules. */
const FIRST_CHECKED_VERSION = 6;

/** Throws PAYLOAD_HOSTILE for an entry that no restore can write. It reads only the payloads that could have one. */
export async function assertRestorableEntries(
  { files }: ArchiveBackend,
  store: ArchiveStore,
  { version, payloads }: Manifest,
  signal: AbortSignal,
): Promise<void> {
  if (version >= FIRST_CHECKED_VERSION) return;
  for (const payload of payloads) {
    const { kind, name, format, blob } = payload;
    if (format.startsWith('raw')) continue;
    const validator = new EntryValidator(ENTRY_LIMITS);
    const data = { payload: name, cure: 'get its files with `windlass backups extract`' };
    await files?.scan(store.readBlob(blob.digest, signal), payload, (entry) => {
      const violation = validator.addAlone(entry);
      if (violation)
        throw new Fault('PAYLOAD_HOSTILE', `${kind} ${name} cannot be restored: ${violation.summary}`, { data });
    });
  }
}
