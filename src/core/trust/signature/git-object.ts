// Parses a raw commit or tag without normalising its bytes, and rejects anything that parsers could read differently.

import { createHash } from 'node:crypto';
import { quote, Refusal } from './refusal.ts';
import type { RefusalCode } from './signature-reasons.ts';

interface ParsedObject {
  /** Raw bytes after the blank line; for a tag without the signature block. */
  readonly message: Buffer;
  /** Exactly the bytes that the signature covers. */
  readonly payload: Buffer;
  /** The armor as stored, ending in LF unless a tag's last line does not; null when unsigned. */
  readonly signature: Buffer | null;
}

export interface GitCommit extends ParsedObject {
  readonly kind: 'commit';
  /** The committer's date, in seconds since the epoch. */
  readonly datedSeconds: number;
}

export interface GitTag extends ParsedObject {
  readonly kind: 'tag';
  readonly target: string;
  readonly name: string;
  /** The tagger's date. Null if the tag has no tagger, which strict mode rejects. */
  readonly datedSeconds: number | null;
}

const LF = 0x0a;
const SPACE = 0x20;
const OID = /^[0-9a-f]{40}$/;
const PERSON = /^[^<>]*<[^<>]*> (0|[1-9][0-9]{0,14}) [+-][0-9]{4}$/;
/** The line prefixes by which git recognises a signature at the end of a tag. */
const ARMOR_STARTS = [
  '-----BEGIN PGP SIGNATURE-----',
  '-----BEGIN PGP MESSAGE-----',
  '-----BEGIN SIGNED MESSAGE-----',
  '-----BEGIN SSH SIGNATURE-----',
];

/** The object id: SHA-1 over `type SP size NUL content`, 40 hex. */
export function objectId(type: string, bytes: Uint8Array): string {
  return createHash('sha1').update(`${type} ${bytes.length}\0`).update(bytes).digest('hex');
}

interface HeaderSpan {
  readonly name: string;
  /** The header value. Continuation lines are joined by LF, without their leading space. */
  readonly value: Buffer;
  /** Offsets in the object, including continuation lines and the last LF. */
  readonly start: number;
  readonly end: number;
}

function splitHeaders(bytes: Buffer): { readonly headers: HeaderSpan[]; readonly bodyStart: number } {
  if (bytes.includes(0)) throw new Refusal('nul-byte', `at byte ${bytes.indexOf(0)}`);
  const blank = bytes.indexOf('\n\n', 0, 'latin1');
  if (blank <= 0 || bytes[0] === LF) throw new Refusal('malformed-object', 'no blank line after the headers');
  const headers: HeaderSpan[] = [];
  let offset = 0;
  while (offset <= blank) {
    const start = offset;
    const lines: Buffer[] = [];
    for (;;) {
      const end = bytes.indexOf(LF, offset);
      lines.push(bytes.subarray(lines.length === 0 ? offset : offset + 1, end));
      offset = end + 1;
      if (offset > blank || bytes[offset] !== SPACE) break;
    }
    const first = lines[0]!;
    const space = first.indexOf(SPACE);
    const name = first.subarray(0, space < 0 ? first.length : space).toString('latin1');
    if (space <= 0 || !/^[!-~]+$/.test(name)) throw new Refusal('malformed-header', quote(first.toString('latin1')));
    lines[0] = first.subarray(space + 1);
    const value =
      lines.length === 1 ? lines[0] : Buffer.concat(lines.flatMap((line) => [Buffer.of(LF), line])).subarray(1);
    headers.push({ name, value, start, end: offset });
  }
  return { headers, bodyStart: blank + 2 };
}

function refuseRepeated(headers: readonly HeaderSpan[], uniqueNames: readonly string[]): void {
  for (const name of uniqueNames) {
    if (headers.filter((header) => header.name === name).length > 1) throw new Refusal('duplicate-header', name);
  }
}

function readSingleLine(header: HeaderSpan): string {
  if (header.value.includes(LF)) throw new Refusal('malformed-header', `${header.name} has continuation lines`);
  return header.value.toString('latin1');
}

function readOid(header: HeaderSpan): string {
  const value = readSingleLine(header);
  if (/^[0-9a-f]{64}$/.test(value)) throw new Refusal('sha256-repository', header.name);
  if (!OID.test(value)) throw new Refusal('malformed-header', `${header.name} ${quote(value)}`);
  return value;
}

/** Reads the date of an author, committer or tagger, in seconds since the epoch. */
function readDate(header: HeaderSpan): number {
  const value = readSingleLine(header);
  const match = PERSON.exec(value);
  if (!match) throw new Refusal('bad-date', `${header.name} ${quote(value)}`);
  return Number(match[1]);
}

/** Takes the headers that must come first, in this order; whatever follows stays in `rest`. */
function takeInOrder(headers: readonly HeaderSpan[], names: readonly string[], repeatable: string) {
  const taken = new Map<string, HeaderSpan[]>();
  let index = 0;
  for (const name of names) {
    const found: HeaderSpan[] = [];
    while (headers[index]?.name === name && (found.length === 0 || name === repeatable)) found.push(headers[index++]!);
    taken.set(name, found);
  }
  const rest = headers.slice(index);
  for (const header of rest) {
    if (names.includes(header.name)) throw new Refusal('header-order', header.name);
  }
  return { taken, rest };
}

function requireOne(taken: ReadonlyMap<string, readonly HeaderSpan[]>, name: string): HeaderSpan {
  const header = taken.get(name)?.[0];
  if (!header) throw new Refusal('missing-header', name);
  return header;
}

/**
 * Parses a commit or throws Refusal. `strict`, used for statements, also requires exactly one parent, no mergetag or
 * encoding header, a well-formed author, and a message that does not start with a blank line.
 */
