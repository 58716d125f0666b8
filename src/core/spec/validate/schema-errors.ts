// Turns ajv errors into diagnostics with the expected value, the actual value and a suggestion.
import type { ErrorObject } from 'ajv/dist/2020.js';
import { createError, type Diagnostic, type Place } from '../diagnostic.ts';
import { Duration, Timeout } from '../kinds/common.ts';
import { ACTIONS } from '../kinds/hooks.ts';
import { didYouMean, findClosestMatch, formatNameList } from '../suggest.ts';
import type { Parsed, Path } from '../yaml.ts';
import { describeValue, formatShortValue } from './format-value.ts';

const TYPES: Readonly<Record<string, string>> = {
  object: 'a map',
  array: 'a list',
  string: 'a string',
  integer: 'an integer',
  number: 'a number',
  boolean: 'true or false',
  null: 'nothing',
};

function parsePointer(pointer: string): (string | number)[] {
  if (pointer === '') return [];
  return pointer
    .slice(1)
    .split('/')
    .map((part) => part.replaceAll('~1', '/').replaceAll('~0', '~'));
}

const formatPath = (path: Path): string =>
  path
    .map((step) => (/^\d+$/.test(String(step)) ? `[${step}]` : `.${step}`))
    .join('')
    .replace(/^\./, '');

interface Schema {
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly description?: string;
  readonly enum?: readonly unknown[];
  readonly required?: readonly string[];
  readonly anyOf?: readonly Schema[];
  readonly pattern?: string;
}

const DURATION_PATTERNS = [Duration, Timeout].map((schema) => (schema as Schema).pattern);

/** Every hook action accepts `on_failure`, and no other schema does. */
const isActionSchema = ({ properties = {} }: Schema): boolean => 'on_failure' in properties;

/** Returns help that names an unknown key which looks like a misspelling of the missing one. */
function suggestRename(missingKey: string, data: unknown, { properties = {} }: Schema): string | undefined {
  const unknownKeys = Object.keys(data ?? {}).filter((key) => !(key in properties));
  const misspelled = findClosestMatch(missingKey, unknownKeys);
  return misspelled === null ? undefined : `is \`${misspelled}\` meant to be \`${missingKey}\`?`;
}

/** An error with one of these keywords shows that the author did not intend that `anyOf` branch. */
const MISMATCH_KEYWORDS: ReadonlySet<string> = new Set(['type', 'required', 'const', 'enum', 'pattern']);

/**
 * Reduces the errors of each `anyOf` to those of the intended branch, or to the `anyOf` error if no branch fits. Ajv
 * reports an `anyOf` after the errors inside it, so nested ones are reduced first.
 */
export function reduceAnyOfErrors(errors: readonly ErrorObject[]): readonly ErrorObject[] {
  // `via` is the error's schema path. Once the error has been kept for an `anyOf`, it is the path of that `anyOf`.
  let remaining: { readonly error: ErrorObject; readonly via: string }[] = [];
  for (const error of errors) {
    if (error.keyword !== 'anyOf') {
      remaining.push({ error, via: error.schemaPath });
      continue;
    }
    const { instancePath, schemaPath } = error;
    const branches = new Map<string, typeof remaining>();
    const behindRef: typeof remaining = [];
    const others: typeof remaining = [];
    for (const entry of remaining) {
      const isHere = entry.error.instancePath === instancePath;
      const isBelow = isHere || entry.error.instancePath.startsWith(`${instancePath}/`);
      if (isBelow && entry.via.startsWith(`${schemaPath}/`)) {
        const branch = entry.via.slice(schemaPath.length + 1).split('/')[0] ?? '';
        branches.getOrInsert(branch, []).push(entry);
      } else if (isBelow && !isHere) behindRef.push(entry);
      else others.push(entry);
    }
    const intended = [...branches.values()]
      .filter((branch) =>
        branch.every(
          (entry) => entry.error.instancePath !== instancePath || !MISMATCH_KEYWORDS.has(entry.error.keyword),
        ),
      )
      .sort((a, b) => a.length - b.length)[0];
    // Errors behind a $ref cannot be attributed to a branch. They are kept unless no branch fits.
    const kept = intended ?? (behindRef.length > 0 && hasSingleVerb(error) ? [] : [{ error, via: schemaPath }]);
    remaining = [
      ...others,
      ...kept.map((entry) => ({ ...entry, via: schemaPath })),
      ...(kept[0]?.error === error ? [] : behindRef),
    ];
  }
  return remaining.map((entry) => entry.error);
}

