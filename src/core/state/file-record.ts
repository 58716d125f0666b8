// The stored record of a file that Windlass deploys from git, and that a service may also write. It is one line of the
// form `mode oid facts [marks...]`. The marks are `OID?` (a write was started), `=OID` (keep the service's version) and
// `!OID` (take git's version).

interface Blob {
  readonly mode: string;
  readonly oid: string;
}

export interface KnownFile extends Blob {
  /** File metadata after the write. Empty when the file is not known to have been written. */
  readonly facts: string;
  /** Versions that an interrupted deploy may have written. They must not be mistaken for the service's data. */
  readonly pending: readonly string[];
  /** Versions in git that the operator declined in favor of the service's file. */
  readonly declined: readonly string[];
  /** The version in git that the operator chose over the service's file. */
  readonly chosen: string | undefined;
}

export type Side = 'service' | 'git';

/** Takes the place of the metadata for a file that Windlass did not write. */
const NOT_OURS = '-';

export function parseLine(line: string): KnownFile {
  const [mode = '', oid = '', facts = '', ...marks] = line.split(' ');
  return {
    mode,
    oid,
    facts: facts === '?' ? '' : facts,
    pending: marks.filter((mark) => mark.endsWith('?')).map((mark) => mark.slice(0, -1)),
    declined: marks.filter((mark) => mark.startsWith('=')).map((mark) => mark.slice(1)),
    chosen: marks.find((mark) => mark.startsWith('!'))?.slice(1),
  };
}

export const formatUnownedLine = (file: Blob): string => `${file.mode} ${file.oid} ${NOT_OURS}`;

/**
 * Whether the record proves that Windlass wrote the file. If Windlass was only about to write it, a service may have
 * written it instead, even with identical content.
 */
export const isWrittenByWindlass = ({ facts }: KnownFile): boolean => facts !== '' && facts !== NOT_OURS;

export const isUpToDate = (line: string | undefined, file: Blob): boolean =>
  line?.startsWith(`${file.mode} ${file.oid}`) === true && !line.includes('?');

/**
 * Formats the record of a file for which the service's version is kept instead of git's. The record declines git's
 * previous version too, so that a rollback does not conflict.
 */
export function formatKeptLine(file: Blob, known: KnownFile): string {
  if (known.facts === '') return formatUnownedLine(file);
  if (known.oid !== file.oid) return `${formatUnownedLine(file)} =${known.oid}`;
  const chosen = known.chosen === undefined ? [] : [`!${known.chosen}`];
  return [file.mode, file.oid, known.facts, ...known.declined.map((oid) => `=${oid}`), ...chosen].join(' ');
}

/**
 * Records whether the operator chose the service's file or git's. The choice replaces any earlier one, and holds only
 * for this version in git.
 */
export function recordChoice(line: string | undefined, file: Blob, side: Side): string {
  const [mode = file.mode, oid = file.oid, facts = '?', ...marks] = line?.split(' ') ?? [];
  const fields = [mode, oid, facts, ...marks.filter((mark) => mark.endsWith('?'))];
  return [...fields, `${side === 'git' ? '!' : '='}${file.oid}`].join(' ');
}

/** Marks every file that is about to be created, replaced or removed. */
export function recordIntent(
  before: Readonly<Record<string, string>>,
  files: readonly (Blob & { readonly path: string })[],
): Record<string, string> {
  const wanted = new Map(files.map((file) => [file.path, file.oid]));
  const lines = new Map(files.map((file) => [file.path, `${file.mode} ${file.oid} ?`]));
  for (const [path, line] of Object.entries(before)) {
    const { oid, pending } = parseLine(line);
    const next = wanted.get(path) ?? oid;
    lines.set(path, wanted.get(path) === oid || pending.includes(next) ? line : `${line} ${next}?`);
  }
  return Object.fromEntries(lines);
}