export function parseCommit(content: Uint8Array, options: { readonly strict: boolean }): GitCommit {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  const { headers, bodyStart } = splitHeaders(bytes);
  refuseRepeated(headers, ['tree', 'author', 'committer', 'encoding']);
  const signatures = headers.filter((header) => header.name === 'gpgsig');
  if (signatures.length > 1) throw new Refusal('several-signatures', `${signatures.length} gpgsig headers`);
  const extra = headers.find((header) => header.name.startsWith('gpgsig') && header.name !== 'gpgsig');
  if (extra) throw new Refusal('extra-signature-header', quote(extra.name));

  const { taken, rest } = takeInOrder(headers, ['tree', 'parent', 'author', 'committer'], 'parent');
  readOid(requireOne(taken, 'tree'));
  const parents = taken.get('parent')!.map(readOid);
  const authorHeader = requireOne(taken, 'author');
  const datedSeconds = readDate(requireOne(taken, 'committer'));
  // Some old tools wrote a malformed author, which only strict mode rejects.
  if (options.strict) readDate(authorHeader);
  else readSingleLine(authorHeader);
  const message = bytes.subarray(bodyStart);

  if (options.strict) {
    if (parents.length !== 1) throw new Refusal('not-single-parent', `${parents.length} parents`);
    if (rest.some((header) => header.name === 'mergetag')) throw new Refusal('mergetag-header');
    if (rest.some((header) => header.name === 'encoding')) throw new Refusal('encoding-header');
    if (message[0] === LF) throw new Refusal('extra-blank-line');
  }

  const field = signatures[0];
  return {
    kind: 'commit',
    datedSeconds,
    message,
    payload: field ? Buffer.concat([bytes.subarray(0, field.start), bytes.subarray(field.end)]) : bytes,
    signature: field ? Buffer.concat([field.value, Buffer.of(LF)]) : null,
  };
}

/**
 * Parses an annotated tag; throws Refusal. `strict` demands a tagger, a commit as target, no further headers and a
 * single armor block.
 */
export function parseTag(content: Uint8Array, options: { readonly strict: boolean }): GitTag {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  const { headers, bodyStart } = splitHeaders(bytes);
  refuseRepeated(headers, ['object', 'type', 'tag', 'tagger', 'encoding']);
  const extra = headers.find((header) => header.name.startsWith('gpgsig'));
  if (extra) throw new Refusal('extra-signature-header', quote(extra.name));

  const { taken, rest } = takeInOrder(headers, ['object', 'type', 'tag', 'tagger'], '');
  const target = readOid(requireOne(taken, 'object'));
  const targetType = readSingleLine(requireOne(taken, 'type'));
  if (targetType !== 'commit' && targetType !== 'tree' && targetType !== 'blob' && targetType !== 'tag') {
    throw new Refusal('malformed-header', `type ${quote(targetType)}`);
  }
  const name = readSingleLine(requireOne(taken, 'tag'));
  if (name === '') throw new Refusal('malformed-header', 'tag without a name');
  const taggerHeader = taken.get('tagger')?.[0];
  const datedSeconds = taggerHeader ? readDate(taggerHeader) : null;

  // As in git, the last armor block is the signature and earlier ones are part of the signed message.
  const starts = findArmorStarts(bytes);
  const start = starts.at(-1);
  if (starts.some((offset) => offset < bodyStart))
    throw new Refusal('malformed-header', 'an armor line among the headers');
  const message = bytes.subarray(bodyStart, start ?? bytes.length);

  if (options.strict) {
    // Other parsers may pick the first block, and a statement must read the same in every tool.
    if (starts.length > 1) throw new Refusal('several-signatures', `${starts.length} armor lines in the tag`);
    if (!taggerHeader) throw new Refusal('no-date');
    if (targetType !== 'commit') throw new Refusal('tag-target', targetType);
    if (rest.length > 0) throw new Refusal('extra-tag-header', quote(rest[0]!.name));
    if (message[0] === LF) throw new Refusal('extra-blank-line');
  }

  return {
    kind: 'tag',
    target,
    name: Buffer.from(name, 'latin1').toString('utf8'),
    datedSeconds,
    message,
    payload: bytes.subarray(0, start ?? bytes.length),
    signature: start === undefined ? null : bytes.subarray(start),
  };
}

export type ParsedGitObject =
  | { readonly kind: 'parsed'; readonly object: GitCommit | GitTag }
  | { readonly kind: 'refused'; readonly reason: RefusalCode; readonly detail: string };

/** Parses a commit or tag, and returns a refusal instead of throwing it. */
export function readGitObject(
  type: 'commit' | 'tag',
  content: Uint8Array,
  options: { readonly strict: boolean },
): ParsedGitObject {
  try {
    return { kind: 'parsed', object: type === 'commit' ? parseCommit(content, options) : parseTag(content, options) };
  } catch (error) {
    if (error instanceof Refusal) return { kind: 'refused', reason: error.code, detail: error.message };
    return { kind: 'refused', reason: 'internal-error', detail: String(error) };
  }
}

function findArmorStarts(bytes: Buffer): number[] {
  const starts: number[] = [];
  for (
    let offset = bytes.indexOf('-----BEGIN ', 0, 'latin1');
    offset >= 0;
    offset = bytes.indexOf('-----BEGIN ', offset + 1, 'latin1')
  ) {
    if (offset > 0 && bytes[offset - 1] !== LF) continue;
    const line = bytes.toString('latin1', offset, offset + 40);
    if (ARMOR_STARTS.some((start) => line.startsWith(start))) starts.push(offset);
  }
  return starts;
}
