import { chmod, mkdtemp, readFile, rm, unlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { RemoteStore } from '../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../src/adapters/archive/s3/s3-objects.ts';
import { SftpObjects } from '../../src/adapters/archive/sftp/sftp-objects.ts';
import { withRepository } from '../../src/adapters/archive/with-repository.ts';
import {
  type AgeKey,
  encryptObjects,
  generateAgeKey,
  locateEncrypted,
} from '../adapters/archive/encryption/encryption-fixture.ts';
import { S3Double } from '../adapters/archive/s3/s3-double.ts';
import { SftpDouble } from '../adapters/archive/sftp/sftp-double.ts';
import { createS3Config, createSftpConfig } from '../adapters/archive/store-fixture.ts';
import { named, sweep } from '../sweep.ts';
import { type Harness, pathOf, testArchiveStore } from './archive-store-contract.ts';

async function corruptFile(path: string, how: 'gone' | 'changed'): Promise<void> {
  if (how === 'gone') return await unlink(path);
  const bytes = await readFile(path);
  bytes[bytes.length >> 1]! ^= 1;
  await chmod(path, 0o600);
  await writeFile(path, bytes);
}

/** Small parts make the suite's larger blobs use multipart uploads. */
async function createS3Harness(ageKey: AgeKey | null): Promise<Harness> {
  const double = await S3Double.start();
  const opened: RemoteStore[] = [];
  const open = () => {
    const place = createS3Config(double, { prefix: 'fleet/archives' });
    const objects = new S3Objects({ config: place, partBytes: 256 * 1024, copyPartBytes: 1024 * 1024 });
    const store = new RemoteStore({ objects: ageKey === null ? objects : encryptObjects(objects, ageKey) });
    opened.push(store);
    return store;
  };
  return {
    store: open(),
    knowsSpace: false,
    again: open,
    spoil: async (kind, digest, how) => {
      const path = pathOf[kind](digest);
      const key = `fleet/archives/${ageKey === null ? path : locateEncrypted(ageKey, path)}`;
      if (how === 'gone') return void double.objects.delete(key);
      const bytes = await double.content(key);
      bytes[bytes.length >> 1]! ^= 1;
      await double.replace(key, bytes);
    },
    dispose: async () => {
      for (const store of opened) await store.close();
      await double.stop();
    },
  };
}

const STORES: Readonly<Record<string, () => Promise<Harness>>> = {
  dir: async () => {
    const directory = await mkdtemp(join(tmpdir(), 'wl-store-'));
    const opened: DirStore[] = [];
    const open = () => {
      const store = new DirStore({ directory: join(directory, 'archives') });
      opened.push(store);
      return store;
    };
    return {
      store: open(),
      knowsSpace: true,
      again: open,
      spoil: async (kind, digest, how) => {
        await corruptFile(join(directory, 'archives', pathOf[kind](digest)), how);
      },
      dispose: async () => {
        for (const store of opened) await store.close();
        await rm(directory, { recursive: true, force: true });
      },
    };
  },
  // Production wraps the store like this even when no restic repository is configured.
  'dir behind a repository': async () => {
    const inner = await STORES['dir']!();
    return {
      ...inner,
      store: withRepository(inner.store, null),
      again: () => withRepository(inner.again(), null),
    };
  },
  s3: () => createS3Harness(null),
  'encrypted s3': async () => createS3Harness(await generateAgeKey()),
  sftp: async () => {
    const double = await SftpDouble.start();
    const opened: RemoteStore[] = [];
    const open = () => {
      const place = createSftpConfig(double, { path: '/volume/archives' });
      const store = new RemoteStore({ objects: new SftpObjects({ config: place }) });
      opened.push(store);
      return store;
    };
    return {
      store: open(),
      knowsSpace: false,
      again: open,
      spoil: async (kind, digest, how) => {
        await corruptFile(double.pathOf(`/volume/archives/${pathOf[kind](digest)}`), how);
      },
      dispose: async () => {
        for (const store of opened) await store.close();
        await double.stop();
      },
    };
  },
};

describe.each(sweep(Object.entries(STORES), named('dir behind a repository', 'encrypted s3', 'sftp')))(
  'the archive store %s',
  (_name, make) => testArchiveStore(make),
);
