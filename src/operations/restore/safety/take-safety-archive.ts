// Backs up the live data before a restore or an upgrade changes anything.

import { ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { isForRestic } from '../../../core/spec/backup-selection.ts';
import { formatArchivePin } from '../../../state/codecs/archive-pin.ts';
import type { RestorePhase } from '../../../state/records/restore.ts';
import type { ChosenPart, RestorePlan } from '../../../state/records/restore-plan.ts';
import type { SafetySource } from '../../../state/records/safety-source.ts';
import { sealHostFiles } from '../../archive/sealed-files.ts';
import { excludeSealedFiles } from '../../backup/capture/exclude-sealed.ts';
import { type NextBackupOptions, planNextBackup } from '../../backup/capture/plan-capture.ts';
import type { OperationContext } from '../../context.ts';
import type { RestoreJournal } from '../restore-journal.ts';

export interface SafetyOptions {
  readonly signal: AbortSignal;
  /** Backs up the live data and returns the archive ID. It is called with the stack's lease held. */
  readonly backup: (stack: string, purpose: 'safety', only?: readonly ChosenPart[]) => Promise<string>;
}

/** Returns the options with which the plan's safety archive is planned. */
export const toSafetyBackup = ({ only }: RestorePlan): NextBackupOptions =>
  only ? { purpose: 'safety', isCold: true, only: [...only.chosen, ...(only.exposed ?? [])] } : { purpose: 'safety' };

/**
 * Takes the backup and moves the journal to `phase`. The stack goes on writing afterwards, so a restore also records
 * the data that `completeSafetyArchives` must read again.
 */
export async function takeSafetyArchive(
  journal: RestoreJournal,
  { backup, signal }: SafetyOptions,
  phase: RestorePhase,
): Promise<void> {
  const { ctx, plan, record } = journal;
  if (!plan.safety) return journal.save({ phase });
  const safetyArchive = await backup(plan.target, 'safety', toSafetyBackup(plan).only);
  ctx.deps.state.archive.pins.put(safetyArchive, formatArchivePin({ kind: 'safety', restore: record.id }));
  // An upgrade needs no second read, because it carries the later writes over into the new version.
  const due = plan.upgrade ? {} : { safetyDue: await listSafetySources(ctx.unrouted, plan, signal) };
  journal.report('live data', `archived as ${safetyArchive}`, { phase, safetyArchive, ...due });
}

/** Lists what a backup reads, and also the data that it excludes, such as the files of a server that a job dumps. */
async function listSafetySources(
  ctx: OperationContext,
  plan: RestorePlan,
  signal: AbortSignal,
): Promise<readonly SafetySource[]> {
  const { target: stack } = plan;
  const { capture, settings, subject, dataCtx } = await planNextBackup(ctx, stack, toSafetyBackup(plan), signal);
  // Data that the backups exclude must not block the restore, even if its node or disk cannot be reached.
  const cold = await planNextBackup(ctx, stack, { ...toSafetyBackup(plan), isCold: true }, signal).catch(ignoreFault);
  signal.throwIfAborted();
  const included = capture.locations.filter((data) => data.capture);
  const excluded = (cold?.capture.locations ?? []).filter(
    ({ source }) => !included.some((other) => isWithin(source, other.source) || isWithin(other.source, source)),
  );
  const hostFiles = await sealHostFiles(dataCtx.deps, subject, signal);
  return [...included, ...excluded].flatMap((data) =>
    excludeSealedFiles(data.capture ? [data.capture] : [], hostFiles).captured.map(
      ({ identity: { rebuilt: _rebuilt, ...identity }, source, location, exclude }) => ({
        identity,
        source,
        mounted: data.source,
        unread: exclude,
        isForRestic: isForRestic(settings, location),
        hasTrackedFiles:
          data.type === 'project-path' && subject.stack.files.some(({ path }) => isWithin(path, location.name)),
      }),
    ),
  );
}
