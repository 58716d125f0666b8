// Validates the names, types, links and sizes of untrusted tar entries before anything is extracted.
import { checkArchivePath, normalizeArchivePath } from './safe-path.ts';

const EXTRACTABLE_TYPES = ['file', 'directory', 'symlink', 'hardlink', 'fifo'] as const;
type ExtractableType = (typeof EXTRACTABLE_TYPES)[number];

/** The fields of a `TarEntry` that validation needs. */
export interface ArchiveEntry {
  /** The path as it appears in the stream, before normalization. */
  readonly path: string;
  /** Only file, directory, symlink, hardlink and fifo are accepted. */
  readonly type: string;
  /** The extracted size of a file in bytes, or 0 for other types. */
  readonly size: number;
  /** The target of a symlink or hard link, or null for other types. */
  readonly linkTarget: string | null;
}

export interface EntryLimits {
  readonly maxEntries: number;
  readonly maxFileBytes: number;
  readonly maxTotalBytes: number;
}

export const ENTRY_LIMITS: EntryLimits = {
  maxEntries: 20_000_000,
  maxFileBytes: 64 * 1024 ** 4,
  maxTotalBytes: 256 * 1024 ** 4,
};

export const ENTRY_CODES = {
  ENTRY_NAME_EMPTY: 'has no name',
  ENTRY_NAME_NUL: 'has a NUL in its name or target',
  ENTRY_NAME_LONG: 'has a name that is too long for the file system',
  ENTRY_ABSOLUTE: 'has an absolute path',
  ENTRY_PARENT: 'has `..` in its path',
  ENTRY_DEVICE: 'is a device node',
  ENTRY_TYPE_UNKNOWN: 'has an unsupported type',
  ENTRY_DUPLICATE: 'appears twice',
  ENTRY_BELOW_FILE: 'has a parent that is not a directory',
  ENTRY_THROUGH_LINK: 'has a parent that is a symlink',
  ENTRY_LINK_ESCAPE: 'is a link that points outside the extracted tree',
  ENTRY_LINK_DANGLING: 'is a link with an empty target, or a hard link that matches no earlier file',
  ENTRY_SIZE_INVALID: 'has an invalid size',
  ENTRY_TOO_LARGE: 'exceeds the file size limit',
  ENTRIES_TOO_MANY: 'exceeds the limit on the number of entries',
  ENTRIES_TOO_LARGE: 'exceeds the total size limit',
} as const;
export type EntryCode = keyof typeof ENTRY_CODES;

export interface EntryError {
  readonly code: EntryCode;
  /** The path for display: it is truncated, and control characters are escaped. */
  readonly path: string;
  readonly summary: string;
}

const PATH_ERROR_CODES = {
  empty: 'ENTRY_NAME_EMPTY',
  nul: 'ENTRY_NAME_NUL',
  absolute: 'ENTRY_ABSOLUTE',
  parent: 'ENTRY_PARENT',
  'too-long': 'ENTRY_NAME_LONG',
} as const;

/** Checks a stream entry by entry. Memory grows with the number of names, never with their content. */
export class EntryValidator {
  readonly #limits: EntryLimits;
  /** The type of every path seen so far. Implied parent directories are included. */
  readonly #kinds = new Map<string, ExtractableType>();
  /** The paths that had an entry of their own, as opposed to implied parents. */
  readonly #explicitPaths = new Set<string>();
  #count = 0;
  #bytes = 0;

  constructor(limits: EntryLimits = ENTRY_LIMITS) {
    this.#limits = limits;
  }

