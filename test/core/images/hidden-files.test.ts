// Which files of a new image count as hidden by a volume.
import { expect, it } from 'vitest';
import { sampleChangedFiles, selectHiddenFiles } from '../../../src/core/images/hidden-files.ts';

const at = (modifiedAt: number) => ({ digest: `content ${modifiedAt}`, modifiedAt });
const toFiles = (paths: string[], time: number) => new Map(paths.map((path) => [path, at(time)]));

it.each([
  ['the old content', at(20), ['/v/a', '/v/added']],
  ['the content of an earlier image', at(10), ['/v/a', '/v/added']],
  ['the old content with a later time', { ...at(20), modifiedAt: 25 }, ['/v/a', '/v/added']],
  ['the new content', at(30), ['/v/added']],
  ['what the service wrote', at(25), []],
])('a volume that lacks an added file, and has %s in a changed one', (_name, file, hidden) => {
  const seen = new Map(Object.entries({ '/v/a': file, '/v/added': null }));
  expect(selectHiddenFiles(toFiles(['/v/a'], 20), toFiles([...seen.keys()], 30), seen)).toEqual(hidden);
});

it('leaves out placeholders, shell profiles and inner mounts', () => {
  const after = toFiles(['/v/.gitkeep', '/v/.bashrc', '/v/inner/a', '/v/inner2'], 30);
  expect(sampleChangedFiles(new Map(), after, ['/v/inner'])).toEqual(['/v/inner2']);
});

it('samples changed files before added ones', () => {
  const added = Array.from({ length: 100 }, (_, index) => `/v/${index}`);
  const sample = sampleChangedFiles(toFiles(['/v/z'], 20), toFiles([...added, '/v/z'], 30), []);
  expect(sample).toHaveLength(20);
  expect(sample[0]).toBe('/v/z');
});
