// Reports whether each remote archive store is encrypted, and to whom.
import { plural } from '../../../core/plural.ts';
import type { ArchiveBackend, StoreEncryption } from '../../../ports/archive-backend.ts';
import { type CheckResult, toFailedCheck, toPass, toWarning } from './check-result.ts';

const CHECK = 'encryption';

/** Returns one result for each S3 or SFTP store. */
export async function checkEncryption(
  archives: Pick<ArchiveBackend, 'encryption' | 'replicas' | 'recipients'>,
): Promise<readonly CheckResult[]> {
  const results: CheckResult[] = [];
  for (const { name, encryption } of [{ name: null, encryption: archives.encryption }, ...(archives.replicas ?? [])])
    if (encryption !== undefined)
      results.push(
        await checkStore(name, encryption, archives.recipients).catch((error: unknown) =>
          toFailedCheck(CHECK, error, ''),
        ),
      );
  return results;
}

async function checkStore(
  replica: string | null,
  encryption: StoreEncryption | null,
  recipients: readonly string[],
): Promise<CheckResult> {
  const store = replica === null ? 'the main store' : `replica ${replica}`;
  const warn = (says: string, help: string): CheckResult => toWarning(CHECK, says, help);
  if (encryption === null)
    return toPass(CHECK, `${store} has \`encrypt: false\`, so its server can read the archived data`);
  const found = await encryption.inspect();
  if (found === null) {
    const fill =
      replica === null
        ? 'add a replica with an empty prefix or path to windlass.yaml, run `windlass backups replicate`, make that replica the main store'
        : 'give it an empty prefix or path in windlass.yaml, run `windlass backups replicate`';
    return warn(
      `${store} is not encrypted, so its server can read the archived data`,
      `to replace it with an encrypted one, ${fill}, restart the controller, run \`windlass recovery-kit FILE\`, and delete the old copy once you need none of its archives; \`encrypt: false\` keeps it as it is`,
    );
  }
  const { plainArchives, pendingRecipients } = found;
  if (plainArchives > 0)
    return warn(
      `${store} still has ${plural(plainArchives, 'unencrypted archive')}`,
      `once newer backups replace them, run \`windlass backups prune${replica === null ? '' : ` --store ${replica}`}\``,
    );
  if (pendingRecipients.length > 0)
    return warn(
      `${store} is not encrypted to ${pendingRecipients.join(', ')} yet`,
      replica === null ? 'take a backup' : 'run `windlass backups replicate`',
    );
  const others =
    recipients.length === 0
      ? ' only; keep a copy of it on another machine'
      : ` and ${plural(recipients.length, 'recipient')}`;
  return toPass(CHECK, `${store} is encrypted to the controller's age key${others}`);
}
