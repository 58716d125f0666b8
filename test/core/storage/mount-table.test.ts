// Tests when the host's mount table shows that a later mount lies over a container's folder.
import { expect, it } from 'vitest';
import { listCovers, parseMountTable } from '../../../src/core/storage/mount-table.ts';

const ROOT = '20 1 8:1 / /';
const DISK = '30 20 8:17 / /mnt/disk';

const parse = (...lines: string[]) =>
  parseMountTable(lines.map((line) => `${line} rw,relatime shared:1 - ext4 /dev/sda rw\n`).join(''));

/** `folder` is the device and the root of the container's mount. */
const findCovers = (folder: string, host: readonly string[]) =>
  listCovers(parse(...host), parse(`90 80 ${folder} /data`)[0]!);

it.each<[string, string, string[], string, string, string]>([
  ['a folder below the mount point', '8:1 /mnt/disk/notes', [ROOT, DISK], '/mnt/disk/notes', '/mnt/disk', '/'],
  ['the mount point itself', '8:1 /mnt/disk', [ROOT, DISK], '/mnt/disk', '/mnt/disk', '/'],
  ['a name with a space', '8:1 /my\\040disk', [ROOT, '30 20 8:17 / /my\\040disk'], '/my disk', '/my disk', '/'],
  ['a subvolume of the same device', '8:1 /@/srv', ['20 1 8:1 /@ /', '30 20 8:1 /@srv /srv'], '/srv', '/srv', '/'],
  [
    'a dataset inside a pool',
    '8:17 /photos/new',
    [ROOT, DISK, '31 30 0:50 / /mnt/disk/photos'],
    '/mnt/disk/photos/new',
    '/mnt/disk/photos',
    '/mnt/disk',
  ],
])('finds the mount over %s', (_what, folder, host, path, coveredAt, beneath) => {
  expect(findCovers(folder, host)).toEqual([{ path, coveredAt, beneath }]);
});

it.each<[string, string, string[]]>([
  ['is on its disk', '8:17 /notes', [ROOT, DISK]],
  [
    'is on a disk that an automounter has mounted',
    '8:17 /',
    [ROOT, '29 20 0:40 / /mnt/disk', '30 29 8:17 / /mnt/disk'],
  ],
  ['only begins like a mount point', '8:1 /mnt/disk2', [ROOT, DISK]],
  ['has a mount further down', '8:1 /mnt', [ROOT, DISK]],
  ['is mounted on itself', '8:1 /srv/notes', [ROOT, '30 20 8:1 /srv /srv']],
  ['was deleted', '8:1 /srv/notes//deleted', [ROOT]],
  ['is on a disk that was unmounted', '8:17 /notes', [ROOT]],
  ['is missing from an empty table', '8:1 /mnt/disk', []],
])('finds no mount over a folder that %s', (_what, folder, host) => {
  expect(findCovers(folder, host)).toEqual([]);
});
