// Tests replication of restic payloads with the real restic: into a folder, an encrypted bucket and an SFTP server.
import { randomBytes } from 'node:crypto';
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { withReplicas } from '../../src/adapters/archive/with-replicas.ts';
import { withRepository } from '../../src/adapters/archive/with-repository.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { ExternalRepository } from '../../src/adapters/restic/external-repository.ts';
import { type OpenStore, openArchiveStore } from '../../src/bootstrap/archive-store.ts';
import { encodeManifest } from '../../src/core/archive/manifest.ts';
import { type ArchiveStoreConfig, parseStoreLocation } from '../../src/core/archive/store-config.ts';
import { copyArchive } from '../../src/operations/archive/copy-archive.ts';
import { generateAgeKey } from '../adapters/archive/encryption/encryption-fixture.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../adapters/archive/s3/s3-double.ts';
import { PASSWORD, SftpDouble, USER } from '../adapters/archive/sftp/sftp-double.ts';
import { catchFaultCode, chunksOf, readAll } from '../adapters/archive/store-fixture.ts';
import { makeWorld } from '../adapters/restic/real-restic.ts';
import { payloadOf, SAMPLE_TEXTS, sampleManifest, VOLUME_TEXT } from '../core/archive/sample.ts';

const TIMEOUT = { timeout: 600_000 };
const MIB = 1024 * 1024;
const signal = new AbortController().signal;

async function setUp() {
  const world = makeWorld();
  onTestFinished(world.dispose);
  const { identity } = await generateAgeKey();
  const redactor = { add() {} };
  const repository = new ExternalRepository({
    ...world,
    programs: { run, spawnStream },
    redactor,
    cacheDirectory: join(world.dir, 'cache'),
    directory: join(world.dir, 'records'),
  });
  const open = (config: ArchiveStoreConfig, more = {}): OpenStore => {
    const opened = openArchiveStore(parseStoreLocation(config, 'replica') as Parameters<typeof openArchiveStore>[0], {
      stateDir: join(world.dir, 'state'),
      secret: async (value) => value,
      env: {},
      identity: { source: 'age.key', readConfigured: async () => identity, readOrCreate: async () => identity },
      recipients: [],
      redactor,
      ...more,
    });
    onTestFinished(() => opened.store.close());
    return opened;
  };
  const holdsElsewhere = repository.contains.bind(repository);
  const main = withRepository(open({ directory: join(world.dir, 'main') }, { holdsElsewhere }).store, repository);
  let madeAtMs = 0;
  return {
    world,
    main,
    open,
    folder: join(world.dir, 'replica'),
    /** Has only the age key: no cache, no records and no main repository. */
    openOnNewHost: (config: ArchiveStoreConfig) => open(config, { stateDir: join(world.dir, 'new-state') }).store,
    async backUp(tar: Buffer) {
      for (const text of SAMPLE_TEXTS) if (text !== VOLUME_TEXT) await main.putBlob(chunksOf(text));
      const writer = await repository.open(signal);
      const put = await writer.put(chunksOf(tar), { stack: 'sso', signal });
      const plain = { format: 'tar', plainDigest: put.blob.digest, plainBytes: put.blob.sizeBytes } as const;
      const payloads = [{ ...payloadOf('data', ''), ...plain, ...put }];
      const { bytes } = encodeManifest(sampleManifest({ version: 2, payloads, madeAtMs: ++madeAtMs }));
      const id = await main.putManifest(bytes, 'signed');
      writer.close();
      return { id, digest: put.blob.digest };
    },
    replicate: (id: string, { store, createCopier }: OpenStore, more = {}) =>
      copyArchive(id, {
        from: main,
        to: store,
        copySnapshots: createCopier(repository),
        check: () => '',
        sleep: async () => {},
        signal,
        ...more,
      }),
  };
}

const listFiles = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort((a, b) => statSync(b).size - statSync(a).size);

function flipByte(path: string): void {
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  chmodSync(path, 0o600);
  writeFileSync(path, bytes);
}

