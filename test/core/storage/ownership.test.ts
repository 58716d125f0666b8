// Tests whose data a restore leaves alone, which copy a recovery takes, and what a signer is told.
import { describe, expect, it } from 'vitest';
import type { Location } from '../../../src/core/storage/location.ts';
import { type ArchivedPlace, listKeptParts, type StackMounts } from '../../../src/core/storage/ownership.ts';
import { describeSharedPlaces, listSharedPlaces } from '../../../src/core/storage/shared-places.ts';

const at = (path: string, node = 'local'): Location => ({ kind: 'path', node, path });
const writer = (stack: string, location: Location): StackMounts => ({ stack, uses: [{ location, isWritable: true }] });
const reader = (stack: string, location: Location): StackMounts => ({ stack, uses: [{ location, isWritable: false }] });
const archived = (stack: string, location: Location, more: Partial<ArchivedPlace> = {}): ArchivedPlace => ({
  ...{ stack, location, writes: [], madeAtMs: 1, excludedGlobs: [], hasDump: false, isTorn: false },
  holds: () => true,
  ...more,
});
const listPaths = (...input: Parameters<typeof listKeptParts>): string[] =>
  listKeptParts(...input).map(({ path }) => path);

const PHOTOS = at('/srv/photos');
const onShare = (node: string): Location => ({ kind: 'volume', node, name: `${node}_files`, share: 'nas:/files' });
const bound: Location = { kind: 'volume', node: 'local', name: 'cloud_data', device: '/srv/photos' };

describe('a restore', () => {
  it.each([
    ['the same folder', PHOTOS, ['']],
    ['a folder around it', at('/srv'), ['']],
    ['a folder inside it', at('/srv/photos/2024'), ['2024']],
    ['a volume that is bound to it', bound, ['']],
    ['a folder with a longer name', at('/srv/photos-old'), []],
    ['the same path on another node', at('/srv/photos', 'attic'), []],
  ])('of a reader, beside a stack that writes %s', (_name, location, kept) => {
    expect(listPaths(archived('viewer', PHOTOS), [writer('cloud', location)], [])).toEqual(kept);
  });

  it.each([
    ['the same folder', PHOTOS, []],
    ['a folder around it', at('/srv'), []],
    ['a folder inside it', at('/srv/photos/2024'), ['2024']],
  ])('of a writer, beside a stack that writes %s', (_name, location, kept) => {
    expect(listPaths(archived('cloud', PHOTOS, { writes: [PHOTOS] }), [writer('sync', location)], [])).toEqual(kept);
  });

  it('of a reader leaves a share to its writer on another node', () => {
    expect(listPaths(archived('viewer', onShare('local')), [writer('cloud', onShare('attic'))], [])).toEqual(['']);
  });

  it('of a reader replaces what no stack writes', () => {
    expect(listPaths(archived('viewer', PHOTOS), [reader('frame', PHOTOS)], [])).toEqual([]);
  });
});

describe('a recovery', () => {
  it.each<[string, Partial<ArchivedPlace>, Partial<ArchivedPlace>, string]>([
    ["the reader's newer copy", {}, { madeAtMs: 2 }, 'viewer'],
    ["the writer's newer copy", { madeAtMs: 2 }, {}, 'cloud'],
    ["the writer's copy of the same age", {}, {}, 'cloud'],
    ["a dump before a reader's files", { hasDump: true }, { madeAtMs: 2 }, 'cloud'],
    ['no copy whose files changed as they were read', {}, { madeAtMs: 2, isTorn: true }, 'cloud'],
    ["no reader's copy that lacks paths", {}, { madeAtMs: 2, excludedGlobs: ['raw'] }, 'cloud'],
  ])('takes %s', (_name, ofCloud, ofViewer, winner) => {
    const cloud = archived('cloud', PHOTOS, { writes: [PHOTOS], ...ofCloud });
    const viewer = archived('viewer', PHOTOS, ofViewer);
    expect(listPaths(cloud, [reader('viewer', PHOTOS)], [viewer])).toEqual(winner === 'cloud' ? [] : ['']);
    expect(listPaths(viewer, [writer('cloud', PHOTOS)], [cloud])).toEqual(winner === 'viewer' ? [] : ['']);
  });

  it('does not count a newer archive that left the folder out', () => {
    const outer = archived('browser', at('/srv'), { madeAtMs: 2, holds: (path) => path !== 'photos' });
    expect(listPaths(archived('cloud', PHOTOS, { writes: [PHOTOS] }), [], [outer])).toEqual([]);
  });
});

describe('the list for signers', () => {
  const places = listSharedPlaces([writer('cloud', PHOTOS), reader('viewer', at('/srv')), writer('blog', at('/blog'))]);

  it('has each shared place with its owner', () => {
    expect(places).toEqual([{ place: '/srv/photos', stacks: ['cloud', 'viewer'], owners: ['cloud'] }]);
  });

  it.each([
    [['cloud'], 1],
    [['viewer'], 1],
    [['cloud', 'viewer'], 0],
    [['blog'], 0],
  ])('warns of the stacks besides %j', (restored, count) => {
    expect(describeSharedPlaces(places, restored)).toHaveLength(count);
  });
});
