// Works out what a stack's backups will cost under the proposed settings: space in the store, and downtime.
import { readManifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Place } from '../../core/protect/decide-place.ts';
import {
  type DataShare,
  estimateHistory,
  estimateSpace,
  estimateStop,
  type StopNeed,
} from '../../core/protect/estimate-backup.ts';
import type { Forecast, PlaceReport } from '../../core/protect/report.ts';
import { isForRestic } from '../../core/spec/backup-selection.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import { requireArchiveTools } from '../../operations/archive/read-archive.ts';
import { countArchives, type Run } from './survey-stacks.ts';

export interface HeldPlace {
  readonly place: Place;
  readonly action: PlaceReport['action'];
  /**
   * The size of the volume or folder, without the mounts inside it, which are counted separately, and without the
   * subfolders that the backup leaves out.
   */
  readonly sizeBytes: number;
}

export interface ForecastInput {
  readonly stack: string;
  /** The stack's backup settings, merged with the fleet's defaults if the stack inherits them. */
  readonly settings: BackupConfig;
  readonly held: readonly HeldPlace[];
  /** The services that the backup may stop. */
  readonly services: ReadonlyMap<string, StopNeed>;
}

export async function forecastBackups(run: Run, { stack, settings, held, services }: ForecastInput): Promise<Forecast> {
  const { ctx, archives } = run;
  const last = await readLastPayloads(run, stack);
  const complete = archives.filter((entry) => !('partial' in entry));
  const stored = { count: countArchives(complete, stack), isLastInRestic: last.some(({ restic }) => restic) };
  const history = estimateHistory(
    settings.schedule === 'never' ? undefined : settings.schedule,
    settings.keep,
    ctx.deps.clock.nowMs(),
  );
  const shares = held.flatMap((entry) => toShares(entry, isForRestic(settings, entry.place.location)));
  const allInRestic = shares.map((share) => ({ ...share, isInRestic: true }));
  return {
    archives: history.archives,
    space: estimateSpace(shares, history, stored),
    usesRestic: shares.some(({ isInRestic }) => isInRestic),
    totalBytesWithRestic: estimateSpace(allInRestic, history, stored).totalBytes,
    stop: estimateStop({ services, shares, keptChanging: last.some(({ keptChanging }) => keptChanging) }),
  };
}

/**
 * Returns the payloads of the stack's last backup. If that archive is unreadable, the list is empty and the forecast is
 * that of a first backup.
 */
async function readLastPayloads({ ctx, archives }: Run, stack: string): Promise<readonly PayloadRecord[]> {
  const last = archives.find(
    (entry) => entry.kind === 'archive' && entry.stack === stack && entry.purpose === 'backup',
  );
  if (!last) return [];
  const parsed = await requireArchiveTools(ctx.deps)
    .archives.store.manifest(last.id)
    .then(({ bytes }) => readManifest(bytes))
    .catch(ignoreFault);
  return parsed?.kind === 'archive' ? parsed.manifest.payloads : [];
}

function toShares({ place, action, sizeBytes }: HeldPlace, isInRestic: boolean): readonly DataShare[] {
  const facts = { isInRestic, isDumped: action === 'dump', showsChanges: place.showsChanges };
  if (facts.isDumped) return [{ ...facts, kind: 'database', sizeBytes }];
  const bulkBytes = Math.min(
    sizeBytes,
    place.bulk.reduce((sum, folder) => sum + (folder.sizeBytes ?? 0), 0),
  );
  return [
    { ...facts, kind: 'library', sizeBytes: bulkBytes },
    { ...facts, kind: place.kind === 'database' ? 'database' : 'files', sizeBytes: sizeBytes - bulkBytes },
  ];
}
