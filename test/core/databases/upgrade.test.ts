// Versions, mounts and the policy rule of a major upgrade.
import { expect, it } from 'vitest';
import { formatExactImage, formatMount, parseMajor, readTagMajor } from '../../../src/core/databases/upgrade.ts';
import { readRequest } from '../../../src/core/trust/request/request-file.ts';
import { findRequestRules } from '../../../src/core/trust/request/request-rules.ts';

const DIGEST = `sha256:${'a'.repeat(64)}`;

it.each([
  ['15\n', 15],
  ['9.6\n', 9.6],
  ['postgres (PostgreSQL) 18.1 (Debian 18.1-1.pgdg13+2)', 18],
  ['19beta1', 19],
  ['', null],
])('reads the major version in %j', (text, major) => expect(parseMajor(text)).toBe(major));

it.each([
  ['postgres:16.4-alpine3.20', 16],
  [`postgres:9.6@${DIGEST}`, 9.6],
  ['postgis/postgis:17-3.5', 17],
  ['pgvector/pgvector:0.8.0-pg16', 16],
  ['postgres:alpine3.20', null],
  ['localhost:5000/postgres', null],
  ['shop/postgres:2024.10', null],
  ['shop/db:12', null],
])('reads the major version of the tag %s', (image, major) => expect(readTagMajor(image)).toBe(major));

it('names an image by its digest in its own repository, and otherwise by its ID', () => {
  const pin = { reference: 'postgres:18', id: 'sha256:1d' };
  expect(formatExactImage({ ...pin, digest: `postgres@${DIGEST}` })).toBe(`postgres:18@${DIGEST}`);
  expect(formatExactImage({ ...pin, digest: `mirror/other@${DIGEST}` })).toBe('postgres:18@sha256:1d');
});

it.each([
  ['data', 'data'],
  ['/tree/shop/db', './db'],
  ['/tree/.generation-2/shop/db', './db'],
  ['/tree/db', '../db'],
  ['/srv/fleet/shop/db', './db'],
  ['/mnt/db', '/mnt/db'],
])('spells the mount of %s as git does', (source, spelled) => {
  const desired = {
    projectDir: '/tree/shop',
    overlay: { directory: '/srv/fleet', projectPath: 'shop', paths: ['shop/db'] },
  };
  expect(formatMount({ source, target: '/pg' }, desired, '/tree')).toBe(`${spelled}:/pg`);
});

function read(fields: object = {}) {
  const request = {
    apiVersion: 'windlass/v1',
    kind: 'Upgrade',
    stack: 'shop',
    service: 'db',
    image: `postgres:18@${DIGEST}`,
    mounts: ['data:/pg'],
    reason: 'new',
    expires: '2030-01-01T00:00:00Z',
  };
  return readRequest('requests/up.yaml', Buffer.from(JSON.stringify({ ...request, ...fields }))).file;
}

it.each([{ image: 'postgres:18' }, { mounts: [] }, { mounts: ['data'] }, { target: 'other' }])(
  'refuses a request with %j',
  (fields) => {
    expect(read(fields)).toBeNull();
  },
);

it('is allowed by the rule for restores, and by no other', () => {
  const findRules = (...operations: string[]) => {
    const rules = operations.map((operation) => ({ operation, stacks: ['*'], requesters: [operation] }));
    return findRequestRules(read().request, { policy: { rules } }, 1_000);
  };
  expect(findRules('deploy', 'restore').requesters).toEqual(['restore']);
  expect(findRules('deploy', 'recover', 'clone', 'move', 'purge').unmatchedStacks).toEqual(['shop']);
});
