// Scratch cleanup runs in the background, so it must not race with the removal of a temporary state directory.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { ScratchFolders } from '../../../src/adapters/files/scratch-folders.ts';

it('creates no directory', async () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'wlt-scratch-'));
  onTestFinished(() => rmSync(stateDir, { recursive: true }));
  await new ScratchFolders(join(stateDir, 'scratch')).clean();
  expect(readdirSync(stateDir)).toEqual([]);
});

it('removes links of any name, and not what they lead to', async () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'wlt-scratch-é-'));
  onTestFinished(() => rmSync(stateDir, { recursive: true }));
  const data = join(stateDir, 'data');
  mkdirSync(data);
  writeFileSync(join(data, 'file'), '');
  const { directory, dispose } = await new ScratchFolders(join(stateDir, 'scratch')).create();
  symlinkSync(data, join(directory, 'données'));
  symlinkSync('missing', join(directory, 'dangling'));
  await dispose();
  expect(readdirSync(join(stateDir, 'scratch'))).toEqual([]);
  expect(readdirSync(data)).toEqual(['file']);
});
