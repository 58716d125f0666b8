// Tests the counting of SQLite files with the real tar.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, it, onTestFinished } from 'vitest';
import { countSqliteRows } from '../../../src/adapters/payload/sqlite-files.ts';

it('counts files with and without a log, and leaves out a backup', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'wlt-sqlite-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const [name, mode] of Object.entries({ '-my\\n shop.db': 'wal', 'plain.db': 'delete', 'backup.db': 'delete' })) {
    const database = new DatabaseSync(join(cwd, name));
    onTestFinished(() => database.close());
    database.exec(`pragma journal_mode = ${mode}; create table orders as values (1), (2)`);
  }
  const files = readdirSync(cwd)
    .filter((path) => !path.endsWith('-shm'))
    .map((path) => ({ path, sizeBytes: statSync(join(cwd, path)).size, modifiedAtMs: 0, tables: [] }));
  const counted = await countSqliteRows(files, async function* ([program, ...args]) {
    const { status, stdout } = spawnSync(program, args, { cwd });
    expect(status).toBe(0);
    yield stdout;
  });
  const rows = [{ name: 'orders', rows: 2 }];
  expect(counted.filter((file) => file.rows)).toMatchObject([
    { path: '-my\\n shop.db', rows },
    { path: 'plain.db', rows },
  ]);
});
