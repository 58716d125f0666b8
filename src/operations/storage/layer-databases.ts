// Finds the databases that lie in a container itself, outside its mounts, and so end with it.
import { posix } from 'node:path';
import { findDatabaseFolder, findFormat, HEADER_BYTES, isDispensablePath } from '../../core/databases/file-formats.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';

/** The engine needs some milliseconds for each file, and an application may have written thousands. */
const MAX_FILES_READ = 200;
/** A larger database is not read to see whether it is empty. */
const MAX_EMPTY_BYTES = 4 * 1024 * 1024;
const LIKELY_NAME = /db|sqlite|data|store|bolt|h2/i;
const UNLIKELY_NAME =
  /\.(?:py[co]?|[cm]?js|map|css|html?|php|rb|class|jar|so|mo|pem|crt|conf|log|pid|png|jpe?g|svg|gz)$/i;

export interface LayerDatabase {
  readonly product: string;
  /** The database's file or folder. */
  readonly path: string;
  /** The file by which it was recognised. */
  readonly marker: string;
  /** The owner of that file as `UID:GID`, unless that is root. */
  readonly owner: string | undefined;
}

/**
 * Yields each database as it is found, so that a caller whose time is up has the ones before. It skips caches, logs,
 * empty databases, and the files of the image that the container has not written to.
 */
export async function* findLayerDatabases(
  engine: ContainerEngine,
  { id, mounts, createdAtMs }: Pick<ObservedContainer, 'id' | 'mounts' | 'createdAtMs'>,
  signal: AbortSignal,
  isIgnored: (path: string) => boolean = () => false,
): AsyncGenerator<LayerDatabase> {
  const changes = await engine.listChangedPaths(id, signal);
  const paths = new Set(changes.map(({ path }) => path));
  const siblings = Map.groupBy(paths, (path) => posix.dirname(path));
  // The engine lists the mount points too, and would read what is mounted there.
  const isMounted = (path: string): boolean => mounts.some(({ destination }) => isWithin(path, destination));
  const files = changes
    .filter(({ path }) => !siblings.has(path) && !isDispensablePath(path) && !isMounted(path) && !isIgnored(path))
    .map((change) => ({ ...change, layout: findDatabaseFolder(change.path, paths) }));
  // Any name may be a database's, but a folder with many files more likely holds uploads or generated code.
  const rank = ({ path, layout }: (typeof files)[number]): number => {
    if (layout) return 0;
    const name = posix.basename(path);
    const tier = UNLIKELY_NAME.test(name) ? 3 : LIKELY_NAME.test(name) ? 1 : 2;
    return tier * paths.size + (siblings.get(posix.dirname(path))?.length ?? 0);
  };
  // A file may vanish or be replaced while it is read, which says nothing about the others.
  const read = (path: string, maxBytes: number) =>
    engine.readFileStart(id, path, maxBytes, signal).catch(ignoreCodes('ENGINE_REFUSED'));
  const judged: string[] = [];
  let readCount = 0;
  for (const { path, isAdded, layout } of files.sort((a, b) => rank(a) - rank(b))) {
    if (judged.some((folder) => isWithin(path, folder))) continue;
    if (++readCount > MAX_FILES_READ) return;
    const file = await read(path, HEADER_BYTES);
    if (!file || file.sizeBytes === 0) continue;
    const { owner } = file;
    // A change of owner counts as a change too, but keeps the time of the image's file.
    const isWritten = isAdded || file.modifiedAtMs >= Math.floor(createdAtMs / 1000) * 1000;
    if (layout) {
      if (!isWritten) continue;
      judged.push(layout.folder);
      if (!layout.isFresh()) yield { product: layout.product, path: layout.folder, marker: path, owner };
      continue;
    }
    const format = findFormat(file.bytes);
    if (!format) continue;
    // SQLite may have all its rows in its write-ahead log.
    const log = paths.has(`${path}-wal`) ? await read(`${path}-wal`, 0) : null;
    if (log?.sizeBytes) yield { product: format.product, path, marker: `${path}-wal`, owner };
    else if (isWritten) {
      const whole = format.isEmpty && file.sizeBytes <= MAX_EMPTY_BYTES ? await read(path, MAX_EMPTY_BYTES) : null;
      if (!whole || !format.isEmpty?.(whole.bytes)) yield { product: format.product, path, marker: path, owner };
    }
  }
}
