// A table with one JSON document per stack. Reads are cached until another process writes; unchanged writes are
// skipped.
import type { Durability } from '../../ports/store.ts';
import type { Database } from './database.ts';
import type { DocumentTable } from './schema.ts';

interface CacheEntry<T> {
  /** The row ID changes whenever the body does. */
  readonly id: number;
  readonly value: T;
}

/** Returned values are shared with the cache and must not be mutated. */
export interface Documents<T> {
  get(stack: string): T | null;
  /** Returns all documents, sorted by stack name. */
  all(): ReadonlyMap<string, T>;
  /** Lists the stacks whose document was written after `position`. */
  since(position: number): { readonly stacks: readonly string[]; readonly position: number };
  put(stack: string, value: T): void;
  /** Reads, changes and writes in one transaction. The document is deleted if `change` returns null. */
  update(stack: string, change: (before: T | null) => T | null): void;
  delete(stack: string): void;
  /** Evicts a stack from the cache after the caller has deleted its row. */
  evict(stack: string): void;
}

export function openDocumentTable<T>(
  database: Database,
  table: DocumentTable,
  options: { readonly durability: Durability; readonly cached: boolean },
): Documents<T> {
  const select = database.prepare(`SELECT id, body FROM ${table} WHERE stack = ?`);
  const selectId = database.prepare(`SELECT id FROM ${table} WHERE stack = ?`);
  const selectIds = database.prepare(`SELECT id, stack FROM ${table} ORDER BY stack`);
  const selectSince = database.prepare(`SELECT id, stack FROM ${table} WHERE id > ? ORDER BY id`);
  const selectIdentical = database.prepare(`SELECT 1 FROM ${table} WHERE stack = ? AND body = ?`);
  // REPLACE deletes and inserts, so AUTOINCREMENT gives the row an ID that was never used before.
  const replace = database.prepare(`INSERT OR REPLACE INTO ${table} (stack, body) VALUES (?, ?) RETURNING id`);
  const remove = database.prepare(`DELETE FROM ${table} WHERE stack = ?`);

  const entries = new Map<string, CacheEntry<T>>();
  /** The stacks whose cache state was validated since the change counter last increased. */
  const validated = new Set<string>();
  let cachedAll: ReadonlyMap<string, T> | null = null;
  let counter = -1;

  const invalidateIfChanged = () => {
    // Read the counter before the rows. A concurrent write then causes an extra read instead of a stale cache entry.
    const latest = database.changes();
    if (latest === counter) return;
    counter = latest;
    validated.clear();
    cachedAll = null;
  };

  const read = (stack: string): T | null => {
    const row = select.get(stack);
    if (row === undefined) {
      entries.delete(stack);
      return null;
    }
    const value = JSON.parse(String(row['body'])) as T;
    if (options.cached) entries.set(stack, { id: Number(row['id']), value });
    return value;
  };

  /**
   * Updates the cache after a commit. The JSON is parsed again, so later changes to the caller's object have no effect.
   */
  const updateCache = (stack: string, written: { id: number; body: string } | null) => {
    cachedAll = null;
    if (written === null || !options.cached) entries.delete(stack);
    else entries.set(stack, { id: written.id, value: JSON.parse(written.body) as T });
  };

  const replaceRow = (stack: string, body: string) => ({ id: Number(replace.get(stack, body)?.['id']), body });

  return {
    get(stack) {
      if (!options.cached) return read(stack);
      invalidateIfChanged();
      if (validated.has(stack)) return entries.get(stack)?.value ?? null;
      const entry = entries.get(stack);
      const id = entry === undefined ? undefined : Number(selectId.get(stack)?.['id']);
      const value = entry !== undefined && entry.id === id ? entry.value : read(stack);
      validated.add(stack);
      return value;
    },

    all() {
      invalidateIfChanged();
      if (cachedAll !== null && options.cached) return cachedAll;
      const found = new Map<string, T>();
      for (const row of selectIds.all()) {
        const stack = String(row['stack']);
        const entry = entries.get(stack);
        const value = entry !== undefined && entry.id === Number(row['id']) ? entry.value : read(stack);
        // Another process may have deleted the row since it was listed.
        if (value !== null) found.set(stack, value);
      }
      for (const stack of entries.keys()) if (!found.has(stack)) entries.delete(stack);
      for (const stack of found.keys()) validated.add(stack);
      cachedAll = found;
      return found;
    },

    since(position) {
      const rows = selectSince.all(position);
      return { stacks: rows.map((row) => String(row['stack'])), position: Number(rows.at(-1)?.['id'] ?? position) };
    },

    put(stack, value) {
      const body = JSON.stringify(value);
      if (selectIdentical.get(stack, body) !== undefined) return;
      updateCache(
        stack,
        database.write(options.durability, () => replaceRow(stack, body)),
      );
    },

    update(stack, change) {
      const outcome = database.write(options.durability, () => {
        const row = select.get(stack);
        const before = row === undefined ? undefined : String(row['body']);
        const after = change(before === undefined ? null : (JSON.parse(before) as T));
        if (after === null) {
          if (before !== undefined) remove.run(stack);
          return null;
        }
        const body = JSON.stringify(after);
        return body === before ? { id: Number(row?.['id']), body } : replaceRow(stack, body);
      });
      updateCache(stack, outcome);
    },

    delete(stack) {
      if (selectId.get(stack) === undefined) return;
      database.write(options.durability, () => remove.run(stack));
      updateCache(stack, null);
    },

    evict(stack) {
      updateCache(stack, null);
    },
  };
}
