// Describes the backup that the proposed settings give. It asks the backup's own planner, so it promises nothing else.
import { listDatabases } from '../../core/databases/declared.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { DISPENSABLE, isDispensable } from '../../core/protect/classify.ts';
import type { Place } from '../../core/protect/decide-place.ts';
import { countKeptArchives } from '../../core/protect/propose-routine.ts';
import type { PlaceReport, StackReport } from '../../core/protect/report.ts';
import { formatSourceGlob } from '../../core/spec/backup-selection.ts';
import { mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import { chooseQuiesceModes } from '../../operations/backup/backup-sources.ts';
import { listServices } from '../../operations/backup/capture/live-mounts.ts';
import { planNextBackup } from '../../operations/backup/capture/plan-capture.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import type { Proposal, Survey } from './propose-settings.ts';

/** `document` has the proposed settings. */
export async function reportStack(
  ctx: OperationContext,
  { declared, places, servers }: Survey,
  { decisions, roots }: Proposal,
  document: Stack,
  signal: AbortSignal,
): Promise<StackReport> {
  const proposed = mergeBackupSettings(loadBackupSpec(declared), document.backup ?? null);
  const next = await planNextBackup(
    ctx.forStack(declared.name).withHostRoots(roots),
    declared.name,
    { purpose: 'backup', proposed },
    signal,
  );
  const databases = listDatabases({ layout: declared.layout, databases: document.databases });
  const dumped = servers.flatMap(({ folder, ...server }) =>
    typeof folder === 'object' && databases.some(({ service }) => service === server.database.service)
      ? { ...server, folder }
      : [],
  );
  const { captured, locations } = next.capture.withRebuilt(dumped.map(({ folder }) => folder));
  const modes = chooseQuiesceModes(next.subject, proposed, captured, ctx.deps.store.applied(declared.name), {
    dumped,
    skipped: databases.filter(({ service }) => !dumped.some(({ database }) => database.service === service)),
  });

  function describe(place: Place): PlaceReport {
    const { type, kind, sizeBytes, source, obstacle } = place;
    const data = locations.find((other) => other.source === source);
    const verdict = data?.verdict ?? place.verdict;
    const services = listServices(data?.mounts ?? []);
    const row = {
      place: formatSourceGlob(place.location),
      type,
      kind,
      services,
      sizeBytes,
      isNew: verdict.status !== place.verdict.status,
    };
    const decision = decisions.get(place);
    if (verdict.status === 'uncovered')
      return {
        ...row,
        action: 'uncovered',
        reason: decision?.change === 'refuse' ? decision.reason : `${verdict.detail}; ${verdict.help}`,
      };
    if (verdict.reason === 'missing') return { ...row, sizeBytes: 0, action: 'back-up', reason: 'once it exists' };
    if (verdict.status === 'excluded') {
      const why = isDispensable(kind) ? DISPENSABLE[kind] : 'the settings exclude it';
      return { ...row, action: 'leave-out', reason: why };
    }
    if (obstacle !== null) return { ...row, action: 'uncovered', reason: obstacle };
    const dump = dumped.find(({ folder }) => folder.source === source);
    if (dump) return { ...row, kind: 'database', action: 'dump', isNew: row.isNew || !dump.isDeclared, reason: null };
    const why = servers.find(({ database }) => kind === 'database' && services.includes(database.service))?.folder;
    return { ...row, action: 'back-up', reason: typeof why === 'string' ? `no dump: ${why}` : null };
  }

  const rows = places.map(describe);
  const isHeld = (place: Place | undefined): boolean => place !== undefined && isBackedUp(rows[places.indexOf(place)]!);
  // A folder's size includes the mounts inside it, so one of those counts only where its fate differs.
  const sizes = places.map((place) => {
    const outer = places.filter(({ source }) => isStrictlyWithin(place.source, source));
    const parent = outer.toSorted((a, b) => b.source.length - a.source.length)[0];
    return (Number(isHeld(place)) - Number(isHeld(parent) && parent?.sizeBytes !== null)) * (place.sizeBytes ?? 0);
  });
  return {
    stack: declared.name,
    places: rows,
    stops: rows.some(isBackedUp) ? [...modes].flatMap(([service, mode]) => (mode === 'none' ? [] : service)) : [],
    sizeBytes: Math.max(
      0,
      sizes.reduce((sum, size) => sum + size, 0),
    ),
    keptArchives: countKeptArchives(proposed.keep),
  };
}

export const isBackedUp = ({ action }: PlaceReport): boolean => action === 'back-up' || action === 'dump';
