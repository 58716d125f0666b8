// Tests which changes of tables and SQLite files hold an update.
import { expect, it } from 'vitest';
import {
  type DataLoss,
  findDeletions,
  findFreshFiles,
  findFreshStarts,
  isFilling,
  joinSqliteLogs,
} from '../../../src/core/databases/data-loss.ts';

type Counts = Record<string, number>;

const SHOP = { 'shop.public.orders': 5000, 'shop.public.users': 40 };
const TENANTS = { 'shop.a.orders': 900, 'shop.b.orders': 800 };
const fill = (schema: string, rows: number, tables = 'photos exif faces albums'): Counts =>
  Object.fromEntries(tables.split(' ').map((table) => [`${schema}.${table}`, rows]));
const PLACES = { 'shop.places': 224_000 };
const GALLERY = { ...PLACES, ...fill('shop', 3000) };
const STARTED = { 'other.places': 224_000, ...fill('other', 0) };
const FEW = { ...PLACES, ...fill('shop', 9) };
const toTables = (counts: Counts) => Object.entries(counts).map(([name, rows]) => ({ server: 'db', name, rows }));

function toVerdict(losses: readonly DataLoss[]): string {
  if (losses.length === 0) return 'passes';
  return losses.some(({ holdsUpdate }) => holdsUpdate) ? 'holds' : 'warns of';
}

it.each<[string, string, Counts, Counts]>([
  ['holds', 'deleted rows', SHOP, { ...SHOP, 'shop.public.orders': 50 }],
  ['holds', 'a dropped database beside a larger one', { ...SHOP, 'wiki.pages': 1e6 }, { 'wiki.pages': 1e6 }],
  ['holds', 'deleted rows beside sessions', { 'shop.catalog': 900, 'shop.sessions': 1e5 }, { 'shop.sessions': 1e5 }],
  ['holds', 'another database', SHOP, { ...SHOP, 'other.public.orders': 0, 'other.public.users': 1 }],
  ['holds', 'another schema', SHOP, { ...SHOP, 'shop.v2.orders': 0, 'shop.v2.users': 1 }],
  ['holds', 'another database of MySQL', { 'shop.orders': 200 }, { 'shop.orders': 200, 'other.orders': 0 }],
  ['passes', 'a renamed table', SHOP, { 'shop.public.order_log': 5000, 'shop.public.users': 40 }],
  ['passes', 'a renamed database', SHOP, { 'other.public.orders': 5000, 'other.public.users': 40 }],
  ['passes', 'purged sessions', { ...SHOP, 'shop.public.UserSession': 1e5, 'shop.public.AuthTokens': 1e5 }, SHOP],
  ['passes', 'a small database', { 'shop.orders': 200 }, { 'shop.orders': 1 }],
  ['passes', 'another application', SHOP, { ...SHOP, 'wiki.public.users': 1 }],
  ['passes', 'a schema for old rows', SHOP, { ...SHOP, 'shop.archive.orders': 0 }],
  ['holds', 'emptied tables beside a large one', GALLERY, { ...PLACES, ...fill('shop', 0) }],
  ['holds', 'dropped tables beside a large one', GALLERY, PLACES],
  ['holds', 'emptied tables beside a large, renamed one', GALLERY, { 'shop.geodata': 224_000, ...fill('shop', 0) }],
  ['holds', 'emptied tables beside a large, grown one', GALLERY, { 'shop.places': 226_000, ...fill('shop', 0) }],
  ['holds', 'another database with a large table', GALLERY, { ...GALLERY, ...STARTED }],
  ['holds', 'another database that has yet to get its large table', GALLERY, { ...GALLERY, ...fill('other', 1) }],
  [
    'passes',
    'a second application with the usual table names',
    { ...PLACES, ...fill('shop', 200, 'users settings migrations') },
    { ...PLACES, ...fill('shop', 200, 'users settings migrations'), ...fill('blog', 1, 'users settings migrations') },
  ],
  [
    'passes',
    'a larger application that has the tables of a small one',
    GALLERY,
    { ...GALLERY, ...fill('other', 1), ...fill('other', 0, 'a b c d') },
  ],
  [
    'holds',
    'another database with a large table and many lists that the application fills',
    { ...GALLERY, ...fill('shop', 9, 'a b c d e') },
    { ...GALLERY, ...fill('shop', 9, 'a b c d e'), ...STARTED, ...fill('other', 9, 'a b c d e') },
  ],
  [
    'passes',
    'a move to another database that purges a few tables',
    { ...GALLERY, ...fill('shop', 9, 'a b c d e') },
    { ...STARTED, 'other.photos': 3000, ...fill('other', 9, 'a b c d e') },
  ],
  ['passes', 'renamed tables', GALLERY, { ...PLACES, ...fill('shop', 3000, 'a b c d') }],
  ['passes', 'tables that are merged into a new one', GALLERY, { ...PLACES, 'shop.items': 12_000 }],
  ['passes', 'tables that become columns of another', GALLERY, { ...PLACES, 'shop.photos': 3000 }],
  ['passes', 'rows that move to another database', GALLERY, { ...PLACES, ...fill('shop', 0), ...fill('other', 3000) }],
  ['passes', 'a few emptied tables', GALLERY, { ...GALLERY, ...fill('shop', 0, 'exif faces') }],
  ['passes', 'few deleted rows beside a large table', FEW, { ...PLACES, ...fill('shop', 0) }],
  ['passes', 'many purged caches', { ...PLACES, ...fill('shop', 900, 'cache sessions queue') }, PLACES],
  ['passes', 'a schema for old rows with a large table', GALLERY, { ...GALLERY, ...fill('shop.archive', 0) }],
  ['warns of', 'a start with a large table beside few rows', FEW, { ...FEW, ...STARTED }],
  [
    'warns of',
    'another tenant with a large table',
    { ...fill('shop.a', 900), ...fill('shop.b', 800), 'shop.a.places': 1e5, 'shop.b.places': 1e5 },
    {
      ...fill('shop.a', 900),
      ...fill('shop.b', 800),
      ...fill('shop.c', 0),
      'shop.a.places': 1e5,
      'shop.b.places': 1e5,
      'shop.c.places': 1e5,
    },
  ],
  ['warns of', 'another tenant', TENANTS, { ...TENANTS, 'shop.c.orders': 0 }],
  ['warns of', 'a start beside few rows', { 'shop.orders': 9 }, { 'shop.orders': 9, 'other.orders': 0 }],
])('%s %s', (verdict, _, before, after) => {
  const losses = [findDeletions, findFreshStarts].flatMap((find) => find(toTables(before), toTables(after)));
  expect(toVerdict(losses)).toBe(verdict);
  for (const { summary } of losses) expect(summary).not.toMatch(/shop|orders|\d/);
});

