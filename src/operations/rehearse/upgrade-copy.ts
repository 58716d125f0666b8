// Upgrades the databases of a rehearsal's copy, with the steps of a signed upgrade.
import { DRILL_RESTORE_PREFIX } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { UpgradeDatabases } from '../deploy/deploy-run.ts';
import { RestoreJournal } from '../restore/restore-journal.ts';
import { createRestoreRecord } from '../restore/restore-record.ts';
import { removeIsolatedServers } from '../restore/upgrade/isolated-server.ts';
import { planReplacement } from '../restore/upgrade/plan-replacement.ts';
import { selectChange } from '../restore/upgrade/plan-upgrade.ts';
import { replaceFiles, startNewServer, type UpgradeJournal } from '../restore/upgrade/replace-files.ts';

/**
 * The upgrade leaves a restore record and data behind. The cleanup of the rehearsal with the ID `run` removes both,
 * also after a failure.
 */
export const upgradeCopy =
  (
    ctx: OperationContext,
    run: string,
    note: (line: string) => void,
    onDowntime: (ms: number) => void,
  ): UpgradeDatabases =>
  async (changes, evaluate, signal) => {
    if (!changes[0]) return;
    const evaluated = await evaluate();
    const plan = await planReplacement(ctx, evaluated, selectChange(changes, changes[0].service), {
      safety: false,
      signal,
    });
    const record = createRestoreRecord(ctx.deps, `${DRILL_RESTORE_PREFIX}${run}-upgrade/${plan.upgrade.to}`, plan, []);
    const journal = new RestoreJournal(ctx, record, note) as UpgradeJournal;
    try {
      await replaceFiles(journal, evaluated, signal);
    } catch (error) {
      await removeIsolatedServers(ctx.deps, plan, new AbortController().signal);
      throw error;
    }
    onDowntime(await startNewServer(journal, await evaluate(), signal));
  };
