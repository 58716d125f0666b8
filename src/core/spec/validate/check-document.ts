// Validates a document against the schema of its kind, and returns every error as a diagnostic with its position.

import type { ValidateFunction } from 'ajv/dist/2020.js';
import { type Diagnostic, hasErrors, type Place, sortDiagnostics } from '../diagnostic.ts';
import { checkJobDocument } from '../kinds/job.ts';
import { API_VERSION, type DocumentByKind, getJsonSchema, KINDS, type Kind } from '../kinds/registry.ts';
import { checkLiteralText, checkRuntimeRefPath, parseMint, parseRef, RUNTIME_SCHEMES, SECRET_SCHEMES } from '../ref.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import { type Parsed, type Path, parseDocument } from '../yaml.ts';
import { checkSchedule } from './check-schedule.ts';
import { describeValue, formatShortValue } from './format-value.ts';
import { isKnownValid } from './precompiled.ts';
import { describeSchemaError, reduceAnyOfErrors } from './schema-errors.ts';
import { compileValidator } from './validator.ts';

export interface Checked<K extends Kind> {
  /** Null when there are errors. */
  readonly value: DocumentByKind[K] | null;
  /** The parsed value before validation. Null if the text is not valid YAML. */
  readonly raw: unknown;
  /** Parses the text again on each call, so that cached documents do not retain their syntax trees. */
  place(path: Path, part?: 'key' | 'value'): Place;
  readonly diagnostics: readonly Diagnostic[];
}

const MAX_ERRORS = 100;

const compiled = new Map<Kind, ValidateFunction>();

function getValidator(kind: Kind): ValidateFunction {
  let validator = compiled.get(kind);
  if (!validator) {
    validator = compileValidator(getJsonSchema(kind), { allErrors: true, allowUnionTypes: true, verbose: true });
    compiled.set(kind, validator);
  }
  return validator;
}

function checkSchema(kind: Kind, parsed: Parsed): Diagnostic[] {
  if (isKnownValid(kind, parsed.value)) return [];
  const validate = getValidator(kind);
  if (validate(parsed.value)) return [];
  const errors = (validate.errors ?? []).slice(0, 2_000);
  // An invalid key is reported once, through its `propertyNames` error.
  const relevant = errors.filter((error) => error.propertyName === undefined);
  return reduceAnyOfErrors(relevant)
    .slice(0, MAX_ERRORS)
    .map((error) => describeSchemaError(error, parsed));
}

/** Calls `visit` for every string of a document, with its path. */
function forEachString(value: unknown, visit: (text: string, path: Path) => void, path: Path = []): void {
  if (typeof value === 'string') visit(value, path);
  else if (Array.isArray(value))
    for (const [index, item] of value.entries()) forEachString(item, visit, [...path, index]);
  else if (typeof value === 'object' && value !== null)
    for (const [key, item] of Object.entries(value)) forEachString(item, visit, [...path, key]);
}

/** Finds invalid references and `@secret` markers anywhere in a document. */
function checkRefs(parsed: Parsed): Diagnostic[] {
  const problems: Diagnostic[] = [];
  forEachString(parsed.value, (text, path) => {
    const ref = parseRef(text);
    const schemes: readonly string[] = [...SECRET_SCHEMES, ...RUNTIME_SCHEMES];
    if (ref && !schemes.includes(ref.scheme))
      problems.push({
        severity: 'error',
        code: 'REF_SCHEME_UNKNOWN',
        summary: `unknown ref scheme \`${ref.scheme}\``,
        detail: `expected one of ${formatNameList(schemes)}`,
        ...didYouMean(ref.scheme, schemes),
        place: parsed.place(path),
      });
    else if (ref && ref.path === '')
      problems.push({
        severity: 'error',
        code: 'REF_INVALID',
        summary: `the ref ${formatShortValue(text)} has no path`,
        detail: 'expected ref+SCHEME://PATH',
        place: parsed.place(path),
      });
    const validPaths = ref === null ? null : checkRuntimeRefPath(ref);
    if (ref && validPaths)
      problems.push({
        severity: 'error',
        code: 'REF_INVALID',
        summary: `unknown path ${formatShortValue(ref.path)} for ref+${ref.scheme}://`,
        detail: `expected one of ${formatNameList(validPaths)}`,
        ...didYouMean(ref.path, validPaths),
        place: parsed.place(path),
      });
    const mint = parseMint(text);
    if (mint && 'error' in mint)
      problems.push({
        severity: 'error',
        code: 'SECRET_INVALID',
        summary: `invalid secret marker ${formatShortValue(text)}`,
        detail: mint.error,
        place: parsed.place(path),
      });
  });
  return problems;
}

