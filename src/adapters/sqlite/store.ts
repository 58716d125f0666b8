// The Store port on SQLite. The controller and concurrent CLI commands share one file, `windlass.db`.

import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { Applied, Attempt, Hold } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Condition } from '../../core/status/condition.ts';
import type { RunRecord, StackEvent } from '../../core/status/event.ts';
import type { Written } from '../../ports/files.ts';
import type { Lease, RunFilter, StateStore } from '../../ports/store.ts';
import { openDatabase, type Query, type Row } from './database.ts';
import { openDocumentTable } from './documents.ts';
import { DOCUMENT_TABLES, STORE_SCHEMA } from './schema.ts';

export interface StoreLimits {
  readonly events: number;
  /** A stack keeps this many backups, this many drills, and this many of its other runs. */
  readonly runsPerStack: number;
}

const LIMITS: StoreLimits = { events: 10_000, runsPerStack: 200 };

/** Old events are trimmed once in this many writes. */
const WRITES_PER_TRIM = 1_024;

const DEFAULT_PAGE = 200;

/** How many scheduled runs of a job are kept, of each outcome. */
const SCHEDULED_RUNS = 5;

/**
 * Assigns a run to a series in the run history, such as a stack's deploys or one scheduled job's failures. Each series
 * is trimmed separately, so that a frequent job pushes out neither deploys nor the commands that people ran.
 */
function toSeries({ stack, operation, job, trigger, outcome }: RunRecord): { key: string; limit?: number } {
  if (operation !== 'job' && operation !== 'exec') return { key: stack };
  return trigger === 'schedule' ? { key: `${stack}/${job}/${outcome}`, limit: SCHEDULED_RUNS } : { key: `${stack}/` };
}

/** Within a stack's series, backups, drills and heals are each counted apart, so that they push out no deploy. */
const toQuota = (operation: string): string =>
  `CASE ${operation} WHEN 'backup' THEN 1 WHEN 'drill' THEN 2 WHEN 'heal' THEN 3 ELSE 0 END`;

/** Selects the series of a filter by an index. `?1` is the stack, and `?2` the outcome. */
function selectSeries({ stack, outcome, withJobs }: RunFilter): string {
  if (stack !== undefined) return withJobs ? "stack = ?1 OR (stack >= ?1 || '/' AND stack < ?1 || '0')" : 'stack = ?1';
  const ofFleet = outcome === undefined ? "body ->> 'isCopy' IS NULL" : 'outcome = ?2';
  return withJobs ? ofFleet : `${ofFleet} AND instr(stack, '/') = 0`;
}

/** No character sorts after this one. */
const LAST_CHARACTER = '\u{10FFFF}';

export interface StoreInput {
  /** The directory is created with mode 0700 if it is missing. */
  readonly directory: string;
  readonly limits?: Partial<StoreLimits>;
  readonly busyTimeoutMs?: number;
}

/** Reads one named value without creating, migrating or locking the store. Throws if the store cannot be read. */
export function peekValue(directory: string, key: string): unknown {
  const sqlite = new DatabaseSync(join(directory, 'windlass.db'), { readOnly: true });
  try {
    const row = sqlite.prepare('SELECT body FROM named_values WHERE key = ?').get(key);
    return row && JSON.parse(String(row['body']));
  } finally {
    sqlite.close();
  }
}

