// Decides whether an update has deleted a large part of a table that it keeps.
import { type DataLoss, indexRows, isDisposable, type ServerTable, toDatabase, toId, toWords } from './data-loss.ts';
import { judgeUpdate } from './tables.ts';

const MIN_LOST_ROWS = 50;
const MIN_LOST_SHARE = 0.1;

/** Builds a pattern for the names that have one of the words, in the singular or the plural. */
const matchWords = (words: string): RegExp =>
  new RegExp(`(?:^|_)(?:${words.replace(/\s+/g, '|')})(?:e?s)?(?:_|$)`, 'i');

/**
 * Rows that expire, or that an application works off. A word that some application uses for its main data is left out
 * or needs a second word, as with `tasks`, `events`, `metrics` and `activities`.
 */
const EXPIRING = matchWords(`[a-z]*(?:token|nonce|queue) (?:access|audit|change|error|event|sys|watch)?log logging lock
  job(?!_[a-z]*(?:application|post|listing|offer)) (?<=_)task(?=s?$) (?<=_)event(?=s?$) (?:task|event)_(?:result|entity|run)
  taskmeta outbox notification notice audit history reset verification captcha otp throttle rate_?limit expired transient
  (?:access|acme|auth|login|mfa|webauthn)_?(?:attempt|challenge|failure) heartbeat stats statistic trash tombstone watchdog
  recentchanges`);
/** Rows that an application derives from others, or loads from its image. */
const REBUILT = matchWords(`fts\\d? fulltext search[a-z]* index idx thumbnail seed fixture i18n l10n locale
  geo(?:data|ip|name)? time_?zone country countries currency currencies language emoji mime_?type
  auth_permission`);
/** The records of migration tools, which shrink when migrations are squashed. */
const BOOKKEEPING = matchWords('migration(?:history)? schema_version databasechangelog sequelize_?meta alembic');
/** Where an application puts the rows that it no longer wants in their table. */
const RETIRED = matchWords('archived? history trash deleted old legacy backup bak');
const LOG = matchWords('(?:access|audit|change|error|event|sys)?log logging audit activity activities');
/** Tables with one row for each key and value of a row in another table. */
const ATTRIBUTES =
  matchWords(`[a-z]*meta(?:data)? attr(?:ibute)? prop property properties setting option pref(?:erence)?
  param(?:eter)? field value config detail extra flag`);

interface Gain {
  readonly table: ServerTable;
  /** The gained rows that no loss has accounted for yet. */
  rows: number;
  readonly isNew: boolean;
}

const isExpiring = (table: ServerTable): boolean => isDisposable(table) || EXPIRING.test(toWords(table));
const isRebuilt = (table: ServerTable): boolean => REBUILT.test(toWords(table)) || BOOKKEEPING.test(toWords(table));
const isLargeLoss = (lost: number, rows: number): boolean => lost >= MIN_LOST_ROWS && lost >= rows * MIN_LOST_SHARE;

/** Lists the tables of `before` that still exist, but with fewer rows. */
export function listShrunken(before: readonly ServerTable[], after: readonly ServerTable[]): readonly ServerTable[] {
  const current = indexRows(after);
  return before.filter((table) => (current.get(toId(table)) ?? table.rows) < table.rows);
}

/** Describes the tables that were dropped or have shrunk, except for a few expired rows, which any version deletes. */
export function describeLostTables(before: readonly ServerTable[], after: readonly ServerTable[]): readonly string[] {
  const current = indexRows(after);
  const unexpired = before.map((table) => {
    const rows = current.get(toId(table)) ?? 0;
    return isExpiring(table) && rows > table.rows * (1 - MIN_LOST_SHARE) ? { ...table, rows } : table;
  });
  return judgeUpdate(unexpired, after, true).lost;
}

/**
 * Finds the tables that have lost a tenth of their rows, and at least 50. `lowest` has the smallest count of each table
 * since the update, which shows that a table was loaded again.
 */
