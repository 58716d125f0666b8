// Tests how the archive of a new request is resolved from a controller's list.
import { describe, expect, it } from 'vitest';
import {
  type ControllerInventory,
  describeKnownCaveats,
  findArchive,
  findLatestArchive,
  prefersGroupArchive,
} from '../../../src/app/clone/known-archives.ts';
import type { PublishedArchive } from '../../../src/core/published/document.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { UsageError } from '../../../src/core/usage-error.ts';

const facts = { readAtMs: null, verifiedAtMs: null, damagedAtMs: null, durationMs: null, replicas: [], wasOf: null };
const toId = (start: string): string => start.padEnd(64, start.at(-1));
const archive = (start: string, madeAtMs: number, overrides: object = {}): PublishedArchive => ({
  ...facts,
  kind: 'archive',
  id: toId(start),
  stack: 'shop',
  group: null,
  purpose: 'backup',
  madeAtMs,
  sizeBytes: 1,
  blobs: 1,
  ...overrides,
});
const members = [
  { stack: 'shop', archive: toId('b') },
  { stack: 'blog', archive: toId('e') },
];
const inventory: ControllerInventory = {
  origin: 'the status document',
  stacks: ['shop', 'blog'],
  isComplete: true,
  archives: [
    archive('aaaaaaaa1', 1),
    archive('aaaaaaaa2', 2),
    archive('b', 3),
    archive('c', 4, { purpose: 'safety' }),
    archive('d', 5, { damagedAtMs: 6 }),
    archive('e', 6, { stack: 'blog' }),
    { ...facts, kind: 'group', id: toId('f'), group: 'all', madeAtMs: 7, members },
  ],
};
const shop = { stacks: ['shop'], acceptsGroup: false };

describe('the archive of a new request', () => {
  it('is, for latest, the newest backup of the stack that is neither damaged nor a safety archive', () => {
    expect(findLatestArchive(inventory, shop).id).toBe(toId('b'));
    expect(findLatestArchive(inventory, { stacks: ['blog', 'shop'], acceptsGroup: true }).id).toBe(toId('f'));
    expect(() => findLatestArchive(inventory, { ...shop, stacks: ['wiki'] })).toThrow(UsageError);
    expect(() => findLatestArchive(null, shop)).toThrow(UsageError);
  });

  it('may be named by a unique prefix', () => {
    expect(findArchive(inventory, 'aaaaaaaa2', shop, false)?.id).toBe(toId('aaaaaaaa2'));
    expect(findArchive(inventory, 'cccccccc', shop, false)?.id).toBe(toId('c'));
  });

  it.each(['latest', 'shop'])('may be named %s', (name) => {
    expect(findArchive(inventory, name, shop, false)?.id).toBe(toId('b'));
  });

  it.each([
    ["another stack's name", 'blog'],
    ['an ambiguous prefix', 'aaaaaaaa'],
    ['too few digits', 'bbbb'],
    ['an unlisted prefix', '99999999'],
    ["another stack's archive", toId('e')],
    ['a group archive', toId('f')],
  ])('is refused for %s, even with --allow-unknown', (_, id) => {
    expect(() => findArchive(inventory, id, shop, true)).toThrow(UsageError);
  });

  it('may be an unlisted full ID only if the list proves nothing, or with --allow-unknown', () => {
    expect(() => findArchive(inventory, toId('9'), shop, false)).toThrow(UsageError);
    expect(findArchive(inventory, toId('9'), shop, true)).toBeNull();
    expect(findArchive({ ...inventory, isComplete: false }, toId('9'), shop, false)).toBeNull();
    expect(findArchive(null, toId('9'), shop, false)).toBeNull();
  });

  it('may be a full ID that only a replica has, or that a new controller has yet to import for a recovery', () => {
    const find = (changes: Partial<ControllerInventory>, acceptsGroup = false) =>
      findArchive({ ...inventory, ...changes }, toId('9'), { ...shop, acceptsGroup }, false);
    expect([find({ replicaOnly: [toId('9')] }), find({ replicaOnly: null })]).toEqual([null, null]);
    expect(() => find({ replicaOnly: [toId('8')] })).toThrow(UsageError);
    expect(find({ archives: [] }, true)).toBeNull();
    expect(() => find({ archives: [] })).toThrow(UsageError);
    expect(() => find({}, true)).toThrow(UsageError);
  });
});

it('tells whether one archive holds all stacks of a recovery', () => {
  expect(prefersGroupArchive(inventory, { stacks: ['shop', 'blog'], acceptsGroup: true })).toBe(true);
  expect(prefersGroupArchive(inventory, { stacks: ['shop', 'wiki'], acceptsGroup: true })).toBe(false);
});

describe('a recovery of stacks that have a group archive', () => {
  const need = { stacks: ['shop', 'blog'], acceptsGroup: true };
  const [newShop, newBlog] = [archive('1', 8), archive('2', 9, { stack: 'blog' })];
  const add = (...more: PublishedArchive[]) => ({ ...inventory, archives: [...inventory.archives!, ...more] });
  function listOffers(starts: readonly string[], ...more: PublishedArchive[]) {
    const [first, ...moreArchives] = starts.map(toId);
    const request = { kind: 'Recover', stacks: need.stacks, archive: first, moreArchives } as Request;
    return describeKnownCaveats(request, add(...more).archives).map((line) => line.split('--archive ')[1]);
  }

  it('passes over it if each stack has a newer backup, and offers it', () => {
    expect(prefersGroupArchive(add(newShop, newBlog), need)).toBe(false);
    expect(listOffers(['2', '1'], newShop, newBlog)).toEqual(['ffffffffffff']);
  });

  it.each([{ purpose: 'safety' }, { damagedAtMs: 10 }, { stack: 'wiki' }])(
    'takes it if one of the newer archives has %o, and offers the other',
    (overrides) => {
      const unusable = archive('2', 9, { stack: 'blog', ...overrides });
      expect(prefersGroupArchive(add(newShop, unusable), need)).toBe(true);
      expect(listOffers(['f'], newShop, unusable)).toEqual(['111111111111,ffffffffffff']);
    },
  );

  it('passes over it if it is damaged', () => {
    const archives = inventory.archives!.map((entry) =>
      entry.kind === 'group' ? { ...entry, damagedAtMs: 8 } : entry,
    );
    expect(prefersGroupArchive({ ...inventory, archives }, need)).toBe(false);
  });

  it('offers nothing if the group has the newest backups', () => {
    expect(listOffers(['f'])).toEqual([]);
    expect(listOffers(['b', 'e'])).toEqual([]);
  });
});
