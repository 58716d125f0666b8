// Parses the tree-shaped SOPS formats: YAML, JSON, and binary files, which sops wraps in JSON.
import { isAlias, isMap, isScalar, isSeq, type ParsedNode, parseAllDocuments, type YAMLMap } from 'yaml';
import { escapeGoJson } from '../../core/render/secrets/token.ts';
import {
  escapeStep,
  isEncryptedComment,
  MAX_VALUES,
  type SopsComment,
  type SopsDocument,
  SopsError,
  type SopsValue,
  type Span,
} from './sops-document.ts';
import { quoteYaml } from './sops-yaml-string.ts';

const MAX_DEPTH = 50;

interface Location {
  readonly path: readonly string[];
  readonly pointer: string;
  readonly depth: number;
  readonly parent: ParsedNode;
}

export function parseSopsTree(text: string): SopsDocument {
  const documents = parseAllDocuments(text, { intAsBigInt: true, uniqueKeys: true, logLevel: 'silent' });
  if (documents.length === 0 || documents.some(({ errors }) => errors.length > 0))
    throw new SopsError('it is not valid YAML or JSON');
  const collector = new Collector(text);
  const metadataSpans: Span[] = [];
  let metadata: unknown;
  for (const document of documents) {
    const root = document.contents;
    if (!isMap(root)) throw new SopsError('it is not a map');
    collector.visit(root, { path: [], pointer: '', depth: 0, parent: root });
    metadataSpans.push(...findMetadata(root));
    try {
      metadata ??= (document.toJS({ maxAliasCount: 0 }) as Record<string, unknown>)['sops'];
    } catch {
      throw new SopsError('its `sops` section cannot be read');
    }
  }
  return { values: collector.values, comments: collector.listComments(), metadata, metadataSpans };
}

function findMetadata({ items, flow }: YAMLMap.Parsed): readonly Span[] {
  const index = items.findIndex(({ key }) => isScalar(key) && key.value === 'sops');
  const pair = items[index];
  if (!pair?.value) return [];
  const [start, end] = [pair.key.range[0], pair.value.range[1]];
  if (!flow) return [{ start, end }];
  // In JSON one of the adjacent commas has to go too.
  const previousEnd = items[index - 1]?.value?.range[1];
  return [previousEnd ? { start: previousEnd, end } : { start, end: items[index + 1]?.key.range[0] ?? end }];
}

class Collector {
  readonly values: SopsValue[] = [];
  readonly #text: string;
  readonly #commentItems: SopsComment[] = [];
  readonly #keys: { readonly start: number; readonly path: readonly string[] }[] = [];

  constructor(text: string) {
    this.#text = text;
  }

  visit(node: ParsedNode | null, location: Location): void {
    const { path, pointer, depth } = location;
    if (depth > MAX_DEPTH || this.values.length > MAX_VALUES) throw new SopsError('it is too large or too deep');
    if (isAlias(node)) throw new SopsError('it holds a YAML alias, which is not supported');
    if (isMap(node)) {
      for (const { key, value } of node.items) {
        if (!isScalar(key)) throw new SopsError('it holds a key that is not a string');
        const name = typeof key.value === 'string' ? key.value : key.source;
        if (depth === 0 && name === 'sops') continue;
        const child = { path: [...path, name], pointer: `${pointer}/${escapeStep(name)}` };
        this.#keys.push({ start: key.range[0], path: child.path });
        this.visit(value, { ...child, depth: depth + 1, parent: node });
      }
    } else if (isSeq(node)) {
      let index = 0;
      for (const item of node.items) {
        // sops stores a comment in a list as an item. It counts neither for the MAC nor for the indexes.
        if (isScalar(item) && isEncryptedComment(String(item.value)))
          this.#commentItems.push({
            start: this.#text.lastIndexOf('-', item.range[0]),
            end: item.range[1],
            stored: String(item.value),
            neighbours: [path],
            quote: formatComment,
          });
        else this.visit(item, { path, pointer: `${pointer}/${index++}`, depth: depth + 1, parent: node });
      }
    } else if (isScalar(node) && node.value !== null) {
      const [start, end] = node.range;
      const quote = (plaintext: string): string => this.#quote(plaintext, location.parent, end);
      this.values.push({ start, end, path, pointer, stored: formatForMac(node.value), quote });
    }
  }

  listComments(): readonly SopsComment[] {
    const comments = [...this.#commentItems];
    let next = 0;
    for (const { 0: whole, index: start } of this.#text.matchAll(/#ENC\[AES256_GCM,[\w+/=,:]*,type:comment\]/g)) {
      while ((this.#keys[next]?.start ?? Infinity) < start) next++;
      const neighbours = [this.#keys[next]?.path ?? [], this.#keys[next - 1]?.path ?? []];
      const comment = { start, end: start + whole.length, stored: whole.slice(1), neighbours, quote: formatComment };
      const lineStart = this.#text.lastIndexOf('\n', start) + 1;
      const indent = this.#text.slice(lineStart, start).search(/[^ ]/);
      if (indent < 0 || (this.#keys[next - 1]?.start ?? -1) < lineStart) comments.push(comment);
      else {
        // sops moves a comment from the end of a line to the line above.
        const quote = (plaintext: string): string => `${' '.repeat(indent)}${formatComment(plaintext)}\n`;
        comments.push({ ...comment, start: lineStart, end: lineStart, quote });
        comments.push({ ...comment, start: start - 1, quote: () => '' });
      }
    }
    return comments;
  }

  #quote(plaintext: string, parent: ParsedNode, end: number): string {
    if ('flow' in parent && parent.flow) return `"${escapeGoJson(plaintext)}"`;
    const [start] = parent.range;
    return quoteYaml(plaintext, {
      column: start - this.#text.lastIndexOf('\n', start) - 1,
      inList: isSeq(parent),
      endsLine: this.#text[end] === '\n',
    });
  }
}

const formatComment = (comment: string): string => `#${comment.replaceAll('\n', '\n#')}`;

function formatForMac(value: unknown): string {
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  return typeof value === 'number' ? plainNumber(value) : String(value);
}

/** Formats a number as sops does for the MAC: with the fewest digits and no exponent. */
function plainNumber(value: number): string {
  const match = /^(-?)(\d)(?:\.(\d+))?e([+-]\d+)$/.exec(String(value));
  if (!match) return String(value);
  const [, sign = '', first = '', rest = '', power = '0'] = match;
  const digits = first + rest;
  const point = 1 + Number(power);
  if (point <= 0) return `${sign}0.${'0'.repeat(-point)}${digits}`;
  return `${sign}${digits.padEnd(point, '0')}`;
}