/** Whether a hook action has exactly one key that names its type, such as `job`. Its errors are then in its content. */
function hasSingleVerb(choice: ErrorObject): boolean {
  const { data } = choice;
  if (typeof data !== 'object' || data === null || Array.isArray(data)) return false;
  return Object.keys(data).filter((key) => (ACTIONS as readonly string[]).includes(key)).length === 1;
}

const invalid = (summary: string, detail: string, place: Place, help?: string): Diagnostic =>
  createError('SPEC_INVALID', place, summary, detail, help);

export function describeSchemaError(error: ErrorObject, parsed: Parsed): Diagnostic {
  const path = parsePointer(error.instancePath);
  const schema = (error.parentSchema ?? {}) as Schema;
  const location = path.length === 0 ? '' : ` in \`${formatPath(path)}\``;
  const found = `found ${describeValue(error.data)}`;
  const expected = schema.description;
  const name = path.length === 0 ? 'the document' : `\`${formatPath(path)}\``;
  const wrongValue = (detail: string, help?: string): Diagnostic =>
    invalid(`wrong value for ${name}`, `${detail}; ${found}`, parsed.place(path), help);
  switch (error.keyword) {
    case 'additionalProperties': {
      const key = String(error.params.additionalProperty);
      const known = Object.keys(schema.properties ?? {});
      if ((ACTIONS as readonly string[]).includes(key) && isActionSchema(schema))
        return invalid(
          `several actions in one item: \`${key}\` and \`${ACTIONS.find((verb) => known.includes(verb))}\``,
          'expected one action in each item of the list',
          parsed.place([...path, key], 'key'),
          'put each action in its own list item',
        );
      return invalid(
        `unknown key \`${key}\`${location}`,
        `expected one of ${formatNameList(known)}`,
        parsed.place([...path, key], 'key'),
        didYouMean(key, known).help,
      );
    }
    case 'required': {
      const key = String(error.params.missingProperty);
      const property = schema.properties?.[key] as Schema | undefined;
      return invalid(
        `\`${key}\` is missing${location}`,
        `expected \`${key}\`${property?.description ? `: ${property.description}` : ''}`,
        parsed.place(path),
        suggestRename(key, error.data, schema),
      );
    }
    case 'propertyNames':
      return invalid(
        `\`${error.params.propertyName}\`${location} is not a valid name`,
        `expected ${(error.schema as Schema | undefined)?.description ?? 'another name'}`,
        parsed.place([...path, String(error.params.propertyName)], 'key'),
      );
    case 'enum': {
      const allowed = (schema.enum ?? []).map(String);
      const help = typeof error.data === 'string' ? didYouMean(error.data, allowed).help : undefined;
      return wrongValue(`expected one of ${formatNameList(allowed)}`, help);
    }
    case 'const':
      return wrongValue(`expected ${formatShortValue(error.params.allowedValue)}`);
    case 'type': {
      const types = [error.params.type as string | string[]].flat();
      const wanted = types.map((type) => TYPES[type] ?? type).join(' or ');
      return invalid(
        `wrong type for ${name}`,
        `expected ${wanted}${expected && !expected.startsWith(wanted) ? ` (${expected})` : ''}; ${found}`,
        parsed.place(path),
        suggestType(types, error.data, schema),
      );
    }
    case 'pattern':
    case 'minLength':
    case 'maxLength':
      return wrongValue(`expected ${expected ?? error.message ?? 'something else'}`);
    case 'anyOf':
      return (
        describeWrongAction(error.data, schema, parsed, path) ?? wrongValue(`expected ${expected ?? 'another value'}`)
      );
    case 'minProperties':
    case 'maxProperties':
    case 'minItems':
    case 'maxItems':
      return invalid(
        `wrong number of entries in ${name}`,
        `expected ${expected ? `${expected}, ` : ''}${(error.message ?? '').replace(/^must NOT have/, 'not')}`,
        parsed.place(path),
      );
    case 'minimum':
    case 'maximum':
      return wrongValue(`expected ${expected ?? 'a number'}, ${(error.message ?? '').replace(/^must be/, 'which is')}`);
    case 'uniqueItems':
      return invalid(`duplicate item in ${name}`, 'expected each item once', parsed.place(path));
    default:
      return wrongValue(error.message ?? error.keyword);
  }
}

