// The Ledger port on SQLite. It has its own file, so restoring other state cannot roll back replay protection.
import {
  hasRun,
  isReachable,
  isTerminal,
  type RequestSnapshot,
  type RequestState,
} from '../../core/request/lifecycle.ts';
import type { StoredPolicy } from '../../core/trust/policy/policy-chain.ts';
import type { ReceivedCancellation } from '../../core/trust/request/request-evaluation.ts';
import type { Claim, ClaimResult, Ledger, LedgerOrigin, Receipt } from '../../ports/ledger.ts';
import { type Migration, openDatabase, type Row } from './database.ts';

export interface LedgerInput {
  readonly directory: string;
  /** The fleet ID. Several fleets may share the file. */
  readonly fleet: string;
}

export const LEDGER_FILE = 'ledger.db';

/**
 * How long the ledger remembers when it first saw a signed statement, such as an approval, after that statement
 * expires. This allows for a clock that is set back: without the record, the statement would count as new and its
 * delays would restart.
 */
const FIRST_SEEN_RETENTION_MS = 90 * 24 * 3_600_000;

/** Never edit or remove a migration that a release has shipped. Append a new one for each change. */
const LEDGER_SCHEMA: readonly Migration[] = [
  {
    version: 5,
    sql: `
      CREATE TABLE claims (
        seq INTEGER PRIMARY KEY AUTOINCREMENT, fleet TEXT NOT NULL, id TEXT NOT NULL, subject TEXT NOT NULL, body TEXT NOT NULL,
        UNIQUE (fleet, id), UNIQUE (fleet, subject)
      ) STRICT;
      CREATE TABLE nonces (
        fleet TEXT NOT NULL, nonce TEXT NOT NULL, id TEXT NOT NULL, PRIMARY KEY (fleet, nonce)
      ) STRICT, WITHOUT ROWID;
      CREATE TABLE seen (
        fleet TEXT NOT NULL, statement TEXT NOT NULL, at_ms INTEGER NOT NULL, until_ms INTEGER, PRIMARY KEY (fleet, statement)
      ) STRICT, WITHOUT ROWID;
      CREATE INDEX seen_until ON seen (until_ms);
      CREATE TABLE tips (fleet TEXT PRIMARY KEY, tip TEXT NOT NULL) STRICT, WITHOUT ROWID;
      CREATE TABLE policies (
        fleet TEXT PRIMARY KEY, anchor TEXT NOT NULL, version INTEGER NOT NULL, sha256 TEXT NOT NULL, bytes BLOB NOT NULL
      ) STRICT;
      CREATE TABLE requests (
        fleet TEXT NOT NULL, id TEXT NOT NULL, state TEXT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (fleet, id)
      ) STRICT;
      CREATE TABLE receipts (
        seq INTEGER PRIMARY KEY AUTOINCREMENT, fleet TEXT NOT NULL, id TEXT NOT NULL, outcome TEXT, body TEXT NOT NULL,
        UNIQUE (fleet, id)
      ) STRICT;
      CREATE TABLE beginnings (fleet TEXT PRIMARY KEY, at_ms INTEGER NOT NULL, tip TEXT) STRICT, WITHOUT ROWID;
      CREATE TABLE stops (
        fleet TEXT NOT NULL, statement TEXT NOT NULL, oid TEXT NOT NULL, type TEXT NOT NULL, bytes BLOB NOT NULL,
        PRIMARY KEY (fleet, statement)
      ) STRICT;
    `,
  },
  // Records the signer of each rejection and withdrawal, and the rules at that time.
  { version: 6, sql: 'ALTER TABLE stops ADD COLUMN received TEXT' },
];

/**
 * A request can reach these states only after the controller has claimed it, that is, recorded in the ledger that it is
 * going to run it.
 */
const CLAIMED_STATES: ReadonlySet<RequestState> = new Set([
  'claimed',
  'executing',
  'succeeded',
  'failed',
  'indeterminate',
]);

const parseBody = <T>(row: Row | undefined): T | null =>
  row === undefined ? null : (JSON.parse(String(row['body'])) as T);

