// The migrations of `windlass.db`. Never edit or remove one that a release has shipped.
import type { Migration } from './database.ts';

/** Holds one JSON document per stack. IDs are never reused, so caches can compare IDs instead of bodies. */
const documentTable = (name: string) =>
  `CREATE TABLE ${name} (id INTEGER PRIMARY KEY AUTOINCREMENT, stack TEXT NOT NULL UNIQUE, body TEXT NOT NULL) STRICT;`;

export const DOCUMENT_TABLES = ['applied', 'attempts', 'written', 'resolved', 'holds', 'conditions'] as const;
export type DocumentTable = (typeof DOCUMENT_TABLES)[number];

export const STORE_SCHEMA: readonly Migration[] = [
  {
    version: 2,
    // The table `journal` is unused. It stays, because a controller that runs during an upgrade may still write to it.
    sql: `
      ${['applied', 'attempts', 'written', 'resolved', 'holds', 'conditions'].map(documentTable).join('\n')}
      CREATE TABLE events (
        seq INTEGER PRIMARY KEY AUTOINCREMENT, at_ms INTEGER NOT NULL, stack TEXT NOT NULL, level TEXT NOT NULL,
        reason TEXT NOT NULL, message TEXT NOT NULL, revision TEXT NOT NULL
      ) STRICT;
      CREATE INDEX events_of_stack ON events (stack, seq);
      CREATE TABLE runs (
        seq INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE, stack TEXT NOT NULL, outcome TEXT NOT NULL,
        body TEXT NOT NULL
      ) STRICT;
      CREATE INDEX runs_of_stack ON runs (stack, seq);
      CREATE INDEX runs_of_outcome ON runs (outcome, seq);
      CREATE TABLE journal (
        id INTEGER PRIMARY KEY AUTOINCREMENT, run TEXT NOT NULL, phase TEXT NOT NULL, target TEXT NOT NULL,
        step TEXT NOT NULL, event TEXT NOT NULL, outcome TEXT NOT NULL, at_ms INTEGER NOT NULL
      ) STRICT;
      CREATE INDEX journal_of_run ON journal (run, id);
      CREATE TABLE leases (
        name TEXT PRIMARY KEY, owner TEXT NOT NULL, acquired_at_ms INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL
      ) STRICT, WITHOUT ROWID;
      CREATE TABLE named_values (key TEXT PRIMARY KEY, body TEXT NOT NULL) STRICT;
    `,
  },
];
