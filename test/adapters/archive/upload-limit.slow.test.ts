// Tests that every kind of store obeys an upload limit, and that the limit trips none of its deadlines.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { SftpObjects } from '../../../src/adapters/archive/sftp/sftp-objects.ts';
import { UploadLimit } from '../../../src/adapters/archive/upload-limit.ts';
import { openFolderFiles, openRemoteFiles } from '../../../src/adapters/restic/repository-files.ts';
import { parseArchives } from '../../../src/bootstrap/settings/archives.ts';
import type { Controller } from '../../../src/core/spec/kinds/controller.ts';
import { S3Double } from './s3/s3-double.ts';
import { SftpDouble } from './sftp/sftp-double.ts';
import { chunksOf, createS3Config, createSftpConfig, putArchives, readAll } from './store-fixture.ts';

const RATE = 1024 * 1024;

async function startS3(uploadLimit?: UploadLimit) {
  const double = await S3Double.start();
  onTestFinished(() => double.stop());
  return { double, objects: new S3Objects({ config: createS3Config(double, { uploadLimit }) }) };
}

async function open(kind: string, uploadLimit: UploadLimit) {
  if (kind === 'dir') {
    const directory = mkdtempSync(join(tmpdir(), 'wl-limit-'));
    onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
    return { store: new DirStore({ directory, uploadLimit }), files: openFolderFiles(directory, uploadLimit) };
  }
  const sftp = kind === 'sftp' ? await SftpDouble.start() : null;
  if (sftp) onTestFinished(() => sftp.stop());
  const objects = sftp
    ? new SftpObjects({ config: createSftpConfig(sftp), uploadLimit })
    : (await startS3(uploadLimit)).objects;
  // The client loads and connects on first use, which must not pass for the limit's delay.
  await objects.list('manifests/');
  return { store: new RemoteStore({ objects }), files: openRemoteFiles(objects, 'restic-copy/') };
}

it.each(['dir', 's3', 'sftp'])(
  'shares the limit between blobs and restic files in a store of kind %s',
  async (kind) => {
    const { store, files } = await open(kind, new UploadLimit(RATE));
    const bytes = randomBytes(RATE / 2);
    const startedMs = performance.now();
    const [blob] = await Promise.all([store.putBlob(chunksOf(bytes)), files.write('config', bytes)]);
    expect(performance.now() - startedMs).toBeGreaterThan(850);
    expect(bytes.equals(await readAll(store.readBlob(blob.digest)))).toBe(true);
    expect(bytes.equals((await files.read('config', 0, RATE))!)).toBe(true);
    await store.close();
  },
);

it('allows for the limit in the deadline of a request', async () => {
  const { double } = await startS3();
  const config = createS3Config(double, { uploadLimit: new UploadLimit(RATE) });
  const objects = new S3Objects({ config, retry: { tries: 1, deadlineMs: 100, pauseMs: 1 }, slowestBytesPerMs: RATE });
  await objects.write('pack', randomBytes(RATE / 2));
  expect(double.objects.size).toBe(1);
  await objects.close();
});

it('lets writers go on after a removal that the key was not allowed', async () => {
  const { double, objects } = await startS3();
  const store = new RemoteStore({ objects });
  await putArchives(store, 1);
  double.behave = ({ method }) => (method === 'DELETE' ? { kind: 'answer', status: 403, code: 'AccessDenied' } : null);
  await expect(store.remove((await store.list())[0]!.id)).rejects.toMatchObject({ code: 'ARCHIVE_DENIED' });
  await putArchives(store, 2);
  expect(await store.list()).toHaveLength(2);
  await store.close();
});

const parseLimit = (uploadLimit: string) =>
  parseArchives({ archives: { replicas: [{ name: 'nas', directory: '/nas', uploadLimit }] } } as Controller).archives
    ?.replicas?.[0]?.uploadBytesPerSecond;

it.each([
  ['500KiB/s', 512_000],
  ['1.5 MB/s', 1_500_000],
  ['20Mbit/s', 2_500_000],
])('reads the limit %s', (text, rate) => {
  expect(parseLimit(text)).toBe(rate);
});

it('refuses a limit at which no upload would finish', () => {
  expect(() => parseLimit('0MiB/s')).toThrow('archives.replicas.nas.uploadLimit');
});
