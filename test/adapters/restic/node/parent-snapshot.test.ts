import { expect, it } from 'vitest';
import {
  DoubtfulFiles,
  findParent,
  formatParentTags,
  isFullReadDue,
} from '../../../../src/adapters/restic/node/parent-snapshot.ts';

const DAY_MS = 86_400_000;
const PLACE = 'shop@attic/volume/data';
const parent = { tree: 'newest', readAtMs: 1_000, inUse: { fromMs: 5, toMs: 7 } };

it('takes the newest snapshot of the same stack, node and place as the parent', () => {
  const snapshot = (hostname: string, atMs: number, tree: string) => ({
    id: tree,
    original: tree,
    tree,
    hostname,
    atMs,
    tags: ['windlass', ...formatParentTags(parent)],
  });
  const others = [snapshot('blog@attic/volume/data', 8, 'other stack'), snapshot('shop/volume/data', 9, 'other node')];
  expect(findParent([snapshot(PLACE, 2, 'newest'), snapshot(PLACE, 1, 'older'), ...others], PLACE)).toEqual(parent);
  expect(findParent(others, PLACE)).toBeNull();
});

it('reads every file again after about a month', () => {
  expect(isFullReadDue(parent, PLACE, 24 * DAY_MS)).toBe(false);
  expect(isFullReadDue(parent, PLACE, 35 * DAY_MS)).toBe(true);
});

it('names doubtful files in patterns that restic takes literally, and their folders if there are too many', () => {
  const doubtful = new DoubtfulFiles();
  doubtful.add('写真/$HOME [1]\n.db ', 1);
  expect([...doubtful.patterns]).toEqual(['/data/写真/*HOME*1*.db*']);
  for (let index = 0; index < 3_000; index++) doubtful.add(`uploads/${index}.jpg`, 1);
  expect([...doubtful.patterns]).toEqual(['/data/写真', '/data/uploads']);
});
