// Counts the programs that run to name the helper image, with and without an entry in the cache.
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { DiskCache } from '../../../src/adapters/archive/remote/disk-cache.ts';
import { buildImageArchive, type ImageArchive } from '../../../src/adapters/docker/helper/image-archive.ts';
import type { Run, RunInput } from '../../../src/adapters/process/run.ts';

let root: string;
let calls: number;

const run = (async ({ args }: RunInput) => {
  calls++;
  const stdout = args[0] === '--version' ? 'tar (GNU tar)' : `\tlibc.so => ${join(root, 'libc.so')} (0x1)\n`;
  return { exitCode: 0, stdout, stderr: '', signal: null };
}) as unknown as Run;

const build = (): Promise<ImageArchive> => buildImageArchive(run, 'restic', new DiskCache(join(root, 'cache')));

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'windlass-image-archive-'));
  for (const name of ['restic', 'libc.so']) writeFileSync(join(root, name), name);
  vi.stubEnv('PATH', root);
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  rmSync(root, { recursive: true });
});

it('gives a later process the same image without running a program', async () => {
  const first = await build();
  calls = 0;
  const second = await build();
  expect(calls).toBe(0);
  expect(second.name).toBe(first.name);
  expect((await second.pack()).equals(await first.pack())).toBe(true);
});

it.each(['restic', 'libc.so'])('names another image after an upgrade of %s', async (file) => {
  const before = await build();
  appendFileSync(join(root, file), 'upgraded');
  const after = await build();
  expect(after.name).not.toBe(before.name);
  expect(after.name).toBe((await buildImageArchive(run, 'restic')).name);
});
