// Sets values in a YAML file that people maintain. It changes only the text of those values, because printing the
// document again would realign its comments, indentation and quotes.
import { isMap, isScalar, isSeq, type ParsedNode, parse, parseDocument, stringify } from 'yaml';
import { Fault } from '../fault.ts';
import { hasCrLineEnds } from './yaml.ts';

export interface YamlEdit {
  /** Missing maps on the way are created. */
  readonly path: readonly (string | number)[];
  /** A list that starts with the present items is extended, so that their comments stay. */
  readonly value: unknown;
}

const READ = { merge: true, logLevel: 'error' } as const;
const WRITE = { lineWidth: 0, aliasDuplicateObjects: false, blockQuote: false, doubleQuotedAsJSON: true } as const;

/** Throws EDIT_REFUSED if the text is invalid, or if an edit would also change another value, as through an anchor. */
export function editYaml(file: string, text: string, edits: readonly YamlEdit[]): string {
  if (hasCrLineEnds(text)) return editYaml(file, text.replace(/\r\n?/g, '\n'), edits).replaceAll('\n', '\r');
  const changes = edits.map(({ path }) => `\`${path.join('.')}\``).join(', ');
  const refuse = (why: string): Fault => new Fault('EDIT_REFUSED', `cannot set ${changes} in ${file}: ${why}`);
  const before = readValue(text);
  if (before === undefined) throw refuse('the file is not valid YAML');
  const wanted = edits.reduce<unknown>((current, { path, value }) => withValue(current, path, value), before);
  const edited = edits.reduce(applyEdit, text);
  if (!isEqual(readValue(edited), wanted)) throw refuse('that would change other values too');
  return edited;
}

function applyEdit(text: string, { path, value }: YamlEdit): string {
  const before = readValue(text);
  const wanted = withValue(before, path, value);
  if (before === undefined || isEqual(before, wanted)) return text;
  const root = parseDocument(text, READ).contents;
  return root === null || before === null
    ? insertBlock(text, text.length, 0, wanted)
    : editNode(text, root, path, before, wanted);
}

function readValue(text: string): unknown {
  try {
    return parse(text, READ);
  } catch {
    return undefined;
  }
}

const isEqual = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

const getChild = (parent: unknown, key: string | number): unknown =>
  typeof parent === 'object' && parent !== null && Object.hasOwn(parent, key) ? Reflect.get(parent, key) : undefined;

function withValue(parent: unknown, [key, ...rest]: YamlEdit['path'], value: unknown): unknown {
  if (key === undefined) return value;
  const child = withValue(getChild(parent, key), rest, value);
  if (typeof key === 'number') return (Array.isArray(parent) ? parent : []).toSpliced(key, 1, child);
  return { ...(typeof parent === 'object' ? parent : {}), [key]: child };
}

/** `before` and `wanted` are the whole values of `node`, which differ only below `path`. */
function editNode(text: string, node: ParsedNode, path: YamlEdit['path'], before: unknown, wanted: unknown): string {
  const [key, ...rest] = path;
  if (key !== undefined && (isMap(node) || isSeq(node))) {
    const child = isMap(node)
      ? node.items.find((pair) => isScalar(pair.key) && String(pair.key.value) === key)?.value
      : node.items[Number(key)];
    if (child) return editNode(text, child, rest, getChild(before, key), getChild(wanted, key));
    if (isMap(node)) return appendItems(text, node, { [key]: getChild(wanted, key) });
  }
  if (isSeq(node) && Array.isArray(wanted) && isEqual(before, wanted.slice(0, node.items.length)))
    return appendItems(text, node, wanted.slice(node.items.length));
  return replaceNode(text, node, wanted);
}

function appendItems(text: string, node: ParsedNode, added: object): string {
  const last = findLastItem(node);
  if (!last) return replaceNode(text, node, added);
  const end = findEnd(text, last);
  if (!isBlock(node)) return `${text.slice(0, end)}, ${formatFlow(added).slice(1, -1).trim()}${text.slice(end)}`;
  const lineEnd = text.indexOf('\n', end);
  return insertBlock(text, lineEnd < 0 ? text.length : lineEnd + 1, getColumn(text, node.range[0]), added);
}

function replaceNode(text: string, node: ParsedNode, value: unknown): string {
  const [start] = node.range;
  const [head, tail] = [text.slice(0, start), text.slice(findEnd(text, node))];
  // A block list may have the same indentation as its key. No other value may, so the replacement is indented further.
  const gap = isBlock(node) && isSeq(node) ? '  ' : /[:-]$/.test(head) ? ' ' : '';
  return `${head}${gap}${formatFlow(value)}${tail.startsWith('#') ? ' ' : ''}${tail}`;
}

function insertBlock(text: string, offset: number, column: number, value: unknown): string {
  const newline = text.includes('\r\n') ? '\r\n' : '\n';
  const lines = stringify(value, WRITE).trimEnd().split('\n');
  const block = lines.map((line) => `${' '.repeat(column)}${line}${newline}`).join('');
  return `${text.slice(0, offset)}${offset === 0 || text[offset - 1] === '\n' ? '' : newline}${block}${text.slice(offset)}`;
}

/**
 * Formats a value in YAML's inline style. It is printed inside a list, so that a scalar is quoted as it must be between
 * brackets.
 */
const formatFlow = (value: unknown): string =>
  stringify([value], {
    ...WRITE,
    collectionStyle: 'flow',
    defaultStringType: hasLines(value) ? 'QUOTE_DOUBLE' : 'PLAIN',
  })
    .trim()
    .slice(1, -1)
    .trim();

const hasLines = (value: unknown): boolean => JSON.stringify(value).includes('\\n');

const isBlock = (node: ParsedNode): boolean => (isMap(node) || isSeq(node)) && !node.flow;

function findLastItem(node: ParsedNode): ParsedNode | undefined {
  if (isMap(node)) return node.items.at(-1)?.value ?? node.items.at(-1)?.key;
  return isSeq(node) ? node.items.at(-1) : undefined;
}

/**
 * Returns the offset at which the node's content ends. The parser's range for a block also includes the comments and
 * empty lines after it, which usually introduce what follows.
 */
function findEnd(text: string, node: ParsedNode): number {
  const last = isBlock(node) ? findLastItem(node) : undefined;
  const [start, end] = node.range;
  return last ? findEnd(text, last) : start + text.slice(start, end).trimEnd().length;
}

const getColumn = (text: string, offset: number): number =>
  text.slice(text.lastIndexOf('\n', offset) + 1, offset).replace('\ufeff', '').length;
