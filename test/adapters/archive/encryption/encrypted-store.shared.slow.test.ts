// Tests what an encrypted store reveals, and how it handles wrong keys, changed recipients and plaintext archives.
import { randomBytes } from 'node:crypto';
import { describe, expect, it, vi } from 'vitest';
import {
  computeStoreKeyId,
  deriveNameKey,
  formatKeyFile,
} from '../../../../src/adapters/archive/encryption/key-file.ts';
import { KEY_FOLDER, NOTICE_KEY, NOTICE_SIGNATURE_KEY } from '../../../../src/adapters/archive/encryption/layout.ts';
import { refuseEncrypted } from '../../../../src/adapters/archive/encryption/refuse-encrypted.ts';
import type { RemoteObjects } from '../../../../src/adapters/archive/remote/remote-objects.ts';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { decryptWithAge, encryptWithAge } from '../../../../src/adapters/vault/age.ts';
import { checkEncryption } from '../../../../src/app/system/doctor/encryption-check.ts';
import { encodeManifest } from '../../../../src/core/archive/manifest.ts';
import type { ArchiveStore } from '../../../../src/ports/archive-store.ts';
import { pathOf } from '../../../contract/archive-store-contract.ts';
import { blobOf, SAMPLE_TEXTS, sampleManifest } from '../../../core/archive/sample.ts';
import { S3Double } from '../s3/s3-double.ts';
import {
  catchFaultCode,
  chunksOf,
  createS3Config,
  listReadOperations,
  readAll,
  useServerDouble,
} from '../store-fixture.ts';
import { type AgeKey, encryptObjects, generateAgeKey, locateEncrypted } from './encryption-fixture.ts';

const [host, spare, other] = [await generateAgeKey(), await generateAgeKey(), await generateAgeKey()];
const server = useServerDouble(() => S3Double.start());
const DIGEST = blobOf(SAMPLE_TEXTS[0]!).digest;

const openObjects = () =>
  new S3Objects({ config: createS3Config(server.double), retry: { tries: 3, deadlineMs: 20_000, pauseMs: 1 } });
const openStore = (objects: RemoteObjects) => server.keep(new RemoteStore({ objects }));
const open = (key: AgeKey | null, recipients: readonly AgeKey[] = []) =>
  openStore(encryptObjects(openObjects(), key, recipients));
const listKeys = (folder = '') => [...server.double.objects.keys()].filter((key) => key.startsWith(folder)).sort();
const listKinds = async (store: ArchiveStore) =>
  (await store.list()).map((entry) => (entry.kind === 'damaged' ? entry.code : entry.id));

async function putArchive(store: ArchiveStore, madeAtMs: number): Promise<string> {
  for (const text of SAMPLE_TEXTS) if (!(await store.hasBlob(blobOf(text).digest))) await store.putBlob(chunksOf(text));
  return await store.putManifest(encodeManifest(sampleManifest({ madeAtMs })).bytes, 'signed');
}

async function expectLockedOut(store: ArchiveStore, id: string): Promise<void> {
  const before = listKeys();
  const [, ...reads] = listReadOperations(store, DIGEST);
  for (const operation of [...reads, () => store.verify(id), () => store.collect(), () => putArchive(store, 9)])
    expect(await catchFaultCode(operation())).toBe('ARCHIVE_KEY_WRONG');
  expect(listKeys()).toEqual(before);
}

