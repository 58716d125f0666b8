// A volume that holds only mount points is no data.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { LocalHostFiles } from '../../../src/adapters/files/host-files.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { inspectLocation } from '../../../src/operations/storage/inspect-location.ts';

it.each<[string, Record<string, string | null>, string]>([
  ['nested empty folders', { '18/docker': null, data: null }, 'empty'],
  ['the empty file of a mount', { 'conf/app.ini': '' }, 'empty'],
  ['a file that a mount hides', { 'conf/app.ini': 'secret' }, 'filled'],
  ['another empty file', { data: null, installed: '' }, 'filled'],
  ['a file in a mount point', { '18/docker/PG_VERSION': '18' }, 'filled'],
  ['a git repository', { 'wiki/.git/HEAD': 'ref' }, 'filled'],
  ['entries that the host does not show', {}, 'filled'],
])('judges a volume with %s', async (_name, entries, state) => {
  const mountpoint = mkdtempSync(join(tmpdir(), 'windlass-volume-'));
  onTestFinished(() => rmSync(mountpoint, { recursive: true }));
  for (const [path, content] of Object.entries(entries)) {
    mkdirSync(join(mountpoint, content === null ? path : dirname(path)), { recursive: true });
    if (content !== null) writeFileSync(join(mountpoint, path), content);
  }
  const payloads = { findContents: async () => 'filled', inspectVolume: async () => ({ mountpoint }) };
  const deps = { payloads, hostFiles: new LocalHostFiles() } as unknown as Dependencies;
  const volume = { kind: 'volume', node: 'local', name: 'data' } as const;
  expect(await inspectLocation(deps, volume, { stack: 'db', mountPoints: ['conf/app.ini'] })).toMatchObject({ state });
});
