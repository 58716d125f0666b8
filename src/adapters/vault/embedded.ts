// The built-in vault, which stores secrets in SQLite, each encrypted to the controller's age key. Plaintext exists only
// in memory. It uses a separate file, `vault.db`, because `windlass.db` can be rebuilt from labels and archives but
// secrets cannot.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Scope, Vault } from '../../ports/vault.ts';
import { type Database, type Migration, openDatabase, type Query } from '../sqlite/database.ts';
import { deriveAgeRecipient, encryptToBytes } from './age.ts';
import { generateSecret } from './generate.ts';
import type { AgeIdentitySource } from './identity.ts';
import { checkKey, checkScope, checkValue } from './names.ts';

export interface EmbeddedVaultInput {
  /** The state directory. `vault.db` is created in it on the first write. */
  readonly directory: string;
  /** The age key that encrypts the values. If needed, it is generated on the first write. */
  readonly identity: AgeIdentitySource;
  readonly clock: Clock;
  /** Receives every plaintext value before the vault returns it. */
  readonly redactor: { add(value: string): void };
}

export interface EmbeddedVault extends Vault {
  close(): void;
}

export const VAULT_SCHEMA: readonly Migration[] = [
  {
    version: 1,
    sql: `
      CREATE TABLE secrets (
        id INTEGER PRIMARY KEY AUTOINCREMENT, scope TEXT NOT NULL, key TEXT NOT NULL, sealed BLOB NOT NULL,
        updated_at_ms INTEGER NOT NULL, UNIQUE (scope, key)
      ) STRICT;
      CREATE TABLE seal (one INTEGER PRIMARY KEY CHECK (one = 1), recipient TEXT NOT NULL) STRICT;
    `,
  },
];

/** Decrypted values are cached, so that rendering the fleet again does not decrypt every secret again. */
const MAX_CACHED_VALUES = 10_000;

interface Cipher {
  seal(value: string): Promise<Uint8Array>;
  open(ciphertext: Uint8Array): Promise<string>;
}

interface Queries {
  readonly database: Database;
  readonly select: Query;
  readonly insert: Query;
  readonly remove: Query;
  readonly list: Query;
  readonly recipient: Query;
  readonly claim: Query;
}

/** The database and the key are not accessed until the first call. */
export function openVault(input: EmbeddedVaultInput): EmbeddedVault {
  let queries: Queries | null = null;
  let isClosed = false;
  let unlocked: Promise<Cipher> | null = null;
  /** Maps row IDs to plaintext. Entries never go stale, because an updated row gets a new ID. */
  const cache = new Map<number, string>();

  const getQueries = (): Queries => {
    if (isClosed) throw new Error('the vault is closed');
    queries ??= prepareQueries(input.directory);
    return queries;
  };

  /** Loads the vault's key once. A failure is not cached, so the operator can fix the key without a restart. */
  const unlock = (): Promise<Cipher> => {
    unlocked ??= loadCipher(input, getQueries()).catch((error: unknown) => {
      unlocked = null;
      throw error;
    });
    return unlocked;
  };

  const registerSecret = (value: string): string => {
    input.redactor.add(value);
    return value;
  };

  const decryptRow = async (key: string, scope: Scope, row: { id: number; sealed: Uint8Array }): Promise<string> => {
    const cached = cache.get(row.id);
    if (cached !== undefined) return registerSecret(cached);
    const cipher = await unlock();
    let value: string;
    try {
      value = await cipher.open(row.sealed);
    } catch (cause) {
      throw new Fault('VAULT_KEY_WRONG', `cannot decrypt secret ${key} of ${scope} with the vault's key`, {
        data: { key, scope },
        cause,
      });
    }
    if (cache.size >= MAX_CACHED_VALUES) cache.clear();
    cache.set(row.id, value);
    return registerSecret(value);
  };

  /** Returns null if `vault.db` does not exist, so that a read never creates it. */
  const getQueriesIfExists = (): Queries | null =>
    isClosed || queries !== null || existsSync(join(input.directory, 'vault.db')) ? getQueries() : null;

  const findRow = (key: string, scope: Scope) => {
    const row = getQueriesIfExists()?.select.get(scope, key);
    if (row === undefined) return null;
    return { id: Number(row['id']), sealed: row['sealed'] as Uint8Array, updatedAtMs: Number(row['updated_at_ms']) };
  };

  return {
    async find(key, scopes) {
      checkKey(key);
      for (const scope of scopes) checkScope(scope);
      for (const scope of scopes) {
        const row = findRow(key, scope);
        if (row !== null) return decryptRow(key, scope, row);
      }
      return null;
    },

    async mint(key, scope, policy) {
      checkKey(key);
      checkScope(scope);
      const existing = findRow(key, scope);
      if (existing !== null) return decryptRow(key, scope, existing);
      const value = registerSecret(generateSecret(policy));
      // Encrypt first, because the transaction must be synchronous. If two processes race, the first commit wins and
      // both return its value.
      const ciphertext = await (await unlock()).seal(value);
      const winner = getQueries().database.write('disk', () => {
        const concurrent = findRow(key, scope);
        if (concurrent !== null) return concurrent;
        getQueries().insert.run(scope, key, ciphertext, input.clock.nowMs());
        return null;
      });
      return winner === null ? value : decryptRow(key, scope, winner);
    },

    async put(key, scope, value) {
      checkKey(key);
      checkScope(scope);
      checkValue(key, value);
      const ciphertext = await (await unlock()).seal(registerSecret(value));
      getQueries().database.write('disk', () => getQueries().insert.run(scope, key, ciphertext, input.clock.nowMs()));
    },

    async mark(key, scopes) {
      checkKey(key);
      for (const scope of scopes) checkScope(scope);
      for (const scope of scopes) {
        const row = findRow(key, scope);
        // Include the timestamp, because row IDs restart at 1 in a recreated vault. `wasInVault` reads the scope.
        if (row !== null) return `${scope}#${row.id}@${row.updatedAtMs}`;
      }
      return null;
    },

    async remove(key, scope) {
      checkKey(key);
      checkScope(scope);
      if (getQueriesIfExists() === null) return false;
      return getQueries().database.write('disk', () => getQueries().remove.run(scope, key) === 1);
    },

    async list() {
      return (getQueriesIfExists()?.list.all() ?? []).map((row) => ({
        key: String(row['key']),
        scope: String(row['scope']) as Scope,
        updatedAtMs: Number(row['updated_at_ms']),
      }));
    },

    async keepAlive() {},

    async check() {
      // A new vault will adopt whichever key is configured, so check that this key is valid.
      if ((getQueriesIfExists()?.recipient.get() ?? null) !== null) await unlock();
      else {
        const identity = await input.identity.readConfigured();
        if (identity !== null) await deriveRecipient(identity, input.identity.source);
      }
    },

    close() {
      isClosed = true;
      cache.clear();
      unlocked = null;
      queries?.database.close();
    },
  };
}