describe('what the server sees', () => {
  it('is age files with opaque names, and one fixed notice', async () => {
    await putArchive(open(host), 1);
    const keys = listKeys();
    expect(keys.filter((key) => !key.startsWith('age-v1/'))).toEqual([NOTICE_KEY, NOTICE_SIGNATURE_KEY]);
    for (const key of listKeys('age-v1/'))
      expect(String(await server.double.content(key))).toMatch(/^(age-encryption\.org|-----BEGIN AGE)/);
  });

  it('includes no digest or ID in any request', async () => {
    const id = await putArchive(open(host), 1);
    const store = open(host);
    await store.verify(id);
    await catchFaultCode(readAll(store.readBlob('c'.repeat(64))));
    await store.remove(id);
    await store.collect();
    const names = [id, 'c'.repeat(64), ...SAMPLE_TEXTS.map((text) => blobOf(text).digest)];
    expect(server.double.calls.filter((call) => names.some((name) => call.key.includes(name)))).toEqual([]);
  });

  it('keeps the names and the notice of layout version 1', () => {
    const key = { identity: 'AGE-SECRET-KEY-1', recipient: '' };
    expect([NOTICE_KEY, locateEncrypted(key, pathOf.blob('a'.repeat(64)))]).toMatchInlineSnapshot(`
      [
        "manifests/b157cf1c8c7b64fb675b88688d79afdd1dabab1a43e1c29ac0649c7838694ac0.json",
        "age-v1/blobs/0b/0b1a2264fc2b06f9b3297958e0ab91e181c5e40f5c364256302cf01ea82c55ba.age",
      ]
    `);
  });
});

it('resumes an interrupted download in the middle of a chunk', async () => {
  const content = randomBytes(1_000_000);
  const store = open(host);
  const { digest } = await store.putBlob(chunksOf(content));
  server.double.behave = ({ key }) => (key.includes('/blobs/') ? { kind: 'cut-body', atByte: 300_000 } : null);
  expect(content.equals(await readAll(store.readBlob(digest)))).toBe(true);
  expect(server.double.calls.some(({ headers }) => /^bytes=[1-9]/.test(headers.range ?? ''))).toBe(true);
});

describe('a client that cannot decrypt the store', () => {
  it.each<[string, () => ArchiveStore]>([
    ['a wrong key', () => open(other)],
    ['no key', () => open(null)],
    ['`encrypt: false`', () => openStore(refuseEncrypted(openObjects()))],
  ])('gets an error and changes nothing with %s', async (_, openClient) => {
    await expectLockedOut(openClient(), await putArchive(open(host), 1));
  });

  it('sees an archive that is too new and collects nothing, if it predates encryption', async () => {
    await putArchive(open(host), 1);
    const [before, released] = [listKeys(), openStore(openObjects())];
    expect(await listKinds(released)).toEqual(['ARCHIVE_TOO_NEW']);
    expect(await catchFaultCode(released.collect())).toBe('ARCHIVE_TOO_NEW');
    expect(listKeys()).toEqual(before);
  });
});

describe('key files', () => {
  it('are replaced if one is damaged, and never regenerated if all are lost', async () => {
    const id = await putArchive(open(host), 1);
    await server.double.replace(listKeys(KEY_FOLDER)[0]!, Buffer.from('damaged'));
    expect((await open(host).verify(id)).wrong).toEqual([]);
    await putArchive(open(host), 2);
    expect(listKeys(KEY_FOLDER)).toHaveLength(3);
    for (const key of listKeys(KEY_FOLDER)) server.double.objects.delete(key);
    await expectLockedOut(open(host), id);
  });

  it('of another author never supply the key for new objects', async () => {
    const recipients = [host.recipient];
    const file = { nameKey: deriveNameKey(host.identity), recipients, currentKey: other.identity, otherKeys: [] };
    const objects = openObjects();
    await objects.write(
      `${KEY_FOLDER}${computeStoreKeyId(other.identity)}-${'0'.repeat(16)}.age`,
      Buffer.from(await encryptWithAge(recipients, formatKeyFile(file, other.identity))),
    );
    await putArchive(openStore(encryptObjects(objects, host)), 1);
    const blob = await server.double.content(locateEncrypted(host, pathOf.blob(DIGEST)));
    expect(await decryptWithAge([other.identity], blob.toString('latin1'))).toBeNull();
  });

  it('let processes create a store at the same time', async () => {
    const ids = await Promise.all([3, 2, 1].map((madeAtMs) => putArchive(open(host), madeAtMs)));
    expect(await listKinds(open(host))).toEqual(ids);
    expect(listKeys('age-v1/blobs/')).toHaveLength(new Set(SAMPLE_TEXTS).size);
  });

  it('let two controllers share a store without adding files forever', async () => {
    const [first, second] = [open(host, [spare]), open(spare, [host])];
    const ids: string[] = [];
    const putBoth = async () => {
      for (const store of [first, second]) ids.unshift(await putArchive(store, ids.length + 1));
      return listKeys(KEY_FOLDER);
    };
    await putBoth();
    expect(await putBoth()).toEqual(await putBoth());
    expect([await listKinds(first), await listKinds(second)]).toEqual([ids, ids]);
  });
});

