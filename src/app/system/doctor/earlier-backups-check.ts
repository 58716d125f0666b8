// Names the stacks whose last backup is from an earlier release, which may have called it whole although it lacks data.
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { isOlderVersion } from '../../../core/older-version.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { ArchiveCatalog, type ListedArchive } from '../../../operations/archive/catalog.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { listInventory } from '../../../state/inventory.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const CONCURRENT_READS = 8;

/** Reads only archives among the `stored` ones, so that a store that does not answer is not asked again for each stack. */
export async function checkEarlierBackups(
  deps: Dependencies,
  stored: readonly ListedArchive[],
): Promise<readonly CheckResult[]> {
  const firstOfRelease = `${deps.settings.version.split('.', 2).join('.')}.0`;
  const ids = new Set(stored.map(({ listed }) => listed.id));
  const due: string[] = [];
  await forEachConcurrently(listInventory(deps), CONCURRENT_READS, async ({ stack }) => {
    const last = deps.state.stack.lastBackups.get(stack);
    if (!last || !ids.has(last.archive)) return;
    const shown = await new ArchiveCatalog(deps).show(last.archive).catch(ignoreFault);
    if (shown?.read.kind === 'archive' && isOlderVersion(shown.read.manifest.windlass, firstOfRelease)) due.push(stack);
  });
  if (due.length === 0) return [];
  const says = `${formatNameList(due.sort())}: the last backup is from an earlier version of Windlass, which may have missed data`;
  return [toWarning('upgrade', says, 'run `windlass backup --all`, and apply the cures that it prints')];
}
