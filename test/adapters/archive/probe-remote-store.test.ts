// Tests that setup's test of a store fails on each kind of request that a backup needs, and names the cures it knows.
import { describe, expect, it } from 'vitest';
import { probeRemoteStore } from '../../../src/adapters/archive/probe-remote-store.ts';
import { type ArchiveStoreConfig, parseStoreLocation } from '../../../src/core/archive/store-config.ts';
import { ACCESS_KEY, type S3Call, S3Double, SECRET_KEY } from './s3/s3-double.ts';
import { PASSWORD, SftpDouble, USER } from './sftp/sftp-double.ts';
import { catchFault, useServerDouble } from './store-fixture.ts';

function probe(config: ArchiveStoreConfig): Promise<void> {
  const location = parseStoreLocation(config, 'archives');
  if ('error' in location || location.kind === 'dir') throw new Error('the settings are invalid');
  return probeRemoteStore(location, {
    env: { AWS_ACCESS_KEY_ID: ACCESS_KEY, AWS_SECRET_ACCESS_KEY: SECRET_KEY },
    secret: async (value) => value,
    redactor: { add() {} },
    identity: {
      source: 'age.key',
      readConfigured: async () => null,
      readOrCreate: () => Promise.reject(new Error('a test of a store must create no key')),
    },
    recipients: [],
  });
}

describe('on S3', () => {
  const server = useServerDouble(() => S3Double.start());
  const probeBucket = (): Promise<void> => {
    const { endpoint: url, bucket, region } = server.double;
    return probe({ kind: 's3', url, bucket, region });
  };

  it.each(['known', 'refused', 'ignored'] as const)('passes if conditions are %s, and leaves nothing', async (mode) => {
    server.double.conditions = mode;
    await probeBucket();
    expect(server.double.objects.size).toBe(0);
  });

  it.each<[string, (call: S3Call) => boolean]>([
    ['the conditional write', ({ headers }) => 'if-none-match' in headers],
    ['a condition on an existing object', ({ headers, nth }) => 'if-none-match' in headers && nth === 2],
    ['the start of a multipart upload', ({ query }) => query.has('uploads')],
    ['a part', ({ query }) => query.has('partNumber')],
    ['a copy', ({ headers }) => 'x-amz-copy-source' in headers],
    ['a read', ({ method, key, headers }) => method === 'GET' && key.startsWith('notes/') && !headers.range],
  ])('fails if the server refuses %s, and leaves nothing', async (_, isRefused) => {
    server.double.behave = (call) => (isRefused(call) ? { kind: 'answer', status: 400, code: 'Unusual' } : null);
    expect((await catchFault(probeBucket())).message).toContain('400 Unusual');
    expect(server.double.objects.size).toBe(0);
    expect(server.double.uploads.size).toBe(0);
  });
});

describe('on SFTP', () => {
  const server = useServerDouble(() => SftpDouble.start());

  it.each([
    ['/windlass', 3, '/~/windlass'],
    [`/home/${USER}/a/b`, 4, '/~/a/b'],
    ['/~/windlass', 3, null],
  ])('names the home folder only if the refused path %s is absolute', async (path, status, suggested) => {
    const { port, fingerprint } = server.double;
    const origin = `sftp://${USER}@127.0.0.1:${port}`;
    server.double.behave = ({ name }) => (name === 'MKDIR' ? { status } : null);
    const { data } = await catchFault(
      probe({ kind: 'sftp', url: origin + path, password: PASSWORD, hostKey: fingerprint }),
    );
    expect(data).toEqual(suggested ? { cure: expect.stringContaining(origin + suggested) } : {});
  });
});
