// Tests which settings name a database server.
import { expect, it } from 'vitest';
import { readAddresses } from '../../../src/core/databases/addresses.ts';

it.each([
  'DATABASE_URL=postgres://app:p%40ss@db/app',
  'DATABASE_URL=postgres://app:a/b@db/app',
  'URL=jdbc:postgresql://db/app',
  'URL=postgresql:///app?host=db',
  'URI=mongodb://other,db/app',
  'DSN=app:secret@tcp(db)/app',
  'CONNECTION=Server=db;Database=app',
  'PMA_HOSTS=other,db',
  'CACHE=db:6379',
  'psql -h db',
  'hosts: ["db"]',
  "'dbhost' => 'db',",
  "define('DB_HOST', 'db');",
  '<host>db</host>',
])('finds the server in %s', (text) => {
  expect(readAddresses([text]).hosts).toContain('db');
});

it.each([
  'URL=sqlite:///db/app.sqlite',
  'URL=https://shop.test/db',
  'URL=https://db.shop.test',
  'URL=db://other/app',
  'TARGET=s3://db/dumps',
  'IMAGE=registry.test/db:7',
  'DATA=/var/lib/db',
  '  # host = db',
])('finds no server in %s', (text) => {
  const { hosts, words } = readAddresses([text]);
  expect(hosts).not.toContain('db');
  expect(words).not.toContain('db');
});
