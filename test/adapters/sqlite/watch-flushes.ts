// Reports the commits that SQLite flushes to disk, until the test ends.
import { DatabaseSync, StatementSync } from 'node:sqlite';
import { onTestFinished, vi } from 'vitest';

/** Call this before the store is opened, and use only one store. */
export function watchFlushes(onFlush: () => void): void {
  const { exec } = DatabaseSync.prototype;
  const { run } = StatementSync.prototype;
  let level: string | undefined;
  const execSpy = vi.spyOn(DatabaseSync.prototype, 'exec').mockImplementation(function (this: DatabaseSync, sql) {
    level = /PRAGMA synchronous=(\w+)/.exec(sql)?.[1] ?? level;
    exec.call(this, sql);
  });
  const runSpy = vi.spyOn(StatementSync.prototype, 'run').mockImplementation(function (this: StatementSync, ...values) {
    const result = run.apply(this, values);
    if (this.sourceSQL === 'COMMIT' && level === 'FULL') onFlush();
    return result;
  });
  onTestFinished(() => {
    execSpy.mockRestore();
    runSpy.mockRestore();
  });
}
