// Tests the S3 store on buckets with versions, cold storage and minimal permissions.
import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { catchFaultCode, chunksOf, createS3Config, readAll, useServerDouble } from '../store-fixture.ts';
import { type S3Call, S3Double } from './s3-double.ts';

const server = useServerDouble(() => S3Double.start());

function open() {
  const sizes = { partBytes: 1000, copyPartBytes: 2000, segmentBytes: 4000 };
  return server.keep(new RemoteStore({ objects: new S3Objects({ config: createS3Config(server.double), ...sizes }) }));
}

function refuse(isRefused: (call: S3Call) => boolean, code = 'AccessDenied') {
  server.double.behave = (call) => (isRefused(call) ? { kind: 'answer', status: 403, code } : null);
}

it('leaves no version of the temporary copies of a payload', async () => {
  server.double.versions = new Map();
  const { digest } = await open().putBlob(chunksOf(randomBytes(9000)));
  expect([...server.double.versions.values()]).toEqual([expect.stringContaining(digest)]);
});

it('removes the temporary copy without the right to delete versions', async () => {
  server.double.versions = new Map();
  refuse(({ query }) => query.has('versionId'));
  await open().putBlob(chunksOf(randomBytes(3000)));
  expect([...server.double.objects.keys()].filter((key) => key.startsWith('incoming/'))).toEqual([]);
});

it.each(['uploads', 'uploadId'])('collects garbage although requests with ?%s are denied', async (parameter) => {
  const store = open();
  await store.release([(await store.putBlob(chunksOf('unused'))).digest]);
  server.double.uploads.set('stale', { key: 'incoming/stale.part', beganMs: 0, parts: new Map() });
  refuse(({ query }) => query.has(parameter));
  expect(await store.collect()).toMatchObject({ blobs: 1 });
});

it('finds a blob in cold storage and stores it again, and never takes it for missing or damaged', async () => {
  const store = open();
  const { digest, sizeBytes } = await store.putBlob(chunksOf('cold'));
  refuse(({ method, key }) => method === 'GET' && key.startsWith('blobs/'), 'InvalidObjectState');
  expect([await store.hasBlob(digest, sizeBytes), await store.hasBlob(digest, sizeBytes + 1)]).toEqual([true, false]);
  expect(await catchFaultCode(readAll(store.readBlob(digest)))).toBe('ARCHIVE_DENIED');
  expect(await store.putBlob(chunksOf('cold'))).toEqual({ digest, sizeBytes });
});
