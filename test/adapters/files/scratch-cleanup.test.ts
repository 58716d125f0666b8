import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import {
  cleanScratchPeriodically,
  cleanTemporaryScratch,
  ScratchFolders,
} from '../../../src/adapters/files/scratch-folders.ts';

it.each(['a later command', 'the controller'])('%s removes only abandoned scratch folders', async (actor) => {
  const root = mkdtempSync(join(tmpdir(), 'wlt-scratch-'));
  onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  const stateDir = mkdtempSync(join(root, 'windlass-'));
  const folders = new ScratchFolders(join(stateDir, 'scratch'));
  const [abandoned, inUse] = [await folders.make(), await folders.make()];
  writeFileSync(`${abandoned.directory}.owner`, '{}');
  if (actor === 'a later command') await cleanTemporaryScratch(root);
  else {
    vi.useFakeTimers();
    const stop = cleanScratchPeriodically(stateDir);
    vi.advanceTimersToNextTimer();
    stop();
    vi.useRealTimers();
  }
  await expect.poll(() => existsSync(`${abandoned.directory}.owner`)).toBe(false);
  expect([existsSync(abandoned.directory), existsSync(inUse.directory)]).toEqual([false, true]);
});
