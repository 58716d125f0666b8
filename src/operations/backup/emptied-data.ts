// Finds the data that has been emptied since the last backup. If `pre_backup` writes a dump that a later hook deletes, a
// backup without hooks lacks that dump, and that is no loss.
import { describeEmptiedData, toDataKey } from '../../core/archive/lost-data.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import { raceAbort } from '../../core/async/race.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Location } from '../../core/storage/location.ts';
import { inspectLocation } from '../storage/inspect-location.ts';
import { runsHooks } from './backup-options.ts';
import { readOwnManifest } from './blob-writer.ts';
import type { ArchivePlan } from './steps/plan-archive.ts';

const LOOK_TIMEOUT_MS = 30_000;

const mayDeleteDump = ({ subject: { stack } }: ArchivePlan, phase: 'post_backup' | 'post_restore'): boolean =>
  Boolean(stack.hooks['pre_backup']?.length && stack.hooks[phase]?.length);

/** Lists the keys of the data that `post_backup` has left in place. Call this after that phase. */
export async function listOutlastingData(plan: ArchivePlan): Promise<readonly string[] | undefined> {
  if (!mayDeleteDump(plan, 'post_backup')) return undefined;
  const signal = AbortSignal.any([plan.options.signal, AbortSignal.timeout(LOOK_TIMEOUT_MS)]);
  const stack = plan.subject.stack.name;
  const node = getNodeName(stack);
  const keys: string[] = [];
  for (const { source, identity } of plan.capture.captured) {
    const location: Location =
      source.kind === 'volume' ? { ...source, node } : { kind: 'path', path: source.path, node };
    const contents = await raceAbort(inspectLocation(plan.ctx.deps, location, { stack }), signal).catch(() => null);
    if (contents?.state === 'filled') keys.push(toDataKey(identity));
    if (signal.aborted) break;
  }
  return keys;
}

/** Describes the emptied data. What may be a deleted dump is left to the next backup that runs the hooks. */
export async function findEmptiedData(plan: ArchivePlan, manifest: Manifest): Promise<readonly string[]> {
  const { deps } = plan.ctx;
  const {
    archive,
    lastWithHooks,
    outlastsHooks = [],
  } = deps.state.stack.lastBackups.get(plan.subject.stack.name) ?? {};
  const hasHooks = runsHooks(plan.subject, plan.options);
  const [afterBackup, afterRestore] = [mayDeleteDump(plan, 'post_backup'), mayDeleteDump(plan, 'post_restore')];
  const emptied: string[] = [];
  for (const id of new Set(hasHooks && (afterBackup || afterRestore) ? [archive, lastWithHooks] : [archive])) {
    const earlier = await readOwnManifest(deps, id);
    if (!earlier) continue;
    const lacksDump = !hasHooks && id === lastWithHooks;
    if (lacksDump && afterRestore && earlier.restoredFrom !== manifest.restoredFrom) continue;
    const payloads = manifest.payloads.filter(
      (payload) => !(lacksDump && afterBackup) || outlastsHooks.includes(toDataKey(payload)),
    );
    emptied.push(...describeEmptiedData(earlier, { payloads }));
  }
  return [...new Set(emptied)];
}
