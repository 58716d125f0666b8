// Maps SQLite result codes and file system errors to Faults.
import { accessSync, constants, statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';

/** With less free space, the disk counts as full: a database page and its log entry may not fit. */
const MIN_FREE_BYTES = 64 * 1024;

/** Primary result codes of SQLite. */
export const SQLITE = {
  perm: 3,
  busy: 5,
  locked: 6,
  readonly: 8,
  ioerr: 10,
  corrupt: 11,
  full: 13,
  cantopen: 14,
  protocol: 15,
  notadb: 26,
} as const;

export function getSqliteCode(error: unknown): number | null {
  const code = (error as { errcode?: unknown } | null)?.errcode;
  // Extended codes carry the primary one in their lowest byte.
  return typeof code === 'number' ? code & 0xff : null;
}

export function createTooNewFault(path: string): Fault {
  return new Fault('STATE_TOO_NEW', `${path} was written by a newer Windlass`, { data: { path } });
}

export function createCorruptFault(path: string, detail: string): Fault {
  return new Fault('STATE_CORRUPT', `${path} is damaged: ${detail}; the file was not modified`, {
    data: { path, detail },
  });
}

/** Adds the actual cause, because SQLite reports both a full and a read-only disk with generic I/O errors. */
function createIoFault(path: string, message: string, cause: unknown): Fault {
  const folder = dirname(path);
  let reason = message;
  try {
    const { bavail, bsize } = statfsSync(folder);
    if (bavail * bsize < MIN_FREE_BYTES) reason = `the disk is full (${message})`;
    accessSync(folder, constants.W_OK);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // For any other error, SQLite's message is used as it is.
    if (code === 'EROFS') reason = `the file system is read-only (${message})`;
    if (code === 'EACCES') reason = `this user has no write permission in ${folder} (${message})`;
  }
  return new Fault('FILES_FAILED', `cannot use the database ${path}: ${reason}`, { data: { path }, cause });
}

/**
 * Converts SQLite and file system errors to Faults. Programming errors, such as invalid SQL, are rethrown unchanged.
 */
export function withSqliteFaults<T>(path: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof Fault) throw error;
    const message = getErrorMessage(error);
    switch (getSqliteCode(error)) {
      case SQLITE.corrupt:
      case SQLITE.notadb:
        throw createCorruptFault(path, message);
      case SQLITE.busy:
      case SQLITE.locked:
      // SQLITE_PROTOCOL means that too many locking races were lost to processes opening or closing the file.
      case SQLITE.protocol:
        throw new Fault('LOCK_HELD', `another process kept ${path} locked for too long`, {
          data: { path },
          cause: error,
        });
      case SQLITE.full:
        throw new Fault('FILES_FAILED', `cannot write ${path}: the disk is full`, {
          data: { path },
          cause: error,
        });
      case SQLITE.perm:
      case SQLITE.readonly:
      case SQLITE.ioerr:
      case SQLITE.cantopen:
        throw createIoFault(path, message, error);
    }
    if (typeof (error as NodeJS.ErrnoException).syscall === 'string') throw createIoFault(path, message, error);
    throw error;
  }
}
