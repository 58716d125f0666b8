// Parses YAML into plain data with source positions. Size, depth and alias expansion are limited, so that untrusted
// input cannot stall the process or exhaust its memory.
import {
  type Alias,
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  type Pair,
  parseAllDocuments,
  stringify,
} from 'yaml';
import { createError, type Diagnostic, type Place } from './diagnostic.ts';

export const MAX_TEXT_BYTES = 1024 * 1024;
const MAX_DEPTH = 100;
/** The limit on values after alias expansion. */
const MAX_VALUES = 200_000;
/** Windlass's own documents have a lower limit, because validation can produce an error for every value. */
const MAX_OWN_VALUES = 20_000;

export type Path = readonly (string | number)[];

export interface Parsed {
  readonly file: string;
  readonly value: unknown;
  /** Returns the position of the value or key at `path`. A missing path yields the position of its nearest parent. */
  place(path: Path, part?: 'key' | 'value'): Place;
}

export interface ParseResult {
  /** Null when there are errors. */
  readonly parsed: Parsed | null;
  readonly diagnostics: readonly Diagnostic[];
}

type Item = Node | null | undefined;
type Doc = Document.Parsed | Document;

class YamlError extends Error {
  readonly node: Item;
  readonly code: string;
  readonly detail: string;
  constructor(node: Item, code: string, summary: string, detail: string) {
    super(summary);
    this.node = node;
    this.code = code;
    this.detail = detail;
  }
}

const readKey = (pair: Pair): string | null => {
  if (!isScalar(pair.key)) return null;
  return typeof pair.key.value === 'string' ? pair.key.value : (pair.key.source ?? String(pair.key.value));
};

const isMergeKey = (pair: Pair): boolean => isScalar(pair.key) && pair.key.value === '<<' && pair.key.type === 'PLAIN';

const recursiveAliasError = (node: Item, alias = (node as { anchor?: string }).anchor ?? ''): YamlError =>
  new YamlError(
    node,
    'YAML_INVALID',
    `the alias \`*${alias}\` contains itself`,
    'expected an alias outside the value of its own anchor',
  );

/**
 * Converts a YAML document to plain data. The library's own conversion limits the number of aliases, but not their
 * expanded size.
 */
class YamlReader {
  readonly #doc: Doc;
  readonly duplicates: { key: string; node: Item }[] = [];
  readonly #maxValues: number;
  #values = 0;
  #depth = 0;
  /** The maps and lists that enclose the current node. An alias to one of them would recurse forever. */
  readonly #ancestors = new Set<Item>();

  constructor(doc: Doc, maxValues: number) {
    this.#doc = doc;
    this.#maxValues = maxValues;
  }

