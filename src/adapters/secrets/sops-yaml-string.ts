// Quotes a decrypted string for YAML in the style that sops chooses, so that `0022` or `no` stays a string for every reader.

const KEYWORD =
  /^(|~|null|Null|NULL|true|True|TRUE|false|False|FALSE|[yYnN]|yes|Yes|YES|no|No|NO|on|On|ON|off|Off|OFF|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)|<<)$/;
const NUMBER = /^[-+]?((\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?|0x[\da-f]+|0o[0-7]+|0b[01]+|\d+(:[0-5]?\d)+(\.\d*)?)$/i;
const TIMESTAMP = /^\d{4}-\d\d?-\d\d?([Tt ]\d\d?:\d\d?:\d\d?(\.\d+)?(Z|[-+]\d\d:\d\d)?)?$/;
const UNPRINTABLE = /[^\t\n -~\u00a0-\u2027\u202a-\ud7ff\ue000-\ufefe\uff00-\ufffd]/u;
const SYNTAX = /^(---|\.\.\.|[ #,[\]{}&*!|>'"%@`]|[-?]( |$))|:( |$)| #| $/;
const INDENT = 4;
const ESCAPES: Readonly<Record<string, string>> = {
  '"': '"',
  '\\': '\\',
  '\0': '0',
  '\n': 'n',
  '\r': 'r',
  '\t': 't',
  '\x1b': 'e',
};

export interface YamlPosition {
  /** The column of the value's key or list dash. */
  readonly column: number;
  readonly inList: boolean;
  /** False when a comment follows on the line: a block scalar would swallow it. */
  readonly endsLine: boolean;
}

export function quoteYaml(value: string, position: YamlPosition): string {
  if (UNPRINTABLE.test(value)) return doubleQuote(value);
  if (value.includes('\n'))
    return position.endsLine && !/ (\n|$)|^[\t\n]/.test(value) ? blockScalar(value, position) : doubleQuote(value);
  const isNumber = !value.startsWith('_') && NUMBER.test(value.replaceAll('_', ''));
  if (isNumber || KEYWORD.test(value) || TIMESTAMP.test(value) || value.includes('\t')) return doubleQuote(value);
  return SYNTAX.test(value) ? `'${value.replaceAll("'", "''")}'` : value;
}

function blockScalar(value: string, { column, inList }: YamlPosition): string {
  const step = inList ? 2 : INDENT - (column % INDENT);
  const chomping = value.endsWith('\n\n') ? '+' : value.endsWith('\n') ? '' : '-';
  const lines = value.replace(/\n$/, '').split('\n');
  const indented = lines.map((line) => (line === '' ? '' : ' '.repeat(column + step) + line));
  return [`|${value.startsWith(' ') ? step : ''}${chomping}`, ...indented].join('\n');
}

function doubleQuote(value: string): string {
  const characters = [...value].map((character) => {
    if (ESCAPES[character]) return `\\${ESCAPES[character]}`;
    if (!UNPRINTABLE.test(character)) return character;
    const hex = (character.codePointAt(0) ?? 0).toString(16).toUpperCase();
    if (hex.length <= 2) return `\\x${hex.padStart(2, '0')}`;
    return hex.length <= 4 ? `\\u${hex.padStart(4, '0')}` : `\\U${hex.padStart(8, '0')}`;
  });
  return `"${characters.join('')}"`;
}
