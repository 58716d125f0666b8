import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import type { RemoteObjects } from '../../src/adapters/archive/remote/remote-objects.ts';
import { RemoteStore } from '../../src/adapters/archive/remote/remote-store.ts';
import type { S3Config } from '../../src/adapters/archive/s3/s3-client.ts';
import { S3Objects } from '../../src/adapters/archive/s3/s3-objects.ts';
import type { SftpConfig } from '../../src/adapters/archive/sftp/sftp-connection.ts';
import { pinHostKey } from '../../src/adapters/archive/sftp/sftp-host-key.ts';
import { SftpObjects } from '../../src/adapters/archive/sftp/sftp-objects.ts';
import { computeSshFingerprint } from '../../src/core/trust/ssh/ssh-key.ts';
import {
  type AgeKey,
  encryptObjects,
  generateAgeKey,
  locateEncrypted,
} from '../adapters/archive/encryption/encryption-fixture.ts';
import { chunksOf } from '../adapters/archive/store-fixture.ts';
import { type Harness, MIB, pathOf, testArchiveStore } from '../contract/archive-store-contract.ts';
import {
  findServerProgram,
  MINIO_KEYS,
  type RunningServer,
  type ServerName,
  startMinio,
  startSshd,
} from '../servers.ts';

/** Each server starts once for the whole file, and each harness uses its own folder on it. */
const running = new Map<ServerName, Promise<RunningServer>>();
afterAll(async () => {
  for (const server of running.values()) await (await server).stop();
});

function onServer<R extends RunningServer>(name: ServerName, start: (path: string) => Promise<R>): Promise<R> {
  if (!running.has(name)) running.set(name, start(findServerProgram(name).path));
  return running.get(name) as Promise<R>;
}

let folders = 0;

/** Corrupts data through the object API, as another client with the same permissions could. */
function remoteHarness(open: () => RemoteObjects, knowsSpace: boolean, ageKey: AgeKey | null): Harness {
  const opened: RemoteStore[] = [];
  const again = () => {
    const store = new RemoteStore({ objects: ageKey === null ? open() : encryptObjects(open(), ageKey) });
    opened.push(store);
    return store;
  };
  return {
    store: again(),
    knowsSpace,
    again,
    spoil: async (kind, digest, how) => {
      const objects = open();
      const key = ageKey === null ? pathOf[kind](digest) : locateEncrypted(ageKey, pathOf[kind](digest));
      if (how === 'gone') await objects.remove(key);
      else {
        const bytes = Buffer.from((await objects.read(key, 64 * 1024 * 1024)) ?? '');
        bytes[bytes.length >> 1]! ^= 1;
        await objects.write(key, bytes);
      }
      await objects.close();
    },
    dispose: async () => {
      for (const store of opened) await store.close();
    },
  };
}

/** Each function picks a new folder, and returns a function that connects to it. */
const SERVERS: Readonly<Record<string, () => Promise<() => RemoteObjects>>> = {
  's3 on MinIO': async () => {
    const { port } = await onServer('minio', startMinio);
    const place: S3Config = {
      endpoint: `http://127.0.0.1:${port}`,
      bucket: 'archives.example.test',
      region: 'us-east-1',
      prefix: `fleet ${folders++}`,
      pathStyle: true,
      ca: null,
      credentials: async () => MINIO_KEYS,
    };
    // The smallest part size that S3 allows makes the suite's largest blob use a multipart upload.
    return () => new S3Objects({ config: place, partBytes: 5 * MIB, copyPartBytes: 5 * MIB, segmentBytes: 10 * MIB });
  },
  'sftp on OpenSSH': async () => {
    const { port, folder, username, clientKey, hostKey } = await onServer('sshd', startSshd);
    const place: SftpConfig = {
      host: '127.0.0.1',
      port,
      username,
      path: join(folder, `store ${folders++}`, 'archives'),
      hostKeys: async () => pinHostKey(computeSshFingerprint(hostKey)),
      login: async () => ({ privateKey: clientKey }),
    };
    return () => new SftpObjects({ config: place });
  },
};

describe.each(Object.entries(SERVERS))('the archive store %s', (name, prepare) => {
  const knowsSpace = name.startsWith('sftp');
  describe.each([false, true])('with encrypt: %s', (isEncrypted) =>
    testArchiveStore(async () =>
      remoteHarness(await prepare(), knowsSpace, isEncrypted ? await generateAgeKey() : null),
    ),
  );

  describe('encrypted', () => {
    it("holds files that the age tool decrypts with a recipient's key", async () => {
      const [host, spare] = [await generateAgeKey(), await generateAgeKey()];
      const objects = (await prepare())();
      const store = new RemoteStore({ objects: encryptObjects(objects, host, [spare]) });
      const folder = mkdtempSync(join(tmpdir(), 'wl-age-'));
      onTestFinished(async () => {
        await store.close();
        rmSync(folder, { recursive: true });
      });
      const content = randomBytes(12 * MIB);
      await store.putBlob(chunksOf(content));
      const decryptFirst = async (prefix: string, identity: string | Buffer): Promise<Buffer> => {
        const [first] = await objects.list(prefix);
        writeFileSync(join(folder, 'key'), identity);
        const input = (await objects.read(first!.key, 16 * MIB))!;
        return execFileSync(findServerProgram('age').path, ['-d', '-i', join(folder, 'key')], {
          input,
          maxBuffer: 16 * MIB,
        });
      };
      const storeKeys = await decryptFirst('age-v1/keys/', spare.identity);
      expect(content.equals(await decryptFirst('age-v1/blobs/', storeKeys))).toBe(true);
    });
  });
});
