// Tests how the AWS SDK is loaded and which TLS certificates it trusts.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { S3Config } from '../../../../src/adapters/archive/s3/s3-client.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';

const sdk = vi.hoisted(() => ({ isLoaded: false }));
vi.mock('@aws-sdk/client-s3', (importOriginal) => {
  sdk.isLoaded = true;
  return importOriginal();
});

async function startTlsServer(): Promise<{ endpoint: string; cert: string }> {
  const directory = mkdtempSync(join(tmpdir(), 'wl-s3-tls-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const args = 'req -x509 -newkey ed25519 -nodes -subj /CN=s3 -addext subjectAltName=IP:127.0.0.1 -keyout key';
  const cert = execFileSync('openssl', args.split(' '), { cwd: directory, encoding: 'utf8', stdio: 'pipe' });
  const key = readFileSync(join(directory, 'key'));
  const server = createServer({ key, cert }, (_, response) => response.end('content')).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return { endpoint: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, cert };
}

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
