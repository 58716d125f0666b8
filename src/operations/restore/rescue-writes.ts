// A handover is a restore whose target takes over from a stopped stack, as in a move. If it fails, this file archives
// what the target's services have written, before the rollback removes that data.
import { asFault, Fault } from '../../core/fault.ts';
import { formatArchivePin } from '../../state/codecs/archive-pin.ts';
import { dropStops, getActiveMove } from '../../state/stops.ts';
import { backup } from '../backup/backup.ts';
import { stopForGood } from '../lifecycle/replaced-copies.ts';
import type { RestoreJournal } from './restore-journal.ts';

/**
 * Archives the target's data, because even a stack that never became ready may have acknowledged writes. It is safe to
 * repeat.
 */
export async function rescueWrites(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  if (record.rescue !== 'due') return;
  try {
    const containers = await stopForGood(ctx, plan.target, signal);
    if (containers.every(({ state }) => state === 'created')) return journal.save({ rescue: null });
    const move = getActiveMove(ctx.deps, plan.target) ?? record.id;
    const trigger = `restore ${record.id}`;
    const { archive } = await backup(ctx, plan.target, { signal, purpose: 'safety', trigger, isNested: true, move });
    dropStops(ctx.deps, plan.target);
    ctx.deps.state.archive.pins.put(archive, formatArchivePin({ kind: 'safety', restore: record.id }));
    journal.report(`data of ${plan.target}`, `archived as ${archive} before the rollback`, { rescue: { archive } });
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    const message = `cannot roll back before the data of ${plan.target} is archived: ${ctx.deps.redact(fault.message)}`;
    journal.report('going back', message);
    throw new Fault(fault.code, message, { cause: error });
  }
}
