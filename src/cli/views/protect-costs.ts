// Formats what the backups that `windlass protect` proposes will cost: downtime, and space in the store.
import { INSTALL_RESTIC } from '../../core/archive/restic-help.ts';
import { plural } from '../../core/plural.ts';
import { DAILY_CHANGE, UNLIMITED_DAYS } from '../../core/protect/estimate-backup.ts';
import type { ExpectedStop, ProtectReport, StackReport, StoreRoom } from '../../core/protect/report.ts';
import { formatSize } from '../../core/size.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import { formatTable } from './table.ts';

const ROOM: Record<StoreRoom['verdict'], string> = {
  enough: 'The store has room',
  tight: 'The store may fill up, so enlarge it or lower `backup.keep`',
  'too-small': 'The store has NO ROOM, so enlarge it or leave more out before you commit',
  unknown: 'Whether the store has room is unknown',
};

const CONDITIONS: Record<ExpectedStop['when'], string> = {
  always: 'at each backup',
  'until-proven': 'at the next backup, and at later ones if that stop calls for it',
  likely: 'probably, as at the last backup',
  'if-data-changes': 'only if the data keeps changing',
};

const hasUnmeasured = ({ places }: StackReport): boolean =>
  places.some(({ action, sizeBytes }) => action === 'back-up' && sizeBytes === null);

/** Returns one line for the services of a stack that are stopped under the same condition, and their reasons. */
export const listStops = (stacks: readonly StackReport[]): readonly string[] =>
  stacks.flatMap((report) => {
    const { stop } = report.forecast;
    if (stop === null) return [];
    const duration = hasUnmeasured(report)
      ? 'a copy of unknown size'
      : `about ${formatAge(Math.max(1000, stop.copyMs))}`;
    const groups = Map.groupBy(report.stops, (service) => stop.services[service] ?? stop.when);
    return [...groups].flatMap(([when, services]) => [
      `${report.stack}: ${services.join(', ')}, ${CONDITIONS[when]}, for ${duration} and a restart`,
      ...Object.entries(report.stopReasons).flatMap(([service, reason]) =>
        services.includes(service) ? `  ${service}, because ${reason}` : [],
      ),
    ]);
  });

export function formatSpace({ stacks, store, resticProblem, resticObstacles }: ProtectReport): string {
  const rows = stacks
    .filter(({ sizeBytes }) => sizeBytes > 0)
    .map(({ stack, sizeBytes, keptArchives, forecast }) => [
      stack,
      formatSize(sizeBytes),
      keptArchives === null ? 'all' : String(forecast.archives),
      formatSize(forecast.space.totalBytes) +
        (keptArchives === null && forecast.archives > 1 ? ` within ${UNLIMITED_DAYS} days` : ''),
    ]);
  const { verdict, freeBytes, expectedBytes, unmeasuredPlaces } = store;
  const free = freeBytes === null ? 'it does not report its free space' : `${formatSize(freeBytes)} free`;
  const assumption = stacks.some(({ forecast }) => forecast.usesRestic)
    ? `restic stores only what changes, which is assumed to be ${DAILY_CHANGE * 100} % of the files a day, and all of each database`
    : 'a volume or folder in which anything has changed is stored whole';
  return [
    ...(rows.length > 0
      ? [formatTable(['STACK', 'DATA', 'ARCHIVES KEPT', 'SPACE NEEDED'], rows, Number.POSITIVE_INFINITY)]
      : []),
    `${ROOM[verdict]}: ${free}.`,
    `The backups will add about ${formatSize(expectedBytes)} before compression; ${assumption}.`,
    ...(unmeasuredPlaces > 0
      ? [`That leaves out ${plural(unmeasuredPlaces, 'place')} that could not be measured.`]
      : []),
    ...(resticProblem === null ? [] : ['', ...describeMissingRestic(resticProblem, stacks)]),
    ...resticObstacles.flatMap(({ stacks, message }) => [
      '',
      `restic is not proposed for ${formatNameList(stacks)}, because ${message}.`,
    ]),
  ].join('\n');
}

function describeMissingRestic(problem: string, stacks: readonly StackReport[]): readonly string[] {
  const sum = (measure: (forecast: StackReport['forecast']) => number): string =>
    formatSize(stacks.reduce((total, { forecast }) => total + measure(forecast), 0));
  const [now, then] = [sum(({ space }) => space.totalBytes), sum(({ totalBytesWithRestic }) => totalBytesWithRestic)];
  const saving = now === then ? '' : ` With restic, the archives would need about ${then} instead of ${now}.`;
  const failing = stacks.flatMap(({ stack, forecast }) => (forecast.usesRestic ? stack : []));
  return [
    failing.length > 0
      ? `The backups of ${formatNameList(failing)} will FAIL, because they use restic, and ${problem}.`
      : `Backups use tar, which stores and uploads unchanged files again, because ${problem}.${saving}`,
    `To change that, ${INSTALL_RESTIC}, and run \`windlass protect\` again.`,
  ];
}