describe('changing recipients', () => {
  it('gives an added recipient the older archives too', async () => {
    const id = await putArchive(open(host), 1);
    const encryption = encryptObjects(openObjects(), host, [spare]);
    openStore(encryption);
    expect(await encryption.inspect()).toEqual({ pendingRecipients: [spare.recipient], plainArchives: 0 });
    await encryption.shareKeys();
    expect((await encryption.inspect())?.pendingRecipients).toEqual([]);
    expect((await open(spare).verify(id)).wrong).toEqual([]);
  });

  it('keeps new archives from a removed recipient, who can then change nothing', async () => {
    const first = await putArchive(open(host), 1);
    const second = await putArchive(open(host, [spare]), 2);
    const third = await putArchive(open(host), 3);
    const removed = open(spare);
    expect(await listKinds(removed)).toEqual([second, first, 'ARCHIVE_KEY_WRONG']);
    for (const operation of [() => removed.remove(third), () => removed.collect(), () => putArchive(removed, 4)])
      expect(await catchFaultCode(operation())).toBe('ARCHIVE_KEY_WRONG');
    expect(await listKinds(open(host))).toEqual([third, second, first]);
  });
});

it('keeps plaintext archives usable, depends on none of their blobs, and collects those with the last one', async () => {
  const old = await putArchive(openStore(openObjects()), 1);
  const plainBlobs = listKeys('blobs/');
  const objects = openObjects();
  const encryption = encryptObjects(objects, host);
  const store = openStore(encryption);
  expect((await store.verify(old)).wrong).toEqual([]);
  const id = await putArchive(store, 2);
  await store.collect();
  expect([await listKinds(store), listKeys('blobs/')]).toEqual([[id, old], plainBlobs]);
  expect(await checkEncryption({ encryption, recipients: [] })).toMatchObject([{ ok: true, warning: true }]);
  expect(await store.remove(old)).toBe(true);
  vi.spyOn(objects, 'stream')
    .mockResolvedValueOnce(chunksOf('wrong'.repeat(99)))
    .mockResolvedValueOnce(null);
  await store.collect();
  expect(listKeys('blobs/')).toHaveLength(2);
  await store.collect();
  expect(listKeys().filter((key) => !key.startsWith('age-v1/'))).toEqual([NOTICE_KEY, NOTICE_SIGNATURE_KEY]);
  expect((await store.verify(id)).wrong).toEqual([]);
});

it('is checked by doctor, which warns about a remote store without encryption and ignores folders', async () => {
  const store = open(host);
  await putArchive(store, 1);
  const [good, wrong] = [encryptObjects(openObjects(), host), encryptObjects(openObjects(), other)];
  for (const objects of [good, wrong]) openStore(objects);
  const replicas = [
    { name: 'disk', store },
    { name: 'plain', store, encryption: { inspect: async () => null, shareKeys: vi.fn(), repairKeys: vi.fn() } },
    { name: 'opted-out', store, encryption: null },
    { name: 'good', store, encryption: good },
    { name: 'wrong', store, encryption: wrong },
  ];
  const results = await checkEncryption({ replicas, recipients: [] });
  expect(results.map(({ ok, warning }) => [ok, warning])).toEqual([
    [true, true],
    [true, undefined],
    [true, undefined],
    [false, undefined],
  ]);
});
