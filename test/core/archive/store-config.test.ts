// Tests the validation of archive store settings.
import { describe, expect, it } from 'vitest';
import { type ArchiveStoreConfig, parseStoreLocation } from '../../../src/core/archive/store-config.ts';

const SFTP: ArchiveStoreConfig = { kind: 'sftp', url: 'sftp://u@h/p', sshKeyFile: '/k', hostKey: 'SHA256:x' };

describe('archive store settings', () => {
  it.each<[string, ArchiveStoreConfig, object]>([
    ['the defaults', {}, { kind: 'dir', directory: null }],
    ['a folder', { directory: '/a' }, { kind: 'dir', directory: '/a' }],
    [
      'AWS',
      { kind: 's3', bucket: 'b', region: 'eu-central-1' },
      { endpoint: null, pathStyle: false, region: 'eu-central-1', prefix: '', credentials: { kind: 'env' } },
    ],
    [
      'a self-hosted S3 server',
      { kind: 's3', url: 'https://s3.example:9000', bucket: 'b', prefix: '/a/b/', credentialsFile: '/c' },
      {
        endpoint: 'https://s3.example:9000',
        pathStyle: true,
        prefix: 'a/b',
        credentials: { kind: 'file', path: '/c' },
      },
    ],
    [
      'references',
      { kind: 's3', region: 'r', bucket: 'b', accessKey: 'ref+env://A', secretKey: 'ref+vault://B' },
      { credentials: { kind: 'refs', accessKey: 'ref+env://A', secretKey: 'ref+vault://B' } },
    ],
    ['a bucket with dots', { kind: 's3', region: 'r', bucket: 'backups.example.org' }, { pathStyle: true }],
    [
      'an instance role',
      { kind: 's3', region: 'r', bucket: 'b', instanceRole: true },
      { credentials: { kind: 'instance' } },
    ],
    ['an SFTP server', { ...SFTP, url: 'sftp://me@nas/volume/a/' }, { host: 'nas', port: 22, path: '/volume/a' }],
    ['another port', { ...SFTP, url: 'sftp://me@nas:2222/a' }, { username: 'me', port: 2222, path: '/a' }],
    ['below the home folder', { ...SFTP, url: 'sftp://me@nas/~/a/b' }, { path: 'a/b' }],
    ['an IPv6 address', { ...SFTP, url: 'sftp://me@[::1]/a' }, { host: '::1' }],
    [
      'known hosts',
      { ...SFTP, hostKey: undefined as never, knownHostsFile: '/n' },
      { hostKey: { kind: 'file', path: '/n' } },
    ],
  ])('accepts %s', (_, config, expected) => {
    expect(parseStoreLocation(config, 'archives')).toMatchObject(expected);
  });

  it.each<[string, ArchiveStoreConfig, RegExp]>([
    ['a bucket on a directory store', { bucket: 'b' }, /archives\.bucket .*kind dir/],
    ['no bucket', { kind: 's3', region: 'r' }, /archives\.bucket .*required/],
    ['neither server nor region', { kind: 's3', bucket: 'b' }, /url .* region/],
    [
      'an access key without a secret key',
      { kind: 's3', bucket: 'b', region: 'r', accessKey: 'ref+env://A' },
      /archives\.accessKey .*archives\.secretKey/,
    ],
    [
      'two kinds of keys',
      { kind: 's3', bucket: 'b', region: 'r', accessKey: 'x', secretKey: 'y', credentialsFile: '/c' },
      /credentialsFile .*accessKey/,
    ],
    ['a password in an S3 URL', { kind: 's3', bucket: 'b', url: 'https://me:hush@h' }, /archives\.url .*credentials/],
    [
      'a role and a file',
      { kind: 's3', bucket: 'b', region: 'r', instanceRole: true, credentialsFile: '/c' },
      /instanceRole/,
    ],
    ['another protocol', { kind: 's3', bucket: 'b', url: 'ftp://h' }, /http or https/],
    ['a prefix with `..`', { kind: 's3', bucket: 'b', region: 'r', prefix: 'a/../..' }, /archives\.prefix/],
    ['a password in an SFTP URL', { ...SFTP, url: 'sftp://me:hush@h/p' }, /archives\.url .*password/],
    ['no user', { ...SFTP, url: 'sftp://h/p' }, /USER@HOST/],
    ['no directory', { ...SFTP, url: 'sftp://u@h/' }, /archives\.url .*directory/],
    ['a directory with `..`', { ...SFTP, url: 'sftp://u@h/~/a/%2e%2e/%2e%2e/b/..%2f' }, /archives\.url .*directory/],
    ['no host key', { kind: 'sftp', url: 'sftp://u@h/p', sshKeyFile: '/k' }, /hostKey .*knownHostsFile/],
    ['no credentials', { kind: 'sftp', url: 'sftp://u@h/p', hostKey: 'SHA256:x' }, /sshKeyFile .*password/],
    ['an encrypted folder', { directory: '/d', encrypt: true }, /archives\.encrypt .*s3 or sftp/],
    ['a bucket on an SFTP store', { ...SFTP, bucket: 'b' }, /archives\.bucket .*kind sftp/],
  ])('rejects %s', (_, config, pattern) => {
    const place = parseStoreLocation(config, 'archives');
    expect('error' in place ? place.error : '').toMatch(pattern);
    expect(JSON.stringify(place)).not.toContain('hush');
  });
});
