// Parses raw commits. A malformed author, date or message is tolerated, but a malformed tree or parent is rejected.
import { Fault } from '../../../core/fault.ts';
import type { CommitFacts } from '../../../ports/source.ts';

const MAX_TEXT_LENGTH = 300;
const MAX_DATE_MS = 8.64e15;

/** Throws GIT_REFUSED. */
export function parseCommitFacts(id: string, bytes: Uint8Array): CommitFacts {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const headerEnd = buffer.indexOf('\n\n', 0, 'latin1');
  const header = buffer.toString('utf8', 0, headerEnd < 0 ? buffer.length : headerEnd);
  const lines = header.split('\n');
  const tree = /^tree ([0-9a-f]{40})$/.exec(lines[0] ?? '')?.[1];
  if (tree === undefined || lines.slice(1).some((line) => line.startsWith('tree ')))
    throw createCommitFault(id, 'must have exactly one valid tree header');
  const parents = readParents(id, lines);
  const otherHeaders = lines.slice(1 + parents.length);
  const author = otherHeaders.find((line) => line.startsWith('author '))?.slice('author '.length) ?? '';
  const committer = otherHeaders.find((line) => line.startsWith('committer '))?.slice('committer '.length) ?? '';
  const message = headerEnd < 0 ? '' : readSubject(buffer.subarray(headerEnd + 2));
  return {
    id,
    tree,
    parents,
    subject: sanitizeText(message),
    author: sanitizeText(author.replace(/\s+-?\d+(\s+[+-]\d+)?\s*$/, '')),
    committedAtMs: parseCommitDate(committer),
  };
}

const createCommitFault = (id: string, problem: string): Fault =>
  new Fault('GIT_REFUSED', `commit ${id.slice(0, 12)} ${problem}`, { data: { oid: id } });

function readParents(id: string, lines: readonly string[]): readonly string[] {
  const parents: string[] = [];
  for (const line of lines.slice(1)) {
    if (!line.startsWith('parent ')) break;
    const parent = /^parent ([0-9a-f]{40})$/.exec(line)?.[1];
    if (parent === undefined) throw createCommitFault(id, 'has an invalid parent ID');
    parents.push(parent);
  }
  // Git ignores parent headers further down, but other parsers may not, so such a commit is ambiguous.
  if (lines.slice(1 + parents.length).some((line) => line.startsWith('parent ')))
    throw createCommitFault(id, 'has a misplaced parent header');
  return parents;
}

/**
 * Returns the parents that directly follow the tree header, so that history matches git's even for a malformed commit.
 */
export function parseParentsLeniently(bytes: Uint8Array): readonly string[] {
  const header = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
  const lines = /^tree [0-9a-fA-F]{40}\n((?:parent [0-9a-fA-F]{40}\n)*)/.exec(header)?.[1] ?? '';
  return lines.toLowerCase().match(/\b[0-9a-f]{40}\b/g) ?? [];
}

/** Returns the first non-empty line. */
function readSubject(message: Buffer): string {
  const text = message.toString('utf8', 0, 64 * 1024);
  return text.split('\n').find((line) => line.trim() !== '') ?? '';
}

/** Removes invisible and bidirectional control characters, because the text is shown in terminals. */
function sanitizeText(text: string): string {
  const plain = text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, ' ').trim();
  return plain.length > MAX_TEXT_LENGTH ? `${plain.slice(0, MAX_TEXT_LENGTH)}…` : plain;
}

/** Returns 0 if the date is missing or invalid. */
function parseCommitDate(committer: string): number {
  const seconds = /> (\d{1,15})(?: [+-]\d{4})?$/.exec(committer)?.[1];
  const ms = seconds === undefined ? 0 : Number(seconds) * 1_000;
  return ms <= MAX_DATE_MS ? ms : 0;
}