/** Finds the runtime references in a job or an `exec` that a hook would not resolve. */
function checkCommandRefs(kind: Kind, parsed: Parsed): Diagnostic[] {
  const warnings: Diagnostic[] = [];
  forEachString(parsed.value, (text, path) => {
    const execAt = path[0] === 'hooks' ? path.indexOf('exec') : -1;
    if (kind !== 'Job' && execAt < 0) return;
    const key = String(path[execAt + 1]);
    const isLiteral =
      key === 'environment' ? parseRef(text) === null : ['command', 'entrypoint', 'script'].includes(key);
    const warning = isLiteral && checkLiteralText(text, path);
    if (warning) warnings.push({ ...warning, severity: 'warning', place: parsed.place(path) });
  });
  return warnings;
}

function checkHeader(kind: Kind, parsed: Parsed): Diagnostic[] {
  const { value } = parsed;
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    return [
      {
        severity: 'error',
        code: 'SPEC_INVALID',
        summary: 'the document is not a map',
        detail: `expected a map that starts with \`apiVersion: ${API_VERSION}\` and \`kind: ${kind}\`; found ${describeValue(value)}`,
        place: parsed.place([]),
      },
    ];
  const { apiVersion, kind: declaredKind } = value as { apiVersion?: unknown; kind?: unknown };
  const problems: Diagnostic[] = [];
  if (apiVersion !== API_VERSION)
    problems.push({
      severity: 'error',
      code: 'API_VERSION_UNKNOWN',
      summary:
        apiVersion === undefined ? '`apiVersion` is missing' : `unknown apiVersion ${formatShortValue(apiVersion)}`,
      detail: `expected \`apiVersion: ${API_VERSION}\``,
      help:
        apiVersion === undefined && declaredKind === undefined && 'services' in value
          ? 'this looks like a Compose file: put it into a folder of its own, as stacks/NAME/compose.yaml'
          : `start the document with \`apiVersion: ${API_VERSION}\``,
      place: parsed.place(['apiVersion']),
    });
  if (declaredKind !== kind) {
    const kinds = Object.keys(KINDS);
    problems.push({
      severity: 'error',
      code: 'KIND_UNKNOWN',
      summary:
        declaredKind === undefined
          ? '`kind` is missing'
          : kinds.includes(String(declaredKind))
            ? `kind ${declaredKind} is not allowed in a ${kind} file`
            : `unknown kind ${formatShortValue(declaredKind)}`,
      detail: `expected \`kind: ${kind}\` here`,
      ...(typeof declaredKind === 'string' && !kinds.includes(declaredKind) ? didYouMean(declaredKind, kinds) : {}),
      place: parsed.place(['kind']),
    });
  }
  return problems;
}

/** Parses `text` and validates it as a document of `kind`. */
export function checkText<K extends Kind>(kind: K, file: string, text: string): Checked<K> {
  const { parsed, diagnostics } = parseDocument(file, text);
  const place: Checked<K>['place'] = (path, part) =>
    parseDocument(file, text).parsed?.place(path, part) ?? { file, line: 0, column: 0 };
  if (!parsed) return { value: null, raw: null, place, diagnostics: sortDiagnostics(diagnostics) };
  const headerErrors = checkHeader(kind, parsed);
  // The schema does not apply to another kind or version, so further errors would be noise.
  if (headerErrors.length > 0)
    return { value: null, raw: parsed.value, place, diagnostics: sortDiagnostics(headerErrors) };
  const schemaErrors = checkSchema(kind, parsed);
  const refErrors = checkRefs(parsed);
  // A reference error is more specific than a schema error at the same position, and replaces it.
  const refPlaces = new Set(refErrors.map((diagnostic) => JSON.stringify(diagnostic.place)));
  const problems = [...schemaErrors.filter(({ place }) => !refPlaces.has(JSON.stringify(place))), ...refErrors];
  if (problems.length === 0 && kind === 'Job')
    for (const { key, summary, help, index } of checkJobDocument(parsed.value as DocumentByKind['Job']))
      problems.push({
        severity: 'error',
        code: 'SPEC_INVALID',
        summary,
        help,
        place:
          key === '' ? parsed.place([]) : index === undefined ? parsed.place([key], 'key') : parsed.place([key, index]),
      });
  if (problems.length === 0 && kind === 'Job')
    problems.push(...checkSchedule((parsed.value as DocumentByKind['Job']).schedule, ['schedule'], place));
  const all = sortDiagnostics([...problems, ...checkCommandRefs(kind, parsed)]);
  return {
    value: hasErrors(all) ? null : (parsed.value as DocumentByKind[K]),
    raw: parsed.value,
    place,
    diagnostics: all,
  };
}