  resolve(alias: Alias): Item {
    const target = alias.resolve(this.#doc as Document);
    if (!target)
      throw new YamlError(
        alias,
        'YAML_INVALID',
        `unknown alias \`*${alias.source}\``,
        'expected the name of an anchor above it, or quotes around a text that starts with `*`',
      );
    return target;
  }

  read(node: Item): unknown {
    if (++this.#values > this.#maxValues)
      throw new YamlError(
        node,
        'YAML_TOO_LARGE',
        'the document has too many values',
        `more than ${this.#maxValues} values after alias expansion`,
      );
    if (node === null || node === undefined) return null;
    // In Compose, `!reset` unsets a value.
    if (node.tag === '!reset') return null;
    if (isScalar(node)) return node.value ?? null;
    if (++this.#depth > MAX_DEPTH)
      throw new YamlError(node, 'YAML_TOO_DEEP', 'the document is nested too deeply', `more than ${MAX_DEPTH} levels`);
    if (!isAlias(node)) {
      if (this.#ancestors.has(node)) throw recursiveAliasError(node);
      this.#ancestors.add(node);
    } else if (this.#ancestors.has(this.resolve(node))) throw recursiveAliasError(node, node.source);
    let value: unknown;
    if (isAlias(node)) value = this.read(this.resolve(node));
    else if (isSeq(node)) value = node.items.map((item) => this.read(item as Item));
    else if (isMap(node)) value = this.#readMap(node.items as Pair[], node);
    else throw new YamlError(node, 'YAML_INVALID', 'unsupported YAML value', 'expected a map, a list or a scalar');
    this.#depth--;
    this.#ancestors.delete(node);
    return value;
  }

  #readMap(pairs: readonly Pair[], node: Item): Record<string, unknown> {
    const own = new Map<string, unknown>();
    const merged = new Map<string, unknown>();
    for (const pair of pairs) {
      if (isMergeKey(pair)) {
        for (const source of this.#mergeSources(pair.value as Item)) {
          const value = this.read(source);
          if (typeof value !== 'object' || value === null || Array.isArray(value))
            throw new YamlError(
              pair.value as Item,
              'YAML_INVALID',
              'invalid merge key',
              'expected a map or a list of maps after `<<`',
            );
          for (const [key, inherited] of Object.entries(value)) if (!merged.has(key)) merged.set(key, inherited);
        }
        continue;
      }
      const key = readKey(pair);
      if (key === null)
        throw new YamlError(
          (pair.key as Item) ?? node,
          'YAML_INVALID',
          'a key is not a string',
          'expected a string as key',
        );
      if (own.has(key)) this.duplicates.push({ key, node: pair.key as Item });
      own.set(key, this.read(pair.value as Item));
    }
    // Unlike an assignment, this does not take the key `__proto__` for the prototype.
    return Object.fromEntries([...merged, ...own]);
  }

  #mergeSources(node: Item): Item[] {
    const target = isAlias(node) ? this.resolve(node) : node;
    return isSeq(target) ? (target.items as Item[]) : [target];
  }
}

/** Finds `key` in a map. The map's own keys take precedence over merged ones. */
function findPair(doc: Doc, node: Item, key: string, depth = 0): Pair | null {
  if (!isMap(node) || depth > MAX_DEPTH) return null;
  const pairs = node.items as Pair[];
  for (const pair of pairs) if (!isMergeKey(pair) && readKey(pair) === key) return pair;
  for (const pair of pairs) {
    if (!isMergeKey(pair)) continue;
    const follow = (item: Item): Item => (isAlias(item) ? item.resolve(doc as Document) : item);
    const target = follow(pair.value as Item);
    for (const source of isSeq(target) ? (target.items as Item[]) : [target]) {
      const found = findPair(doc, follow(source), key, depth + 1);
      if (found) return found;
    }
  }
  return null;
}

function locate(doc: Doc, path: Path, part: 'key' | 'value'): number {
  let node: Item = doc.contents as Item;
  let offset = node?.range?.[0] ?? 0;
  for (const [index, step] of path.entries()) {
    const target: Item = isAlias(node) ? node.resolve(doc as Document) : node;
    let next: Item;
    if (isSeq(target)) next = target.items[Number(step)] as Item;
    else {
      const pair = findPair(doc, target, String(step));
      if (!pair) return offset;
      const keyOffset = (pair.key as Item)?.range?.[0];
      if (part === 'key' && index === path.length - 1) return keyOffset ?? offset;
      next = pair.value as Item;
      // A key without a value has a missing or empty value node, so fall back to the key's position.
      if (keyOffset !== undefined) offset = keyOffset;
    }
    if (!next) return offset;
    if (next.range && (next.range[1] > next.range[0] || isAlias(next))) offset = next.range[0];
    node = next;
  }
  return offset;
}

/** Causes of a syntax error that are hard to see in its line, and that the parser's message does not name. */
const TYPING_MISTAKES = [
  { pattern: /^ *\t/, help: 'indent with spaces instead of tabs' },
  { pattern: /\u00a0/, help: 'this line has a no-break space, as text from a web page may; type a plain space there' },
  { pattern: /(?:^|[\s{,])\*:/, help: 'write the key in quotes: "*"' },
] as const;

/** A leading or trailing `---` or `...` produces an empty document. */
const isEmpty = ({ contents, errors }: Doc): boolean =>
  (contents === null || (isScalar(contents) && contents.value === null && !contents.source)) && errors.length === 0;

/** YAML allows lines that end with CR alone, but the parser does not. A last line break of another kind is tolerated. */
export const hasCrLineEnds = (text: string): boolean => !text.trimEnd().includes('\n') && text.trimEnd().includes('\r');

const withLfLineEnds = (text: string): string => (hasCrLineEnds(text) ? text.replaceAll('\r', '\n') : text);

function parse(file: string, written: string, maxDocuments: number): { parsed: Parsed[]; diagnostics: Diagnostic[] } {
  const text = withLfLineEnds(written);
  const diagnostics: Diagnostic[] = [];
  const error = (...parts: Parameters<typeof createError>) => diagnostics.push(createError(...parts));
  const wholeFile: Place = { file, line: 0, column: 0 };
  if (Buffer.byteLength(text) > MAX_TEXT_BYTES) {
    error('TEXT_TOO_LARGE', wholeFile, `${file} is too large`, `at most ${MAX_TEXT_BYTES} bytes are read`);
    return { parsed: [], diagnostics };
  }
  const lines = new LineCounter();
  const toPlace = (offset: number): Place => {
    const { line, col } = lines.linePos(offset);
    return { file, line, column: col };
  };
  const tooDeep = () =>
    error('YAML_TOO_DEEP', wholeFile, 'the document is nested too deeply', `more than ${MAX_DEPTH} levels`);
  let docs: readonly Doc[];
  try {
    const all = parseAllDocuments(text, {
      lineCounter: lines,
      prettyErrors: false,
      uniqueKeys: false,
      merge: false,
      schema: 'core',
      logLevel: 'silent',
    });
    docs = Array.isArray(all) ? all : [];
  } catch (thrown) {
    if (!(thrown instanceof RangeError)) throw thrown;
    tooDeep();
    return { parsed: [], diagnostics };
  }
  const parsed: Parsed[] = [];
  for (const [index, doc] of docs.entries()) {
    if (isEmpty(doc)) continue;
    if (parsed.length >= maxDocuments && index > 0) {
      error(
        'YAML_SEVERAL_DOCUMENTS',
        toPlace(doc.range?.[0] ?? 0),
        'the file contains more than one document',
        'expected one document',
        'move each document to its own file',
      );
      break;
    }
    if (doc.errors.some((syntaxError) => syntaxError.message.startsWith('Maximum call stack'))) {
      tooDeep();
      break;
    }
    for (const { message, pos } of doc.errors.slice(0, 20)) {
      const place = toPlace(pos[0]);
      const line = text.slice(lines.lineStarts[place.line - 1], lines.lineStarts[place.line]);
      const help = TYPING_MISTAKES.find(({ pattern }) => pattern.test(line))?.help;
      error('YAML_INVALID', place, message.split('\n')[0] ?? message, 'expected valid YAML', help);
    }
    // Compose files may use custom tags, but Windlass documents may not.
    const tag = maxDocuments === 1 ? doc.warnings.find((warning) => warning.code === 'TAG_RESOLVE_FAILED') : undefined;
    if (tag)
      error('YAML_INVALID', toPlace(tag.pos[0]), 'unsupported YAML tag', 'expected plain values without `!` tags');
    if (doc.errors.length > 0 || tag) continue;
    const reader = new YamlReader(doc, maxDocuments === 1 ? MAX_OWN_VALUES : MAX_VALUES);
    try {
      const value = reader.read(doc.contents as Item);
      for (const { key, node } of reader.duplicates)
        error(
          'YAML_DUPLICATE_KEY',
          toPlace(node?.range?.[0] ?? 0),
          `duplicate key \`${key}\``,
          'expected each key once in a map',
          'remove one of them',
        );
      parsed.push({ file, value, place: (path, part = 'value') => toPlace(locate(doc, path, part)) });
    } catch (thrown) {
      if (thrown instanceof RangeError) tooDeep();
      else if (thrown instanceof YamlError)
        error(thrown.code, toPlace(thrown.node?.range?.[0] ?? 0), thrown.message, thrown.detail);
      else throw thrown;
    }
  }
  return { parsed, diagnostics };
}

/** Parses a Windlass file, which must contain exactly one document. */
export function parseDocument(file: string, text: string): ParseResult {
  const { parsed, diagnostics } = parse(file, text, 1);
  const first = parsed[0];
  if (diagnostics.length > 0) return { parsed: null, diagnostics };
  if (first) return { parsed: first, diagnostics };
  const detail = 'expected a map that starts with `apiVersion` and `kind`';
  const empty = createError('DOCUMENT_EMPTY', { file, line: 1, column: 1 }, 'the document is empty', detail);
  return { parsed: null, diagnostics: [empty] };
}

/** The numbers and booleans in the map at `path` as they are written, where YAML loses the spelling: `1.10`, `0022`, `True`. */
export function findRetypedScalars(text: string, path: Path, keys: readonly string[]): Record<string, string> {
  const spellings = new Map<string, string>();
  for (const doc of parseAllDocuments(withLfLineEnds(text), { merge: false, schema: 'core', logLevel: 'silent' })) {
    const valueAt = (map: Item, key: string): Item => {
      const node = findPair(doc, map, key)?.value as Item;
      return isAlias(node) ? node.resolve(doc) : node;
    };
    const map = path.reduce<Item>((parent, key) => valueAt(parent, String(key)), doc.contents);
    for (const key of keys) {
      const node = valueAt(map, key);
      if (isScalar(node) && node.source && node.source !== String(node.value)) spellings.set(key, node.source);
    }
  }
  return Object.fromEntries(spellings);
}

/** Parses a Compose file, which may contain several documents that Compose merges. */
export function parseDocuments(
  file: string,
  text: string,
): { readonly parsed: readonly Parsed[]; readonly diagnostics: readonly Diagnostic[] } {
  return parse(file, text, 1_000);
}

/** Writes YAML that all parsers read the same way: quoted strings, no anchors and no line folding. */
export const stringifyDocument = (value: unknown): string =>
  stringify(value, {
    aliasDuplicateObjects: false,
    defaultStringType: 'QUOTE_DOUBLE',
    defaultKeyType: 'PLAIN',
    lineWidth: 0,
  });
