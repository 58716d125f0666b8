// Describes the backup that a stack would get with the settings that `windlass protect` proposes. It uses the same
// planner as a real backup, so the report matches what a backup would do.
import { type DeclaredDatabase, listDatabases } from '../../core/databases/declared.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { DISPENSABLE, isDispensable } from '../../core/protect/classify.ts';
import type { Part, Place } from '../../core/protect/decide-place.ts';
import type { StopNeed } from '../../core/protect/estimate-backup.ts';
import { isBackedUp } from '../../core/protect/judge-room.ts';
import { countKeptArchives } from '../../core/protect/propose-routine.ts';
import type { PlaceReport, StackReport } from '../../core/protect/report.ts';
import { formatSourceGlob, listExcludedPaths } from '../../core/spec/backup-selection.ts';
import { mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { listUnsealedFiles } from '../../operations/archive/read-absolute-files.ts';
import { chooseQuiesceModes } from '../../operations/backup/backup-sources.ts';
import { listServices } from '../../operations/backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../operations/backup/capture/plan-capture.ts';
import { findIrreplaceableServices } from '../../operations/backup/hostname-caveats.ts';
import { ServerInspector } from '../../operations/backup/servers-to-stop.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { forecastBackups } from './forecast.ts';
import type { FileSurvey, Proposal, Survey } from './propose-settings.ts';
import type { Server } from './survey-servers.ts';
import type { Run } from './survey-stacks.ts';

/**
 * Reports what a backup would do with each volume and folder. `document` is the stack's file with the proposed
 * settings.
 */
export async function reportStack(
  run: Run,
  { declared, places, servers }: Survey,
  { decisions, roots }: Proposal,
  { document, backupDefaults }: { readonly document: Stack } & Pick<FileSurvey, 'backupDefaults'>,
): Promise<StackReport> {
  const { ctx, signal } = run;
  const own = mergeBackupSettings(loadBackupSpec(declared), document.backup ?? null);
  const proposed = own.schedule ? own : { ...backupDefaults, ...own };
  const next = await planNextBackup(
    ctx.forStack(declared.name).withHostRoots(roots),
    declared.name,
    { purpose: 'backup', proposed },
    signal,
  );
  const databases = listDatabases({ layout: declared.layout, databases: document.databases });
  const { locations, dumped, stops, autos, reasons, inspector } = await planWithDumps(
    ctx,
    next,
    servers,
    databases,
    signal,
  );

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
    const { owner } = place;
    if (
      owner &&
      verdict.status !== 'captured' &&
      !(verdict.status === 'uncovered' && (place.isWritable || place.isListed))
    ) {
      if (owner.isBackedUp)
        return { ...row, action: 'leave-out', owner: owner.stack, reason: `in the backups of ${owner.stack}` };
      if (!owner.isUndecided)
        return { ...row, action: 'leave-out', reason: `${owner.stack} writes it, and has no backup of it` };
      return {
        ...row,
        action: 'uncovered',
        reason: `${owner.stack} writes it; run \`windlass protect ${owner.stack}\``,
      };
    }
    if (verdict.status === 'uncovered')
      return {
        ...row,
        action: 'uncovered',
        reason: decision?.change === 'refuse' ? decision.reason : `${verdict.detail}; ${verdict.help}`,
      };
    if (verdict.reason === 'missing') return { ...row, sizeBytes: 0, action: 'back-up', reason: 'once it exists' };
    if (verdict.status === 'excluded') {
      const valuables = place.valuables.length > 0 ? `, although it holds ${formatNameList(place.valuables, 5)}` : '';
      const why = isDispensable(kind) && place.isExpendable ? DISPENSABLE[kind] : `the settings exclude it${valuables}`;
      return { ...row, action: 'leave-out', reason: why };
    }
    if (obstacle !== null) return { ...row, action: 'uncovered', reason: obstacle };
    const dump = dumped.find(({ folder }) => folder.source === source);
    if (dump) return { ...row, kind: 'database', action: 'dump', isNew: row.isNew || !dump.isDeclared, reason: null };
    if (isDispensable(kind) && !place.isExpendable) return { ...row, action: 'back-up', reason: 'small' };
    const why = servers.find(({ database }) => kind === 'database' && services.includes(database.service))?.folder;
    return { ...row, action: 'back-up', reason: typeof why === 'string' ? `no dump: ${why}` : null };
  }

  const described = places.map(describe);
  const listParts = (place: Place, index: number): readonly Part[] => {
    const excluded = isBackedUp(described[index]!) ? listExcludedPaths(proposed, place.location) : [];
    return place.parts.filter(({ path }) => excluded.includes(path));
  };
  const parts = places.map(listParts);
  const rows = described.map((row, index) => ({ ...row, sizeBytes: subtractParts(row.sizeBytes, parts[index]!) }));
  const findParent = (place: Place): Place | undefined =>
    places
      .filter(({ source }) => isStrictlyWithin(place.source, source))
      .toSorted((a, b) => b.source.length - a.source.length)[0];
  const stopped = rows.some(isBackedUp) ? stops : [];
  // A folder's size includes the mounts inside it. They are subtracted, because each is classified and backed up
  // separately.
  const held = places.flatMap((place, index) => {
    const row = rows[index]!;
    const inner = rows.filter((_, other) => findParent(places[other]!) === place);
    const innerBytes = inner.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0);
    return isBackedUp(row)
      ? { place, action: row.action, sizeBytes: Math.max(0, (row.sizeBytes ?? 0) - innerBytes) }
      : [];
  });
  const judgeService = (service: string): StopNeed => {
    if (inspector.isUnproven(service)) return 'until-proven';
    return autos.includes(service) ? 'if-data-changes' : 'always';
  };
  const services = new Map(stopped.map((service) => [service, judgeService(service)]));
  const paused = await findIrreplaceableServices(
    next.dataCtx,
    next.subject.resolved.desired,
    locations,
    stopped,
    signal,
  );
  const unsealed = await listUnsealedFiles(next.dataCtx.deps, next.subject.resolved.absoluteFiles, proposed);
  return {
    stack: declared.name,
    places: rows.flatMap((row, index) => [
      row,
      ...parts[index]!.map((part) => describePart(row, places[index]!, part)),
    ]),
    stops: stopped,
    stopReasons: Object.fromEntries([...reasons].filter(([service]) => stopped.includes(service))),
    stopWarnings: [...paused.values(), ...(await inspector.listStopWarnings(stopped))],
    unsealedFiles: unsealed.map(({ message, help }) => `${message}; ${help}`),
    sizeBytes: held.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    keptArchives: countKeptArchives(proposed.keep),
    forecast: await forecastBackups(run, { stack: declared.name, settings: proposed, held, services }),
    bulk: proposed.bulk ?? [],
  };
}

