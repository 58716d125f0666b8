// Tests the cleanup after a failed fetch.
import { existsSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { RealClock } from '../../../src/adapters/clock/real-clock.ts';
import { Mirror } from '../../../src/adapters/git/mirror.ts';

it('removes leftovers but keeps newer files, which may belong to another process', async () => {
  const dir = join(mkdtempSync(join(tmpdir(), 'wlt-mirror-')), 'fleet.git');
  const mirror = new Mirror(dir, new RealClock());
  try {
    await mirror.open('/source');
    const leftover = join(dir, 'objects', 'pack', 'tmp_pack_left');
    const newer = join(dir, 'objects', 'pack', 'tmp_pack_coming');
    const lock = join(dir, 'refs', 'windlass', 'fetched.lock');
    mkdirSync(join(dir, 'refs', 'windlass'), { recursive: true });
    for (const path of [leftover, newer, lock]) writeFileSync(path, '');
    const soon = new Date(Date.now() + 60_000);
    utimesSync(newer, soon, soon);
    await mirror.cleanUpFailedFetch();
    expect([leftover, newer, lock].map((path) => existsSync(path))).toEqual([false, true, false]);
  } finally {
    await mirror.close();
    rmSync(join(dir, '..'), { recursive: true });
  }
});
