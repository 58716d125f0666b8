// Tests how the AWS SDK is loaded and which TLS certificates it trusts.
import { expect, it, onTestFinished, vi } from 'vitest';
import type { S3Config } from '../../../../src/adapters/archive/s3/s3-client.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { startTlsServer } from './tls-server.ts';

const sdk = vi.hoisted(() => ({ isLoaded: false }));
vi.mock('@aws-sdk/client-s3', (importOriginal) => {
  sdk.isLoaded = true;
  return importOriginal();
});

it('loads the SDK on the first request, and trusts a private CA only if it is configured', async () => {
  const { endpoint, cert } = await startTlsServer();
  const open = (ca: S3Config['ca']): S3Objects => {
    const credentials = async () => ({ accessKeyId: 'id', secretAccessKey: 'secret' });
    const config = { endpoint, bucket: 'archives', region: 'eu-test-1', prefix: '', pathStyle: true, ca, credentials };
    const objects = new S3Objects({ config });
    onTestFinished(() => objects.close());
    return objects;
  };
  await open(null).close();
  expect(sdk.isLoaded).toBe(false);
  await expect(open(null).read('key', 100)).rejects.toMatchObject({ code: 'ARCHIVE_DENIED' });
  expect(sdk.isLoaded).toBe(true);
  expect(String(await open(async () => cert).read('key', 100))).toBe('content');
});
