// Judges the keys of a Compose definition. A key without a rule counts as access, because Compose keeps gaining keys.
import { asFields, asList } from '../json.ts';
import type { Grant } from './grants.ts';
import type { Boundary, Reach } from './host-access.ts';

export type Fields = Readonly<Record<string, unknown>>;
export type Rule = (value: unknown, boundary: Boundary, definition: Fields) => readonly Reach[];
export type Rules = Readonly<Record<string, Rule>>;

/** Builds the rules of keys that never reach the host, from their names with white space between them. */
export const allowKeys = (names: string): Rules =>
  Object.fromEntries(names.split(/\s+/).map((name): [string, Rule] => [name, () => []]));

export const always =
  (kind: Reach['kind'], description: string): Rule =>
  () => [{ kind, description }];

/** Reports the value, or each item of a list, that does not match `harmless`. */
export const unless =
  (
    harmless: RegExp,
    kind: Reach['kind'],
    describe: (item: string) => string,
    findGrant?: (item: string) => Grant | undefined,
  ): Rule =>
  (value) =>
    asList(value)
      .map(String)
      .flatMap((item) =>
        harmless.test(item) ? [] : [{ kind, description: describe(item), needs: findGrant?.(item) }],
      );

const isUnset = (value: unknown): boolean =>
  value === null || value === false || value === '' || (typeof value === 'object' && Object.keys(value).length === 0);

export function applyRules(
  rules: Rules,
  definition: unknown,
  boundary: Boundary,
): readonly (Reach & { readonly key: string })[] {
  const fields = asFields(definition);
  return Object.entries(fields).flatMap(([key, value]) => {
    if (key.startsWith('x-') || isUnset(value)) return [];
    const rule = Object.hasOwn(rules, key) ? rules[key] : undefined;
    const found = (rule ?? always('unknown', `sets \`${key}\`, which may reach the host`))(value, boundary, fields);
    return found.map((reach) => ({ ...reach, key }));
  });
}
