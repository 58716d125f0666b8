// Works out the values that a project's variables had, by matching its Compose files against the running containers.

import { findUnset, interpolate, type Lookup, markUnset, splitAtUnset, withoutUnset } from '../render/interpolation.ts';
import { encodeToken, replaceTokens } from '../render/secrets/token.ts';
import { listLeaves } from './written-values.ts';

export interface Template {
  /** A value as it is written in a Compose file, with its variables. */
  readonly text: string;
  readonly lookup: Lookup;
  /** The values in the running container that `text` may have been interpolated to. */
  readonly candidates: readonly string[];
  /**
   * Brings equal values to one spelling. It is set if the engine does not keep the written spelling, and such a
   * template never overrules a variable that already has a value.
   */
  readonly normalize?: (text: string) => string;
}

/** A noncharacter that keeps an unknown variable from being replaced with its default. */
const NOT_EMPTY = '\ufdd2';
/** Compose sets these itself. */
const BUILT_IN: ReadonlySet<string> = new Set(['PWD', 'HOME', 'COMPOSE_PROJECT_NAME']);

/**
 * Returns the values that make the templates match the running containers. A key is the name of a variable, or the
 * token of a secret that `secrets` lacks. A value that the containers do not determine is left out.
 */
export function inferValues(templates: readonly Template[], secrets: ReadonlyMap<string, string>): Map<string, string> {
  const found = new Map<string, string>();
  const expand = ({ text, lookup }: Template, isUnknown: (name: string) => boolean): string => {
    const read: Lookup = (name) => found.get(name) ?? (isUnknown(name) ? markUnset(name) + NOT_EMPTY : lookup(name));
    const traced = interpolate(text, read).replaceAll(NOT_EMPTY, '');
    return splitAtUnset(replaceTokens(traced, (ref) => secrets.get(ref) ?? markUnset(encodeToken(ref))))
      .map((part, index) => (index % 2 === 0 ? part : (found.get(part) ?? markUnset(part))))
      .join('');
  };
  const { exact = [], normalized = [] } = Object.groupBy(templates, ({ normalize }) =>
    normalize ? 'normalized' : 'exact',
  );
  // The first two rounds infer only unset variables, and the last two also question those that have a value. Each kind
  // of round runs twice, because one inferred value can settle another.
  for (const suspectsAll of [false, false, true, true])
    for (const template of suspectsAll ? exact : [...exact, ...normalized]) {
      if (
        isExplained(
          template,
          expand(template, () => false),
        )
      )
        continue;
      const pattern = expand(
        template,
        (name) => !BUILT_IN.has(name) && (suspectsAll || template.lookup(name) === undefined),
      );
      if (findUnset(pattern).length === 0) continue;
      const matches = template.candidates.flatMap((text) => match(splitAtUnset(pattern), text) ?? []);
      if (new Set(matches.map((values) => JSON.stringify([...values]))).size !== 1) continue;
      for (const [name, value] of matches[0] ?? []) {
        const current = expand({ ...template, text: `\${${name}}` }, () => false);
        if (value !== '' && value !== current) found.set(name, value);
      }
    }
  return found;
}

const isExplained = ({ candidates, normalize = String }: Template, traced: string): boolean =>
  candidates.includes(normalize(withoutUnset(traced)));

/** Lists the variables that `parts` still need: they have no value and no default, and no template shows that they were empty. */
export function listOpenVariables(
  parts: readonly { readonly fields: unknown; readonly lookup: Lookup }[],
  templates: readonly Template[],
  found: ReadonlyMap<string, string>,
): readonly string[] {
  const trace = (text: string, lookup: Lookup): string => interpolate(text, (name) => found.get(name) ?? lookup(name));
  const open = new Set(
    parts.flatMap(({ fields, lookup }) =>
      [...listLeaves(fields).values()].flat().flatMap((text) => findUnset(trace(text, lookup))),
    ),
  );
  for (const template of templates) {
    const traced = trace(template.text, template.lookup);
    if (isExplained(template, traced)) for (const name of findUnset(traced)) open.delete(name);
  }
  return [...open].sort();
}

/**
 * Matches `text` against `parts`, which alternate between literal texts and variable names, and returns the value of
 * each variable. Returns null unless there is exactly one way to split the text.
 */
function match(parts: readonly string[], text: string): ReadonlyMap<string, string> | null {
  const [prefix = '', suffix = ''] = [parts[0], parts.at(-1)];
  if (text.length < prefix.length + suffix.length || !text.startsWith(prefix) || !text.endsWith(suffix)) return null;
  const middle = text.slice(prefix.length, text.length - suffix.length);
  const separators = parts.slice(1, -1).filter((_, index) => index % 2 === 1);
  const starts: number[] = [];
  let from = 0;
  for (const separator of separators) {
    const start = middle.indexOf(separator, from);
    if (start < 0 || separator === '') return null;
    starts.push(start);
    from = start + separator.length;
  }
  // The split is the only one if the search from the end gives the same.
  let to = middle.length;
  for (const [index, separator] of [...separators.entries()].reverse()) {
    to = middle.lastIndexOf(separator, to - separator.length);
    if (to !== starts[index]) return null;
  }
  const values = new Map<string, string>();
  for (const [index, name] of parts.filter((_, position) => position % 2 === 1).entries()) {
    const begin = (starts[index - 1] ?? 0) + (separators[index - 1]?.length ?? 0);
    const value = middle.slice(begin, starts[index]);
    if ((values.get(name) ?? value) !== value) return null;
    values.set(name, value);
  }
  return values;
}
