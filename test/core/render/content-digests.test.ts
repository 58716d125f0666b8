// Tests the digest of a mounted folder, which decides whether its containers are recreated.
import { createHash } from 'node:crypto';
import { expect, it } from 'vitest';
import { digestContent } from '../../../src/core/render/content-digests.ts';

it.each([2, 100_000])('digests the path, mode and ID of each of %i files', (count) => {
  const oid = 'a'.repeat(40);
  const files = Array.from({ length: count }, (_, index) => ({ path: `site/${index}`, mode: '100644' as const, oid }));
  const expected = createHash('sha256').update(files.map(({ path }) => `${path}\u0000100644\0${oid}\0`).join(''));
  expect(digestContent({ treeDir: '/tree', files, salt: '' }, '/tree/site')).toBe(expected.digest('hex'));
});
