// Renders the settings reference from the schemas that validate the documents.
import { actionDefinition, Hooks } from '../../src/core/spec/kinds/hooks.ts';
import { API_VERSION, KINDS, type Kind } from '../../src/core/spec/kinds/registry.ts';
import { ENVIRONMENT } from './environment.ts';
import { code, linkToHeading, table } from './markdown.ts';
import { type Field, FORMATS, listFields, type Schema } from './schema-fields.ts';
import { ACTION_NOTES, ACTION_OPTION_NOTES, COLLAPSED_KEYS, NOTES, type Notes } from './setting-notes.ts';

export function renderSettings(): string[] {
  const fleetKinds = (Object.keys(KINDS) as Kind[]).filter((kind) => kind !== 'Controller');
  return [
    '# Settings',
    ['windlass.yaml', 'Environment', ...fleetKinds, 'Hook actions'].map(linkToHeading).join(' · '),
    `Every document starts with \`apiVersion: ${API_VERSION}\` and its \`kind\`. \`windlass schema KIND\` prints its JSON Schema.`,
    'In a key, `[]` stands for a list item and `*` for a name that you choose. A nested key is required only if its parent is present.',
    table(['Type', 'Format'], Object.entries(FORMATS).map(([name, { description = '' }]) => [name, description])),
    '## windlass.yaml',
    'The kind is `Controller`. Flags override the environment, which overrides this file. Paths are relative to the [working directory of the controller](controller.md#how-commands-find-the-settings).',
    renderKind('Controller'),
    '## Environment',
    table(['Variable', 'Description'], Object.entries(ENVIRONMENT).map(([names, description]) => [names.split(' ').map(code).join(', '), description])),
    ...fleetKinds.flatMap((kind) => [`## ${kind}`, (KINDS[kind] as Schema).description ?? '', renderKind(kind)]),
    ...renderActions(),
  ];
}

function renderKind(kind: Kind): string {
  const isListed = ({ path }: Field): boolean =>
    path !== 'apiVersion' && path !== 'kind' && !COLLAPSED_KEYS.some((key) => path.startsWith(`${key}.`) || path.startsWith(`${key}[]`));
  return renderFields(listFields(KINDS[kind] as Schema).filter(isListed), NOTES[kind]);
}

function renderActions(): string[] {
  const variants = (actionDefinition.action as Schema).anyOf ?? [];
  const isShared = ({ path }: Field): boolean => variants.every(({ properties = {} }) => path in properties);
  const specific = variants.flatMap((variant) => listFields(variant)).filter((field) => !isShared(field));
  return [
    '## Hook actions',
    `The phases are ${listFields(Hooks as Schema).map(({ path }) => code(path)).join(', ')}.`,
    'One key selects what an action does:',
    renderFields(specific.map((field) => (field.path.includes('.') ? field : { ...field, fallback: '' })), ACTION_NOTES),
    'Every action also accepts:',
    renderFields(listFields(variants[0] ?? {}).filter(isShared), ACTION_OPTION_NOTES),
  ];
}

/** Throws if a key has no description or a note has no key, so that the notes follow the schemas. */
function renderFields(fields: readonly Field[], notes: Notes): string {
  const stale = Object.keys(notes).filter((key) => !fields.some(({ path }) => path === key));
  if (stale.length > 0) throw new Error(`setting-notes.ts describes unknown keys: ${stale.join(', ')}`);
  const rows = fields.map(({ path, type, fallback, description }) => {
    const note = notes[path] ?? description;
    if (note === '') throw new Error(`${path} has no description; add one to its schema or to setting-notes.ts`);
    return [code(path), type, ...(typeof note === 'string' ? [fallback, note] : [code(note[1]), note[0]])];
  });
  return table(['Key', 'Type', 'Default', 'Description'], rows);
}
