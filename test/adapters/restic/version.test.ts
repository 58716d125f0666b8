// Counts how often restic is asked for its version.
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { type Run, spawnStream } from '../../../src/adapters/process/run.ts';
import { Restic } from '../../../src/adapters/restic/restic.ts';

const PROGRAM_BYTES = 25_000_000;
let root: string;
let version: string;
let calls: number;
let check: () => Promise<void>;

function install(folder: string, sizeBytes: number): void {
  mkdirSync(join(root, folder), { recursive: true });
  writeFileSync(join(root, folder, 'restic'), '');
  truncateSync(join(root, folder, 'restic'), sizeBytes);
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'windlass-restic-version-'));
  [version, calls] = ['0.18.1', 0];
  const run = (async () => {
    calls++;
    return { exitCode: 0, stdout: `restic ${version} compiled with go`, stderr: '', signal: null };
  }) as unknown as Run;
  const options = { programs: { run, spawnStream }, repository: '', passwordFile: null, cacheDirectory: null };
  check = () => new Restic(options).checkVersion(undefined);
  vi.stubEnv('PATH', [join(root, 'local'), join(root, 'system')].join(delimiter));
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  rmSync(root, { recursive: true });
});

it('asks once while the program stays the same', async () => {
  install('system', PROGRAM_BYTES);
  for (let count = 0; count < 3; count++) await check();
  expect(calls).toBe(1);
});

it.each(['system', 'local'])('notices an old restic that is installed later, in the folder %s', async (folder) => {
  install('system', PROGRAM_BYTES);
  await check();
  install(folder, PROGRAM_BYTES - 1);
  version = '0.17.3';
  await expect(check()).rejects.toMatchObject({ code: 'RESTIC_UNFIT' });
  await expect(check()).rejects.toMatchObject({ code: 'RESTIC_UNFIT' });
});

it('asks a wrapper script each time', async () => {
  install('system', 100);
  await check();
  await check();
  expect(calls).toBe(2);
});

it('asks again if the program had only just been written', async () => {
  vi.setSystemTime(vi.getRealSystemTime());
  install('system', PROGRAM_BYTES);
  await check();
  await check();
  expect(calls).toBe(2);
});