it('takes new tables beside a large one for those of a second instance that the update adds', () => {
  expect(findFreshStarts(toTables(GALLERY), toTables({ ...GALLERY, ...STARTED }), true)).toEqual([]);
  const started = { ...SHOP, 'other.public.orders': 0, 'other.public.users': 1 };
  expect(toVerdict(findFreshStarts(toTables(SHOP), toTables(started), true))).toBe('holds');
});

it.each<[boolean, string, Counts, Counts]>([
  [true, 'a table that is reloaded', { 'shop.places': 10 }, { 'shop.places': 20 }],
  [true, 'a table that is created again', {}, { 'shop.places': 20 }],
  [true, 'a table that is copied to another database', { 'other.places': 10 }, { 'other.places': 20 }],
  [false, 'a table that stays small', { 'shop.places': 10 }, { 'shop.places': 10 }],
  [false, 'a table that has lost nothing', { 'shop.photos': 3000 }, { 'shop.photos': 3001 }],
  [false, 'sessions', { 'shop.sessions': 1 }, { 'shop.sessions': 2 }],
])('counts as filling (%s): %s', (expected, _, previous, latest) => {
  const before = toTables({ ...GALLERY, 'shop.sessions': 50 });
  expect(isFilling(before, toTables(previous), toTables(latest))).toBe(expected);
});

it.each([
  ['holds', 'with the old tables', {}],
  ['holds', 'whose tables are in its log', { path: 'new.db-wal' }],
  ['warns of', 'of the same size', { sizeBytes: 1e6 }],
  ['passes', 'with other tables', { tables: ['migrations', 'thumbnails'] }],
  ['passes', 'that is a backup', { path: 'backups/shop.db' }],
  ['passes', 'while the old one is still written', { modifiedAtMs: 0 }],
])('%s a new SQLite file %s', (verdict, _, fields) => {
  const old = { path: 'shop.db', sizeBytes: 1e6, modifiedAtMs: 1, tables: ['migrations', 'orders'] };
  const files = joinSqliteLogs([old, { ...old, path: 'new.db', sizeBytes: 12_288, modifiedAtMs: 2, ...fields }]);
  expect(toVerdict(findFreshFiles(new Set([old.path]), files))).toBe(verdict);
});
