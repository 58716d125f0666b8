// Tests which losses of a table that stays hold an update.
import { expect, it } from 'vitest';
import { describeLostTables, findShrunkenTables } from '../../../src/core/databases/shrunken-tables.ts';

type Counts = Record<string, number>;

const toTables = (counts: Counts) =>
  Object.entries(counts).map(([name, rows]) => ({ server: 'db', name: `shop.${name}`, rows }));
const holds = (before: Counts, after: Counts): boolean =>
  findShrunkenTables(toTables(before), toTables(after)).length > 0;

it.each<[boolean, string, Counts, Counts]>([
  [true, 'a fifth', { orders: 699 }, { orders: 568 }],
  [true, 'exactly a tenth and 50', { orders: 500 }, { orders: 450 }],
  [false, 'less than a tenth', { orders: 501 }, { orders: 451 }],
  [false, 'fewer than 50', { orders: 49 }, { orders: 0 }],
  [false, 'a dropped table', { orders: 699 }, {}],
  [false, 'a move to a new table', { orders: 699 }, { orders: 568, orders_old: 131 }],
  [false, 'a move to two tables', { orders: 699, a: 5, b: 5 }, { orders: 568, a: 60, b: 81 }],
  [false, 'a move beside a dropped table', { orders: 699, carts: 900 }, { orders: 568, quotes: 131 }],
  [true, 'a loss beside a small move', { orders: 699 }, { orders: 468, quotes: 100 }],
  [true, 'a loss beside a renamed table', { orders: 699, users: 900 }, { orders: 568, people: 900 }],
  [true, 'a loss beside new sessions', { orders: 699, sessions: 0 }, { orders: 568, sessions: 500 }],
  [true, 'a loss beside new migrations', { orders: 699, migrations: 9 }, { orders: 568, migrations: 200 }],
  [true, 'a loss that a trigger logs', { orders: 699, orders_audit: 900 }, { orders: 568, orders_audit: 1031 }],
  [true, 'a loss beside a growing log', { orders: 699, log_entries: 9 }, { orders: 568, log_entries: 99 }],
  [true, 'a loss beside a built-in list', { orders: 699 }, { orders: 568, countries: 249 }],
  [true, 'a loss beside far more seed data', { orders: 699 }, { orders: 568, postcodes: 8000 }],
  [false, 'a move to an old history', { orders: 699, order_history: 9 }, { orders: 568, order_history: 140 }],
  [false, 'a move to a new log', { orders: 699 }, { orders: 568, order_log: 120 }],
  [false, 'a move that makes three rows of one', { orders: 699 }, { orders: 568, lines: 393 }],
  [false, 'a move that merges with a dropped table', { orders: 699, carts: 900 }, { orders: 568, quotes: 1031 }],
  [false, 'two moves to one table', { orders: 699, carts: 900 }, { orders: 568, carts: 400, quotes: 631 }],
])('holds (%s): %s', (expected, _, before, after) => {
  expect(holds(before, after)).toBe(expected);
});

it.each([
  [false, 'wp_usermeta', 150, 1],
  [false, 'phones', 200, 1],
  [false, 'phones', 400, 2],
  [true, 'phones', 200, 0],
  [true, 'wp_usermeta', 350, 1],
  [true, 'orders', 131, 1],
])('holds (%s) if %s loses %i rows while 200 users gain %i columns', (expected, name, lost, added) => {
  const users = { server: 'db', name: 'shop.users', rows: 200 };
  const before = [...toTables({ [name]: 699 }), { ...users, columns: 3 }];
  const after = [...toTables({ [name]: 699 - lost }), { ...users, columns: 3 + added }];
  expect(findShrunkenTables(before, after).length > 0).toBe(expected);
});

it.each(
  `django_session oauth2_provider_accesstoken RefreshTokens objectcache queue_items failed_jobs hook_task log_entries
  auditlog login_attempts notifications notes_fts_data searchindex django_migrations geodata_places`.split(/\s+/),
)('lets %s shrink', (name) => {
  expect(holds({ [name]: 699 }, { [name]: 0 })).toBe(false);
});

it.each(
  `catalog blog_posts tasks events messages blocks states job_applications users metrics activities challenges
  quiz_attempts product_translation`.split(/\s+/),
)('guards %s', (name) => {
  expect(holds({ [name]: 699 }, { [name]: 568 })).toBe(true);
});

it('reports each loss but that of a few expired rows', () => {
  const before = { api_tokens: 300, sessions: 300, orders: 300, locks: 5 };
  const after = { api_tokens: 299, sessions: 100, orders: 299 };
  expect(describeLostTables(toTables(before), toTables(after))).toEqual([
    'shop.sessions shrank from 300 to 100 rows',
    'shop.locks was dropped with 5 rows',
    'shop.orders shrank from 300 to 299 rows',
  ]);
});
