// Formats changes and diffs as plain text. The CLI views add colour.
import { CAUSES, type Change, type FieldChange, type Situation, type StackDiff } from '../diff/change.ts';

const ACTIVITIES: Record<Change['repair'], string> = {
  refuse: 'refusing',
  create: 'starting',
  recreate: 'recreating',
  start: 'starting',
  restart: 'restarting',
  signal: 'signalling',
  remove: 'removing',
  unpause: 'unpausing',
  rename: 'renaming',
  connect: 'connecting',
  disconnect: 'disconnecting',
  update: 'updating',
  'remove-network': 'removing network',
};

/** Announces a change, such as `starting web`. A removal names the container, because its service may stay. */
export const formatActivity = ({ repair, service, name }: Change): string =>
  `${ACTIVITIES[repair]} ${repair === 'remove' || service === '' ? name : service}`;

const ORDERS = { 'start-first': 'start-first', 'stop-first': 'in batches' };

const MAX_VALUE_LENGTH = 60;
const truncate = (text: string): string =>
  text.length > MAX_VALUE_LENGTH ? `${text.slice(0, MAX_VALUE_LENGTH - 1)}…` : text;

export function formatField(field: FieldChange): string {
  if (field.before === null) return `${field.path}: + ${truncate(field.after ?? '')}`;
  if (field.after === null) return `${field.path}: - ${truncate(field.before)}`;
  const [before, after] = dropCommonStart(field.before, field.after);
  return `${field.path}: ${truncate(before)} → ${truncate(after)}`;
}

/** Long values, such as paths in the state directory, may differ only beyond the cut. */
function dropCommonStart(before: string, after: string): readonly [string, string] {
  let common = 0;
  while (common < before.length && before[common] === after[common]) common++;
  if (Math.max(before.length, after.length) <= MAX_VALUE_LENGTH || common < MAX_VALUE_LENGTH / 2)
    return [before, after];
  const start = Math.max(before.lastIndexOf('/', common - 1), common - MAX_VALUE_LENGTH / 3);
  return [`…${before.slice(start)}`, `…${after.slice(start)}`];
}

/** Formats a change as one line, such as `recreate web (shop-web-1): its definition changed (image: a:1 → a:2)`. */
export function formatChange(change: Change): string {
  const subject = change.service === '' ? change.name : `${change.service} (${change.name})`;
  const details = [change.detail, ...change.fields.slice(0, 3).map(formatField)].filter((part) => part !== '');
  const more = change.fields.length > 3 ? `, ${change.fields.length - 3} more` : '';
  const order = change.order ? `, ${ORDERS[change.order]}` : '';
  const stop = change.stopsBefore ? `, stopped before ${change.stopsBefore.join(' or ')} runs` : '';
  return `${change.repair.replace('-', ' ')} ${subject}${order}${stop}: ${CAUSES[change.cause]}${details.length > 0 ? ` (${details.join(', ')}${more})` : ''}`;
}

export const SITUATIONS: Record<Situation, string> = {
  install: 'not deployed yet',
  update: 'desired state changed',
  scale: 'replicas changed',
  drift: 'drifted',
  same: 'in sync',
};

/** Formats a stack's section of a plan: a heading, the changes marked with + ~ - or !, and the untouched services. */
export function formatStackDiff(diff: StackDiff): string[] {
  if (diff.changes.length === 0)
    return [`${diff.stack}: ${SITUATIONS.same}`, ...diff.warnings.map((warning) => `  ! ${warning}`)];
  return [
    `${diff.stack}: ${SITUATIONS[diff.situation]}`,
    ...diff.changes.flatMap((change) => [
      `  ${getChangeMark(change)} ${formatChange({ ...change, fields: [] })}`,
      ...change.fields.map((field) => `      ${formatField(field)}`),
    ]),
    ...diff.warnings.map((warning) => `  ! ${warning}`),
    ...(diff.untouched.length > 0 ? [`    untouched: ${diff.untouched.join(', ')}`] : []),
  ];
}

export function getChangeMark(change: Change): string {
  switch (change.repair) {
    case 'create':
      return '+';
    case 'remove':
    case 'remove-network':
      return '-';
    case 'refuse':
      return '!';
    default:
      return '~';
  }
}