function prepareQueries(directory: string): Queries {
  const database = openDatabase({ directory, name: 'vault.db', schema: VAULT_SCHEMA });
  return {
    database,
    select: database.prepare('SELECT id, sealed, updated_at_ms FROM secrets WHERE scope = ? AND key = ?'),
    // REPLACE deletes and inserts, which gives the row a new ID.
    insert: database.prepare('INSERT OR REPLACE INTO secrets (scope, key, sealed, updated_at_ms) VALUES (?, ?, ?, ?)'),
    remove: database.prepare('DELETE FROM secrets WHERE scope = ? AND key = ?'),
    list: database.prepare('SELECT key, scope, updated_at_ms FROM secrets ORDER BY scope, key'),
    recipient: database.prepare('SELECT recipient FROM seal'),
    claim: database.prepare('INSERT OR IGNORE INTO seal VALUES (1, ?)'),
  };
}

/** Loads or generates the age key, and rejects one that is not this vault's before any value is encrypted with it. */
async function loadCipher({ identity: keySource, redactor }: EmbeddedVaultInput, queries: Queries): Promise<Cipher> {
  const path = keySource.source;
  const readRecipient = () => {
    const recipient = queries.recipient.get()?.['recipient'];
    return recipient === undefined ? null : String(recipient);
  };
  const storedRecipient = readRecipient();
  if (storedRecipient !== null && (await keySource.read()) === null)
    throw new Fault(
      'VAULT_KEY_WRONG',
      `the vault is encrypted to ${storedRecipient}, but its key ${path} is missing; restore the key`,
      {
        data: { path, recipient: storedRecipient },
      },
    );
  const identity = await keySource.readOrCreate();
  const recipient = await deriveRecipient(identity, path);
  if (storedRecipient === null) queries.database.write('disk', () => queries.claim.run(recipient));
  const vaultRecipient = readRecipient();
  if (vaultRecipient !== recipient)
    throw new Fault(
      'VAULT_KEY_WRONG',
      `the vault is encrypted to ${vaultRecipient}, but ${path} is the key for ${recipient}; provide the key for ${vaultRecipient}, or move vault.db out of the state directory if none of its secrets is needed`,
      { data: { path, recipient: String(vaultRecipient) } },
    );

  redactor.add(identity);
  const age = await import('age-encryption');
  const decrypter = new age.Decrypter();
  decrypter.addIdentity(identity);
  return {
    seal: (value) => encryptToBytes([recipient], value),
    open: (ciphertext) => decrypter.decrypt(ciphertext, 'text'),
  };
}

const deriveRecipient = (identity: string, path: string): Promise<string> =>
  deriveAgeRecipient(identity).catch(() => {
    // Omit the cause, so that no message can quote the key.
    throw new Fault('FILES_FAILED', `the vault's key ${path} is not a valid age identity`, { data: { path } });
  });
