import { describe, expect, it } from 'vitest';
import { findFileSystem } from '../../../src/adapters/payload/data-host.ts';
import { classifyPlace, type PlaceSigns } from '../../../src/core/protect/classify.ts';
import { guessDatabase } from '../../../src/core/protect/guess-database.ts';
import { isSystemFolder } from '../../../src/core/protect/system-folders.ts';

function classify(image: string, mount: string, signs: Partial<PlaceSigns> = {}) {
  const [name = '', target = '', mode] = mount.split(':');
  return classifyPlace({ name, uses: [{ service: 'app', image, target, isWritable: mode !== 'ro' }], ...signs });
}

describe('classifyPlace', () => {
  it.each([
    ['postgres:17', '/srv/media:/var/lib/postgresql/data', 'database'],
    ['redis:8', 'cache:/data', 'database'],
    ['immich-server', '/srv/library:/data', 'uploads'],
    ['paperless-ngx', '/srv/media:/usr/src/paperless/media', 'uploads'],
    ['paperless-ngx', '/srv/downloads:/usr/src/paperless/consume', 'documents'],
    ['jellyfin', '/srv/media/photos:/media/photos:ro', 'uploads'],
    ['jellyfin', '/srv/home-videos:/media', 'uploads'],
    ['peertube', '/srv/videos:/videos', 'uploads'],
    ['goauthentik/server', './media:/media', 'data'],
    ['shop', '/srv/shop/downloads:/var/www/downloads', 'data'],
    ['gitea', '/mnt/cache/appdata/gitea:/data', 'data'],
    ['sonarr', '/media/disk1/tv:/config', 'data'],
    ['navidrome', '/srv/music:/data', 'data'],
    ['transfer.sh', '/srv/transfer:/tmp', 'data'],
    ['bind9', 'cache:/var/cache/bind', 'data'],
    ['linuxserver/sonarr:4', '/mnt/pool:/data', 'media'],
    ['jellyfin', '/mnt/disk2:/media', 'media'],
    ['player', '/srv/movies:/library', 'media'],
    ['qbittorrent', '/mnt/scratch:/downloads', 'downloads'],
    ['immich-machine-learning', 'models:/cache', 'cache'],
    ['postgres', '/var/lib/docker/pg:/var/lib/postgresql/data', 'database'],
    ['shop', '/usr/local/src/shop/uploads:/uploads', 'uploads'],
    ['unifi', '/usr/lib/unifi/data:/unifi', 'data'],
    ['shop', '/srv/shop/music:/uploads/music', 'data'],
    ['agent', '/var/lib/docker:/docker', 'system'],
    ['agent', '/:/host', 'system'],
  ])('takes what %s mounts as %s for %s', (image, mount, kind) => {
    expect(classify(image, mount)).toBe(kind);
  });

  it.each([
    ['nas:/mnt/nas', 'share'],
    ['nas:/var/lib/mysql', 'database'],
    ['nas:/uploads', 'uploads'],
    ['/mnt/nas/vault:/data', 'data'],
  ])('takes the share %s for %s', (mount, kind) => {
    expect(classify('server', mount, { isShare: true })).toBe(kind);
  });

  it('believes the files more than the names', () => {
    expect(classify('kavita', '/srv/books:/books', { files: ['metadata.db'] })).toBe('database');
    expect(classify('player', '/srv/media:/media', { files: ['a/one.mkv'] })).toBe('media');
    expect(classify('player', '/srv/media:/media', { files: ['a/one.mp4'] })).toBe('data');
  });

  it('keeps a library that another program writes to', () => {
    expect(classify('sonarr', '/srv/tv:/tv', { files: ['Family Photos/a.mkv'] })).toBe('media');
    const uses = ['sonarr', 'syncthing'].map((image) => ({ service: image, image, target: '/data', isWritable: true }));
    expect(classifyPlace({ name: '/srv/pool', uses })).toBe('data');
  });

  it('leaves the folders of other stacks out only for a program that manages files', () => {
    expect(classify('duplicati', '/srv/apps:/source', { stacksInside: 2 })).toBe('others');
    expect(classify('nextcloud', '/srv/apps:/data', { stacksInside: 2 })).toBe('data');
  });
});

it('tells system folders from the folders of applications', () => {
  const system =
    '/ /etc /etc/cron.d /usr/local/bin /var /var/lib /var/lib/docker/volumes/a /srv /home /home/a /root /root/.ssh /tmp';
  expect(system.split(' ').filter((path) => !isSystemFolder(path))).toEqual([]);
  expect(
    '/data /srv/a /opt/a /var/lib/grafana /var/www /home/a/.config/a /root/a /library'
      .split(' ')
      .filter(isSystemFolder),
  ).toEqual([]);
});

it.each([
  ['postgres:17-alpine', '/pg', { kind: 'postgres' }],
  ['pgautoupgrade/pgautoupgrade', '/var/lib/postgresql', { kind: 'postgres', upgrade: 'image' }],
  ['mariadb:11', '/var/lib/mysql', { kind: 'mariadb' }],
  ['linuxserver/mariadb', '/config', null],
  ['postgres-backup-local', '/backups', null],
])('guesses the server in %s', (image, target, expected) => {
  expect(guessDatabase('db', { image }, [target])).toEqual(expected && { service: 'db', ...expected });
});

it('finds the file system on top of a mount point', () => {
  const mounts = ['/ rw - ext4', '/mnt/my\\040nas rw shared:2 - autofs', '/mnt/my\\040nas rw - nfs4'];
  const table = mounts.map((mount) => `2 1 0:1 / ${mount} source rw\n`).join('');
  expect(findFileSystem(table, '/mnt/my nas/films')).toBe('nfs4');
  expect(findFileSystem(table, '/mnt/other')).toBe('ext4');
});