  /** Returns null if the entry is safe to extract. The caller must stop at the first error. */
  add(entry: ArchiveEntry): EntryError | null {
    return describeError(entry, this.#checkEntry(entry) ?? this.#checkPlace(entry));
  }

  /**
   * Like `add`, but does not check the entry against earlier ones, and so need not remember them. It suits a stream
   * that tar itself wrote, which passes those checks anyway.
   */
  addAlone(entry: ArchiveEntry): EntryError | null {
    return describeError(entry, this.#checkEntry(entry));
  }

  #checkEntry(entry: ArchiveEntry): EntryCode | null {
    const { path, type, size, linkTarget: target } = entry;
    if (++this.#count > this.#limits.maxEntries) return 'ENTRIES_TOO_MANY';
    if (!Number.isSafeInteger(size) || size < 0) return 'ENTRY_SIZE_INVALID';
    if (size > this.#limits.maxFileBytes) return 'ENTRY_TOO_LARGE';
    this.#bytes += size;
    if (this.#bytes > this.#limits.maxTotalBytes) return 'ENTRIES_TOO_LARGE';
    if (target?.includes('\0')) return 'ENTRY_NAME_NUL';
    if (type.endsWith('-device')) return 'ENTRY_DEVICE';
    const kind = EXTRACTABLE_TYPES.find((allowed) => allowed === type);
    if (kind === undefined) return 'ENTRY_TYPE_UNKNOWN';
    const isRoot = kind === 'directory' && /^\.(\/+\.?)*$/.test(path);
    const pathError = isRoot ? null : checkArchivePath(path);
    return pathError === null ? null : PATH_ERROR_CODES[pathError];
  }

  #checkPlace({ path, type, linkTarget: target }: ArchiveEntry): EntryCode | null {
    const kind = type as ExtractableType;
    const normalized = normalizeArchivePath(path);
    if (this.#explicitPaths.has(normalized)) return 'ENTRY_DUPLICATE';
    const parentError = this.#checkParents(normalized);
    if (parentError !== null) return parentError;
    const known = this.#kinds.get(normalized);
    // An earlier entry is inside this path, so the path must be a directory.
    if (known === 'directory' && kind !== 'directory') return 'ENTRY_DUPLICATE';
    const linkError = this.#checkLink(kind, target);
    if (linkError !== null) return linkError;
    this.#explicitPaths.add(normalized);
    this.#kinds.set(normalized, kind);
    this.#addImpliedParents(normalized);
    return null;
  }

  #checkParents(normalized: string): EntryCode | null {
    for (let slash = normalized.indexOf('/'); slash >= 0; slash = normalized.indexOf('/', slash + 1)) {
      const kind = this.#kinds.get(normalized.slice(0, slash));
      if (kind === 'symlink') return 'ENTRY_THROUGH_LINK';
      if (kind !== undefined && kind !== 'directory') return 'ENTRY_BELOW_FILE';
    }
    return null;
  }

  #addImpliedParents(normalized: string): void {
    for (let slash = normalized.lastIndexOf('/'); slash > 0; slash = normalized.lastIndexOf('/', slash - 1)) {
      const folder = normalized.slice(0, slash);
      if (this.#kinds.has(folder)) return;
      this.#kinds.set(folder, 'directory');
    }
  }

  #checkLink(kind: ExtractableType, target: string | null): EntryCode | null {
    if (kind === 'hardlink') {
      const pathError = checkArchivePath(target ?? '');
      if (pathError === 'absolute' || pathError === 'parent') return 'ENTRY_LINK_ESCAPE';
      if (pathError !== null) return 'ENTRY_LINK_DANGLING';
      // The target must be an earlier entry. A path through a symlink could reach a file on the host.
      const linked = normalizeArchivePath(target!);
      const targetType = this.#explicitPaths.has(linked) ? this.#kinds.get(linked) : undefined;
      return targetType === undefined || targetType === 'directory' ? 'ENTRY_LINK_DANGLING' : null;
    }
    if (kind !== 'symlink') return null;
    if (target === null || target === '') return 'ENTRY_LINK_DANGLING';
    // Any target is safe: no entry may lie below a link, and links often resolve only inside a container.
    return null;
  }
}

function describeError(entry: ArchiveEntry, code: EntryCode | null): EntryError | null {
  if (code === null) return null;
  const path = formatPath(entry.path);
  return { code, path, summary: `${path} ${ENTRY_CODES[code]}` };
}

// Escape control characters so that an entry name cannot inject terminal sequences.
const formatPath = (path: string): string => {
  const text = JSON.stringify(path).slice(1, -1);
  return text.length > 200 ? `${text.slice(0, 199)}…` : text;
};
