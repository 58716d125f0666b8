// An idle controller checks a remote store with one request, and still notices a probe and a successor.
import { expect, it, onTestFinished } from 'vitest';
import { signalByFileSize, signalByListing } from '../../../src/adapters/archive/remote/change-signal.ts';
import { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { SftpObjects } from '../../../src/adapters/archive/sftp/sftp-objects.ts';
import { BackupStore } from '../../../src/operations/archive/own-backup-store.ts';
import type { BackupSeal } from '../../../src/ports/installation.ts';
import { S3Double } from './s3/s3-double.ts';
import { SftpDouble } from './sftp/sftp-double.ts';
import { createS3Config, createSftpConfig } from './store-fixture.ts';

const { signal } = new AbortController();
const seal = { sign: () => 'signature', isAuthentic: () => true } as unknown as BackupSeal;

it.each(['s3', 'sftp'])('one request to %s shows a probe or a successor', async (kind) => {
  const server = kind === 's3' ? await S3Double.start() : await SftpDouble.start();
  onTestFinished(() => server.stop());
  const open = (): BackupStore => {
    const objects =
      server instanceof S3Double
        ? new S3Objects({ config: createS3Config(server) })
        : new SftpObjects({ config: createSftpConfig(server) });
    const changes = kind === 's3' ? signalByListing(objects, async () => 'manifests/') : signalByFileSize(objects);
    const store = new RemoteStore({ objects });
    onTestFinished(() => store.close());
    return new BackupStore({ store, changes, isOffHost: async () => true }, seal, 'controller');
  };
  const [oldHost, newHost] = [open(), open()];
  await oldHost.put({ generation: 0, madeAtMs: 1 }, Buffer.from('old'), signal);
  await oldHost.listIfChanged();
  const requests = server.calls.length;
  expect(await oldHost.listIfChanged()).toHaveLength(1);
  expect(server.calls).toHaveLength(requests + 1);

  await newHost.list();
  const probe = await newHost.put({ generation: 0, madeAtMs: 2 }, null, signal);
  expect(await oldHost.listIfChanged()).toContainEqual(probe);
  const successor = await newHost.put({ generation: 1, madeAtMs: 3 }, Buffer.from('new'), signal);
  expect(await oldHost.listIfChanged()).toContainEqual(successor);
});
