// Compose's variable syntax and env file format. Compose itself produces every deployed value; this answers what it does not report:
// which files it is about to read, which values came from which file, and where an unset variable ends up.

export type Lookup = (name: string) => string | undefined;

/** An unset variable expands to its name between these two noncharacters, so that it can be traced through other variables. */
const UNSET = /\ufdd0(\w+)\ufdd1/g;
const MAX_NESTING = 32;
/** Variables that repeat each other grow exponentially. Expansion stops at the size of Linux's largest environment variable. */
const MAX_VALUE_LENGTH = 128 * 1024;

/** The text as Compose sees it. */
export const withoutUnset = (traced: string): string => traced.replace(UNSET, '');
export const findUnset = (traced: string): string[] => [
  ...new Set(Array.from(traced.matchAll(UNSET), ([, name = '']) => name)),
];

export const markUnset = (name: string): string => `\ufdd0${name}\ufdd1`;
/** Returns the literal texts, with the name of an unset variable between each two. */
export const splitAtUnset = (traced: string): string[] => traced.split(UNSET);

/** Invalid syntax is kept as it is, for Compose to report. */
export function interpolate(template: string, lookup: Lookup, depth = 0): string {
  const variable = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:\}|(:?[-+?])))/g;
  let result = '';
  let copied = 0;
  for (
    let match = variable.exec(template);
    match && result.length < MAX_VALUE_LENGTH;
    match = variable.exec(template)
  ) {
    const [, bare, name = bare, operator] = match;
    let value = name === undefined ? '$' : lookup(name);
    if (operator !== undefined) {
      const end = findClosingBrace(template, variable.lastIndex);
      if (end < 0 || depth > MAX_NESTING) break;
      const argument = interpolate(template.slice(variable.lastIndex, end), lookup, depth + 1);
      const isSet = value !== undefined && (!operator.startsWith(':') || withoutUnset(value) !== '');
      if (operator.endsWith('+')) value = isSet ? argument : '';
      else if (operator.endsWith('-') && !isSet) value = argument;
      variable.lastIndex = end + 1;
    }
    result += template.slice(copied, match.index) + (value ?? markUnset(name ?? ''));
    copied = variable.lastIndex;
  }
  return result + template.slice(copied);
}

function findClosingBrace(text: string, start: number): number {
  for (let index = start, open = 1; index < text.length; index++) {
    if (text[index] === '{') open++;
    else if (text[index] === '}' && --open === 0) return index;
  }
  return -1;
}

const ASSIGNMENT =
  /^[ \t]*(?:export[ \t]+)?([\p{L}\p{N}_.[\]-]+)[ \t]*[=:][ \t]*(?:"((?:[^"\\]|\\[\s\S])*)"|'((?:[^'\\]|\\[\s\S])*)'|(.*))/gmu;
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  $: '$$',
  '"': '"',
  '\\': '\\',
};

/** The variables of an env file. In references, `lookup` takes precedence over earlier lines. */
export function evaluateEnvFile(text: string, lookup: Lookup): Map<string, string> {
  const values = new Map<string, string>();
  const expand = (template: string): string => interpolate(template, (name) => lookup(name) ?? values.get(name));
  for (const [, name = '', doubleQuoted, singleQuoted, bare = ''] of text.matchAll(ASSIGNMENT)) {
    if (singleQuoted !== undefined) values.set(name, singleQuoted.replaceAll("\\'", "'"));
    else if (doubleQuoted === undefined) values.set(name, expand(bare.replace(/ #.*/, '').trimEnd()));
    else
      values.set(name, expand(doubleQuoted.replace(/\\(.)/g, (written, letter: string) => ESCAPES[letter] ?? written)));
  }
  return values;
}

/** Writes variables so that Compose reads the same values. A raw file cannot hold a line break. */
export function formatEnvFile(values: ReadonlyMap<string, string>, isRaw: boolean): string {
  const quote = (value: string): string => {
    if (isRaw || /^[\w./:@+,=-]*$/.test(value)) return value;
    return `"${value
      .replace(/[\\"$]/g, '\\$&')
      .replaceAll('\n', '\\n')
      .replaceAll('\r', '\\r')}"`;
  };
  return [...values].map(([name, value]) => `${name}=${quote(value)}\n`).join('');
}

/** The variables of an `env_file` with `format: raw`. */
export const readRawEnvFile = (text: string): Map<string, string> =>
  new Map(Array.from(text.matchAll(/^[ \t]*([^#=\s]+)=(.*)/gm), ([, name = '', value = '']) => [name, value]));

/** The variables whose values depend on whether an env file is evaluated or read raw. */
export function listAmbiguousVariables(text: string): readonly string[] {
  const evaluated = evaluateEnvFile(text, () => undefined);
  return [...readRawEnvFile(text)]
    .filter(([name, value]) => /^["']/.test(value) || evaluated.get(name) !== value)
    .map(([name]) => name);
}
