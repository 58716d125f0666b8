// Parses the line-based SOPS formats, dotenv and INI.
import {
  escapeStep,
  isEncryptedComment,
  type SopsComment,
  type SopsDocument,
  SopsError,
  type SopsValue,
  type Span,
} from './sops-document.ts';

const escapeNewlines = (text: string): string => text.replaceAll('\n', '\\n');
const unescapeNewlines = (text: string): string => text.replaceAll('\\n', '\n');

export function parseSopsDotenv(text: string): SopsDocument {
  const values: SopsValue[] = [];
  const comments: SopsComment[] = [];
  const metadata = new Map<string, string>();
  const metadataSpans: Span[] = [];
  for (const { 0: whole, index: start } of text.matchAll(/[^\n]+\n?/g)) {
    // A carriage return after ciphertext or metadata comes from git. After an unencrypted value it is part of the MAC.
    const line = whole.replace(/^sops_|ENC\[/.test(whole) ? /\r?\n$/ : /\n$/, '');
    const end = start + line.length;
    if (line.startsWith('#') || line.trim() === '') {
      const stored = line.slice(1);
      if (isEncryptedComment(stored))
        comments.push({ start: start + 1, end, stored, neighbours: [[]], quote: escapeNewlines });
      continue;
    }
    const equals = line.indexOf('=');
    if (equals < 0) throw invalidLine(text, start);
    const name = line.slice(0, equals);
    const stored = unescapeNewlines(line.slice(equals + 1));
    if (name.startsWith('sops_')) {
      metadata.set(name.slice('sops_'.length), stored);
      metadataSpans.push({ start, end: start + whole.length });
    } else {
      const pointer = `/${escapeStep(name)}`;
      values.push({ start: start + equals + 1, end, path: [name], pointer, stored, quote: escapeNewlines });
    }
  }
  return { values, comments, metadata: unflattenMetadata(metadata), metadataSpans };
}

export function parseSopsIni(text: string): SopsDocument {
  const values: SopsValue[] = [];
  const comments: SopsComment[] = [];
  const metadata = new Map<string, string>();
  const metadataSpans: Span[] = [];
  let section = 'DEFAULT';
  // A comment above a section header belongs to that section, so its path is filled in when the header is reached.
  let neighbours = [[section]];
  let previousEnd = 0;
  for (const { 0: whole, index: start } of text.matchAll(/(?:[^=\n]*= *"""[\s\S]*?"""[^\n]*|[^\n]+)\n?/g)) {
    const line = whole.trimEnd();
    if (line === '') continue;
    const end = start + line.length;
    if (line.startsWith('[') && line.endsWith(']')) {
      section = line.slice(1, -1);
      neighbours.push([section]);
      neighbours = [[section]];
    } else if (/^[;#]/.test(line)) {
      const stored = line.slice(1).trim();
      if (isEncryptedComment(stored) && section !== 'sops')
        comments.push({ start, end, stored, neighbours, quote: formatIniComment });
    } else {
      const assignment = /^(`[^`]*` *|[^=]*)= */.exec(line);
      if (!assignment) throw invalidLine(text, start);
      const name = unquoteIni((assignment[1] ?? '').trim());
      const stored = unquoteIni(line.slice(assignment[0].length));
      const path = [section, name];
      const pointer = `/${path.map(escapeStep).join('/')}`;
      if (section === 'sops') metadata.set(name, unescapeNewlines(stored));
      else values.push({ start: start + assignment[0].length, end, path, pointer, stored, quote: quoteIni });
    }
    if (section === 'sops') metadataSpans.push({ start: previousEnd, end: start + whole.length });
    previousEnd = start + whole.length;
  }
  return { values, comments, metadata: unflattenMetadata(metadata), metadataSpans };
}

const invalidLine = (text: string, offset: number): SopsError =>
  new SopsError(`line ${text.slice(0, offset).split('\n').length} is not of the form NAME=value`);

const unquoteIni = (text: string): string => /^("""|`|")([\s\S]*)\1$/.exec(text)?.[2] ?? text;

function quoteIni(value: string): string {
  if (/[\n`]/.test(value)) return `"""${value}"""`;
  if (/[#;]/.test(value)) return `\`${value}\``;
  return value.trim() === value ? value : `"${value}"`;
}

const formatIniComment = (comment: string): string =>
  comment
    .split('\n')
    .map((line) => (/^[#;]/.test(line) ? `${line[0]} ${line.slice(1).trim()}` : `; ${line.trim()}`))
    .join('\n');

/** These formats flatten the metadata into names such as `age__list_0__map_enc`. */
function unflattenMetadata(flat: ReadonlyMap<string, string>): unknown {
  const age = [...flat]
    .filter(([name]) => /^(key_groups__list_0__map_)?age__list_\d+__map_enc$/.test(name))
    .map(([name, enc]) => ({ enc, recipient: flat.get(name.replace(/enc$/, 'recipient')) }));
  const hasSecondGroup = [...flat.keys()].some((name) => name.startsWith('key_groups__list_1'));
  return {
    mac: flat.get('mac'),
    lastmodified: flat.get('lastmodified'),
    mac_only_encrypted: flat.get('mac_only_encrypted') === 'true',
    key_groups: hasSecondGroup ? [{ age }, {}] : [{ age }],
  };
}
