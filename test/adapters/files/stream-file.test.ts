// Streaming accepts only regular files.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { streamRegularFile } from '../../../src/adapters/files/stream-file.ts';

let dir: string;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'whole-file-'));
});
afterAll(() => rmSync(dir, { recursive: true, force: true }));

async function readText(path: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of streamRegularFile(path)) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}

describe('streaming a file', () => {
  it('returns all chunks', async () => {
    const path = join(dir, 'long');
    const text = 'windlass'.repeat(400_000);
    writeFileSync(path, text);
    expect((await readText(path)) === text).toBe(true);
  });

  it('rejects a named pipe without waiting for a writer', async () => {
    const path = join(dir, 'pipe');
    execFileSync('mkfifo', [path]);
    await expect(readText(path)).rejects.toMatchObject({
      code: 'FILES_FAILED',
      message: expect.stringContaining('regular file'),
    });
  });

  it('rejects a folder and a missing path', async () => {
    await expect(readText(dir)).rejects.toMatchObject({ code: 'FILES_FAILED' });
    await expect(readText(join(dir, 'none'))).rejects.toMatchObject({ code: 'FILES_FAILED' });
  });
});
