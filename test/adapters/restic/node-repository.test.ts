// Tests the locks of a restic repository in a store whose credentials may not delete.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { run, spawnStream } from '../../../src/adapters/process/run.ts';
import { openMemoryFiles } from '../../../src/adapters/restic/in-store/memory-files.ts';
import { NodeRepository } from '../../../src/adapters/restic/in-store/node-repository.ts';
import { Fault } from '../../../src/core/fault.ts';

it('hides only those locks that it has released and could not delete', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'wl-records-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const stored = openMemoryFiles('a bucket', new Map([['locks/foreign', new Uint8Array()]]));
  const { files } = new NodeRepository({
    programs: { run, spawnStream },
    cacheDirectory: null,
    files: { ...stored, remove: () => Promise.reject(new Fault('ARCHIVE_DENIED', 'no deletes')) },
    directory,
    create: undefined,
    isExternal: false,
  }).options;
  for (const name of ['released', 'held']) await files.write(`locks/${name}`, new Uint8Array());
  await expect(files.remove('locks/released')).rejects.toMatchObject({ code: 'ARCHIVE_DENIED' });
  expect((await files.list('locks/')).map(({ name }) => name)).toEqual(['foreign', 'held']);
});
