// Compose's variable syntax and env file format. Compose itself produces every deployed value; this answers what it does not report:
// which files it is about to read, which values came from which file, and where an unset variable ends up.

export type Lookup = (name: string) => string | undefined;

/** An unset variable expands to its name between these two noncharacters, so that it can be traced through other variables. */
const UNSET = /\ufdd0(\w+)\ufdd1/g;
const MAX_NESTING = 32;
const INVALID_SYNTAX = 'invalid interpolation format; write `$$` for a literal dollar sign';
/** Variables that repeat each other grow exponentially. Expansion stops at the size of Linux's largest environment variable. */
const MAX_VALUE_LENGTH = 128 * 1024;

/** Removes the markers of unset variables from an interpolated text, which leaves the text as Compose sees it. */
export const withoutUnset = (traced: string): string => traced.replace(UNSET, '');
export const findUnset = (traced: string): string[] => [
  ...new Set(Array.from(traced.matchAll(UNSET), ([, name = '']) => name)),
];

export const markUnset = (name: string): string => `\ufdd0${name}\ufdd1`;
/** Returns the literal texts, with the name of an unset variable between each two. */
export const splitAtUnset = (traced: string): string[] => traced.split(UNSET);

/** Invalid syntax is kept as it is, for Compose to report. `onError` gets each reason for which Compose would fail. */
export function interpolate(template: string, lookup: Lookup, onError?: (reason: string) => void, depth = 0): string {
  const variable = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:\}|(:?[-+?]))|\{)/g;
  let result = '';
  let copied = 0;
  for (
    let match = variable.exec(template);
    match && result.length < MAX_VALUE_LENGTH;
    match = variable.exec(template)
  ) {
    const [written, bare, name = bare, operator] = match;
    if (written === '${') {
      onError?.(INVALID_SYNTAX);
      continue;
    }
    let value = name === undefined ? '$' : lookup(name);
    if (operator !== undefined) {
      const end = findClosingBrace(template, variable.lastIndex);
      if (end < 0 || depth > MAX_NESTING) {
        onError?.(INVALID_SYNTAX);
        break;
      }
      const isSet = value !== undefined && (!operator.startsWith(':') || withoutUnset(value) !== '');
      const usesArgument = isSet === operator.endsWith('+');
      const text = template.slice(variable.lastIndex, end);
      const argument = interpolate(text, lookup, usesArgument ? onError : undefined, depth + 1);
      if (operator.endsWith('+')) value = isSet ? argument : '';
      else if (operator.endsWith('-') && !isSet) value = argument;
      else if (!isSet) onError?.(`required variable ${name} is missing a value${text && `: ${text}`}`);
      variable.lastIndex = end + 1;
    }
    result += template.slice(copied, match.index) + (value ?? markUnset(name ?? ''));
    copied = variable.lastIndex;
  }
  return result + template.slice(copied);
}

/** If the braces do not pair up, Compose takes the last one. */
function findClosingBrace(text: string, start: number): number {
  let last = -1;
  for (let index = start, open = 1; index < text.length && open > 0; index++) {
    if (text[index] === '{') open++;
    else if (text[index] === '}') [open, last] = [open - 1, index];
  }
  return last;
}

const BLANKS = String.raw`\t\v\f\r \x85\xa0`;
const NAME = String.raw`(?:export[ \t]+(?![ \t]))?(?<name>[\p{L}\p{N}_.[\]${BLANKS}-]*)`;
const VALUE = String.raw`"(?<double>(?:[^"\\]|\\.)*)"|'(?<single>(?:[^'\\]|\\.)*)'|(?<bare>[^\n]*)`;
/** A comment, a name with or without a value, or a line that Compose rejects. */
const STATEMENT = new RegExp(
  String.raw`(?<space>[\s\x85]*)(?:#[^\n]*|${NAME}(?:\n|$|[=:][${BLANKS}]*(?:${VALUE}))|(?<invalid>[^\n]+))`,
  'gsu',
);
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '"': '"',
  '\\': '\\',
};

const expandEscapes = (text: string, dollar: string): string =>
  text.replace(/\\(?:0([0-3][0-7]{2})|(.))/g, (written, octal: string | undefined, letter: string) =>
    octal ? String.fromCharCode(Number.parseInt(octal, 8)) : letter === '$' ? dollar : (ESCAPES[letter] ?? written),
  );

interface EnvFileOptions {
  /** The variables of earlier files. Those of this file are added. */
  readonly values?: Map<string, string>;
  /** Gets the offset of each statement that Compose would reject. */
  readonly onError?: (offset: number) => void;
  /** Leaves each `$` as it is written. */
  readonly isLiteral?: boolean;
}

/** The variables of an env file. In references, `lookup` takes precedence over earlier lines. */
export function evaluateEnvFile(
  text: string,
  lookup: Lookup,
  { values = new Map(), onError, isLiteral = false }: EnvFileOptions = {},
): Map<string, string> {
  for (const { index, groups = {} } of text.matchAll(STATEMENT)) {
    const { space = '', double, single, bare, invalid } = groups;
    const name = groups['name']?.trimEnd() ?? '';
    const reject = (): void => onError?.(index + space.length);
    const expand = (template: string): string =>
      isLiteral ? template : interpolate(template, (other) => lookup(other) ?? values.get(other), reject);
    // The last line may be any words if it has no line break.
    const isLastWords = index + space.length + name.length === text.length;
    if (invalid !== undefined || (name.includes(' ') && !isLastWords) || /^["']/.test(bare ?? '')) reject();
    if (name === '' || name.includes(' ')) continue;
    if (single !== undefined) values.set(name, single.replaceAll("\\'", "'"));
    else if (double !== undefined) values.set(name, expand(expandEscapes(double, isLiteral ? '$' : '$$')));
    else if (bare !== undefined) values.set(name, expand(bare.replace(/ #.*/s, '').trimEnd()));
  }
  return values;
}

/** The variables of an env file, without their quotes and escapes, and with no reference expanded. */
export const readEnvFile = (text: string): Readonly<Record<string, string>> =>
  Object.fromEntries(evaluateEnvFile(text, () => undefined, { isLiteral: true }));

export const splitEnvList = (text: string | undefined, separator: string): readonly string[] =>
  (text ?? '')
    .split(separator)
    .map((part) => part.trim())
    .filter((part) => part !== '');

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
