// Opens, checks and migrates a SQLite file that several processes share. It never deletes or repairs a damaged file.

import { chmodSync, closeSync, fsyncSync, mkdirSync, openSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { DatabaseSync, type SQLInputValue, type SQLOutputValue } from 'node:sqlite';
import type { Durability } from '../../ports/store.ts';
import { fsyncDirectory } from '../files/fsync-directory.ts';
import { createCorruptFault, createTooNewFault, getSqliteCode, SQLITE, withSqliteFaults } from './sqlite-fault.ts';
import { releaseStateReserveIfFull } from './state-reserve.ts';

export interface Migration {
  /** The schema version that it leads to. The first one creates the tables as the first release had them. */
  readonly version: number;
  readonly sql: string;
}

export type Row = Record<string, SQLOutputValue>;

export interface Query {
  get(...values: SQLInputValue[]): Row | undefined;
  all(...values: SQLInputValue[]): Row[];
  /** Returns the number of rows changed. */
  run(...values: SQLInputValue[]): number;
}

export interface Database {
  readonly path: string;
  prepare(sql: string): Query;
  /**
   * Runs `work` in a transaction that holds the write lock from the start, so no other process can write in between.
   */
  write<T>(durability: Durability, work: () => T): T;
  /** Runs `work`, and flushes all of its `disk` writes with one fsync when it returns or throws. */
  flushOnce<T>(work: () => T): T;
  /** Returns a counter that increases when another connection has written since the last call. */
  changes(): number;
  close(): void;
}

export interface OpenInput {
  readonly directory: string;
  /** The name of the database file in `directory`. */
  readonly name: string;
  readonly schema: readonly Migration[];
  /** How long a call waits for another process that is writing. */
  readonly busyTimeoutMs?: number;
}

const BUSY_TIMEOUT_MS = 5_000;

export const getNewestVersion = ({ schema }: OpenInput): number => schema.at(-1)?.version ?? 0;

export function openDatabase(input: OpenInput): Database {
  const path = join(input.directory, input.name);
  const busyTimeoutMs = input.busyTimeoutMs ?? BUSY_TIMEOUT_MS;
  return withSqliteFaults(path, () => {
    releaseStateReserveIfFull(input.directory);
    createFile(input.directory, path);
    if (hasWriteAheadLog(path)) checkAfterCrash(path);
    const sqlite = new DatabaseSync(path, { timeout: busyTimeoutMs });
    try {
      useWriteAheadLog(sqlite, busyTimeoutMs);
      sqlite.exec('PRAGMA synchronous=NORMAL; PRAGMA temp_store=MEMORY; PRAGMA cell_size_check=ON;');
      sqlite.exec('PRAGMA trusted_schema=OFF; PRAGMA journal_size_limit=16777216;');
      migrate(sqlite, input, path);
      return connect(sqlite, path, getNewestVersion(input));
    } catch (error) {
      sqlite.close();
      throw error;
    }
  });
}

function connect(sqlite: DatabaseSync, path: string, version: number): Database {
  const dataVersion = sqlite.prepare('PRAGMA data_version');
  const userVersion = sqlite.prepare('PRAGMA user_version');
  const begin = sqlite.prepare('BEGIN IMMEDIATE');
  const commit = sqlite.prepare('COMMIT');
  let durable = false;
  let seenVersion = -1;
  let changeCount = 0;
  let deferredFlush: { isDue: boolean } | null = null;

  const database: Database = {
    path,
    prepare(sql) {
      const statement = withSqliteFaults(path, () => sqlite.prepare(sql));
      return {
        get: (...values) => withSqliteFaults(path, () => statement.get(...values)),
        all: (...values) => withSqliteFaults(path, () => statement.all(...values)),
        run: (...values) => withSqliteFaults(path, () => Number(statement.run(...values).changes)),
      };
    },
    write(durability, work) {
      if (durability === 'disk' && deferredFlush) {
        deferredFlush.isDue = true;
        return database.write('soon', work);
      }
      return withSqliteFaults(path, () => {
        // `PRAGMA synchronous` takes effect at COMMIT, but is set here because SQLite does not allow changing it inside
        // a transaction.
        if ((durability === 'disk') !== durable) {
          durable = durability === 'disk';
          sqlite.exec(durable ? 'PRAGMA synchronous=FULL' : 'PRAGMA synchronous=NORMAL');
        }
        begin.run();
        try {
          // A newer Windlass may have migrated the file since it was opened. This version must then stop writing.
          if (Number(userVersion.get()?.['user_version']) > version) throw createTooNewFault(path);
          const result = work();
          commit.run();
          return result;
        } catch (error) {
          // SQLite may already have rolled back, for example on a full disk.
          if (sqlite.isTransaction) sqlite.exec('ROLLBACK');
          releaseStateReserveIfFull(dirname(path));
          throw error;
        }
      });
    },
    flushOnce(work) {
      const outer = deferredFlush;
      const flush = { isDue: false };
      deferredFlush = flush;
      try {
        return work();
      } finally {
        deferredFlush = outer;
        // The fsync of one transaction covers all earlier ones in the log. This one rewrites a page as it is, because
        // SQLite would skip the fsync of an empty transaction.
        if (flush.isDue) database.write('disk', () => sqlite.exec(`PRAGMA user_version=${version}`));
      }
    },
    changes() {
      const currentVersion = withSqliteFaults(path, () => Number(dataVersion.get()?.['data_version']));
      if (currentVersion !== seenVersion) {
        seenVersion = currentVersion;
        changeCount += 1;
      }
      return changeCount;
    },
    close() {
      if (sqlite.isOpen) sqlite.close();
    },
  };
  return database;
}

/**
 * Creates the directory and file durably, with owner-only access. SQLite gives its -wal and -shm files the same mode.
 */
function createFile(directory: string, path: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  try {
    const file = openSync(path, 'wx', 0o600);
    fsyncSync(file);
    closeSync(file);
    fsyncDirectory(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    // Do not open the file: closing any descriptor would release the POSIX locks that this process holds on it.
    if ((statSync(path).mode & 0o077) !== 0) chmodSync(path, 0o600);
  }
}

/**
 * The last connection to close removes the write-ahead log, so a log means that the file is in use or a process
 * crashed.
 */
function hasWriteAheadLog(path: string): boolean {
  return (statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/**
 * Checks integrity under an exclusive lock. If the lock is busy, another process is using the file and no check is
 * needed.
 */
function checkAfterCrash(path: string): void {
  const probe = new DatabaseSync(path, { timeout: 0 });
  try {
    probe.exec('PRAGMA locking_mode=EXCLUSIVE');
    const result = probe.prepare('PRAGMA quick_check(1)').get()?.['quick_check'];
    if (result !== 'ok') throw createCorruptFault(path, String(result));
  } catch (error) {
    if (getSqliteCode(error) !== SQLITE.busy) throw error;
  } finally {
    probe.close();
  }
}

/** Retries, because the switch to WAL ignores the busy timeout when two processes create the file at the same time. */
function useWriteAheadLog(sqlite: DatabaseSync, busyTimeoutMs: number): void {
  const pauseMs = 10;
  for (let waitedMs = 0; ; waitedMs += pauseMs) {
    try {
      const mode = sqlite.prepare('PRAGMA journal_mode=WAL').get()?.['journal_mode'];
      if (mode !== 'wal')
        throw new Error(
          `the file system of the state directory does not support a write-ahead log (journal mode: ${mode})`,
        );
      return;
    } catch (error) {
      if (getSqliteCode(error) !== SQLITE.busy || waitedMs >= busyTimeoutMs) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseMs);
    }
  }
}

function migrate(sqlite: DatabaseSync, input: OpenInput, path: string): void {
  const readVersion = () => Number(sqlite.prepare('PRAGMA user_version').get()?.['user_version']);
  const newest = getNewestVersion(input);
  for (let version = readVersion(); version !== newest; version = readVersion()) {
    if (version > newest) throw createTooNewFault(path);
    if (version > 0 && !input.schema.some((step) => step.version === version))
      throw createCorruptFault(path, `no release has written its schema version ${version}`);
    if (version > 0) backUpDatabase(sqlite, input.directory, `${input.name}.v${version}.bak`);
    // A new file gets all migrations in one transaction, so that no process backs up an empty database.
    const next = version === 0 ? newest : version + 1;
    sqlite.exec('BEGIN EXCLUSIVE');
    try {
      // Another process may have migrated the file before this one got the lock.
      if (readVersion() === version) {
        for (const step of input.schema) if (step.version > version && step.version <= next) sqlite.exec(step.sql);
        sqlite.exec(`PRAGMA user_version=${next}`);
      }
      sqlite.exec('COMMIT');
    } catch (error) {
      if (sqlite.isTransaction) sqlite.exec('ROLLBACK');
      throw error;
    }
  }
}

/** Writes the backup under a temporary name first, so that it is never seen incomplete. */
function backUpDatabase(sqlite: DatabaseSync, directory: string, name: string): void {
  const target = join(directory, name);
  const partial = `${target}.${process.pid}.partial`;
  rmSync(partial, { force: true });
  // VACUUM INTO accepts an existing empty file and keeps its owner-only mode.
  closeSync(openSync(partial, 'wx', 0o600));
  sqlite.prepare('VACUUM INTO ?').run(partial);
  const file = openSync(partial, 'r+');
  fsyncSync(file);
  closeSync(file);
  renameSync(partial, target);
  fsyncDirectory(directory);
}
