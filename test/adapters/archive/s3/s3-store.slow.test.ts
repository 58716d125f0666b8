// Tests the S3 store against injected server failures. The behaviour common to all stores is in the contract suite.
import { randomBytes } from 'node:crypto';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../../src/adapters/archive/s3/s3-objects.ts';
import { encodeManifest } from '../../../../src/core/archive/manifest.ts';
import { Fault } from '../../../../src/core/fault.ts';
import { blobOf, SAMPLE_TEXTS, sampleManifest } from '../../../core/archive/sample.ts';
import {
  catchFault,
  chunksOf,
  createS3Config,
  listReadOperations,
  putArchives,
  readAll,
  useServerDouble,
} from '../store-fixture.ts';
import { ACCESS_KEY, type S3Call, S3Double, SECRET_KEY } from './s3-double.ts';

const RETRY = { tries: 3, deadlineMs: 30_000, pauseMs: 2 };
/** Only the tests of timeouts use short ones, so that a busy machine cannot fail the others. */
const SHORT_TIMEOUTS = { deadlineMs: 400, idleMs: 300 };
const KIB = 1024;

const withSecret = (secretAccessKey: string) => async () => ({ accessKeyId: ACCESS_KEY, secretAccessKey });

describe('the s3 store', () => {
  const fixture = useServerDouble(S3Double.start);
  let double: S3Double;
  beforeEach(() => {
    double = fixture.double;
  });

  const open = (
    options: {
      bucket?: string;
      secret?: string;
      region?: string;
      deadlineMs?: number;
      lastTryMs?: number;
      idleMs?: number;
      maxKeys?: number;
      slowUplink?: boolean;
    } = {},
  ): RemoteStore => {
    const { deadlineMs = RETRY.deadlineMs, lastTryMs } = options;
    const policy = { ...RETRY, deadlineMs, ...(lastTryMs === undefined ? {} : { lastTryMs }) };
    const objects = new S3Objects({
      config: createS3Config(double, {
        prefix: 'windlass',
        ...(options.bucket === undefined ? {} : { bucket: options.bucket }),
        ...(options.region === undefined ? {} : { region: options.region }),
        ...(options.secret === undefined ? {} : { credentials: withSecret(options.secret) }),
      }),
      retry: policy,
      partBytes: 64 * KIB,
      copyPartBytes: 100 * KIB,
      idleMs: options.idleMs ?? deadlineMs,
      slowestBytesPerMs: options.slowUplink ? 128 : 1_000,
      ...(options.maxKeys === undefined ? {} : { maxKeys: options.maxKeys }),
    });
    return fixture.keep(new RemoteStore({ objects, retry: policy }));
  };

  const isBlob = (call: S3Call): boolean => call.key.includes('/blobs/');

  it('ignores the AWS_* variables of the environment', async () => {
    const decoy = await S3Double.start();
    onTestFinished(async () => {
      vi.unstubAllEnvs();
      await decoy.stop();
    });
    for (const name of ['ENDPOINT_URL', 'ENDPOINT_URL_S3', 'EC2_METADATA_SERVICE_ENDPOINT'])
      vi.stubEnv(`AWS_${name}`, decoy.endpoint);
    for (const name of ['USE_FIPS_ENDPOINT', 'USE_DUALSTACK_ENDPOINT']) vi.stubEnv(`AWS_${name}`, 'true');
    for (const name of [
      'REGION',
      'ACCESS_KEY_ID',
      'SECRET_ACCESS_KEY',
      'DEFAULTS_MODE',
      'MAX_ATTEMPTS',
      'REQUEST_CHECKSUM_CALCULATION',
    ])
      vi.stubEnv(`AWS_${name}`, 'invalid');
    expect(await open().putBlob(chunksOf('x'))).toEqual(blobOf('x'));
    expect(decoy.calls).toEqual([]);
  });

  it('caches credentials for a minute, but not a failure to load them', async () => {
    const denied = new Fault('ARCHIVE_DENIED', 'no credentials');
    const credentials = vi
      .fn(async () => ({ accessKeyId: ACCESS_KEY, secretAccessKey: SECRET_KEY, sessionToken: 'new' }))
      .mockRejectedValueOnce(denied)
      .mockResolvedValueOnce({ accessKeyId: ACCESS_KEY, secretAccessKey: SECRET_KEY, sessionToken: 'old' });
    const store = fixture.keep(
      new RemoteStore({ objects: new S3Objects({ config: createS3Config(double, { credentials }) }) }),
    );
    vi.useFakeTimers({ toFake: ['performance'] });
    onTestFinished(() => void vi.useRealTimers());
    await expect(store.list()).rejects.toBe(denied);
    for (const elapsedMs of [0, 59_000, 2_000]) {
      vi.advanceTimersByTime(elapsedMs);
      await store.list();
    }
    expect(double.calls.map((call) => call.headers['x-amz-security-token'])).toEqual(['old', 'old', 'new']);
  });

  it.each([
    ['an empty body', '', 'ARCHIVE_FAILED'],
    ['a login page', '<html><body>Sign in</body></html>', 'ARCHIVE_FAILED'],
    ['a truncated document', '<ListBucketResult><IsTruncated>false</IsTruncated>', 'ARCHIVE_FAILED'],
    [
      'a missing continuation token',
      '<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>',
      'ARCHIVE_FAILED',
    ],
    ['an oversized document', `<ListBucketResult>${' '.repeat(16 * KIB * KIB)}</ListBucketResult>`, 'ARCHIVE_DAMAGED'],
    ['an error document', '<Error><Code>QuotaExceeded</Code></Error>', 'ARCHIVE_NO_SPACE'],
  ])('does not mistake status 200 with %s for an empty listing', async (_, body, code) => {
    double.behave = () => ({ kind: 'page', status: 200, body });
    expect((await catchFault(open().list())).code).toBe(code);
  });

  it.each([
    ['malformed', '<html><hr></body>'],
    ['oversized', `<Error><Code>NoSuchBucket</Code>${' '.repeat(64 * KIB)}</Error>`],
  ])('classifies an error page that is %s by its status, and adds no retries from the SDK', async (_, body) => {
    double.behave = () => ({ kind: 'page', status: 502, body });
    expect((await catchFault(open().list())).code).toBe('ARCHIVE_UNREACHABLE');
    expect(double.calls).toHaveLength(RETRY.tries);
  });

  it('keeps the path of the endpoint', async () => {
    const config = createS3Config(double, {
      endpoint: `${double.endpoint}/archives/`,
      bucket: 'Old_Bucket',
      prefix: 'a//b',
    });
    const objects = new S3Objects({ config });
    onTestFinished(() => objects.close());
    await objects.write('key', Buffer.from('x'));
    expect([...double.objects.keys()]).toEqual(['Old_Bucket/a//b/key']);
  });

  it('reports a wrong key, region or bucket without leaking the secret', async () => {
    for (const [options, phrase] of [
      [{ secret: 'another secret of mine' }, 'SignatureDoesNotMatch'],
      [{ bucket: 'elsewhere' }, 'no such bucket'],
      [{ region: 'us-east-1' }, 'AuthorizationHeaderMalformed'],
    ] as const) {
      const store = open(options);
      for (const work of [...listReadOperations(store, 'a'.repeat(64)), () => store.putBlob(chunksOf('x'))]) {
        const fault = await catchFault(work());
        if (phrase !== 'AuthorizationHeaderMalformed') expect(fault.code).toBe('ARCHIVE_DENIED');
        expect(fault.message).toContain(phrase);
        expect(JSON.stringify([fault.message, fault.data, String(fault.cause)])).not.toContain('another secret');
      }
    }
  });

  it.each([
    ['403', { kind: 'answer', status: 403, code: 'AccessDenied' }, 'ARCHIVE_DENIED'],
    ['a persistent 503', { kind: 'answer', status: 503, code: 'SlowDown' }, 'ARCHIVE_UNREACHABLE'],
    ['a cut connection', { kind: 'cut', when: 'before' }, 'ARCHIVE_UNREACHABLE'],
    ['silence', { kind: 'hang' }, 'ARCHIVE_UNREACHABLE'],
    ['the 404 of a proxy', { kind: 'page', status: 404 }, 'ARCHIVE_FAILED'],
    ['a redirect', { kind: 'answer', status: 301, code: 'PermanentRedirect' }, 'ARCHIVE_DENIED'],
    ['a missing bucket', { kind: 'answer', status: 404, code: 'NoSuchBucket' }, 'ARCHIVE_DENIED'],
  ] as const)('does not mistake %s for a missing object', async (_, behaviour, code) => {
    const store = open(behaviour.kind === 'hang' ? SHORT_TIMEOUTS : {});
    const { digest } = await open().putBlob(chunksOf('there'));
    double.behave = () => behaviour;
    for (const work of listReadOperations(store, digest)) expect((await catchFault(work())).code).toBe(code);
  });

  it('retries when an error document is truncated', async () => {
    const store = open();
    double.behave = ({ nth }) => (nth === 1 ? { kind: 'answer', status: 404, breaksOff: true } : null);
    expect(await store.hasBlob('b'.repeat(64))).toBe(false);
    expect(double.calls).toHaveLength(2);
  });

  it('does not retry a missing object', async () => {
    const store = open();
    expect((await catchFault(store.manifest('b'.repeat(64)))).code).toBe('ARCHIVE_MISSING');
    expect(await store.hasBlob('b'.repeat(64))).toBe(false);
    expect(double.calls).toHaveLength(2);
  });

  it.each([
    ['busy', { kind: 'answer', status: 503, code: 'SlowDown' }],
    ['disconnected before the request', { kind: 'cut', when: 'before' }],
    ['disconnected after handling the request', { kind: 'cut', when: 'after' }],
    ['silent', { kind: 'hang' }],
  ] as const)('retries and succeeds when the server is %s', async (_, behaviour) => {
    const store = open(behaviour.kind === 'hang' ? { ...SHORT_TIMEOUTS, lastTryMs: 30_000 } : {});
    double.behave = (call) => (call.nth === 1 && (isBlob(call) || call.key.includes('/incoming/')) ? behaviour : null);
    const content = randomBytes(300 * KIB);
    const blob = await store.putBlob(chunksOf(content));
    expect((await readAll(store.readBlob(blob.digest))).equals(content)).toBe(true);
    const announced = blobOf('announced');
    expect(await store.putBlob(chunksOf('announced'), undefined, announced)).toEqual(announced);
    // An upload whose ID was lost cannot be aborted, but it has no parts.
    for (const upload of double.uploads.values()) expect(upload.parts.size).toBe(0);
  });

  it('resumes an interrupted download', async () => {
    const store = open();
    const content = randomBytes(700 * KIB);
    const { digest } = await store.putBlob(chunksOf(content));
    let cuts = 0;
    double.behave = (call) => {
      const isRead = call.method === 'GET' && isBlob(call) && call.headers.range !== 'bytes=0-0';
      return isRead && cuts++ < 8 ? { kind: 'cut-body', atByte: 70 * KIB } : null;
    };
    expect((await readAll(store.readBlob(digest))).equals(content)).toBe(true);
    expect(cuts).toBeGreaterThan(5);
  });

  it('times out a stalled download', async () => {
    const store = open(SHORT_TIMEOUTS);
    const { digest } = await open().putBlob(chunksOf(randomBytes(700 * KIB)));
    double.behave = (call) =>
      call.method === 'GET' && isBlob(call) && call.headers.range !== 'bytes=0-0' ? { kind: 'hang' } : null;
    const fault = await catchFault(readAll(store.readBlob(digest)));
    expect(fault.code).toBe('ARCHIVE_UNREACHABLE');
    expect(fault.message).toContain('no data');
  });

  it('times out a listing and a download that arrive byte by byte', async () => {
    const store = open({ ...SHORT_TIMEOUTS, idleMs: 30_000 });
    const { digest } = await open().putBlob(chunksOf(randomBytes(60 * KIB)));
    double.behave = (call) =>
      call.method === 'GET' && (call.query.has('list-type') || (isBlob(call) && call.headers.range !== 'bytes=0-0'))
        ? { kind: 'drip', everyMs: 20 }
        : null;
    const before = double.calls.length;
    expect(await catchFault(store.list())).toMatchObject({ code: 'ARCHIVE_UNREACHABLE' });
    // The total time limit ends the retries early.
    expect(double.calls.length - before).toBeLessThan(RETRY.tries);
    const fault = await catchFault(readAll(store.readBlob(digest)));
    expect(fault).toMatchObject({ code: 'ARCHIVE_UNREACHABLE', message: expect.stringContaining('less than 16 KiB') });
  });

  it('does not time out because of a slow consumer', async () => {
    const store = open({ idleMs: 60 });
    const content = randomBytes(300 * KIB);
    const { digest } = await store.putBlob(chunksOf(content));
    const chunks: Uint8Array[] = [];
    for await (const chunk of store.readBlob(digest)) {
      if (chunks.length === 0) await new Promise((resolve) => setTimeout(resolve, 200));
      chunks.push(chunk);
    }
    expect(Buffer.concat(chunks).equals(content)).toBe(true);
  });

  it('detects corrupted content at the end of a download', async () => {
    const store = open();
    const { digest } = await store.putBlob(chunksOf(randomBytes(9 * KIB)));
    double.behave = (call) => (isBlob(call) ? { kind: 'spoil' } : null);
    expect((await catchFault(readAll(store.readBlob(digest)))).code).toBe('ARCHIVE_DAMAGED');
  });

  it('extends the deadline of an upload according to its size', async () => {
    const store = open({ ...SHORT_TIMEOUTS, slowUplink: true });
    const content = randomBytes(60 * KIB);
    // The delay exceeds the base deadline, but 60 KiB add about half a second to it.
    double.behave = (call) => (call.method === 'PUT' && isBlob(call) ? { kind: 'late', afterMs: 550 } : null);
    const blob = await store.putBlob(chunksOf(content));
    expect(blob.sizeBytes).toBe(content.length);
    double.behave = (call) => (call.method === 'PUT' && isBlob(call) ? { kind: 'hang' } : null);
    expect((await catchFault(store.putBlob(chunksOf(randomBytes(60 * KIB))))).code).toBe('ARCHIVE_UNREACHABLE');
  });

  it.each([
    ['in one call', 150],
    ['in parts', 333],
  ])('copies a blob of unknown digest to its key %s, and leaves no temporary object', async (_, kib) => {
    const store = open();
    const content = randomBytes(kib * KIB + 7);
    const { digest } = await store.putBlob(chunksOf(content.subarray(0, 100), content.subarray(100)));
    const key = `windlass/blobs/sha256/${digest.slice(0, 2)}/${digest}`;
    expect((await double.content(key)).equals(content)).toBe(true);
    expect([...double.objects.keys()].filter((objectKey) => objectKey.includes('/incoming/'))).toEqual([]);
    expect(double.uploads.size).toBe(0);
  });

  it('uploads a blob of known digest directly to its key, and only if the content matches', async () => {
    const store = open();
    const content = randomBytes(200 * KIB);
    const { digest, sizeBytes } = await open().putBlob(chunksOf(content));
    const key = `windlass/blobs/sha256/${digest.slice(0, 2)}/${digest}`;
    double.objects.delete(key);
    const other = Buffer.from(content);
    other[other.length - 1]! ^= 1;
    const fault = await catchFault(store.putBlob(chunksOf(other), undefined, { digest, sizeBytes }));
    expect(fault.code).toBe('ARCHIVE_DAMAGED');
    expect(double.objects.has(key)).toBe(false);
    expect(double.uploads.size, 'the upload was aborted').toBe(0);
    await store.putBlob(chunksOf(content), undefined, { digest, sizeBytes });
    expect(double.objects.has(key)).toBe(true);
    expect(double.calls.some((call) => call.headers['x-amz-copy-source'] && call.nth > 1)).toBe(false);
  });

  it.each(['known', 'refused', 'ignored'] as const)(
    'lists an archive once on a server where If-None-Match is %s',
    async (conditions) => {
      double.conditions = conditions;
      const store = open();
      for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
      const { bytes, id } = encodeManifest(sampleManifest());
      await store.putManifest(bytes, 'signed');
      await open().putManifest(bytes, 'signed by another');
      expect(await store.manifest(id)).toMatchObject({ signature: 'signed' });
      expect(await store.list()).toHaveLength(1);
    },
  );

  it('does not overwrite a manifest that another writer stored first', async () => {
    const store = open();
    for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
    const { bytes, id } = encodeManifest(sampleManifest());
    let raced = false;
    double.behave = (call) => {
      if (call.method === 'PUT' && call.key.endsWith('.json') && !raced) {
        raced = true;
        void double.replace(call.key, bytes);
      }
      return null;
    };
    expect(await store.putManifest(bytes, 'signed')).toBe(id);
    const puts = double.calls.filter((call) => call.method === 'PUT' && call.key.endsWith('.json'));
    expect(puts.every((call) => call.headers['if-none-match'] === '*')).toBe(true);
  });

  it('lists nothing when the manifest upload fails', async () => {
    const store = open();
    for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
    double.behave = (call) =>
      call.method === 'PUT' && call.key.endsWith('.json') ? { kind: 'answer', status: 503, code: 'SlowDown' } : null;
    const { bytes } = encodeManifest(sampleManifest());
    expect((await catchFault(store.putManifest(bytes, 'signed'))).code).toBe('ARCHIVE_UNREACHABLE');
    double.behave = () => null;
    expect(await store.list()).toEqual([]);
    await store.putManifest(bytes, 'signed');
    expect(await store.list()).toHaveLength(1);
  });

  it('reads every page of a listing, and fails if a page fails', async () => {
    double.pageSize = 3;
    const store = open();
    await putArchives(store, 8);
    expect(await open().list()).toHaveLength(8);
    double.behave = (call) =>
      call.query.has('continuation-token') ? { kind: 'late-error', code: 'InternalError' } : null;
    expect((await catchFault(open().list())).code).toBe('ARCHIVE_UNREACHABLE');
  });

  it('rejects a listing that exceeds the key limit', async () => {
    double.pageSize = 3;
    const store = open();
    await putArchives(store, 4);
    const fault = await catchFault(open({ maxKeys: 7 }).list());
    expect(fault).toMatchObject({ code: 'ARCHIVE_FAILED', message: expect.stringContaining('more than 7') });
    expect(await open({ maxKeys: 8 }).list()).toHaveLength(4);
  });

  it('aborts its own stale uploads on every page, and no others', async () => {
    double.pageSize = 2;
    const old = Date.now() - 8 * 86_400_000;
    for (let index = 0; index < 7; index++)
      double.uploads.set(`old-${index}`, { key: `windlass/incoming/${index}.part`, beganMs: old, parts: new Map() });
    double.uploads.set('young', { key: 'windlass/incoming/9.part', beganMs: Date.now(), parts: new Map() });
    double.uploads.set('strange', { key: 'windlass/photos/1.jpg', beganMs: old, parts: new Map() });
    await open().collect();
    expect([...double.uploads.keys()].sort()).toEqual(['strange', 'young']);
  });

  it('detects an error document with status 200', async () => {
    const store = open();
    double.behave = (call) =>
      call.method === 'POST' && call.query.has('uploadId') ? { kind: 'late-error', code: 'InternalError' } : null;
    expect((await catchFault(store.putBlob(chunksOf(randomBytes(200 * KIB))))).code).toBe('ARCHIVE_UNREACHABLE');
    expect([...double.objects.keys()].filter((key) => key.includes('/blobs/'))).toEqual([]);
  });

  it('reports a full server', async () => {
    const store = open();
    double.behave = (call) =>
      call.method === 'PUT' && isBlob(call) ? { kind: 'answer', status: 507, code: 'XMinioStorageFull' } : null;
    expect((await catchFault(store.putBlob(chunksOf('x')))).code).toBe('ARCHIVE_NO_SPACE');
  });

  it('aborts the upload when the source fails, and collects the blobs of a writer whose marker has expired', async () => {
    const store = open();
    const failing = async function* () {
      yield randomBytes(200 * KIB);
      throw new Fault('PAYLOAD_FAILED', 'the source broke');
    };
    expect((await catchFault(store.putBlob(failing()))).code).toBe('PAYLOAD_FAILED');
    expect(double.uploads.size).toBe(0);

    const { digest } = await store.putBlob(chunksOf('kept by a living writer'));
    const other = open();
    expect(await other.collect()).toEqual({ blobs: 0, sizeBytes: 0, deferred: expect.any(String) });
    // Simulate kill -9: the marker stays and is no longer renewed.
    for (const [key, object] of double.objects)
      if (key.includes('/notes/writers/')) double.objects.set(key, { ...object, atMs: Date.now() - 61 * 60_000 });
    expect(await other.collect()).toMatchObject({ blobs: 1 });
    expect(await other.hasBlob(digest)).toBe(false);
  });

  it('waits for a running collector until its marker expires', async () => {
    const store = open();
    const key = 'windlass/notes/collectors/other';
    await double.replace(key, Buffer.from('{}'));
    let isPut = false;
    const putting = store.putBlob(chunksOf('x')).then(() => {
      isPut = true;
    });
    await new Promise((resolve) => setTimeout(resolve, 300));
    expect(isPut).toBe(false);
    double.objects.set(key, { ...double.objects.get(key)!, atMs: Date.now() - 11 * 60_000 });
    await putting;
    expect(isPut).toBe(true);
  });
});