/** Throws STATE_TOO_NEW, STATE_CORRUPT, FILES_FAILED or LOCK_HELD, leaving the file unchanged. */
export function openStore(input: StoreInput): StateStore {
  const limits = { ...LIMITS, ...input.limits };
  const database = openDatabase({
    directory: input.directory,
    name: 'windlass.db',
    schema: STORE_SCHEMA,
    ...(input.busyTimeoutMs === undefined ? {} : { busyTimeoutMs: input.busyTimeoutMs }),
  });

  // `resolved` and `written` are read only once after startup, so caching them would waste memory.
  const applied = openDocumentTable<Applied>(database, 'applied', { durability: 'disk', cached: true });
  const attempts = openDocumentTable<Attempt>(database, 'attempts', { durability: 'disk', cached: true });
  const written = openDocumentTable<Written>(database, 'written', { durability: 'disk', cached: false });
  const resolved = openDocumentTable<Desired>(database, 'resolved', { durability: 'soon', cached: false });
  const holds = openDocumentTable<readonly Hold[]>(database, 'holds', { durability: 'disk', cached: true });
  const conditions = openDocumentTable<readonly Condition[]>(database, 'conditions', {
    durability: 'soon',
    cached: true,
  });
  const documentTables = [applied, attempts, written, resolved, holds, conditions];
  const deleteDocuments = DOCUMENT_TABLES.map((table) => database.prepare(`DELETE FROM ${table} WHERE stack = ?`));

  const insertEvent = database.prepare(
    'INSERT INTO events (at_ms, stack, level, reason, message, revision) VALUES (?, ?, ?, ?, ?, ?) RETURNING seq',
  );
  const trimEvents = database.prepare('DELETE FROM events WHERE seq <= (SELECT max(seq) FROM events) - ?');
  const eventColumns = 'SELECT seq, at_ms, stack, level, reason, message, revision FROM events';
  const eventsAfter = database.prepare(`${eventColumns} WHERE seq > ? ORDER BY seq LIMIT ?`);
  const eventsOfStackAfter = database.prepare(`${eventColumns} WHERE stack = ? AND seq > ? ORDER BY seq LIMIT ?`);
  const eventsLast = database.prepare(`${eventColumns} WHERE seq < ? ORDER BY seq DESC LIMIT ?`);
  const eventsOfStackLast = database.prepare(`${eventColumns} WHERE stack = ? AND seq < ? ORDER BY seq DESC LIMIT ?`);

  const sameRun = database.prepare('SELECT 1 FROM runs WHERE id = ? AND body = ?');
  const deleteRun = database.prepare('DELETE FROM runs WHERE id = ?');
  const upsertRun = database.prepare(
    `INSERT INTO runs (id, stack, outcome, body) VALUES (?, ?, ?, ?)
     ON CONFLICT (id) DO UPDATE SET stack = excluded.stack, outcome = excluded.outcome, body = excluded.body`,
  );
  const runQueries = new Map<string, Query>();
  const prepareRunQuery = (series: string): Query =>
    database.prepare(
      `SELECT body FROM runs WHERE (${series}) AND (?2 IS NULL OR outcome = ?2)
       AND (?3 IS NULL OR body ->> 'operation' IN (SELECT value FROM json_each(?3)))
       AND (?4 IS NULL OR body ->> 'operation' NOT IN (SELECT value FROM json_each(?4))) ORDER BY seq DESC LIMIT ?5`,
    );
  const trimRuns = database.prepare(
    `DELETE FROM runs WHERE outcome <> 'running' AND seq IN (SELECT seq FROM runs WHERE stack = ?1
     AND ${toQuota("body ->> 'operation'")} = ${toQuota('?2')} ORDER BY seq DESC LIMIT -1 OFFSET ?3)`,
  );

  const selectLease = database.prepare('SELECT * FROM leases WHERE name = ?');
  const selectLeases = database.prepare('SELECT * FROM leases ORDER BY name');
  const upsertLease = database.prepare('INSERT OR REPLACE INTO leases VALUES (?, ?, ?, ?)');
  const extendLease = database.prepare('UPDATE leases SET expires_at_ms = ? WHERE name = ? AND owner = ?');
  const deleteOwnedLease = database.prepare('DELETE FROM leases WHERE name = ? AND owner = ?');
  const deleteLease = database.prepare('DELETE FROM leases WHERE name = ?');

  const selectValue = database.prepare('SELECT body FROM named_values WHERE key = ?');
  const selectValues = database.prepare('SELECT key, body FROM named_values WHERE key >= ? AND key < ? ORDER BY key');
  const selectKeys = database.prepare('SELECT key FROM named_values WHERE key >= ? AND key < ? ORDER BY key');
  const upsertValue = database.prepare('INSERT OR REPLACE INTO named_values VALUES (?, ?)');
  const deleteValuesFrom = database.prepare('DELETE FROM named_values WHERE key >= ? AND key < ?');
  const deleteValue = database.prepare('DELETE FROM named_values WHERE key = ?');

  let writesUntilTrim = WRITES_PER_TRIM;
  /** Must be called inside a write transaction. */
  const trimIfDue = () => {
    writesUntilTrim -= 1;
    if (writesUntilTrim > 0) return;
    writesUntilTrim = WRITES_PER_TRIM;
    trimEvents.run(limits.events);
  };

  // The leases are cached, because every change to a stack checks them first, and a deploy of a large fleet holds
  // thousands of them.
  let cachedLeases: { readonly changes: number; readonly leases: Map<string, Lease> } | null = null;
  /** A lease needs no fsync, because a power loss ends its owner too. */
  const writeLease = <T>(name: string, write: () => T): T => {
    const cached = cachedLeases;
    // The cache is dropped during the write, so that all leases are read again if the write fails.
    cachedLeases = null;
    const [result, row] = database.write('soon', () => [write(), selectLease.get(name)] as const);
    if (row === undefined) cached?.leases.delete(name);
    else cached?.leases.set(name, toLease(row));
    cachedLeases = cached;
    return result;
  };

  return {
    applied: (stack) => applied.get(stack),
    allApplied: () => [...applied.all().values()],
    appliedSince: (position) => applied.since(position),
    putApplied: (record) => applied.put(record.stack, record),
    deleteApplied: (stack) => applied.delete(stack),
    attempt: (stack) => attempts.get(stack),
    attemptsSince: (position) => attempts.since(position),
    putAttempt: (attempt) => attempts.put(attempt.stack, attempt),
    deleteAttempt: (stack) => attempts.delete(stack),
    written: (stack) => written.get(stack) ?? {},
    putWritten: (stack, files) => written.put(stack, files),
    resolved: (stack) => resolved.get(stack),
    putResolved: (desired) => resolved.put(desired.stack, desired),

    holds: (stack) => holds.get(stack) ?? [],
    allHolds: () => holds.all(),
    putHold(stack, hold) {
      holds.update(stack, (before) => [...omitHold(before, hold.kind, hold.service), hold]);
    },
    deleteHold(stack, kind, service) {
      if (holds.get(stack) === null) return;
      holds.update(stack, (before) => {
        const rest = omitHold(before, kind, service);
        return rest.length === 0 ? null : rest;
      });
    },

    conditions: (stack) => conditions.get(stack) ?? [],
    allConditions: () => conditions.all(),
    putConditions: (stack, list) => conditions.put(stack, list),

    appendEvent(event) {
      const seq = database.write('soon', () => {
        trimIfDue();
        return insertEvent.get(event.atMs, event.stack, event.level, event.reason, event.message, event.revision)?.[
          'seq'
        ];
      });
      return { ...event, seq: Number(seq) };
    },
    /** Returns the events after `afterSeq`, or else the latest `limit` events before `beforeSeq`, oldest first. */
    events({ stack, afterSeq, beforeSeq = Number.MAX_SAFE_INTEGER, limit = DEFAULT_PAGE }) {
      if (afterSeq !== undefined) {
        const rows =
          stack === undefined ? eventsAfter.all(afterSeq, limit) : eventsOfStackAfter.all(stack, afterSeq, limit);
        return rows.map(toEvent);
      }
      const rows =
        stack === undefined ? eventsLast.all(beforeSeq, limit) : eventsOfStackLast.all(stack, beforeSeq, limit);
      return rows.reverse().map(toEvent);
    },
    putRun(run) {
      const body = JSON.stringify(run);
      if (sameRun.get(run.id, body) !== undefined) return;
      database.write('soon', () => {
        const { key, limit = limits.runsPerStack } = toSeries(run);
        upsertRun.run(run.id, key, run.outcome, body);
        if (run.outcome === 'running') return;
        trimRuns.run(key, run.operation, limit);
      });
    },
    deleteRun(id) {
      database.write('soon', () => deleteRun.run(id));
    },
    runs(filter) {
      const { stack = null, outcome = null, operations, exceptOperations, limit = -1 } = filter;
      const series = selectSeries(filter);
      if (!runQueries.has(series)) runQueries.set(series, prepareRunQuery(series));
      const lists = [operations, exceptOperations].map((list) => (list ? JSON.stringify(list) : null));
      const rows = runQueries.get(series)!.all(stack, outcome, ...lists, limit);
      return rows.map((row) => JSON.parse(String(row['body'])) as RunRecord);
    },
    deleteStack(stack, values) {
      database.write('disk', () => {
        for (const statement of deleteDocuments) statement.run(stack);
        for (const selection of values) {
          if ('key' in selection) deleteValue.run(selection.key);
          // `0` is the character after the slash, so it ends the range.
          else deleteValuesFrom.run(`${selection.below}/`, `${selection.below}0`);
        }
      });
      for (const table of documentTables) table.evict(stack);
    },

    acquire(name, owner, ttlMs, nowMs) {
      return writeLease(name, () => {
        const row = selectLease.get(name);
        const existing = row === undefined ? null : toLease(row);
        const isLive = existing !== null && existing.expiresAtMs > nowMs;
        if (isLive && existing.owner !== owner) return null;
        const lease = { name, owner, acquiredAtMs: isLive ? existing.acquiredAtMs : nowMs, expiresAtMs: nowMs + ttlMs };
        upsertLease.run(name, owner, lease.acquiredAtMs, lease.expiresAtMs);
        return lease;
      });
    },
    // The owner can renew an expired lease that no other process acquired, because exclusion was never broken.
    renew: (name, owner, ttlMs, nowMs) => writeLease(name, () => extendLease.run(nowMs + ttlMs, name, owner) === 1),
    release: (name, owner) => void writeLease(name, () => deleteOwnedLease.run(name, owner)),
    leases: () => selectLeases.all().map(toLease),
    leasesByName() {
      const changes = database.changes();
      if (cachedLeases?.changes !== changes)
        cachedLeases = {
          changes,
          leases: new Map(selectLeases.all().map((row) => [String(row['name']), toLease(row)])),
        };
      return cachedLeases.leases;
    },
    breakLease: (name) => void writeLease(name, () => deleteLease.run(name)),

    /** Returns undefined if the key does not exist. */
    value(key) {
      const row = selectValue.get(key);
      return row === undefined ? undefined : JSON.parse(String(row['body']));
    },
    putValue(key, value, durability = 'disk') {
      if (value === undefined) throw new TypeError(`cannot store ${key}: undefined is not JSON`);
      const body = JSON.stringify(value);
      if (selectValue.get(key)?.['body'] === body) return;
      database.write(durability, () => upsertValue.run(key, body));
    },
    deleteValue(key, durability = 'disk') {
      if (selectValue.get(key) === undefined) return;
      database.write(durability, () => deleteValue.run(key));
    },
    putValues(values) {
      if (values.size === 0) return;
      database.write('disk', () => {
        for (const [key, value] of values)
          if (value === undefined) deleteValue.run(key);
          else upsertValue.run(key, JSON.stringify(value));
      });
    },
    values(prefix) {
      const rows = selectValues.all(prefix, prefix + LAST_CHARACTER);
      return new Map(rows.map((row) => [String(row['key']), JSON.parse(String(row['body'])) as unknown]));
    },
    valueKeys: (prefix) => selectKeys.all(prefix, prefix + LAST_CHARACTER).map((row) => String(row['key'])),

    flushOnce: (work) => database.flushOnce(work),
    changeCounter: () => database.changes(),
    close: () => database.close(),
  };
}

function omitHold(holds: readonly Hold[] | null, kind: Hold['kind'], service: string): readonly Hold[] {
  return (holds ?? []).filter((hold) => hold.kind !== kind || hold.service !== service);
}

function toEvent(row: Row): StackEvent {
  return {
    seq: Number(row['seq']),
    atMs: Number(row['at_ms']),
    stack: String(row['stack']),
    level: String(row['level']) as StackEvent['level'],
    reason: String(row['reason']),
    message: String(row['message']),
    revision: String(row['revision']),
  };
}

function toLease(row: Row): Lease {
  return {
    name: String(row['name']),
    owner: String(row['owner']),
    acquiredAtMs: Number(row['acquired_at_ms']),
    expiresAtMs: Number(row['expires_at_ms']),
  };
}
