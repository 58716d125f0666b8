// Loading `reconcile.schedule` from windlass.yaml.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';

function load(schedule: string) {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-schedule-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const config = join(folder, 'windlass.yaml');
  writeFileSync(config, `apiVersion: windlass/v1\nkind: Controller\nreconcile:\n  schedule: ${schedule}\n`);
  return loadSettings({ config });
}

it.each([
  ['"0 3 * * *"', 'UTC'],
  ['{ cron: "0 3 * * *" }', 'UTC'],
  ['{ cron: "0 3 * * *", timezone: Asia/Tokyo }', 'Asia/Tokyo'],
])('accepts %s', async (schedule, timezone) => {
  expect((await load(schedule)).schedule).toEqual({ cron: '0 3 * * *', timezone });
});

it.each([
  ['daily', 13],
  ['"61 3 * * *"', 13],
  ['"0 0 3 * * *"', 13],
  ['{ cron: "0 3 30 2 *" }', 21],
  ['{ cron: "0 3 * * *", timezone: Mars/Olympus }', 44],
])('rejects %s with its position', async (schedule, column) => {
  await expect(load(schedule)).rejects.toMatchObject({
    diagnostics: [{ severity: 'error', place: { file: 'windlass.yaml', line: 4, column } }],
  });
});
