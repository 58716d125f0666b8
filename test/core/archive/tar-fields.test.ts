// Tests the numeric fields of tar headers, and the rules for paths against a definition by segments.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { findFileError } from '../../../src/core/archive/manifest.ts';
import { checkArchivePath } from '../../../src/core/archive/safe-path.ts';
import { readNumberField } from '../../../src/core/archive/tar-header.ts';

const read = (field: string) => readNumberField(Buffer.from(`7${field}7`, 'latin1'), 1, field.length);

it.each([
  ['0000644\0', 0o644],
  ['   644 \0', 0o644],
  ['777777777777', 2 ** 36 - 1],
  ['\0\0\0\0', 0],
  ['    ', 0],
  ['\x80\0\x01\0', 256],
])('reads the field %j', (field, value) => expect(read(field)).toBe(value));

it.each(['008\0', '6 4\0', '\x00644', '6\x004\0', '-64\0', '\xff\xff'])('rejects the field %j', (field) =>
  expect(() => read(field)).toThrow('invalid numeric field'),
);

it('judges a path by its segments', async () => {
  const segment = fc.constantFrom('', '.', '..', '...', '..\n', '\n', '.a', 'a..', 'a'.repeat(255), 'é'.repeat(128));
  await fc.assert(
    fc.property(fc.array(segment, { minLength: 1, maxLength: 4 }), (segments) => {
      const path = segments.join('/');
      const names = segments.filter((name) => name !== '' && name !== '.');
      const reasons = {
        absolute: path.startsWith('/'),
        parent: names.includes('..'),
        empty: names.length === 0,
        'too-long': names.some((name) => Buffer.byteLength(name) > 255),
      };
      const reason = Object.entries(reasons).find(([, applies]) => applies)?.[0] ?? null;
      expect(checkArchivePath(path)).toBe(reason);
      expect(findFileError([{ path }]) === null).toBe(reason === null && names.length === segments.length);
    }),
    { seed: 1, numRuns: 3000 },
  );
});
