// Tests what a prune deletes from a repository that had no room for its lock.
import { expect, it } from 'vitest';
import { openMemoryFiles } from '../../../src/adapters/restic/in-store/memory-files.ts';
import { FullStoreView } from '../../../src/adapters/restic/prune/full-store.ts';
import { toFilePath } from '../../../src/adapters/restic/repository-files.ts';
import { Fault, type FaultCode } from '../../../src/core/fault.ts';

const BYTES = Buffer.from('x');
const locate = (folder: string, digit: string): string => toFilePath(folder, digit.repeat(64));
const PACK = locate('data/', '1');
const LOCK = locate('locks/', '2');

function openRefusing(code: FaultCode) {
  const stored = new Map<string, Uint8Array>([PACK, locate('snapshots/', '3')].map((path) => [path, BYTES]));
  const refusing = { ...openMemoryFiles('memory', stored), write: () => Promise.reject(new Fault(code, 'refused')) };
  return { stored, files: new FullStoreView(refusing, { maxPackBytes: 0, mayDelayIndex: true }).files };
}

it('deletes from a full store without a lock', async () => {
  const { stored, files } = openRefusing('ARCHIVE_NO_SPACE');
  await files.write(LOCK, BYTES);
  await files.remove(PACK);
  expect(stored.has(PACK)).toBe(false);
});

it('does not go on without a lock if the key is denied', async () => {
  await expect(openRefusing('ARCHIVE_DENIED').files.write(LOCK, BYTES)).rejects.toMatchObject({
    code: 'ARCHIVE_DENIED',
  });
});

it.each(['locks/', 'snapshots/'])('deletes nothing once another program has written to %s', async (folder) => {
  const { stored, files } = openRefusing('ARCHIVE_NO_SPACE');
  await files.write(LOCK, BYTES);
  stored.set(locate(folder, '4'), BYTES);
  await expect(files.remove(PACK)).rejects.toMatchObject({ code: 'REPOSITORY_LOCKED' });
  expect(stored.has(PACK)).toBe(true);
});
