// Renders the settings reference from the schemas that validate the documents.
import { actionDefinition, Hooks } from '../../../src/core/spec/kinds/hooks.ts';
import { API_VERSION, KINDS, type Kind } from '../../../src/core/spec/kinds/registry.ts';
import { ENVIRONMENT } from './environment.ts';
import { code, linkToHeading, table } from './markdown.ts';
import { type Field, FORMATS, listFields, type Schema } from './schema-fields.ts';
import { ACTION_NOTES, ACTION_OPTION_NOTES, COLLAPSED_KEYS, NOTES, type Notes, SECTION } from './setting-notes.ts';
import { findSharedRows, hasRow, type Row } from './shared-rows.ts';

const REQUEST_KINDS: readonly Kind[] = ['Restore', 'Recover', 'Clone', 'Move', 'Purge', 'Upgrade'];

/** The keys inside a schedule get no rows, because the page describes them once for all schedules. */
const SCHEDULE_KEYS = /(^|\.)schedule\.(cron|timezone)$/;

export function renderSettings(): string[] {
  const fleetKinds = (Object.keys(KINDS) as Kind[]).filter((kind) => kind !== 'Controller');
  return [
    '# Settings',
    ['windlass.yaml', 'Environment', ...fleetKinds, 'Request keys', 'Hook actions'].map(linkToHeading).join(' · '),
    `Every document starts with \`apiVersion: ${API_VERSION}\` and its \`kind\`. \`windlass schema KIND\` prints its JSON Schema.`,
    'In a key, `[]` stands for a list item and `*` for a name that you choose. A nested key is required only if its parent is present. Values are strings unless noted, and a key described with "whether" takes `true` or `false`. A key that ends in `File` takes the path of a file with the described content.',
    table(
      ['Type', 'Format'],
      Object.entries(FORMATS).map(([name, { description = '' }]) => [name, description]),
    ),
    'Every [`schedule`](jobs.md#schedules) is a cron expression in UTC, or a map of `cron` and an optional `timezone` such as Europe/Berlin.',
    '## windlass.yaml',
    'The kind is `Controller`. Flags override the environment, which overrides this file. Paths are relative to the [working directory of the controller](controller.md#how-commands-find-the-settings).',
    renderKind('Controller'),
    '## Environment',
    table(
      ['Variable', 'Description'],
      Object.entries(ENVIRONMENT).map(([names, description]) => [names.split(' ').map(code).join(', '), description]),
    ),
    ...fleetKinds.flatMap((kind) => [`## ${kind}`, (KINDS[kind] as Schema).description ?? '', renderKind(kind)]),
    '## Request keys',
    'Each kind above lists the ones that it takes. The full ID of an archive has 64 lower-case hex digits; names, tags and short IDs are not accepted.',
    renderRows(listRequestRows()),
    ...renderActions(),
  ];
}

/** Neighbouring keys with the same description share a row. */
function renderRows(rows: readonly Row[]): string {
  const merged: [keys: string, description: string][] = [];
  for (const [path, description = ''] of rows) {
    const last = merged.at(-1);
    if (last?.[1] === description) last[0] += `, ${code(path)}`;
    else merged.push([code(path), description]);
  }
  return table(['Key', 'Description'], merged);
}

const listRequestRows = (): Row[] => findSharedRows(REQUEST_KINDS.map(listRows));

const listStackRows = (rename: (path: string) => string): Row[] =>
  listRows('Stack').map(([path, ...cells]) => [rename(path), ...cells]);

function renderKind(kind: Kind): string {
  const rows = listRows(kind);
  if (kind === 'Fleet')
    return renderOwnRows(
      rows,
      listStackRows((path) => `defaults.${path}`),
      'These keys are as in a [Stack](#stack)',
    );
  if (kind === 'Backup')
    return renderOwnRows(
      rows,
      listStackRows((path) => path.replace(/^backup\./, '')),
      'These keys are as in a [Stack](#stack) or its `backup`',
    );
  if (REQUEST_KINDS.includes(kind)) return renderOwnRows(rows, listRequestRows(), 'Further [keys](#request-keys)');
  return renderRows(rows);
}

