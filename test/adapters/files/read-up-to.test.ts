import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readUpTo } from '../../../src/adapters/files/read-up-to.ts';

it('reads a file up to the limit, returns null above it, and leaves the handle open', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-read-'));
  const path = join(folder, 'a');
  writeFileSync(path, 'x'.repeat(200_000));
  const handle = await open(path, 'r+');
  try {
    expect((await readUpTo(handle, 200_000))?.length).toBe(200_000);
    expect(await readUpTo(handle, 199_999)).toBe(null);
    await handle.truncate(0);
    expect(await readUpTo(handle, 0)).toEqual(Buffer.alloc(0));
  } finally {
    await handle.close();
    rmSync(folder, { recursive: true });
  }
});
