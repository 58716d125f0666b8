// Validates a stack's variables against its app's declarations. Secret references are not resolved, so they are
// skipped.
import type { Var } from '../kinds/app.ts';
import { parseMint, parseRef } from '../ref.ts';
import type { Path } from '../yaml.ts';
import { formatShortValue } from './format-value.ts';

const TYPE_LABELS: Readonly<Record<string, string>> = {
  string: 'a string',
  integer: 'an integer',
  number: 'a number',
  boolean: 'true or false',
  list: 'a list',
  map: 'a map',
};

function hasType(value: unknown, type: string): boolean {
  switch (type) {
    case 'string':
      return typeof value === 'string';
    case 'integer':
      return Number.isSafeInteger(value);
    case 'number':
      return typeof value === 'number' && Number.isFinite(value);
    case 'boolean':
      return typeof value === 'boolean';
    case 'list':
      return Array.isArray(value);
    default:
      return typeof value === 'object' && value !== null && !Array.isArray(value);
  }
}

/** Whether the value is a reference or `@secret!` rather than a literal. */
export const isIndirect = (value: unknown): boolean =>
  typeof value === 'string' && (parseRef(value) !== null || parseMint(value) !== null);

/** Returns the first problem with a value, or null if it is valid. */
export function checkVarValue(
  name: string,
  declared: Var,
  value: unknown,
): { readonly summary: string; readonly detail: string; readonly help?: string } | null {
  if (isIndirect(value)) return null;
  const type = declared.type ?? 'string';
  const found = declared.secret ? 'the value is secret and not shown' : `found ${formatShortValue(value)}`;
  if (!hasType(value, type)) {
    const quote = type === 'string' && (typeof value === 'number' || typeof value === 'boolean');
    return {
      summary: `wrong type for the variable \`${name}\``,
      detail: `expected ${TYPE_LABELS[type] ?? type}; ${found}`,
      ...(quote && !declared.secret ? { help: `write it in quotes: "${String(value)}"` } : {}),
    };
  }
  const expected = findUnmetRule(declared, value);
  if (expected === null) return null;
  return { summary: `wrong value for the variable \`${name}\``, detail: `expected ${expected}; ${found}` };
}

function findUnmetRule({ enum: allowed, pattern, minimum, maximum }: Var, value: unknown): string | null {
  if (allowed && !allowed.some((other) => other === value)) return `one of ${allowed.map(String).join(', ')}`;
  if (pattern !== undefined && typeof value === 'string' && !new RegExp(`^(?:${pattern})$`, 'u').test(value))
    return `text that matches ${pattern}`;
  if (typeof value !== 'number') return null;
  if (minimum !== undefined && value < minimum) return `at least ${minimum}`;
  return maximum !== undefined && value > maximum ? `at most ${maximum}` : null;
}

/** Validates the patterns and defaults of an app's variable declarations. */
export function checkVarDeclarations(
  vars: Readonly<Record<string, Var>>,
): readonly { readonly path: Path; readonly summary: string; readonly detail: string }[] {
  const errors: { path: Path; summary: string; detail: string }[] = [];
  for (const [name, declared] of Object.entries(vars)) {
    if (declared.pattern !== undefined) {
      try {
        new RegExp(`^(?:${declared.pattern})$`, 'u');
      } catch {
        errors.push({
          path: [name, 'pattern'],
          summary: `the pattern of \`${name}\` is not a valid regular expression`,
          detail: `expected a regular expression; found ${formatShortValue(declared.pattern)}`,
        });
        continue;
      }
    }
    if (declared.default === undefined) continue;
    const problem = checkVarValue(name, declared, declared.default);
    if (problem)
      errors.push({ path: [name, 'default'], summary: `${problem.summary}, in its default`, detail: problem.detail });
  }
  return errors;
}

/**
 * Chooses the stack's value, then the default, then a generated secret for an optional secret variable, or else null.
 */
export function resolveVarValue(declared: Var, given: unknown): unknown {
  if (given !== undefined && given !== null) return given;
  if (declared.default !== undefined && declared.default !== null) return declared.default;
  return declared.secret && !declared.required ? '@secret!' : null;
}
