// Tells from two scans of a volume or folder, one before a stop and one after it, whether the stop saved data there.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';

/** What a scan has found out about the files that may hold data. All paths are relative to the scanned root. */
export interface DataFiles {
  /** Changes when such a file is written, added or removed. */
  readonly digest: string;
  /** Whether any of them has content. */
  readonly hasContent: boolean;
  /** Those that have changed since the scan before. The list ends after `MAX_DATA_PATHS`. */
  readonly changed: readonly string[];
  /** The files and folders that a write-ahead log in the scanned data brings up to date. The root is ''. */
  readonly logged: readonly string[];
  /** The `logged` files that are named like SQLite's, as far as they are small enough to be read during a stop. */
  readonly databases?: readonly string[];
  /** The oldest ctime among the files, by the clock of the data's node. */
  readonly oldestChangeMs?: number;
}

export const MAX_DATA_PATHS = 2_000;

/** Journals, logs, locks and pid files. A numbered `.log` file holds the records of LevelDB, RocksDB or Kafka. */
const BOOKKEEPING =
  /(?:^|[/._-])(?:journal|shm|lock|lck|lockfile|pid|log)$|\.log(?:\.\d+|\.old)?(?:\.gz)?$|(?:^|\/)(?:logs?|locks?|pids?)\/|(?:^|\/)(?:LOG\.old[.\d]*|lock\.mdb)$/i;
const RECORD_LOG = /(?:^|\/)\d{6,}\.log$/;
const FILE_LOG = /[-.]wal$/;
/** The logs of PostgreSQL, MySQL and MariaDB, MongoDB and etcd. The first group is the server's folder. */
const SERVER_LOG =
  /^(?:(.*)\/)?(?:pg_wal\/[0-9A-F]{24}|ib_logfile0|#innodb_redo\/#ib_redo\d+|journal\/WiredTigerLog\.\d+|wal\/[0-9a-f]{16}-[0-9a-f]{16}\.wal)$/;
const REDIS_LOG = /^(.*\/)??(?:appendonlydir\/[^/]+\.manifest|appendonly\.aof)$/;
const ANY_LOG = /wal|ib_|WiredTigerLog|appendonly/;

/** An empty write-ahead log is what a checkpoint leaves behind. One that has grown has taken new rows. */
export const mayHoldData = (path: string, sizeBytes: number): boolean =>
  RECORD_LOG.test(path) || !(BOOKKEEPING.test(path) || (sizeBytes === 0 && FILE_LOG.test(path)));

/** If the file is a write-ahead log with records, this returns the file or folder that its checkpoint writes to. */
export function findLoggedPath(path: string, sizeBytes: number): string | null {
  if (sizeBytes === 0 || !ANY_LOG.test(path)) return null;
  const [server, redis] = [SERVER_LOG.exec(path), REDIS_LOG.exec(path)];
  if (server) return server[1] ?? '';
  if (FILE_LOG.test(path)) return path.slice(0, -'-wal'.length);
  return redis && posix.join(redis[1] ?? '', 'dump.rdb');
}

/**
 * Lists the files that changed between the scans, except by the checkpoint of a log that the first scan has seen. A
 * change that no file shows, such as a removal, is listed as '.'.
 */
export function listExitWrites(before: DataFiles, after: DataFiles): readonly string[] {
  if (before.digest === after.digest) return [];
  const isLogged = (path: string): boolean => before.logged.some((logged) => isWithin(path, logged));
  const written = after.changed.filter((path) => !isLogged(path));
  const isExplained = before.logged.length > 0 && after.changed.length < MAX_DATA_PATHS;
  return written.length > 0 || isExplained ? written : ['.'];
}
