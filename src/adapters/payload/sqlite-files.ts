// Counts the rows of the SQLite files in a volume or folder, or digests them. A helper container reads them, so that no
// link leads out.
import { TarListing } from '../../core/archive/tar-listing.ts';
import { isSideFile, type SqliteFile } from '../../core/databases/data-loss.ts';
import { SqliteDigester, type SqliteReader, SqliteRowCounter } from '../../core/databases/sqlite-rows.ts';
import { Fault } from '../../core/fault.ts';

const MAX_FILES = 50;
const MAX_TOTAL_BYTES = 2 * 1024 ** 3;
/** How tar ends if a file has changed while it was read. A count that shows a loss is repeated anyway. */
const EXIT_CHANGED = 1;

/** Runs a command beside the files. */
type Stream = (command: readonly [string, ...string[]]) => AsyncIterable<Buffer>;

/** Adds `rows` to the databases among the `files`, as far as the limits allow. */
export async function countSqliteRows(files: readonly SqliteFile[], stream: Stream): Promise<readonly SqliteFile[]> {
  const sizes = new Map(files.map(({ path, sizeBytes }) => [path, sizeBytes]));
  const counters = new Map<string, SqliteRowCounter>();
  let totalBytes = 0;
  for (const { path, sizeBytes } of files.toSorted((a, b) => b.sizeBytes - a.sizeBytes)) {
    const bytes = sizeBytes + (sizes.get(`${path}-wal`) ?? 0);
    if (path.endsWith('-wal') || isSideFile(path)) continue;
    if (counters.size === MAX_FILES || totalBytes + bytes > MAX_TOTAL_BYTES) continue;
    counters.set(path, new SqliteRowCounter());
    totalBytes += bytes;
  }
  await readDatabases(counters, stream);
  return files.map((file) => ({ ...file, rows: counters.get(file.path)?.count() ?? undefined }));
}

/** See `DataMover.digestSqliteFiles`. */
export async function digestSqliteFiles(
  paths: readonly string[],
  stream: Stream,
): Promise<ReadonlyMap<string, string>> {
  const digesters = new Map(paths.map((path) => [path, new SqliteDigester()]));
  await readDatabases(digesters, stream);
  const digests = new Map<string, string>();
  for (const [path, digester] of digesters) {
    const digest = digester.digest();
    if (digest !== null) digests.set(path, digest);
  }
  return digests;
}

async function readDatabases(readers: ReadonlyMap<string, SqliteReader<unknown>>, stream: Stream): Promise<void> {
  if (readers.size === 0) return;
  let current: SqliteReader<unknown> | undefined;
  const listing = new TarListing({
    onEntry({ path }) {
      current = readers.get(path.slice('./'.length).replace(/-wal$/, ''));
      if (path.endsWith('-wal')) current?.beginLog();
    },
    onContent: (bytes) => current?.write(bytes),
  });
  // Each log follows its database. It may come and go at any time, as connections open and close.
  const paths = [...readers.keys()].flatMap((path) => [`./${path}`, `./${path}-wal`]);
  const options = ['--ignore-failed-read', '--no-recursion', '--no-unquote', '--hard-dereference'];
  try {
    for await (const chunk of stream(['tar', '-c', '-f', '-', ...options, ...paths])) listing.write(chunk);
  } catch (error) {
    if (!(error instanceof Fault) || error.data['exitCode'] !== EXIT_CHANGED) throw error;
  }
  listing.end();
}
