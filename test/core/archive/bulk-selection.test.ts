// Tests what the copy of a drill or rehearsal gets of the folders in `backup.bulk`.
import { describe, expect, it } from 'vitest';
import { BULK_LIMITS, BulkSelector, planSample, type Sample } from '../../../src/core/archive/bulk-selection.ts';
import { createPartFilter, toResticIncludes } from '../../../src/core/archive/payload-part.ts';
import type { TarEntry } from '../../../src/core/archive/tar-listing.ts';
import { findUnmatchedGlobs, listBulkFolders } from '../../../src/core/spec/backup-selection.ts';

type Entry = Pick<TarEntry, 'path' | 'type' | 'size' | 'linkTarget'>;

const MIB = 1024 * 1024;
const file = (path: string, size = MIB): Entry => ({ path, type: 'file', size, linkTarget: null });
const folder = (path: string): Entry => ({ path, type: 'directory', size: 0, linkTarget: null });
const hardLink = (path: string, linkTarget: string): Entry => ({ path, type: 'hardlink', size: 0, linkTarget });
const listPhotos = (count: number, size = MIB): readonly Entry[] =>
  Array.from({ length: count }, (_, index) => file(`${index}.jpg`, size));

function select(entries: readonly Entry[], folders = [''], sample: Sample | null = null) {
  const scan = (selector: BulkSelector): BulkSelector => {
    for (const entry of [folder('./'), ...entries]) selector.add(entry);
    return selector;
  };
  const first = scan(new BulkSelector(folders, sample));
  const selection = (first.neededLate ? scan(new BulkSelector(folders, sample, first.neededLate)) : first).finish();
  const restored = selection ? entries.filter(createPartFilter(selection.part)) : entries;
  return { selection, restored: restored.map(({ path }) => path) };
}

describe('the copy of bulk data', () => {
  it('has the folders and marker files, and no large file', () => {
    const entries = [folder('library'), file('library/.immich', 13), file('library/a.jpg'), file('.ocdata', 0)];
    const { selection, restored } = select(entries);
    expect(restored).toEqual(['library', 'library/.immich', '.ocdata']);
    expect(selection).toMatchObject({ sizeBytes: 13, totalFiles: 3, restoredFiles: 2 });
  });

  it('does not grow with the number of small files, and still has a hidden marker behind them', () => {
    const { restored } = select([...listPhotos(3_000, 10), folder('thumbs'), file('thumbs/.immich', 13)]);
    expect(restored).toHaveLength(BULK_LIMITS.markers);
    expect(restored).toContain('thumbs/.immich');
  });

  it.each([
    ['SQLite', ['a/b/app.sqlite3', 'a/b/app.sqlite3-wal']],
    ['SQLite under any name', ['a/index', 'a/index-wal']],
    ['Redis', ['dump.rdb']],
    ['PostgreSQL', ['pg/base/1/1259', 'pg/base/1/PG_VERSION', 'pg/PG_VERSION', 'pg/pg_wal/01']],
    ['MariaDB', ['mysql/app/users.ibd', 'mysql/ibdata1']],
  ])('has all files of %s', (_name, paths) => {
    const { selection, restored } = select([...paths.map((path) => file(path)), file('a/Thumbs.db'), file('a/1.jpg')]);
    expect(restored).toEqual(paths);
    expect(selection?.sizeBytes).toBe(paths.length * MIB);
  });

  it('is complete if the data is a database itself', () => {
    expect(select([file('base/1259'), file('PG_VERSION', 3)]).selection).toBeNull();
  });

  it('has everything outside a bulk folder, with the content of its hard links', () => {
    const entries = [
      file('./data/1.jpg'),
      file('./data/2.jpg'),
      hardLink('./data/3.jpg', './data/2.jpg'),
      file('./database'),
      hardLink('./logo.jpg', './data/1.jpg'),
    ];
    expect(select(entries, ['data']).restored).toEqual(['./data/1.jpg', './database', './logo.jpg']);
  });

  it('has each file in exactly one round of drills', () => {
    const photos = listPhotos(1_200);
    const samples = [0, 1, 2].map((round) => select(photos, [''], planSample(1_201, 1_200 * MIB, round)).restored);
    expect(samples.map(({ length }) => length)).toEqual([400, 400, 400]);
    expect(new Set(samples.flat()).size).toBe(1_200);
  });

  it('names its files to restic literally', () => {
    const part = { without: [''], emptyFolders: ['a/b', 'a'], kept: ['a/[1]*.db'] };
    expect(toResticIncludes(part)).toEqual(['/*', '!/*', '/a', '!/a/*', '/a/b', '!/a/b/*', '/a/\\[1\\]\\*.db']);
  });
});

describe('`backup.bulk`', () => {
  const html = { kind: 'volume', name: 'html' } as const;

  it.each([
    ['html', html, ['']],
    ['html/data/', html, ['data']],
    ['html/../other', html, []],
    ['html/*', html, []],
    ['./srv/photos', { kind: 'bind', name: 'blog/srv', written: 'srv' }, ['photos']],
    ['/srv/app/photos', { kind: 'host', name: '/srv/app' }, ['photos']],
  ] as const)('reads %s', (entry, source, folders) => {
    expect(listBulkFolders({ bulk: [entry] }, source)).toEqual(folders);
  });

  it('reports an entry that names no data', () => {
    expect(findUnmatchedGlobs({ bulk: ['html/data', 'htm'] }, [html])).toEqual([{ glob: 'htm', path: ['bulk', 1] }]);
  });
});
