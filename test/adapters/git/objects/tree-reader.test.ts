import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { type ObjectReader, verifyObjectHash } from '../../../../src/adapters/git/objects/object-reader.ts';
import { TreeReader } from '../../../../src/adapters/git/objects/tree-reader.ts';
import { readCpuMs } from '../../../cpu-time.ts';
import { catchFault, treeBytes } from '../fixture.ts';

const BLOB = '1'.repeat(40);

/** An in-memory object store. */
class MemoryObjects implements ObjectReader {
  readonly objects = new Map<string, Buffer>();
  reads = 0;

  tree(entries: Parameters<typeof treeBytes>[0]): string {
    return this.put(treeBytes(entries));
  }

  put(bytes: Buffer): string {
    const oid = createHash('sha1').update(`tree ${bytes.length}\0`).update(bytes).digest('hex');
    this.objects.set(oid, bytes);
    return oid;
  }

  async read(oid: string) {
    this.reads += 1;
    return verifyObjectHash(oid, 'tree', this.objects.get(oid)!);
  }

  async close() {}
}

async function catchMessage(entries: Parameters<typeof treeBytes>[0]): Promise<string> {
  const objects = new MemoryObjects();
  const fault = await catchFault(new TreeReader(objects).list('c', objects.tree(entries)));
  expect(fault.code).toBe('GIT_REFUSED');
  return fault.message;
}

describe('a hostile tree is refused, with its reason', () => {
  test.each([
    [
      'twice',
      [
        ['100644', 'a', BLOB],
        ['100644', 'a', BLOB],
      ],
    ],
    [
      'twice',
      [
        ['100644', 'a', BLOB],
        ['100644', 'a-', BLOB],
        ['40000', 'a', BLOB],
      ],
    ],
    [
      'not sorted',
      [
        ['100644', 'b', BLOB],
        ['100644', 'a', BLOB],
      ],
    ],
    [
      'not sorted',
      [
        ['40000', 'a', BLOB],
        ['100644', 'a.', BLOB],
      ],
    ],
    ['without a name', [['100644', '', BLOB]]],
    ['a slash', [['100644', 'a/b', BLOB]]],
    ['named "."', [['40000', '.', BLOB]]],
    ['named ".."', [['40000', '..', BLOB]]],
    ['reserved', [['40000', '.git', BLOB]]],
    ['reserved', [['40000', '.GIT', BLOB]]],
    ['reserved', [['40000', '.git ', BLOB]]],
    ['reserved', [['40000', '.git::$INDEX_ALLOCATION', BLOB]]],
    ['reserved', [['40000', 'GIT~1', BLOB]]],
    ['reserved', [['40000', '.g\u200cit', BLOB]]],
    ['invalid mode', [['777', 'a', BLOB]]],
    ['invalid mode', [['10064x', 'a', BLOB]]],
    ['invalid mode', [['020644', 'a', BLOB]]],
  ] as const)('%s: %j', async (reason, entries) => {
    expect(await catchMessage(entries)).toContain(reason);
  });

  test('truncated', async () => {
    const whole = treeBytes([['100644', 'a', BLOB]]);
    for (const length of [1, 6, 7, 8, 20, whole.length - 1]) {
      const objects = new MemoryObjects();
      const oid = objects.put(whole.subarray(0, length));
      expect((await catchFault(new TreeReader(objects).list('c', oid))).message).toContain('truncated');
    }
  });

  test('too deep', async () => {
    const objects = new MemoryObjects();
    let oid = objects.tree([['100644', 'a', BLOB]]);
    for (let depth = 0; depth < 66; depth += 1) oid = objects.tree([['40000', 'a', oid]]);
    expect((await catchFault(new TreeReader(objects).list('c', oid))).message).toContain('folders deep');
  });

  test('a git bomb that expands to a billion files', async () => {
    const objects = new MemoryObjects();
    let oid = objects.tree([['100644', 'a', BLOB]]);
    for (let depth = 0; depth < 30; depth += 1) {
      oid = objects.tree([
        ['40000', 'a', oid],
        ['40000', 'b', oid],
      ]);
    }
    const startedAt = readCpuMs();
    expect((await catchFault(new TreeReader(objects).list('c', oid))).message).toContain('more than 200000 files');
    expect(readCpuMs() - startedAt).toBeLessThan(5_000);
  });

  test('too many files', async () => {
    const objects = new MemoryObjects();
    const many = Array.from(
      { length: 3_000 },
      (_, index) => ['100644', `f${String(index).padStart(6, '0')}`, BLOB] as const,
    );
    const folders = Array.from(
      { length: 70 },
      (_, index) =>
        [
          '40000',
          `d${String(index).padStart(3, '0')}`,
          objects.tree([...many, ['100644', `g${index}`, BLOB]]),
        ] as const,
    );
    expect((await catchFault(new TreeReader(objects).list('c', objects.tree(folders)))).message).toContain(
      'more than 200000',
    );
  });
});

test('modes of old tools are read as git reads them', async () => {
  const objects = new MemoryObjects();
  const empty = objects.tree([]);
  const oid = objects.tree([
    ['100664', 'a', BLOB],
    ['100775', 'b', BLOB],
    ['120000', 'c', BLOB],
    ['160000', 'd', BLOB],
    ['040000', 'e', empty],
  ]);
  const { entries, trees } = await new TreeReader(objects).list('c', oid);
  expect(entries.map(({ path, mode }) => `${mode} ${path}`)).toEqual(['100644 a', '100755 b', '120000 c', '160000 d']);
  expect(trees.get('e')).toBe(empty);
});

test('names that are not UTF-8 stay distinct', async () => {
  const objects = new MemoryObjects();
  const oid = objects.tree(
    [
      ['100644', 'k\u00e4se', BLOB],
      ['100644', Buffer.from([0x6b, 0xe4, 0x73]), BLOB],
      ['100644', Buffer.from([0x6b, 0xf5, 0xc3, 0xa4]), BLOB],
      ['100644', 'k\ufffd', BLOB],
    ].sort(([, left], [, right]) => Buffer.compare(Buffer.from(left as string), Buffer.from(right as string))) as never,
  );
  const { entries } = await new TreeReader(objects).list('c', oid);
  expect(entries.map(({ path }) => path).sort()).toEqual(['k\u00e4se', 'k\udce4s', 'k\udcf5\u00e4', 'k\ufffd'].sort());
});

test('a commit that changes one folder reads only the changed trees', async () => {
  const objects = new MemoryObjects();
  const folder = (text: string) =>
    objects.tree([['100644', 'compose.yaml', createHash('sha1').update(text).digest('hex')]]);
  const stacks = Array.from(
    { length: 1_000 },
    (_, index) => ['40000', `s${String(index).padStart(4, '0')}`, folder(`${index}`)] as const,
  );
  const reader = new TreeReader(objects);
  const buildRoot = (entries: typeof stacks) => objects.tree([['40000', 'stacks', objects.tree(entries)]]);
  await reader.list('one', buildRoot(stacks));
  objects.reads = 0;
  const changed = stacks.map((entry) => (entry[1] === 's0500' ? (['40000', 's0500', folder('new')] as const) : entry));
  await reader.list('two', buildRoot(changed));
  expect(objects.reads).toBe(3);
});
