// Tests which packs isomorphic-git reads, and which are left to the git client.
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { CatFileReader } from '../../../../src/adapters/git/objects/cat-file-reader.ts';
import { InProcessReader } from '../../../../src/adapters/git/objects/in-process-reader.ts';
import { PackBudget } from '../../../../src/adapters/git/objects/pack-budget.ts';
import { PackedObjects } from '../../../../src/adapters/git/objects/packed-objects.ts';
import { openRawObjects } from '../../../../src/adapters/git/objects/raw-objects.ts';
import { run, spawnStream } from '../../../../src/adapters/process/run.ts';
import { createGitFixture } from '../fixture.ts';

const MIB = 1024 * 1024;
const ctx = createGitFixture();

function openReader(maxPackBytes: number) {
  const gitDir = join(ctx.repository.path, '.git');
  const openClient = vi.fn(async () => new CatFileReader(gitDir, { run, spawnStream }));
  const reader = new InProcessReader(gitDir, { maxPackBytes, open: openClient });
  onTestFinished(() => reader.close());
  const readFile = async (path: string): Promise<string> =>
    Buffer.from((await reader.read(findBlob(path), 8 * MIB)).bytes).toString();
  return { reader, openClient, readFile };
}

const findBlob = (path: string): string => ctx.repository.git('rev-parse', `HEAD:${path}`);

/** Commits the files, repacks the repository and returns the path of its only pack, without the extension. */
function commitPacked(files: Record<string, string>, useOffsets = true): string {
  ctx.repository.commit('change', files);
  ctx.repository.git('-c', `repack.useDeltaBaseOffset=${useOffsets}`, 'repack', '-adfq');
  const directory = join(ctx.repository.path, '.git/objects/pack');
  return join(
    directory,
    readdirSync(directory)
      .find((name) => name.endsWith('.pack'))!
      .replace('.pack', ''),
  );
}

/** Git stores these 2 MB as one base of 100 kB and small deltas. */
const sharedText = randomBytes(50_000).toString('hex');
const similarFiles = Object.fromEntries(Array.from({ length: 20 }, (_, index) => [`f${index}`, sharedText + index]));

test.each([true, false])('counts the expanded size of deltas (offset deltas: %s)', async (useOffsets) => {
  expect(readFileSync(`${commitPacked(similarFiles, useOffsets)}.pack`).length).toBeLessThan(100_000);
  for (const [budget, clients] of [
    [3 * MIB, 0],
    [MIB, 1],
  ] as const) {
    const { readFile, openClient } = openReader(budget);
    expect(await Promise.all(['f3', 'f17'].map(readFile))).toEqual([`${sharedText}3`, `${sharedText}17`]);
    expect(openClient).toHaveBeenCalledTimes(clients);
  }
});

test('leaves a small pack that decompresses beyond the budget to git, which keeps the size limit', async () => {
  commitPacked({ large: 'x'.repeat(2 * MIB), small: 'y' });
  const { reader, readFile, openClient } = openReader(MIB);
  await expect(reader.read(findBlob('large'), 10)).rejects.toMatchObject({
    code: 'GIT_TOO_LARGE',
    data: { sizeBytes: 2 * MIB },
  });
  expect(await readFile('small')).toBe('y');
  expect(openClient).toHaveBeenCalledOnce();
});

test('releases the budget of packs that a repack removed', async () => {
  const { readFile, openClient } = openReader(MIB);
  for (const version of ['1', '2', '3']) {
    commitPacked({ large: 'x'.repeat(600_000), version });
    expect(await readFile('version')).toBe(version);
  }
  expect(openClient).not.toHaveBeenCalled();
});

test('gives up a cache with a removed pack long before its budget ends', async () => {
  const packs = new PackedObjects(MIB);
  const read = () => packs.read(join(ctx.repository.path, '.git/objects'), findBlob('version'));
  commitPacked({ version: '1' });
  await read();
  commitPacked({ version: '2' });
  await expect(read()).rejects.toThrow();
  expect(packs.isStale()).toBe(true);
});

test.each([MIB, 0])('ignores replace refs and expands prefixes with a budget of %i bytes', async (budget) => {
  commitPacked({ original: 'original', replacement: 'replacement' });
  const oid = findBlob('original');
  ctx.repository.git('replace', oid, findBlob('replacement'));
  const { reader, readFile } = openReader(budget);
  expect(await reader.findByPrefix(oid.slice(0, 9))).toEqual([oid]);
  expect(await reader.findByPrefix('0'.repeat(12))).toEqual([]);
  expect(await readFile('original')).toBe('original');
});

test('rejects a delta that is its own base', () => {
  const path = commitPacked(similarFiles, false);
  const listing = ctx.repository.git('verify-pack', '-v', `${path}.idx`);
  const [, oid, offset, base] = /^(\w{40}) blob +\d+ \d+ (\d+) \d+ (\w{40})$/m.exec(listing)!;
  const pack = readFileSync(`${path}.pack`);
  pack.write(oid!, pack.indexOf(base!, Number(offset), 'hex'), 'hex');
  expect(() => new PackBudget(8 * MIB).chargePack(pack, readFileSync(`${path}.idx`))).toThrow('delta chain');
});

test('verification reads the intact objects of a damaged pack through git, and asks for git if it is missing', async () => {
  const path = `${commitPacked({ file: sharedText })}.pack`;
  const oid = ctx.repository.git('rev-parse', 'HEAD');
  const damaged = readFileSync(path).fill(0, 10_000, 10_100);
  rmSync(path);
  writeFileSync(path, damaged);
  expect(await openRawObjects(ctx.repository.path).read('main')).toMatchObject({ kind: 'object', oid, type: 'commit' });
  vi.stubEnv('PATH', ctx.folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await openRawObjects(ctx.repository.path).read('main')).toMatchObject({
    reason: 'unreadable-object',
    detail: expect.stringContaining('install git'),
  });
});
