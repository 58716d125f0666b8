// Tests which answers of an S3 server count as a full store, a wrong region or a denied key.
import { expect, it } from 'vitest';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { catchFault, chunksOf, createS3Config, useServerDouble } from '../store-fixture.ts';
import { S3Double } from './s3-double.ts';

const STORAGE_CAP = 'Cannot upload files, storage cap exceeded.';

const server = useServerDouble(() => S3Double.start());
const open = () => server.keep(new RemoteStore({ objects: new S3Objects({ config: createS3Config(server.double) }) }));

function refuseWrites(status: number, code: string, message: string, region = 'garage'): void {
  const body = `<Error><Code>${code}</Code><Message>${message}</Message><Region>${region}</Region></Error>`;
  server.double.behave = ({ method }) => (method === 'PUT' ? { kind: 'page', status, body } : null);
}

it.each([
  [STORAGE_CAP, 'ARCHIVE_NO_SPACE'],
  ['Forbidden: Bucket size quota is reached, maximum total size of objects for this bucket: 2.', 'ARCHIVE_NO_SPACE'],
  ['Forbidden: Object quota is reached, maximum objects for this bucket: 1', 'ARCHIVE_NO_SPACE'],
  ['Cannot download file, download bandwidth or transaction (Class B) cap exceeded.', 'ARCHIVE_UNREACHABLE'],
  ['Forbidden: Operation is not allowed for this key.', 'ARCHIVE_DENIED'],
  ['User: quota is not authorized to perform: s3:PutObject', 'ARCHIVE_DENIED'],
])('takes 403 AccessDenied with "%s" for %s, and shows the text', async (message, code) => {
  refuseWrites(403, 'AccessDenied', message);
  const fault = await catchFault(open().putBlob(chunksOf('x')));
  expect(fault.code).toBe(code);
  expect(fault.message).toContain(message);
  expect(fault.data).toEqual({});
});

it.each([
  ['AuthorizationHeaderMalformed', 'unexpected scope', { region: 'garage' }],
  ['AccessDenied', "the region 'eu-test-1' is wrong; expecting 'us-nc-1'", { region: 'us-nc-1' }],
  ['SomethingNew', 'the server is in a mood', {}],
])('names a region only if that is the cause of %s', async (code, message, data) => {
  refuseWrites(400, code, message);
  const fault = await catchFault(open().putBlob(chunksOf('x')));
  expect(fault.data).toEqual(data);
  expect(fault.message).toContain(message);
});

it('names no region that is set already', async () => {
  refuseWrites(400, 'AuthorizationHeaderMalformed', 'unexpected scope', server.double.region);
  expect((await catchFault(open().putBlob(chunksOf('x')))).data).toEqual({});
});

it('collects garbage without a marker in a full bucket, but not with a key that may not write', async () => {
  const store = open();
  const { digest } = await store.putBlob(chunksOf('unused'));
  await store.release([digest]);
  refuseWrites(403, 'AccessDenied', 'Access Denied');
  await expect(store.collect()).rejects.toMatchObject({ code: 'ARCHIVE_DENIED' });
  refuseWrites(403, 'AccessDenied', STORAGE_CAP);
  expect(await store.hasBlob(digest)).toBe(true);
  expect(await store.collect()).toMatchObject({ blobs: 1 });
});
