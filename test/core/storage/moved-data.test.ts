// Which changes of an image count as moving its data to a volume of its own.
import { expect, it } from 'vitest';
import { parseProject } from '../../../src/core/compose/project.ts';
import type { Location } from '../../../src/core/storage/location.ts';
import { type ImageLayout, listMovedUses } from '../../../src/core/storage/moved-data.ts';

const VOLUME: Location = { kind: 'volume', node: 'local', name: 'shop_data' };
const image = (volumes: string[], DATA?: string): ImageLayout => ({ volumes, environment: DATA ? { DATA } : {} });
const OLD = image(['/db/data'], '/db/data');
const NEW = image(['/db'], '/db/2');

function list(before: ImageLayout, after: ImageLayout, db: object = {}, location: Location = VOLUME) {
  const uses = [{ service: 'db', target: '/db/data', location, isWritable: true }];
  return listMovedUses(
    parseProject(JSON.stringify({ services: { db } })),
    'db',
    { uses, mounted: ['/db/data'] },
    before,
    after,
  );
}

it.each([
  ['to the parent folder', OLD, NEW, '/db'],
  ['to an unrelated folder', image(['/db/data/']), image(['/store/']), '/store'],
  ['into the mount', OLD, image(['/db/data/2'], '/db/data/2'), '/db/data/2'],
  ['although the old image had no volume', image([], '/db/data'), NEW, '/db'],
  ['although the old volume is still declared', OLD, image(['/db/data', '/cache', '/store'], '/store'), '/store'],
])('finds a move %s', (_name, before, after, target) => {
  expect(list(before, after)).toMatchObject([{ target, movedFrom: '/db/data', location: VOLUME }]);
});

it('finds the part of a folder that a new volume covers', () => {
  const found = list(image([]), image(['/db/data/files']), {}, { kind: 'path', node: 'local', path: '/srv' });
  expect(found).toMatchObject([{ location: { path: '/srv/files' } }]);
});

it.each([
  ['the same volumes', OLD, {}],
  ['an added cache', image(['/db/data', '/cache'], '/db/data'), {}],
  ['a dropped volume', image([]), {}],
  ['a data folder that the image keeps', image(['/db'], '/db/data'), {}],
  ['a data folder that a variable keeps', NEW, { environment: { DATA: '/db/data/main' } }],
  ['a data folder that the command keeps', image(['/db']), { command: ['serve', '--dir=/db/data'] }],
  ['a mount at the new place', NEW, { volumes: [{ type: 'volume', source: 'next', target: '/db' }] }],
  ['memory at the new place', NEW, { tmpfs: ['/db:size=1m'] }],
])('finds nothing for %s', (_name, after, db) => {
  expect(list(OLD, after, db)).toEqual([]);
});
