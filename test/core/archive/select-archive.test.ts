// Tests how the ways of naming an archive select one from a listing.
import { describe, expect, it } from 'vitest';
import {
  createNoArchiveFault,
  type SelectableArchive,
  selectArchive,
} from '../../../src/core/archive/select-archive.ts';

const archive = (id: string, stack: string, madeAtMs: number, rest = {}): SelectableArchive => ({
  kind: 'archive',
  id: id.padEnd(64, '0'),
  stack,
  purpose: 'backup',
  madeAtMs,
  ...rest,
});

const ARCHIVES = [
  archive('aaaaaaaa1', 'shop', 1),
  archive('aaaaaaaa2', 'shop', 2),
  archive('bbbbbbbb', 'shop', 8, { purpose: 'safety' }),
  archive('cccccccc', 'shop', 9, { damagedAtMs: 10 }),
  archive('dddddddd', 'wiki@attic', 5),
  archive('eeeeeeee', 'proxy', 3),
  archive('ffffffff', 'proxy@attic', 4),
  archive('11111111', 'deadbeef', 1),
  archive('22222222', 'notes', 1, { purpose: 'safety' }),
];

describe('selectArchive', () => {
  it.each([
    ['aaaaaaaa1', undefined, 'aaaaaaaa1'],
    ['cccccccc', undefined, 'cccccccc'],
    ['shop', undefined, 'aaaaaaaa2'],
    ['latest', 'shop', 'aaaaaaaa2'],
    ['latest', undefined, 'dddddddd'],
    ['wiki', undefined, 'dddddddd'],
    ['proxy@local', undefined, 'eeeeeeee'],
    ['proxy', 'proxy@attic', 'ffffffff'],
    ['deadbeef', undefined, '11111111'],
  ])('takes %s, in a command about %s, for %s', (name, stack, id) => {
    expect(selectArchive(ARCHIVES, name, stack)?.id).toBe(id.padEnd(64, '0'));
  });

  it.each(['aaaaaaaa', 'proxy'])('refuses the ambiguous name %s', (name) => {
    expect(() => selectArchive(ARCHIVES, name)).toThrow(expect.objectContaining({ code: 'USAGE' }));
  });

  it.each([
    ['99999999', undefined, 'ARCHIVE_MISSING'],
    ['notes', undefined, 'ARCHIVE_MISSING'],
    ['latest', 'mail', 'ARCHIVE_MISSING'],
    ['shpo', undefined, 'USAGE'],
    ['dddd', undefined, 'USAGE'],
    ['', undefined, 'USAGE'],
  ])('finds nothing for "%s", in a command about %s', (name, stack, code) => {
    expect(selectArchive(ARCHIVES, name, stack)).toBeNull();
    expect(createNoArchiveFault(ARCHIVES, name, stack).code).toBe(code);
  });
});
