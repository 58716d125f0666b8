// Tests the parts of large uploads.
import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { chunksOf, createS3Config, readAll, useServerDouble } from '../store-fixture.ts';
import { S3Double } from './s3-double.ts';

const server = useServerDouble(() => S3Double.start());

it.each([
  [4000, [[1000, 1000, 1000, 1000]]],
  [
    8000,
    [
      [1000, 1000, 1000, 1000],
      [1000, 1000, 1000, 1000],
      [2000, 2000, 2000, 2000],
    ],
  ],
  [4001, [[1000, 1000, 1000, 1000], [1], [2000, 2000, 1]]],
])('stores %i bytes of unknown size in equal parts, and removes the segments', async (sizeBytes, partSizes) => {
  const { double } = server;
  const completed: number[][] = [];
  double.behave = ({ method, query }) => {
    const upload = method === 'POST' ? double.uploads.get(query.get('uploadId') ?? '') : undefined;
    if (upload) completed.push([...upload.parts.values()].map((part) => part.sizeBytes));
    return null;
  };
  const sizes = { partBytes: 1000, copyPartBytes: 2000, segmentBytes: 4000 };
  const store = server.keep(new RemoteStore({ objects: new S3Objects({ config: createS3Config(double), ...sizes }) }));
  const content = randomBytes(sizeBytes);
  const { digest } = await store.putBlob(chunksOf(content));
  expect(completed).toEqual(partSizes);
  expect(await readAll(store.readBlob(digest))).toEqual(content);
  expect([...double.objects.keys()].filter((key) => key.startsWith('incoming/'))).toEqual([]);
});
