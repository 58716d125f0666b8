// Which paths vanish with a container or a reboot.
import { expect, it } from 'vitest';
import { judgeVolatility } from '../../src/core/volatility.ts';

const mount = (point: string, type: string, root = '/'): string =>
  `30 20 8:1 ${root} ${point} rw,relatime shared:1 - ${type} device rw\n`;

const HOST = [
  mount('/run', 'tmpfs'),
  mount('/', 'overlay'),
  mount('/run/media/my\\040disk', 'ext4'),
  mount('/mnt/fast', 'tmpfs'),
  mount('/tmp', 'tmpfs'),
  mount('/tmp', 'ext4'),
].join('');
const CONTAINER = [
  mount('/', 'btrfs'),
  mount('/etc/hosts', 'ext4'),
  mount('/backups', 'ext4', '/srv/backups'),
  mount('/named', 'ext4', '/var/lib/docker/volumes/backups/_data'),
  mount('/anonymous', 'ext4', `/var/lib/docker/volumes/${'a'.repeat(64)}/_data`),
  mount('/scratch', 'tmpfs'),
].join('');

it.each([
  ['/srv/backups', undefined],
  ['/run/backups', true],
  ['/run/media/my disk/backups', undefined],
  ['/mnt/fast/backups', false],
  ['/tmp/backups', undefined],
])('on a host, even one that was made from an image, %s is refused: %s', (path, isRefused) => {
  expect(judgeVolatility(path, HOST, true)?.isRefused).toBe(isRefused);
});

it.each([
  ['/backups/store', undefined],
  ['/named', undefined],
  ['/backups-2', true],
  ['/anonymous/store', true],
  ['/scratch', true],
])('in a container, %s is refused: %s', (path, isRefused) => {
  expect(judgeVolatility(path, CONTAINER, true)?.isRefused).toBe(isRefused);
});

it('accepts every path on a system without a mount table', () => {
  expect(judgeVolatility('/tmp', '', false)).toBeNull();
});
