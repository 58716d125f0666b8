// Rewrites the stored values of `windlass.db` and of the copies that migrations made, and leaves no former byte behind.
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { parseJson } from '../../core/json.ts';
import { DOCUMENT_TABLES } from './schema.ts';
import { withSqliteFaults } from './sqlite-fault.ts';

/** `place` is the name of a table, or the key of a named value. */
export type Rewrite = (value: unknown, place: string) => unknown;

const BUSY_TIMEOUT_MS = 5_000;

/** Returns false if another process has kept the write-ahead log from being emptied. */
export function scrubStateFiles(directory: string, rewrite: Rewrite): boolean {
  let isClean = true;
  for (const name of readdirSync(directory).sort()) {
    const path = join(directory, name);
    // A migration that crashed has left an incomplete copy.
    if (/^windlass\.db\.v\d+\.bak\.\d+\.partial$/.test(name)) rmSync(path, { force: true });
    if (/^windlass\.db(?:\.v\d+\.bak)?$/.test(name) && !withSqliteFaults(path, () => scrubFile(path, rewrite)))
      isClean = false;
  }
  return isClean;
}

function scrubFile(path: string, rewrite: Rewrite): boolean {
  const sqlite = new DatabaseSync(path, { timeout: BUSY_TIMEOUT_MS });
  const rewriteColumn = (table: string, column: string, update: string): void => {
    const key = table === 'named_values' ? 'key' : `'${table}'`;
    const isJson = column === 'body';
    const rows = sqlite.prepare(`SELECT rowid AS row, ${key} AS place, ${column} AS text FROM ${table}`).all();
    for (const { row = null, place, text } of rows) {
      const before = isJson ? parseJson(String(text)) : text;
      // Every command starts with this, so a damaged row must stop only those that need the row.
      if (before === undefined) continue;
      const after = rewrite(before, String(place));
      if (JSON.stringify(after) === JSON.stringify(before)) continue;
      sqlite.prepare(update).run(isJson ? JSON.stringify(after) : String(after), row);
    }
  };
  try {
    sqlite.exec('PRAGMA temp_store=MEMORY; BEGIN IMMEDIATE');
    // A replaced document gets a new ID, by which the caches of all processes notice the change.
    for (const table of DOCUMENT_TABLES)
      rewriteColumn(table, 'body', `REPLACE INTO ${table} (stack, body) SELECT stack, ? FROM ${table} WHERE id = ?`);
    for (const table of ['named_values', 'runs'])
      rewriteColumn(table, 'body', `UPDATE ${table} SET body = ? WHERE rowid = ?`);
    rewriteColumn('events', 'message', 'UPDATE events SET message = ? WHERE rowid = ?');
    // VACUUM drops the free pages, and the unused parts of the others.
    sqlite.exec('COMMIT; VACUUM');
    return sqlite.prepare('PRAGMA wal_checkpoint(TRUNCATE)').get()?.['busy'] === 0;
  } finally {
    sqlite.close();
  }
}
