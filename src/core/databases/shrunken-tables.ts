// Decides whether an update has deleted a large part of a table that it keeps.
import { type DataLoss, indexRows, isDisposable, type ServerTable, toId, toWords } from './data-loss.ts';

const MIN_LOST_ROWS = 50;
const MIN_LOST_SHARE = 0.1;

/** Builds a pattern for the names that have one of the words, in the singular or the plural. */
const matchWords = (words: string): RegExp =>
  new RegExp(`(?:^|_)(?:${words.replace(/\s+/g, '|')})(?:e?s)?(?:_|$)`, 'i');

/** Rows that expire, or that an application works off. An application's own `tasks` or `events` are not among them. */
const EXPIRING = matchWords(`[a-z]*(?:token|nonce|queue) (?:access|audit|change|error|event|sys|watch)?log logging lock
  job(?!_[a-z]*(?:application|post|listing|offer)) (?<=_)task(?=s?$) (?<=_)event(?=s?$) (?:task|event)_(?:result|entity|run)
  taskmeta outbox notification notice audit history activity activities attempt failure reset verification captcha otp
  challenge throttle rate_?limit expired transient heartbeat metric stats statistic trash tombstone watchdog recentchanges`);
/** Rows that an application derives from others, or loads from its image. */
const REBUILT = matchWords(`fts\\d? fulltext search[a-z]* index idx thumbnail seed fixture i18n l10n locale
  geo(?:data|ip|name)? time_?zone country countries currency currencies language translation emoji mime_?type
  auth_permission`);
/** The records of migration tools, which shrink when migrations are squashed. */
const BOOKKEEPING = matchWords('migration(?:history)? schema_version databasechangelog sequelize_?meta alembic');

const isRebuilt = (table: ServerTable): boolean => REBUILT.test(toWords(table)) || BOOKKEEPING.test(toWords(table));
const isLargeLoss = (lost: number, rows: number): boolean => lost >= MIN_LOST_ROWS && lost >= rows * MIN_LOST_SHARE;

/** Lists the tables of `before` that still exist, but with fewer rows. */
export function listShrunken(before: readonly ServerTable[], after: readonly ServerTable[]): readonly ServerTable[] {
  const current = indexRows(after);
  return before.filter((table) => (current.get(toId(table)) ?? table.rows) < table.rows);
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
  let gained = countGainedRows(before, after);
  const shrunken = listShrunken(before, after)
    .filter((table) => !isDisposable(table) && !isRebuilt(table) && !EXPIRING.test(toWords(table)))
    .map((table) => ({ table, left: current.get(toId(table))! }));
  return shrunken.flatMap(({ table, left }) => {
    const lost = table.rows - left;
    const isReloaded = left >= table.rows / 2 && isLargeLoss(left - (lowest.get(toId(table)) ?? left), table.rows);
    if (isReloaded || !isLargeLoss(lost, table.rows)) return [];
    const moved = Math.min(gained, lost);
    gained -= moved;
    // A move may merge rows, so half of them are enough.
    if (moved >= lost / 2 || !isLargeLoss(lost - moved, table.rows)) return [];
    return {
      summary: `the update deleted a tenth or more of the rows of a table in ${table.server}`,
      detail: `${toId(table)} has ${left} of its ${table.rows} rows left`,
      holdsUpdate: true,
    };
  });
}

/** Counts the rows that may have come from another table that stays. */
function countGainedRows(before: readonly ServerTable[], after: readonly ServerTable[]): number {
  const [old, current] = [indexRows(before), indexRows(after)];
  const dropped = before.filter((table) => !current.has(toId(table))).map(({ rows }) => rows);
  let gained = 0;
  for (const table of after) {
    const rows = old.get(toId(table));
    if (BOOKKEEPING.test(toWords(table)) || (rows !== undefined && isDisposable(table))) continue;
    // A new table with the very count of a dropped one is that table under another name.
    if (rows === undefined && dropped.includes(table.rows)) dropped.splice(dropped.indexOf(table.rows), 1);
    else gained += Math.max(0, table.rows - (rows ?? 0));
  }
  return gained;
}
