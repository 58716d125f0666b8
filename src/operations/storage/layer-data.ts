// Finds the databases and uploads that lie in a container itself, outside its mounts, and so end with it.
import { posix } from 'node:path';
import { findDatabaseFolder, findFormat, HEADER_BYTES, isDispensablePath } from '../../core/databases/file-formats.ts';
import { toSafeLine } from '../../core/escape-text.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { findUploadFolder } from '../../core/storage/upload-folders.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';

/** The engine needs some milliseconds for each file, and an application may have written thousands. */
const MAX_FILES_READ = 200;
/** The engine lists whole seconds. */
const MIN_SET_UP_MS = 1000;
/** A larger database is not read to see whether it is empty. */
const MAX_EMPTY_BYTES = 4 * 1024 * 1024;
const LIKELY_NAME = /db|sqlite|data|store|bolt|h2/i;
const UNLIKELY_NAME =
  /\.(?:py[co]?|[cm]?js|map|css|html?|php|rb|class|jar|so|mo|pem|crt|conf|log|pid|png|jpe?g|svg|gz)$/i;

export interface LayerData {
  /** That of a database, and null for uploads. */
  readonly product: string | null;
  /** The file or folder. */
  readonly path: string;
  /** The file by which it was recognised. */
  readonly marker: string;
  /** The owner of that file as `UID:GID`, unless that is root. */
  readonly owner: string | undefined;
  /** The paths of all uploads in the folder. */
  readonly uploads?: readonly string[];
}

export interface LayerSearch {
  readonly isIgnored?: (path: string) => boolean;
  /** How long the container took to come up. What it has written by then, the next container writes too. */
  readonly readSetUpMs?: () => number;
}

type ReadFile = (path: string, maxBytes: number) => ReturnType<ContainerEngine['readFileStart']>;

export const describeLayerData = ({ product, path }: LayerData): string =>
  product ? `the ${product} database ${toSafeLine(path)}` : `the folder of uploads ${toSafeLine(path)}`;

/**
 * Yields the data as it is found, so that a caller whose time is up has what came before. It skips caches, logs,
 * empty databases, and the files of the image that the container has not written to.
 */
export async function* findLayerData(
  engine: ContainerEngine,
  { id, mounts, createdAtMs, detail }: Pick<ObservedContainer, 'id' | 'mounts' | 'createdAtMs' | 'detail'>,
  signal: AbortSignal,
  { isIgnored = () => false, readSetUpMs = () => 0 }: LayerSearch = {},
): AsyncGenerator<LayerData> {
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
  const read: ReadFile = (path, maxBytes) =>
    engine.readFileStart(id, path, maxBytes, signal).catch(ignoreCodes('ENGINE_REFUSED'));
  const added = files.flatMap(({ path, isAdded }) => (isAdded ? path : []));
  if (added.some(findUploadFolder)) {
    const upAtMs = createdAtMs + Math.max(readSetUpMs(), MIN_SET_UP_MS);
    const startedAtMs = Date.parse(detail?.startedAt ?? '');
    yield* findUploads(added, read, (atMs) => atMs <= upAtMs || Math.abs(atMs - startedAtMs) <= MIN_SET_UP_MS);
  }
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

async function* findUploads(
  paths: readonly string[],
  read: ReadFile,
  isSetUp: (atMs: number) => boolean,
): AsyncGenerator<LayerData> {
  for (const [folder, uploads] of Map.groupBy(paths, findUploadFolder)) {
    if (folder === null) continue;
    // Many applications name their folders by date.
    for (const marker of uploads.sort().reverse().slice(0, MAX_FILES_READ)) {
      const file = await read(marker, 0);
      if (!file?.sizeBytes || isSetUp(file.modifiedAtMs)) continue;
      yield { product: null, path: folder, marker, owner: file.owner, uploads };
      break;
    }
  }
}
