// Formats the proposal of `windlass protect`.
import { isAbsolute } from 'node:path';
import { oneLine } from '../../core/escape-text.ts';
import { isMap } from '../../core/json.ts';
import type { FileChange, PlaceReport, ProtectReport, UnaskedStack, UpdateGap } from '../../core/protect/report.ts';
import { formatSize } from '../../core/size.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { formatSpace, listStops } from './protect-costs.ts';
import { formatTable } from './table.ts';

const MAX_COLUMN_WIDTH = 48;

/** The label of each action: first for when it is proposed, then for when it is already in effect. */
const ACTIONS = {
  'back-up': ['back up', 'backed up'],
  dump: ['dump', 'dumped'],
  'leave-out': ['leave out', 'left out'],
  uncovered: ['NOT COVERED', 'NOT COVERED'],
} as const;

const OUTAGE = "An outage also includes the application's own start, which can take minutes.";

const UNASKED =
  'These stacks have no page to ask for, so a rehearsal or drill checks little. Add healthchecks or a `test` hook:';

const UNGUARDED =
  'These stacks are unguarded: their updates are neither rehearsed nor rolled back. To rehearse them, set `safeUpdates: when-possible` in stack.yaml:';

export function formatProposal(report: ProtectReport): string {
  const { stacks, skipped, changes, suggestions } = report;
  const places = stacks.flatMap(({ stack, places }) => places.map((place) => ({ stack, ...place })));
  const isOmitted = ({ action, owner }: PlaceReport): boolean => action === 'leave-out' && owner === undefined;
  const [omitted, others] = [places.filter(isOmitted), places.filter((row) => !isOmitted(row))];
  const stops = formatSection('A backup stops:', listStops(stacks));
  const bulk = stacks.flatMap(({ stack, bulk }) => (bulk.length > 0 ? `${stack}: ${bulk.join(', ')}` : []));
  return [
    formatPlaces(others),
    omitted.length > 0 ? `No backup holds these, so check that you can do without them:\n${formatPlaces(omitted)}` : '',
    ...(places.length > 0
      ? [stops === '' ? 'A backup stops no service.' : `${stops}\n${OUTAGE}`, formatSpace(report)]
      : []),
    formatSection('Warnings:', [
      ...stacks.flatMap(({ stack, stopWarnings, unsealedFiles }) =>
        [...stopWarnings, ...unsealedFiles].map((warning) => `${stack}: ${warning}`),
      ),
      ...report.unsafeRollbacks.map(formatGap),
    ]),
    formatSection('Rehearsals leave out these large folders, and drills check a sample of them:', bulk),
    formatSection(UNASKED, report.unasked.map(formatUnasked)),
    formatSection(UNGUARDED, report.unguarded.map(formatGap)),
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

const formatGap = ({ stack, message }: UpdateGap): string => `${stack}: ${message}`;

const formatUnasked = ({ stack, healthchecks }: UnaskedStack): string =>
  healthchecks.length > 0
    ? `${stack}: only the healthcheck of ${formatNameList(healthchecks)}`
    : `${stack}: only that the containers keep running`;

function formatChange({ path, settings }: FileChange): readonly string[] {
  if (isAbsolute(path))
    return Object.values(settings)
      .flat()
      .map((root) => `${path}: allow ${root}`);
  // Of the settings that are lists, only `backup.restic` is printed with its items. The tables above already show the
  // items of the other lists.
  const isShown = (key: string, value: unknown): boolean => !Array.isArray(value) || key.endsWith('.restic');
  const parts = Object.entries(settings).map(
    ([key, value]) => `${key.replace(/^backup\./, '')}${isShown(key, value) ? ` ${formatValue(value)}` : ''}`,
  );
  return [`${path}: ${parts.join('; ')}`];
}

const formatValue = (value: unknown): string =>
  isMap(value)
    ? Object.entries(value)
        .map((entry) => entry.join(' '))
        .join(', ')
    : String(value);
