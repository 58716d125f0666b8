// Simulated time stands still during real work, however long that takes, but not for work that waits for the test.
import { execFileSync, spawn } from 'node:child_process';
import { pbkdf2, randomBytes } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { promisify } from 'node:util';
import { createGzip, gunzip, gzip, zstdCompress } from 'node:zlib';
import { describe, expect, it, onTestFinished } from 'vitest';
import { withStoreLock } from '../../src/adapters/archive/store-lock.ts';
import { CatFileReader } from '../../src/adapters/git/objects/cat-file-reader.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { SimEnvironment } from './sim-environment.ts';
import { SimulatedClock } from './simulated-clock.ts';

const PROGRAM = { cwd: '/', env: { PATH: process.env['PATH'] ?? '' }, deadlineMs: 60_000 };

/** Makes the next calls wait for a thread, as on a busy machine. */
function occupyThreads(): void {
  for (let thread = 0; thread < 4; thread++) pbkdf2('', '', 20_000, 32, 'sha256', () => {});
}

function readGitObject(directory: string): Promise<unknown> {
  const git = (...args: string[]) => String(execFileSync('git', ['-C', directory, ...args], { input: '' })).trim();
  git('init', '--quiet', '--bare');
  const reader = new CatFileReader(directory, { run, spawnStream });
  onTestFinished(() => reader.close());
  return reader.read(git('hash-object', '-w', '--stdin'), 1);
}

function contendForLock(directory: string): Promise<unknown> {
  const lock = () => withStoreLock(`${directory}/lock`, 60_000, () => stat(directory));
  return Promise.all(Array.from({ length: 8 }, lock));
}

describe.each<[string, (directory: string) => Promise<unknown>]>([
  ['a file call', stat],
  ['key generation', () => crypto.subtle.generateKey('X25519', true, ['deriveBits'])],
  ['gzip', () => promisify(gzip)(randomBytes(200_000))],
  ['zstd', () => promisify(zstdCompress)('text')],
  ['a failing decompression', () => promisify(gunzip)('text').catch(() => {})],
  ['a program', () => run({ ...PROGRAM, program: 'sleep', args: ['0.05'] })],
  ['a read from git', readGitObject],
  ["a wait for the store's lock", contendForLock],
])('%s takes no simulated time', (_name, work) => {
  it.each(['advance', 'run'])('in %s', async (driver) => {
    const sim = new SimEnvironment();
    onTestFinished(() => sim.dispose());
    const startMs = sim.clock.nowMs();
    const elapsed = sim.clock.sleep(10).then(async () => {
      occupyThreads();
      await work(sim.dir);
      return sim.clock.nowMs() - startMs;
    });
    await (driver === 'run' ? sim.run(elapsed) : sim.clock.advance(1_000));
    expect(await elapsed).toBe(10);
  });
});

it('lets time pass beside a server, a program that waits for input and a stream that nobody reads', async () => {
  const server = spawn('sleep', ['600'], { stdio: 'ignore' });
  const session = await spawnStream({ ...PROGRAM, program: 'cat', args: [] });
  const stream = createGzip().end(randomBytes(1_000_000));
  onTestFinished(async () => {
    server.kill();
    stream.destroy();
    session.stdout.resume();
    await session.kill();
  });
  const clock = new SimulatedClock({ startMs: 0 });
  await clock.advance(1_000);
  expect(clock.nowMs()).toBe(1_000);
});

it('never goes back when two callers advance it', async () => {
  const clock = new SimulatedClock({ startMs: 0 });
  await Promise.all([clock.advance(1_000), clock.advance(50)]);
  expect(clock.nowMs()).toBe(1_000);
});
