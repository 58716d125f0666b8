import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { canonicalBytes } from '../../../src/core/archive/canonical-json.ts';
import {
  encodeGroup,
  encodeManifest,
  listManifestBlobs,
  MANIFEST_VERSION,
  MAX_MANIFEST_BYTES,
  type Manifest,
  readManifest,
} from '../../../src/core/archive/manifest.ts';
import { describeTree } from '../../../src/core/archive/payload.ts';
import { Fault } from '../../../src/core/fault.ts';
import { encodeEntry, parseEntry } from '../../../src/core/self-backup/entry.ts';
import { blobOf, payloadOf, SAMPLE_TEXTS, sampleGroup, sampleManifest } from './sample.ts';

const describeFault = (read: () => unknown): string => {
  try {
    read();
  } catch (error) {
    if (error instanceof Fault) return `${error.code} ${error.message}`;
    throw error;
  }
  return 'nothing';
};
const readValue = (value: unknown): string => describeFault(() => readManifest(canonicalBytes(value)));
const without = (...fields: string[]): Record<string, unknown> =>
  Object.fromEntries(Object.entries(sampleManifest()).filter(([field]) => !fields.includes(field)));

describe('a manifest', () => {
  it('round-trips, with the SHA-256 of its bytes as its ID', () => {
    const { id, bytes } = encodeManifest(sampleManifest());
    expect(id).toBe(createHash('sha256').update(bytes).digest('hex'));
    expect(readManifest(bytes)).toEqual({ kind: 'archive', id, manifest: sampleManifest() });
  });

  it('has the same ID regardless of field order', () => {
    const reversed = Object.fromEntries(Object.entries(sampleManifest()).reverse()) as unknown as Manifest;
    expect(encodeManifest(reversed).id).toBe(encodeManifest(sampleManifest()).id);
  });

  it('has a different ID if any field differs', () => {
    const ids = new Set(
      [{}, { madeAtMs: 1 }, { replicas: { web: 3 } }, { notCaptured: ['xattrs of data'] }].map(
        (change) => encodeManifest(sampleManifest(change)).id,
      ),
    );
    expect(ids.size).toBe(4);
  });

  it('lists each blob once, sorted by digest', () => {
    const twice = sampleManifest({
      payloads: [payloadOf('data', 'zstd of a tar'), payloadOf('copy', 'zstd of a tar')],
    });
    const read = readManifest(encodeManifest(twice).bytes);
    expect(listManifestBlobs(read)).toEqual(SAMPLE_TEXTS.map(blobOf).sort((a, b) => (a.digest < b.digest ? -1 : 1)));
  });

  it('accepts bind payload paths, including the project folder itself', () => {
    const bind = (name: string) => ({ ...payloadOf(name, 'x'), kind: 'bind' as const });
    const { payloads } = sampleManifest();
    const { bytes } = encodeManifest(
      sampleManifest({ payloads: [...payloads, bind('.'), bind('./data'), bind('conf/a')] }),
    );
    expect(readManifest(bytes)).toMatchObject({ kind: 'archive' });
  });

  it('cannot be encoded if it is invalid', () => {
    expect(() => encodeManifest({ ...sampleManifest(), stack: 'No Name' })).toThrow('/stack');
    expect(() => encodeManifest(sampleManifest({ spec: { x: undefined } }))).toThrow();
    expect(() => encodeManifest(without('vars') as unknown as Manifest)).toThrow(/vars/);
  });
});

it.each(Object.keys(sampleManifest()))('refuses a manifest without %s', (field) => {
  expect(readValue(without(field))).toMatch(/^ARCHIVE_INVALID/);
});

it("reads the short manifest of a controller's backup", () => {
  const entry = { generation: 2, madeAtMs: 5, blob: blobOf('sealed') };
  expect(parseEntry('one', encodeEntry('one', entry))).toMatchObject(entry);
});

