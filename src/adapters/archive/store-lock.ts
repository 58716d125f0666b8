// File locks, which serialise changes to an archive store and show whether a writer is still running. They
// use SQLite's locking on empty files, so the kernel releases them when a process exits, and they work across
// containers that share the directory.
import { statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../core/fault.ts';

const POLL_MS = 15;
const SQLITE_BUSY = 5;

export interface HeldLock {
  release(): void;
}

const LOCK_STATEMENTS = {
  /** Admits one holder. It must not be mixed with the other two modes on one file. */
  single: 'PRAGMA journal_mode=MEMORY; BEGIN IMMEDIATE;',
  shared: 'BEGIN; SELECT count(*) FROM sqlite_master;',
  exclusive: 'PRAGMA journal_mode=MEMORY; BEGIN EXCLUSIVE;',
};

/** Returns null if the lock is already held. Creates the file if needed. */
export async function tryLock(path: string, mode: keyof typeof LOCK_STATEMENTS = 'single'): Promise<HeldLock | null> {
  // SQLite's calls are synchronous, so a hung network share would block the whole process. A share never answers
  // `statfs` from a cache, so this call waits for the share without blocking.
  await statfs(dirname(path)).catch(() => {});
  const database = new DatabaseSync(path, { timeout: 0 });
  try {
    // Keep the journal in memory, so that archives can still be removed when the disk is full.
    database.exec(LOCK_STATEMENTS[mode]);
    return { release: () => database.close() };
  } catch (error) {
    database.close();
    if (((error as { errcode?: number }).errcode ?? 0) % 256 !== SQLITE_BUSY) throw error;
    return null;
  }
}

export async function withStoreLock<T>(path: string, timeoutMs: number, work: () => Promise<T>): Promise<T> {
  const lock = await acquire(path, timeoutMs);
  try {
    return await work();
  } finally {
    lock.release();
  }
}

async function acquire(path: string, timeoutMs: number): Promise<HeldLock> {
  const endMs = performance.now() + timeoutMs;
  for (;;) {
    const lock = await tryLock(path);
    if (lock !== null) return lock;
    if (performance.now() > endMs)
      throw new Fault(
        'LOCK_HELD',
        `timed out after ${timeoutMs / 1000} s waiting for another process to unlock the archive store`,
        {
          data: { path },
        },
      );
    await sleep(POLL_MS * (0.5 + Math.random()));
  }
}
