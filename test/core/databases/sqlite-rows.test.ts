// Compares the counts from the bytes of SQLite files with those of SQLite itself.
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, it, onTestFinished } from 'vitest';
import { SqliteDigester, SqliteRowCounter } from '../../../src/core/databases/sqlite-rows.ts';

const ROWS = 'with recursive n(i) as (select 1 union all select i + 1 from n where i < 5000)';

function openDatabase(pragmas: string) {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-sqlite-'));
  const path = join(folder, 'app.db');
  const database = new DatabaseSync(path);
  onTestFinished(() => {
    database.close();
    rmSync(folder, { recursive: true });
  });
  database.exec(`${pragmas}; pragma synchronous = off;
    create table orders (id integer primary key, note text); create index notes on orders (note);
    create table "ünï tags" (name text primary key) without rowid; create view recent as select * from orders;
    create virtual table search using fts5 (note);
    ${ROWS} insert into orders select i, 'table ' || hex(randomblob(iif(i % 100, 20, 9000))) from n;
    ${ROWS} insert into "ünï tags" select i from n; insert into search select note from orders limit 99`);
  for (let index = 0; index < 150; index++) database.exec(`create table t${index} (${'x'.repeat(index * 9 + 1)})`);
  return { database, path };
}

function count(file: Buffer, log?: Buffer) {
  const counter = new SqliteRowCounter();
  for (const bytes of log ? [file, log] : [file]) {
    if (bytes === log) counter.beginLog();
    for (let offset = 0; offset < bytes.length; offset += 7001) counter.write(bytes.subarray(offset, offset + 7001));
  }
  return counter.count();
}

it.each([
  'pragma page_size = 512',
  'pragma page_size = 65536',
  'pragma auto_vacuum = full',
  'pragma journal_mode = wal',
  'pragma journal_mode = wal; pragma wal_autocheckpoint = 0',
])('counts the committed rows with %s', (pragmas) => {
  const { database, path } = openDatabase(pragmas);
  database.exec('delete from orders where id % 5 = 0');
  if (pragmas.includes('wal')) database.exec('pragma cache_size = 1; begin; delete from orders where id % 2');
  const tables = count(readFileSync(path), existsSync(`${path}-wal`) ? readFileSync(`${path}-wal`) : undefined);
  expect(tables).toHaveLength(152);
  expect(tables).toContainEqual({ name: 'orders', rows: 4000, columns: 2 });
  expect(tables).toContainEqual({ name: 'ünï tags', rows: 5000, columns: 1 });
});

it('gives no count for a file that is cut off, and no tables for another format', () => {
  const bytes = readFileSync(openDatabase('pragma page_size = 4096').path);
  expect(count(bytes.subarray(0, bytes.length / 2))).toBeNull();
  expect(count(Buffer.alloc(9000, 13))).toEqual([]);
});

it.each(['pragma page_size = 512', 'pragma auto_vacuum = full'])(
  'gives a digest that only a commit changes, with %s',
  (pragma) => {
    const { database, path } = openDatabase(`${pragma}; pragma journal_mode = wal; pragma wal_autocheckpoint = 0`);
    const digest = (): string | null => {
      const digester = new SqliteDigester();
      digester.write(readFileSync(path));
      digester.beginLog();
      digester.write(readFileSync(`${path}-wal`));
      return digester.digest();
    };
    database.exec(`delete from orders where id > 900; begin; ${ROWS} insert into t0 select randomblob(900) from n;
      delete from t0; commit`);
    const before = digest();
    database.exec('pragma wal_checkpoint(truncate)');
    expect(digest()).toBe(before);
    database.exec(`update orders set note = upper(note) where id = 1; pragma wal_checkpoint(truncate)`);
    expect(digest()).not.toBe(before);
  },
);