export function findShrunkenTables(
  before: readonly ServerTable[],
  after: readonly ServerTable[],
  lowest: ReadonlyMap<string, number> = new Map(),
): readonly DataLoss[] {
  const current = indexRows(after);
  const gains = listGains(before, after);
  const totalLost = before.reduce((sum, table) => sum + Math.max(0, table.rows - (current.get(toId(table)) ?? 0)), 0);
  const shrunken = listShrunken(before, after)
    .filter((table) => !isExpiring(table) && !isRebuilt(table))
    .map((table) => ({ table, left: current.get(toId(table))! }));
  return shrunken.flatMap(({ table, left }) => {
    const lost = table.rows - left;
    const isReloaded = left >= table.rows / 2 && isLargeLoss(left - (lowest.get(toId(table)) ?? left), table.rows);
    if (isReloaded || !isLargeLoss(lost, table.rows) || haveBecomeColumns(table, lost, before, after)) return [];
    let moved = 0;
    for (const gain of gains.filter((one) => mayHaveReceived(one, lost, totalLost))) {
      const share = Math.min(gain.rows, lost - moved);
      gain.rows -= share;
      moved += share;
    }
    // A move may merge rows, so half of them are enough.
    if (moved >= lost / 2 || !isLargeLoss(lost - moved, table.rows)) return [];
    return {
      summary: `the update deleted a tenth or more of the rows of a table in ${table.server}`,
      detail: `${toId(table)} has ${left} of its ${table.rows} rows left`,
      holdsUpdate: true,
    };
  });
}

/** Lists the tables that have gained rows, each with only those rows. */
function listGains(before: readonly ServerTable[], after: readonly ServerTable[]): readonly Gain[] {
  const [old, current] = [indexRows(before), indexRows(after)];
  const dropped = before.filter((table) => !current.has(toId(table))).map(({ rows }) => rows);
  const gains: Gain[] = [];
  for (const table of after) {
    const rows = old.get(toId(table));
    if (BOOKKEEPING.test(toWords(table))) continue;
    // A new table with the very count of a dropped one is that table under another name.
    if (rows === undefined && dropped.includes(table.rows)) dropped.splice(dropped.indexOf(table.rows), 1);
    else if (table.rows > (rows ?? 0)) gains.push({ table, rows: table.rows - (rows ?? 0), isNew: rows === undefined });
  }
  return gains;
}

/**
 * Whether the `lost` rows of a table may be among those of the `gain`. A log grows by itself, also with each deleted
 * row, and a table that gains far more than all tables have lost has its rows from elsewhere.
 */
function mayHaveReceived({ table, rows, isNew }: Gain, lost: number, totalLost: number): boolean {
  if (RETIRED.test(toWords(table))) return true;
  if (!isNew && LOG.test(toWords(table))) return false;
  if (rows % lost === 0 || Math.abs(rows - lost) < lost * MIN_LOST_SHARE) return true;
  return !isRebuilt(table) && (isNew || !isExpiring(table)) && rows <= 2 * totalLost;
}

/**
 * Whether another table has gained columns that have room for the `lost` rows. A migration may add a column beside a
 * purge, so the shrunken table must also be named like a list of attributes, or lose equally many rows for each row there.
 */
function haveBecomeColumns(
  table: ServerTable,
  lost: number,
  before: readonly ServerTable[],
  after: readonly ServerTable[],
): boolean {
  const oldColumns = new Map(before.map((other) => [toId(other), other.columns]));
  return after.some((other) => {
    const added = (other.columns ?? 0) - (oldColumns.get(toId(other)) ?? Infinity);
    if (toId(other) === toId(table) || toDatabase(other) !== toDatabase(table) || added <= 0) return false;
    return lost <= added * other.rows && (ATTRIBUTES.test(toWords(table)) || lost % other.rows === 0);
  });
}
