// Several users of one mirror must not take each other for crashed.
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { RealClock } from '../../../src/adapters/clock/real-clock.ts';
import { Mirror } from '../../../src/adapters/git/mirror.ts';

it('keeps the owner file of a user that is rewriting it', async () => {
  const dir = await mkdtemp(join(tmpdir(), 'wlt-mirror-'));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const mirrors = Array.from({ length: 4 }, () => new Mirror(dir, new RealClock()));
  for (const mirror of mirrors) await mirror.open(null);
  await Promise.all(
    mirrors.map(async (mirror) => {
      for (let round = 0; round < 20; round++) await mirror.open(null);
    }),
  );
  expect(await readdir(join(dir, 'windlass-owners'))).toHaveLength(mirrors.length);
});