describe('a payload in a restic repository', () => {
  const id = (digit: string) => digit.repeat(64);
  const restic = { repository: id('a'), snapshot: id('b'), tree: id('c') };
  const plain = { ...payloadOf('data', 'x'), format: 'tar' as const, blob: blobOf('tar') };
  const payload = { ...plain, plainDigest: plain.blob.digest, plainBytes: plain.blob.sizeBytes, restic };
  const sample = (change: object) =>
    sampleManifest({ version: 2, payloads: [{ ...payload, ...change }] as (typeof payload)[] });

  it('round-trips and lists its blob', () => {
    const { id, bytes } = encodeManifest(sample({}));
    const read = readManifest(bytes);
    expect(read).toMatchObject({ id, manifest: { payloads: [payload] } });
    expect(listManifestBlobs(read)).toContainEqual(payload.blob);
  });

  it.each<[string, object, string]>([
    ['whose blob digest differs from its tar', { plainDigest: id('d') }, 'ARCHIVE_HOSTILE'],
    ['whose blob size differs from its tar', { plainBytes: 7 }, 'ARCHIVE_HOSTILE'],
    ['that is compressed', { format: 'tar+zstd' }, 'ARCHIVE_HOSTILE'],
    ['with a short snapshot ID', { restic: { ...restic, snapshot: 'bbbbbbbb' } }, 'ARCHIVE_INVALID'],
    ['with `latest`', { restic: { ...restic, snapshot: 'latest' } }, 'ARCHIVE_INVALID'],
    ['without a tree ID', { restic: { repository: id('a'), snapshot: id('b') } }, 'ARCHIVE_INVALID'],
  ])('%s is refused', (_, change, code) => {
    expect(readValue(sample(change))).toMatch(new RegExp(`^${code} `));
  });
});

describe('a folder that restic has walked', () => {
  const restic = { repository: 'a'.repeat(64), snapshot: 'b'.repeat(64), tree: 'c'.repeat(64), node: 'edge' };
  const payload = { ...payloadOf('data', 'x'), ...describeTree(restic, 2, 5) };
  const read = (change: object) => readValue(sampleManifest({ payloads: [{ ...payload, ...change }] }));

  it('round-trips with caveats and host names', () => {
    const caveats = [{ service: 'mq', kind: 'hostname' as const, message: 'starts empty', cure: 'set the name' }];
    const manifest = sampleManifest({ payloads: [payload], caveats, hostnames: { mq: '0123456789ab' } });
    expect(readManifest(encodeManifest(manifest).bytes).manifest).toEqual(manifest);
    expect(() => encodeManifest({ ...manifest, hostnames: { mq: 'other' } })).toThrow('hostnames');
  });

  it('is refused with another tree ID than its digest, or a node that is a path', () => {
    expect(read({ restic: { ...restic, tree: 'd'.repeat(64) } })).toMatch(/^ARCHIVE_HOSTILE /);
    expect(read({ restic: { ...restic, node: '../edge' } })).toMatch(/^ARCHIVE_INVALID /);
  });
});

