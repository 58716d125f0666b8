// The restic repositories that a release wrote give their data back. What needs no restic is in test/compat.
import { readFileSync, rmSync } from 'node:fs';
import { expect, it } from 'vitest';
import { Installation, THIRD_RELEASE } from '../compat/release.ts';

it.each([
  { source: 'main repository', flags: [], lost: [] },
  {
    source: 'encrypted replica alone',
    flags: ['--store', 'offsite'],
    lost: ['restic', 'state/archives', 'state/restic-cache', 'state/restic-copies'],
  },
])('reads a volume of release 3e1ec3ae from the $source', async ({ flags, lost }) => {
  await using installation = await Installation.unpack(THIRD_RELEASE);
  const { id, manifest } = THIRD_RELEASE.readGolden('backups-show-restic').output;
  expect(manifest.payloads).toMatchObject([{ restic: { snapshot: expect.any(String) } }]);
  for (const path of lost) rmSync(installation.pathOf(path), { recursive: true });

  await installation.run(['backups', 'verify', id, ...flags]);
  await installation.run(['backups', 'extract', id, 'data/note', '--to', 'rescued', ...flags]);
  expect(readFileSync(installation.pathOf('rescued/note'), 'utf8')).toBe('archived');
});