/** Returns help for a value that is written as the wrong type. */
function suggestType(types: readonly string[], data: unknown, { pattern, properties }: Schema): string | undefined {
  if (typeof data === 'number' && DURATION_PATTERNS.includes(pattern))
    return data > 0 && Number.isInteger(data) ? `write it with its unit: ${data}s` : undefined;
  if (types.includes('string') && (typeof data === 'number' || typeof data === 'boolean'))
    return new RegExp(pattern ?? '', 'u').test(String(data)) ? `write it in quotes: "${data}"` : undefined;
  if (types.includes('boolean') && typeof data === 'string' && /^(yes|no|on|off)$/i.test(data))
    return 'write `true` or `false`';
  if (types.includes('array') && typeof data === 'string') return `write it as a list: [${formatShortValue(data)}]`;
  if (types.includes('object') && data !== null && typeof data !== 'object' && properties)
    return `its keys are ${formatNameList(Object.keys(properties))}`;
  return undefined;
}

/** Explains why a string or a map is no hook action. Returns null for other values, and where no action is expected. */
function describeWrongAction(
  data: unknown,
  { anyOf: branches = [] }: Schema,
  parsed: Parsed,
  path: Path,
): Diagnostic | null {
  if (!branches.some(isActionSchema)) return null;
  if (typeof data === 'string') {
    const text = data.trim();
    const isQuoted = ACTIONS.some((verb) => new RegExp(`^${verb}\\s*:\\s`).test(text));
    const isSwitch = ['rehearse', 'backup', 'halt', 'wait-healthy'].includes(text);
    const suggestion = isQuoted ? text : isSwitch ? `${text}: true` : `job: ${text}`;
    return invalid(
      `an action cannot be a plain string: ${formatShortValue(data)}`,
      `expected a map such as \`${suggestion}\``,
      parsed.place(path),
      `a list of plain strings is not accepted; write \`- ${suggestion}\`${isQuoted ? ', without quotes' : ''}`,
    );
  }
  if (typeof data !== 'object' || data === null || Array.isArray(data)) return null;
  const keys = Object.keys(data);
  const known = new Set(branches.flatMap((branch) => Object.keys(branch.properties ?? {})));
  const unknown = keys.find((key) => !known.has(key));
  const expected = `expected one of ${formatNameList([...ACTIONS])}`;
  if (unknown !== undefined)
    return invalid(
      `unknown action \`${unknown}\``,
      expected,
      parsed.place([...path, unknown], 'key'),
      didYouMean(unknown, ACTIONS).help,
    );
  const verb = ACTIONS.find((key) => key in data);
  const missing = branches
    .find((branch) => verb !== undefined && verb in (branch.properties ?? {}))
    ?.required?.find((key) => !keys.includes(key));
  if (missing === undefined) return invalid('the list item has no action', expected, parsed.place(path));
  return invalid(
    `\`${missing}\` is missing in the \`${verb}\` action`,
    `expected \`${missing}\`: a list of actions`,
    parsed.place(path),
  );
}