/** Renders the rows that are not in `elsewhere`, and then lists the keys of the rest, without their nested keys. */
function renderOwnRows(rows: readonly Row[], elsewhere: readonly Row[], introduction: string): string {
  const paths = rows.filter((row) => hasRow(elsewhere, row)).map(([path]) => path);
  const parents = paths.filter((path) => !isBelow(path, paths));
  return `${renderRows(rows.filter((row) => !hasRow(elsewhere, row)))}\n\n${introduction}: ${parents.map(code).join(', ')}.`;
}

const isBelow = (path: string, parents: readonly string[]): boolean =>
  parents.some((key) => path.startsWith(`${key}.`) || path.startsWith(`${key}[]`));

function listRows(kind: Kind): Row[] {
  const isListed = ({ path }: Field): boolean =>
    path !== 'apiVersion' && path !== 'kind' && !isBelow(path, COLLAPSED_KEYS) && !SCHEDULE_KEYS.test(path);
  return toRows(listFields(KINDS[kind] as Schema).filter(isListed), NOTES[kind]);
}

function renderActions(): string[] {
  const variants = (actionDefinition.action as Schema).anyOf ?? [];
  const isShared = ({ path }: Field): boolean => variants.every(({ properties = {} }) => path in properties);
  const specific = variants.map((variant) => listFields(variant).filter((field) => !isShared(field)));
  const isOption = ({ path }: Field): boolean =>
    specific.filter((fields) => fields.some((field) => field.path === path)).length > 1;
  const withoutOptions = specific.filter((fields) => !fields.some(isOption)).map(([verb]) => code(verb?.path ?? ''));
  const verbs = specific.flat().filter((field) => !isOption(field) && !isBelow(field.path, ['http']));
  return [
    '## Hook actions',
    `The phases are ${listFields(Hooks as Schema)
      .map(({ path }) => code(path))
      .join(', ')}.`,
    'One key selects what an action does:',
    renderRows(
      toRows(
        verbs.map((field) => (field.path.includes('.') ? field : { ...field, fallback: '' })),
        ACTION_NOTES,
      ),
    ),
    'Every action also accepts:',
    renderRows(toRows(listFields(variants[0] ?? {}).filter(isShared), ACTION_OPTION_NOTES)),
    `All except ${withoutOptions.join(', ')} also accept:`,
    renderRows(findSharedRows(specific.map((fields) => toRows(fields.filter(isOption), {})))),
  ];
}

/** Throws if a key has no description or a note has no key, so that the notes follow the schemas. */
function toRows(fields: readonly Field[], notes: Notes): Row[] {
  const stale = Object.keys(notes).filter((key) => !fields.some(({ path }) => path === key));
  if (stale.length > 0) throw new Error(`setting-notes.ts describes unknown keys: ${stale.join(', ')}`);
  return fields.flatMap((field): Row[] => {
    const note = notes[field.path] ?? field.description;
    if (note === SECTION) return [];
    if (note === '') throw new Error(`${field.path} has no description; add one to its schema or to setting-notes.ts`);
    const [description, fallback] = typeof note === 'string' ? [note, field.fallback] : [note[0], code(note[1])];
    const isParent = ['map', 'list'].includes(field.type) && fields.some(({ path }) => isBelow(path, [field.path]));
    const facts = [
      isParent || impliesType(description, field.type) ? '' : field.type,
      fallback.replace(/^`/, 'default `'),
    ].filter(Boolean);
    return [[field.path, facts.length === 0 ? description : `${description} (${facts.join('; ')})`]];
  });
}

/** Returns whether the description or the page's introduction already gives the type, or all of its values. */
function impliesType(description: string, type: string): boolean {
  if (type === 'string' || type === 'cron or map') return true;
  if (type === 'boolean') return description.startsWith('whether ');
  if (type === 'integer') return description.startsWith('the number of ');
  if (type === 'map' || type === 'list') return description.startsWith(`a ${type} `);
  return type.startsWith('`') && type.split(', ').every((value) => description.includes(value));
}
