// Presents the payloads and the encrypted ("sealed") files of an archive as one tree, in which a path selects files.
// Paths are byte strings, with one character for each byte, because the names in a tar need not be UTF-8.

import { Fault } from '../fault.ts';
import { isWithin } from '../paths.ts';
import type { FileRecord, Manifest } from './manifest.ts';
import type { PayloadRecord } from './payload.ts';
import { normalizeArchivePath } from './safe-path.ts';
import { findRefOf, SEALED_PREFIX, WAITING_PREFIX } from './sealed-path.ts';

const MAX_ROOTS_SHOWN = 20;
/** A dump is read as a tar with this one entry. */
export const DUMP_ENTRY = 'dump.sql';

/** A volume, folder or file of the archive, with its place in the tree. */
export type ArchiveRoot =
  | { readonly path: string; readonly payload: PayloadRecord; readonly sealed?: undefined }
  | { readonly path: string; readonly sealed: FileRecord; readonly payload?: undefined };

/**
 * Converts a name to a string with one character for each byte. It accepts ordinary text, and the names of a
 * `TarEntry`, in which lone surrogates stand for bytes that are not UTF-8.
 */
export function toByteString(name: string): string {
  if (isAscii(name)) return name;
  return name.isWellFormed()
    ? Buffer.from(name).toString('latin1')
    : name.replace(/[\udc80-\udcff]/g, (char) => String.fromCharCode(char.charCodeAt(0) - 0xdc00));
}

export const fromByteString = (path: string): string => (isAscii(path) ? path : Buffer.from(path, 'latin1').toString());

/** Most names are, and a listing converts every name of a volume. */
const isAscii = (name: string): boolean => !/[\x80-\uffff]/.test(name);

/**
 * Converts a path that the user gave to a path in the archive's tree. Only a host path starts with a slash, and ''
 * stands for the whole tree.
 */
export const parseTreePath = (text: string): string => {
  const path = normalizeArchivePath(toByteString(text));
  return text.startsWith('/') && path !== '' ? `/${path}` : path;
};

/**
 * A volume is named by its key, a dump `SERVICE.sql`, and a folder or file by its path in the repository or on the
 * host.
 */
export function listArchiveRoots({ payloads, files }: Pick<Manifest, 'payloads' | 'files'>): readonly ArchiveRoot[] {
  const toPath = (name: string): string =>
    parseTreePath(name.replace(/^\.generation-\d+\//, '').replace(/^\.windlass-host\//, '/')) || 'project:';
  const paths: ArchiveRoot[] = [
    ...payloads.flatMap((payload) =>
      payload.kind === 'volume'
        ? []
        : { path: toPath(payload.kind === 'dump' ? `${payload.name}.sql` : payload.name), payload },
    ),
    ...files.flatMap((sealed) =>
      sealed.path.startsWith(SEALED_PREFIX) ? { path: toPath(sealed.path.slice(SEALED_PREFIX.length)), sealed } : [],
    ),
  ];
  const volumes = payloads.flatMap((payload) => {
    if (payload.kind !== 'volume') return [];
    const path = toPath(payload.name);
    return { path: paths.some((other) => isWithin(other.path, path)) ? `volume:${path}` : path, payload };
  });
  const roots = [...volumes, ...paths];
  const unsafe = roots.find(({ path }) => path.split('/').includes('..'));
  if (unsafe) throw new Fault('ARCHIVE_HOSTILE', `the archive has an unsafe name: ${JSON.stringify(unsafe.path)}`);
  return roots;
}

/** Returns the roots that can have entries at or below `path`. The value of a secret reference must be asked for. */
export function selectRoots(roots: readonly ArchiveRoot[], path: string): readonly ArchiveRoot[] {
  if (path === '')
    return roots.filter((root) => !root.sealed || findRefOf(root.path.replace(WAITING_PREFIX, '')) === null);
  const innermost = Math.max(...roots.map((root) => (isWithin(path, root.path) ? root.path.length : 0)));
  return roots.filter(
    (root) => isWithin(root.path, path) || (isWithin(path, root.path) && root.path.length === innermost),
  );
}

/**
 * Returns a function that gives the tree path of a payload's entry, or null if the entry is not at or below `selected`.
 * Its argument is the entry's name, in which the root is ''.
 */
export function createEntrySelector(
  roots: readonly ArchiveRoot[],
  root: ArchiveRoot,
  selected: string,
): (name: string) => string | null {
  const file = root.payload?.kind === 'dump' ? DUMP_ENTRY : root.payload?.file;
  // Older archives hold a folder inside another one twice.
  const inner = roots.filter(({ path }) => path !== root.path && isWithin(path, root.path));
  return (name) => {
    if (file !== undefined && name !== toByteString(file)) return null;
    const path = file !== undefined || name === '' ? root.path : `${root.path}/${name}`;
    return isWithin(path, selected) && !inner.some((other) => isWithin(path, other.path)) ? path : null;
  };
}

export function pathNotFoundFault(archive: string, path: string, roots: readonly ArchiveRoot[]): Fault {
  const names = roots.slice(0, MAX_ROOTS_SHOWN).map((root) => fromByteString(root.path));
  const more = roots.length > MAX_ROOTS_SHOWN ? ` and ${roots.length - MAX_ROOTS_SHOWN} more` : '';
  const hint = roots.length === 0 ? 'it holds no data' : `its paths start with ${names.join(', ')}${more}`;
  return new Fault('NOT_FOUND', `archive ${archive.slice(0, 12)} has no ${fromByteString(path)}; ${hint}`);
}
