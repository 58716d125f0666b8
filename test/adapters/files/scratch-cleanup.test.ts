// Scratch cleanup runs in the background, so it must not race with the removal of a temporary state directory.
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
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
