// Reports whether the controller could be restored on another host: its recovery kit, and its backups.
import { formatAge } from '../../../core/status/format-condition.ts';
import type { BackupStore } from '../../../operations/archive/own-backup-store.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { type BackupDependencies, canBackUp } from '../../../operations/self-backup/collect-setup.ts';
import { collectKit, listChangedParts } from '../../../operations/self-backup/kit.ts';
import { findOtherSettings, SelfBackup } from '../../../operations/self-backup/self-backup.ts';
import type { SelfBackupRecord } from '../../../state/records/self-backup.ts';
import { findController } from '../controller-link.ts';
import { type CheckResult, toFailedCheck } from './check-result.ts';

const [KIT, BACKUP] = ['kit', 'recovery'];
const KIT_HELP = 'run `windlass recovery-kit FILE`, and keep that file on another machine';

const pass = (check: string, says: string): CheckResult => ({ check, ok: true, says, help: '' });
const warn = (check: string, says: string, help: string): CheckResult => ({
  ...pass(check, says),
  warning: true,
  help,
});

export async function checkRecovery(deps: Dependencies): Promise<readonly CheckResult[]> {
  if (!canBackUp(deps)) return [];
  const record = deps.state.controller.selfBackup.get();
  const results = [await checkKit(deps, record).catch((error: unknown) => toFailedCheck(KIT, error, KIT_HELP))];
  if (record !== null && findOtherSettings(deps, record) !== null) return results;
  const places = deps.installation.openPlaces(record?.id ?? 'none');
  if (!(await Promise.all(places.map((place) => place.isOffHost()))).includes(true))
    results.push(
      warn(
        BACKUP,
        'no copy of the backups leaves this host: every store is a local folder',
        'add an S3 or SFTP store to `archives.replicas` in windlass.yaml',
      ),
    );
  if (record === null) return results;
  const backup = new SelfBackup(deps, record.id, null);
  for (const store of backup.stores)
    results.push(await checkCopy(deps, backup, store).catch((error: unknown) => toFailedCheck(BACKUP, error, '')));
  const copies = backup.stores.flatMap(({ name }) => deps.state.controller.backupCopies.get(name) ?? []);
  const [latest] = copies.sort((a, b) => b.atMs - a.atMs);
  for (const { path, problem } of latest?.omitted ?? [])
    results.push(
      warn(BACKUP, `${path} is not backed up: it ${problem}`, 'correct that, or keep a copy of it on another machine'),
    );
  return results;
}

async function checkKit(deps: BackupDependencies, record: SelfBackupRecord | null): Promise<CheckResult> {
  const kit = deps.state.controller.kit.get();
  if (record === null || kit === null)
    return warn(KIT, 'there is no recovery kit, so the vault and the keys would be lost with this host', KIT_HELP);
  const mismatch = findOtherSettings(deps, record);
  if (mismatch !== null)
    return warn(KIT, `it may be out of date: ${mismatch}`, `if the controller now uses these settings, ${KIT_HELP}`);
  const changed = listChangedParts(kit, (await collectKit(deps, record)).digests);
  const age = formatAge(deps.clock.nowMs() - kit.madeAtMs);
  if (changed.length === 0) return pass(KIT, `the recovery kit was written ${age} ago, and is up to date`);
  return warn(KIT, `the recovery kit is out of date: ${changed.join(', ')} changed since it was written`, KIT_HELP);
}

/** Reads the newest backup, because a record in the state would not show that the store has lost it. */
async function checkCopy(deps: BackupDependencies, backup: SelfBackup, store: BackupStore): Promise<CheckResult> {
  const { state, clock } = deps;
  const fail = (says: string, help: string): CheckResult => ({ check: BACKUP, ok: false, says, help });
  const retry = 'start the controller, or run `windlass run --once`';
  const copy = state.controller.backupCopies.get(store.name);
  if (copy?.failing)
    return fail(
      `backups of the controller to ${store.name} have been failing for ${formatAge(clock.nowMs() - copy.failing.sinceMs)}: ${copy.failing.message}`,
      `fix the cause, then ${retry}`,
    );
  const newest = (await backup.list(store)).find(({ blob }) => blob !== null);
  if (newest === undefined) return fail(`${store.name} has no backup of the controller`, KIT_HELP);
  await store.read(newest, new AbortController().signal);
  const says = `the controller was backed up to ${store.name} ${formatAge(Math.max(0, clock.nowMs() - newest.madeAtMs))} ago`;
  if (copy?.pruneFailure)
    return warn(BACKUP, `${says}, but older backups stay: ${copy.pruneFailure}`, 'let Windlass delete in that store');
  const isBehind = findController({ deps }) === null && copy?.mark !== (await backup.mark());
  return isBehind ? warn(BACKUP, `${says}, and has changed since`, retry) : pass(BACKUP, says);
}