describe('an untrusted manifest', () => {
  const sample = () => sampleManifest();
  it.each<[string, unknown, string]>([
    ['from a newer version', { ...sample(), version: MANIFEST_VERSION + 1 }, 'ARCHIVE_TOO_NEW'],
    ['with version 0', { ...sample(), version: 0 }, 'ARCHIVE_INVALID'],
    ['with an unknown field', { ...sample(), extra: 1 }, 'ARCHIVE_INVALID'],
    ['of another program', { format: 'restic' }, 'ARCHIVE_INVALID'],
    ['that is a list', [], 'ARCHIVE_INVALID'],
    ['that is null', null, 'ARCHIVE_INVALID'],
    [
      'with a short digest',
      { ...sample(), payloads: [{ ...payloadOf('a', 'b'), plainDigest: 'abc' }] },
      'ARCHIVE_INVALID',
    ],
    [
      'with a negative size',
      { ...sample(), payloads: [{ ...payloadOf('a', 'b'), plainBytes: -1 }] },
      'ARCHIVE_INVALID',
    ],
    [
      'with a payload twice',
      { ...sample(), payloads: [...sample().payloads, payloadOf('data', 'x')] },
      'ARCHIVE_HOSTILE',
    ],
    ['with a volume without its payload', { ...sample(), payloads: [] }, 'ARCHIVE_HOSTILE'],
    ['with a payload without its volume', { ...sample(), volumes: [] }, 'ARCHIVE_HOSTILE'],
    [
      'with one blob of two sizes',
      { ...sample(), files: [{ path: 'a', mode: '100644', blob: { ...blobOf('zstd of a tar'), sizeBytes: 1 } }] },
      'ARCHIVE_HOSTILE',
    ],
    [
      'with a bind mount outside the project',
      { ...sample(), payloads: [...sample().payloads, { ...payloadOf('../x', 'x'), kind: 'bind' }] },
      'ARCHIVE_HOSTILE',
    ],
    [
      'with an absolute Compose file',
      { ...sample(), layout: { kind: 'compose', directory: '', files: ['/etc/passwd'], profiles: [] } },
      'ARCHIVE_HOSTILE',
    ],
    ['with vault keys but no values', { ...sample(), vault: { ...sample().vault, sealed: null } }, 'ARCHIVE_HOSTILE'],
  ])('%s is refused', (_, value, code) => {
    expect(readValue(value)).toMatch(new RegExp(`^${code} `));
  });

  it.each(['/etc/passwd', '../up', 'a/../b', 'a//b', './a', 'a/', 'x'.repeat(256)])(
    'is rejected for the unsafe path %s',
    (path) => {
      const files = [{ path, mode: '100644', blob: blobOf('x') }];
      expect(readValue({ ...sampleManifest(), files })).toMatch(/^ARCHIVE_HOSTILE/);
      const app = { ...sampleManifest().app!, source: files };
      expect(readValue({ ...sampleManifest(), app })).toMatch(/^ARCHIVE_HOSTILE/);
    },
  );

  it('is rejected for a duplicate file or a file inside a file', () => {
    const file = (path: string) => ({ path, mode: '100644', blob: blobOf('x') });
    expect(readValue({ ...sampleManifest(), files: [file('a'), file('a')] })).toMatch(/HOSTILE.*twice/);
    expect(readValue({ ...sampleManifest(), files: [file('a/b'), file('a')] })).toMatch(/HOSTILE.*parent.*"a\/b"/);
  });

  const text = Buffer.from(encodeManifest(sampleManifest()).bytes).toString();
  it.each([
    ['with white space', text.replace(':', ': ')],
    ['with a key twice', text.replace('"version":1', '"version":1,"version":1')],
    ['in another order', JSON.stringify(sampleManifest())],
    ['with an unnecessary escape', text.replace('"sso"', '"ss\\u006f"')],
    ['with a number in exponent form', text.replace('"version":1', '"version":1e0')],
    ['with a byte order mark', `\ufeff${text}`],
    ['that is truncated', text.slice(0, -1)],
    ['that is nested too deeply', `${'['.repeat(100_000)}${']'.repeat(100_000)}`],
    ['that is empty', ''],
  ])('%s is not canonical', (_, written) => {
    expect(describeFault(() => readManifest(Buffer.from(written)))).toMatch(/^ARCHIVE_INVALID .*canonical JSON/);
  });

  it('is rejected if it is not UTF-8 or too large', () => {
    expect(describeFault(() => readManifest(Buffer.from([0x22, 0xff, 0x22])))).toMatch(/^ARCHIVE_INVALID/);
    expect(describeFault(() => readManifest(Buffer.alloc(MAX_MANIFEST_BYTES + 1, 0x20)))).toMatch(
      /^ARCHIVE_INVALID.*bytes/,
    );
  });
});

describe('the manifest of a group', () => {
  const a = 'a'.repeat(64);
  const b = 'b'.repeat(64);
  const members = [
    { stack: 'pg', archive: a },
    { stack: 'sso', archive: b },
  ];
  const edges = [{ consumer: 'sso', plug: 'database', provider: 'pg' }];

  it('round-trips', () => {
    const { id, bytes } = encodeGroup(sampleGroup(members, { edges }));
    expect(readManifest(bytes)).toEqual({ kind: 'group', id, manifest: sampleGroup(members, { edges }) });
  });

  it.each([
    ['without members', { members: [] }, 'ARCHIVE_INVALID'],
    ['with a stack twice', { members: [members[0], { stack: 'pg', archive: b }] }, 'ARCHIVE_HOSTILE'],
    ['with an archive twice', { members: [members[0], { stack: 'sso', archive: a }] }, 'ARCHIVE_HOSTILE'],
    ['with an edge from a non-member', { edges: [{ consumer: 'web', plug: 'db', provider: 'pg' }] }, 'ARCHIVE_HOSTILE'],
  ])('%s is refused', (_, change, code) => {
    expect(readValue({ ...sampleGroup(members), ...change })).toMatch(new RegExp(`^${code}`));
  });
});
