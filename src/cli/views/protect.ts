// Formats the proposal of `windlass protect`.
import { isAbsolute } from 'node:path';
import { oneLine } from '../../core/escape-text.ts';
import { isMap } from '../../core/json.ts';
import { plural } from '../../core/plural.ts';
import type { FileChange, PlaceReport, ProtectReport, StoreRoom } from '../../core/protect/report.ts';
import { formatSize } from '../../core/size.ts';
import { formatTable } from './table.ts';

const MAX_COLUMN_WIDTH = 48;

/** What is proposed, and what is already so. */
const ACTIONS = {
  'back-up': ['back up', 'backed up'],
  dump: ['dump', 'dumped'],
  'leave-out': ['leave out', 'left out'],
  uncovered: ['NOT COVERED', 'NOT COVERED'],
} as const;

const ROOM: Record<StoreRoom['verdict'], string> = {
  enough: 'The store has room',
  tight: 'The store may fill up, so lower `backup.keep` or use restic',
  'too-small': 'The store has NO ROOM, so enlarge it or leave more out before you commit',
  unknown: 'Whether the store has room is unknown',
};

export function formatProposal({ stacks, skipped, store, changes, suggestions }: ProtectReport): string {
  const places = stacks.flatMap(({ stack, places }) => places.map((place) => ({ stack, ...place })));
  const isOmitted = ({ action, owner }: PlaceReport): boolean => action === 'leave-out' && owner === undefined;
  const [omitted, others] = [places.filter(isOmitted), places.filter((row) => !isOmitted(row))];
  const stops = stacks.flatMap(({ stack, stops }) => (stops.length > 0 ? `${stack}: ${stops.join(', ')}` : []));
  return [
    formatPlaces(others),
    omitted.length > 0 ? `No backup holds these, so check that you can do without them:\n${formatPlaces(omitted)}` : '',
    ...(places.length > 0
      ? [formatSection('A backup stops:', stops) || 'A backup stops no service.', formatRoom(store)]
      : []),
    formatSection('Changes:', changes.flatMap(formatChange)),
    formatSection(
      'Left to you, because it reduces what is kept:',
      suggestions.map(({ path, message }) => `${path}: ${message}`),
    ),
    formatSection('Not covered:', [
      ...places.flatMap(({ stack, place, action, reason }) =>
        action === 'uncovered' ? `${stack}: ${place}: ${reason}` : [],
      ),
      ...skipped.map(({ stack, message }) => `${stack}: ${message}`),
    ]),
  ]
    .filter((section) => section !== '')
    .join('\n\n');
}

function formatPlaces(places: readonly (PlaceReport & { readonly stack: string })[]): string {
  if (places.length === 0) return '';
  const rows = places.map((row) => [
    row.stack,
    row.place,
    row.kind,
    row.sizeBytes === null ? '-' : formatSize(row.sizeBytes),
    formatAction(row),
  ]);
  // The user confirms these paths, so none is cut off at the terminal's edge.
  const header = ['STACK', 'PLACE', 'HOLDS', 'SIZE', 'PROPOSAL'];
  return formatTable(header, rows, Number.POSITIVE_INFINITY, undefined, MAX_COLUMN_WIDTH);
}

const formatAction = ({ action, isNew, reason, owner }: PlaceReport): string =>
  owner !== undefined
    ? `backed up by ${owner}`
    : ACTIONS[action][isNew ? 0 : 1] + (reason === null || action === 'uncovered' ? '' : ` (${reason})`);

const formatSection = (title: string, lines: readonly string[]): string =>
  lines.length === 0 ? '' : [title, ...lines.map(oneLine)].join('\n  ');

function formatRoom({ verdict, freeBytes, backupBytes, retainedBytes, unmeasuredPlaces }: StoreRoom): string {
  const free = freeBytes === null ? 'it does not report its free space' : `${formatSize(freeBytes)} free`;
  const unmeasured = unmeasuredPlaces > 0 ? ` ${plural(unmeasuredPlaces, 'place')} could not be measured.` : '';
  return `${ROOM[verdict]}: ${free}.\nBefore compression, one backup of each stack takes ${formatSize(backupBytes)}, and retention up to ${formatSize(retainedBytes)}.${unmeasured}`;
}

function formatChange({ path, settings }: FileChange): readonly string[] {
  if (isAbsolute(path))
    return Object.values(settings)
      .flat()
      .map((root) => `${path}: allow ${root}`);
  // The table already shows the items of the lists.
  const parts = Object.entries(settings).map(
    ([key, value]) => `${key.replace(/^backup\./, '')}${Array.isArray(value) ? '' : ` ${formatValue(value)}`}`,
  );
  return [`${path}: ${parts.join('; ')}`];
}

const formatValue = (value: unknown): string =>
  isMap(value)
    ? Object.entries(value)
        .map((entry) => entry.join(' '))
        .join(', ')
    : String(value);