it('sends an encrypted bucket only the change, restores from it alone, and prunes it', TIMEOUT, async () => {
  const double = await S3Double.start();
  onTestFinished(() => double.stop());
  const { world, open, openOnNewHost, backUp, replicate } = await setUp();
  const { endpoint: url, bucket, region } = double;
  const config = {
    kind: 's3',
    url,
    bucket,
    region,
    accessKey: ACCESS_KEY,
    secretKey: SECRET_KEY,
  } as const;
  const measure = (): number => [...double.objects.values()].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  const replica = open(config);
  // restic cuts a chunk after 8 MiB at the latest.
  const tar = randomBytes(17 * MIB);
  const longer = Buffer.concat([tar, randomBytes(1000)]);
  const [first, second] = [await backUp(tar), await backUp(longer)];

  double.behave = ({ key }) => (key.includes('/data/') ? { kind: 'answer', status: 507 } : null);
  expect(await catchFaultCode(replicate(first.id, replica))).toBe('ARCHIVE_NO_SPACE');
  expect(await replica.store.list()).toEqual([]);
  double.calm();
  await replicate(first.id, replica);
  const before = measure();
  expect((await replicate(second.id, replica)).sizeBytes).toBeLessThan(9 * MIB);
  expect(measure() - before).toBeLessThan(9 * MIB);
  const resticKeys = [...double.objects.keys()].filter((key) => key.includes('restic'));
  expect(resticKeys).toContain('age-v1/restic-copy/config.age');
  for (const key of resticKeys)
    expect((await double.content(key)).toString('latin1', 0, 18)).toBe('age-encryption.org');

  rmSync(world.repository, { recursive: true });
  const alone = openOnNewHost(config);
  double.behave = ({ key }) => (key.includes('/data/') ? { kind: 'answer', status: 403 } : null);
  expect(await catchFaultCode(alone.verify(second.id)), 'a refusal is no damage').toBe('ARCHIVE_DENIED');
  double.calm();
  await alone.remove(first.id);
  await alone.collect();
  expect([...double.objects.keys()].filter((key) => key.includes('/snapshots/'))).toHaveLength(1);
  expect((await readAll(alone.readBlob(second.digest))).equals(longer)).toBe(true);
  await alone.remove(second.id);
  await alone.collect();
  expect(measure()).toBeLessThan(MIB / 10);
});

it(
  'falls back to an SFTP replica once the main repository is lost, also after its encryption was turned on',
  TIMEOUT,
  async () => {
    const double = await SftpDouble.start();
    onTestFinished(() => double.stop());
    const { world, main, open, openOnNewHost, backUp, replicate } = await setUp();
    const url = `sftp://${USER}@127.0.0.1:${double.port}/archives`;
    const config = { kind: 'sftp', url, password: PASSWORD, hostKey: double.fingerprint } as const;
    const { id } = await backUp(randomBytes(MIB));
    await replicate(id, open({ ...config, encrypt: false }));
    const second = await backUp(randomBytes(MIB));
    await replicate(second.id, open(config));
    expect(existsSync(double.pathOf('/archives/restic-copy/config'))).toBe(true);
    expect(existsSync(double.pathOf('/archives/age-v1'))).toBe(false);
    expect(await openOnNewHost(config).verify(second.id)).toMatchObject({ wrong: [] });
    rmSync(world.repository, { recursive: true });
    const replica = { name: 'nas', store: openOnNewHost({ ...config, encrypt: true }) };
    expect(await withReplicas(main, [replica]).verify(id)).toMatchObject({ wrong: [] });
  },
);

it('repairs a damaged pack in place, so that later archives do not inherit it', TIMEOUT, async () => {
  const { folder, open, backUp, replicate } = await setUp();
  const replica = open({ directory: folder });
  const { id, digest } = await backUp(randomBytes(MIB));
  await replicate(id, replica);
  const [damaged = ''] = listFiles(join(folder, 'restic-copy/data'));
  flipByte(damaged);
  expect((await replica.store.verify(id)).wrong).toEqual([{ digest, kind: 'blob', what: 'damaged' }]);
  await replicate(id, replica, { repair: true });
  expect(await replica.store.hasBlob(digest)).toBe(false);
  expect(await replica.store.verify(id)).toMatchObject({ wrong: [] });
  rmSync(listFiles(join(folder, 'restic-copy/data')).find((pack) => pack !== damaged)!);
  expect((await replica.store.verify(id)).wrong).toEqual([{ digest, kind: 'blob', what: 'damaged' }]);
});

it('keeps reading and repairing the whole tars that earlier versions gave a replica', TIMEOUT, async () => {
  const { folder, open, backUp, replicate } = await setUp();
  const replica = open({ directory: folder });
  const { id } = await backUp(randomBytes(MIB));
  await replicate(id, replica, { copySnapshots: undefined });
  expect(await replica.store.verify(id)).toMatchObject({ wrong: [] });
  flipByte(listFiles(folder)[0]!);
  expect(await replicate(id, replica, { repair: true })).toMatchObject({ blobs: 1 });
  expect(await replica.store.verify(id)).toMatchObject({ wrong: [] });
  expect(existsSync(join(folder, 'restic-copy'))).toBe(false);
});