/** Plans the backup in which the servers of `databases` are dumped, where they can be. */
export async function planWithDumps(
  ctx: OperationContext,
  next: NextBackup,
  servers: readonly Server[],
  databases: readonly DeclaredDatabase[],
  signal: AbortSignal,
) {
  const dumped = servers.flatMap(({ folder, ...server }) =>
    typeof folder === 'object' && databases.some(({ service }) => service === server.database.service)
      ? { ...server, folder }
      : [],
  );
  const { captured, locations } = next.capture.withRebuilt(dumped.map(({ folder }) => folder));
  const modes = chooseQuiesceModes(
    next.subject,
    next.settings,
    captured,
    ctx.deps.store.applied(next.subject.stack.name),
    {
      dumped,
      skipped: databases.filter(({ service }) => !dumped.some(({ database }) => database.service === service)),
    },
  );
  const stops = [...modes].flatMap(([service, mode]) => (mode === 'none' ? [] : service));
  const { desired } = next.subject.resolved;
  const stack = next.subject.stack.name;
  const inspector = new ServerInspector(next.dataCtx, { stack, desired, captured, locations, modes, signal });
  const reasons = await inspector.findServersToStop();
  const autos = stops.filter((service) => modes.get(service) === 'auto' && !reasons.has(service));
  return { captured, locations, dumped, stops, autos, reasons, inspector };
}

const describePart = (
  row: PlaceReport,
  { excludedPaths }: Place,
  { path, kind, sizeBytes, owner }: Part,
): PlaceReport => ({
  ...row,
  ...{ place: `${row.place}/${path}`, kind, sizeBytes, action: 'leave-out', isNew: !excludedPaths.includes(path) },
  ...(owner === undefined ? { reason: DISPENSABLE[kind] } : { owner, reason: `in the backups of ${owner}` }),
});

const subtractParts = (totalBytes: number | null, parts: readonly Part[]): number | null =>
  parts.reduce(
    (rest, { sizeBytes }) => (rest === null || sizeBytes === null ? null : Math.max(0, rest - sizeBytes)),
    totalBytes,
  );