/** Every write is an fsynced transaction. Throws STATE_TOO_NEW, STATE_CORRUPT, FILES_FAILED or LOCK_HELD. */
export function openLedger({ directory, fleet }: LedgerInput): Ledger {
  const database = openDatabase({
    directory,
    name: LEDGER_FILE,
    schema: LEDGER_SCHEMA,
  });
  const insertClaim = database.prepare('INSERT INTO claims (fleet, id, subject, body) VALUES (?, ?, ?, ?)');
  const selectClaim = database.prepare('SELECT body FROM claims WHERE fleet = ? AND id = ?');
  const selectClaims = database.prepare('SELECT body FROM claims WHERE fleet = ? ORDER BY seq');
  const selectSubject = database.prepare('SELECT 1 FROM claims WHERE fleet = ? AND subject = ?');
  const insertNonce = database.prepare('INSERT INTO nonces (fleet, nonce, id) VALUES (?, ?, ?)');
  const selectNonce = database.prepare('SELECT 1 FROM nonces WHERE fleet = ? AND nonce = ?');
  const selectNonces = database.prepare('SELECT nonce, id FROM nonces WHERE fleet = ?');
  const insertSeen = database.prepare(
    'INSERT OR IGNORE INTO seen (fleet, statement, at_ms, until_ms) VALUES (?, ?, ?, ?)',
  );
  const deleteExpiredSeen = database.prepare('DELETE FROM seen WHERE until_ms < ?');
  const selectSeen = database.prepare('SELECT at_ms FROM seen WHERE fleet = ? AND statement = ?');
  const insertStop = database.prepare(
    `INSERT INTO stops (fleet, statement, oid, type, bytes, received) VALUES (?, ?, ?, ?, ?, ?)
     ON CONFLICT DO UPDATE SET received = excluded.received WHERE received IS NULL`,
  );
  const selectStops = database.prepare(
    'SELECT statement, oid, type, bytes, received FROM stops WHERE fleet = ? ORDER BY statement',
  );
  const selectTip = database.prepare('SELECT tip FROM tips WHERE fleet = ?');
  const upsertTip = database.prepare('INSERT OR REPLACE INTO tips (fleet, tip) VALUES (?, ?)');
  const selectBeginning = database.prepare('SELECT at_ms, tip FROM beginnings WHERE fleet = ?');
  const insertBeginning = database.prepare('INSERT OR IGNORE INTO beginnings (fleet, at_ms, tip) VALUES (?, ?, ?)');
  const selectPolicy = database.prepare('SELECT anchor, version, sha256, bytes FROM policies WHERE fleet = ?');
  const upsertPolicy = database.prepare(
    'INSERT OR REPLACE INTO policies (fleet, anchor, version, sha256, bytes) VALUES (?, ?, ?, ?, ?)',
  );
  const selectRequest = database.prepare('SELECT state, body FROM requests WHERE fleet = ? AND id = ?');
  const selectRequests = database.prepare('SELECT body FROM requests WHERE fleet = ? ORDER BY id');
  const upsertRequest = database.prepare(
    'INSERT OR REPLACE INTO requests (fleet, id, state, body) VALUES (?, ?, ?, ?)',
  );
  const deleteRequest = database.prepare(
    "DELETE FROM requests WHERE fleet = ? AND id = ? AND state IN ('observed', 'verifying')",
  );
  const selectReceipt = database.prepare('SELECT body FROM receipts WHERE fleet = ? AND id = ?');
  const selectReceipts = database.prepare('SELECT body FROM receipts WHERE fleet = ? ORDER BY seq');
  const insertOutcome = database.prepare('INSERT OR IGNORE INTO requests (fleet, id, state, body) VALUES (?, ?, ?, ?)');
  const insertReceipt = database.prepare('INSERT INTO receipts (fleet, id, outcome, body) VALUES (?, ?, NULL, ?)');
  const completeReceipt = database.prepare('UPDATE receipts SET outcome = ?, body = ? WHERE fleet = ? AND id = ?');

  /** Stores a state transition and completes the receipt on a terminal state. It must run inside a transaction. */
  const recordTransition = (snapshot: RequestSnapshot): void => {
    const before = selectRequest.get(fleet, snapshot.id)?.['state'];
    if (before !== undefined && !isReachable(String(before) as RequestState, snapshot.state))
      throw new Error(`the request ${snapshot.id} is ${before} and cannot become ${snapshot.state}`);
    upsertRequest.run(fleet, snapshot.id, snapshot.state, JSON.stringify(snapshot));
    const { id, state, detail, sinceMs } = snapshot;
    const receipt = isTerminal(state) ? parseBody<Receipt>(selectReceipt.get(fleet, id)) : null;
    if (receipt?.outcome === null)
      completeReceipt.run(state, JSON.stringify({ ...receipt, outcome: state, detail, endedAtMs: sinceMs }), fleet, id);
  };

  const readPolicy = (): StoredPolicy | null => {
    const row = selectPolicy.get(fleet);
    if (row === undefined) return null;
    return {
      anchor: String(row['anchor']),
      version: Number(row['version']),
      sha256: String(row['sha256']),
      bytes: Uint8Array.from(row['bytes'] as Uint8Array),
    };
  };

  const readStart = (): LedgerOrigin | null => {
    const row = selectBeginning.get(fleet);
    if (row === undefined) return null;
    return { atMs: Number(row['at_ms']), tip: String(row['tip']) };
  };

  return {
    claim(claim, snapshot, receipt) {
      const idsMatch = snapshot.id === claim.id && receipt.id === claim.id;
      if (!idsMatch || snapshot.state !== 'claimed' || receipt.outcome !== null || claim.nonces.length === 0)
        throw new Error(
          `the claim of ${claim.id} needs nonces, a matching claimed snapshot and a matching open receipt`,
        );
      return database.write<ClaimResult>('disk', () => {
        if (selectClaim.get(fleet, claim.id)) return { kind: 'refused', reason: 'request-claimed' };
        if (selectSubject.get(fleet, claim.subject)) return { kind: 'refused', reason: 'request-replayed' };
        if (new Set(claim.nonces).size < claim.nonces.length) return { kind: 'refused', reason: 'nonce-replayed' };
        if (claim.nonces.some((nonce) => selectNonce.get(fleet, nonce)))
          return { kind: 'refused', reason: 'nonce-replayed' };
        insertClaim.run(fleet, claim.id, claim.subject, JSON.stringify(claim));
        for (const nonce of claim.nonces) insertNonce.run(fleet, nonce, claim.id);
        recordTransition(snapshot);
        insertReceipt.run(fleet, claim.id, JSON.stringify(receipt));
        return { kind: 'claimed' };
      });
    },
    findClaim: (id) => parseBody<Claim>(selectClaim.get(fleet, id)),
    claims: () => selectClaims.all(fleet).map((row) => parseBody<Claim>(row)!),
    spent(except) {
      const claims = selectClaims.all(fleet).map((row) => parseBody<Claim>(row)!);
      const others = claims.filter(({ id }) => id !== except);
      const nonces = selectNonces.all(fleet).filter((row) => row['id'] !== except);
      return {
        sinceMs: readStart()?.atMs ?? null,
        ids: new Set(others.map(({ id }) => id)),
        subjects: new Set(others.map(({ subject }) => subject)),
        nonces: new Set(nonces.map((row) => String(row['nonce']))),
      };
    },

    firstSeen(statementId, nowMs, expiresMs) {
      const known = selectSeen.get(fleet, statementId);
      if (known !== undefined) return Number(known['at_ms']);
      return database.write('disk', () => {
        deleteExpiredSeen.run(Math.floor(nowMs));
        insertSeen.run(
          fleet,
          statementId,
          Math.floor(nowMs),
          Math.ceil(Math.max(nowMs, expiresMs)) + FIRST_SEEN_RETENTION_MS,
        );
        return Number(selectSeen.get(fleet, statementId)!['at_ms']);
      });
    },
    findFirstSeen(statementId) {
      const row = selectSeen.get(fleet, statementId);
      return row === undefined ? null : Number(row['at_ms']);
    },

    putStop({ oid, type, bytes }, received) {
      database.write('disk', () =>
        insertStop.run(fleet, received.statement.id, oid, type, bytes, JSON.stringify(received)),
      );
    },
    stops: () =>
      selectStops.all(fleet).map((row) => ({
        statementId: String(row['statement']),
        object: {
          oid: String(row['oid']),
          type: row['type'] === 'tag' ? 'tag' : 'commit',
          bytes: Uint8Array.from(row['bytes'] as Uint8Array),
        },
        received: JSON.parse(String(row['received'])) as ReceivedCancellation | null,
      })),

    acceptedTip() {
      const row = selectTip.get(fleet);
      return row === undefined ? null : String(row['tip']);
    },
    beginning: readStart,
    acceptTip(tip, previous, nowMs) {
      return database.write('disk', () => {
        const row = selectTip.get(fleet);
        if ((row === undefined ? null : String(row['tip'])) !== previous) return false;
        // Round down to whole seconds, which is the precision of statement dates.
        if (previous === null) insertBeginning.run(fleet, Math.floor(nowMs / 1000) * 1000, tip);
        upsertTip.run(fleet, tip);
        return true;
      });
    },

    effectivePolicy: readPolicy,
    putEffectivePolicy({ anchor, version, sha256, bytes }) {
      database.write('disk', () => {
        const before = readPolicy();
        const isDowngrade =
          before !== null &&
          before.anchor === anchor &&
          (version < before.version || (version === before.version && sha256 !== before.sha256));
        if (isDowngrade)
          throw new Error(
            `policy version ${before.version} is in effect and cannot be replaced by version ${version} (${sha256})`,
          );
        upsertPolicy.run(fleet, anchor, version, sha256, bytes);
      });
    },

    snapshot: (id) => parseBody<RequestSnapshot>(selectRequest.get(fleet, id)),
    snapshots: () => selectRequests.all(fleet).map((row) => parseBody<RequestSnapshot>(row)!),
    putSnapshot(snapshot) {
      database.write('disk', () => {
        if (CLAIMED_STATES.has(snapshot.state) && !selectClaim.get(fleet, snapshot.id))
          throw new Error(`the request ${snapshot.id} was never claimed`);
        recordTransition(snapshot);
      });
    },

    inheritOutcome(snapshot) {
      if (!hasRun(snapshot)) throw new Error(`the request ${snapshot.id} has not run to its end`);
      database.write(
        'disk',
        () => void insertOutcome.run(fleet, snapshot.id, snapshot.state, JSON.stringify(snapshot)),
      );
    },

    deleteSnapshot(id) {
      database.write('disk', () => void deleteRequest.run(fleet, id));
    },

    receipt: (id) => parseBody<Receipt>(selectReceipt.get(fleet, id)),
    receipts: () => selectReceipts.all(fleet).map((row) => parseBody<Receipt>(row)!),

    close: () => database.close(),
  };
}
