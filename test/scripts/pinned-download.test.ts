// A release packs a downloaded program only if it has the pinned checksum.
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { downloadPinned } from '../../scripts/release/upstream.ts';

it('saves a download only if it has the pinned checksum', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-download-'));
  const server = createServer((_request, response) => response.end('program')).listen(0, '127.0.0.1');
  onTestFinished(() => {
    server.close().closeAllConnections();
    rmSync(folder, { recursive: true });
  });
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as { port: number }).port}/program.bz2`;

  await expect(downloadPinned(url, hash('sha256', 'another'), folder)).rejects.toThrow(hash('sha256', 'program'));
  expect(readdirSync(folder)).toEqual([]);
  expect(readFileSync(await downloadPinned(url, hash('sha256', 'program'), folder), 'utf8')).toBe('program');
});
