// Loading `sources[].forge` from windlass.yaml.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';

const FORGE = { kind: 'gitlab', tokenFile: '/etc/windlass/forge-token' };
const URL = 'git@git.test:acme/ops/fleet.git';

function load(source: unknown, flags: Record<string, string> = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-forge-settings-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const config = join(folder, 'windlass.yaml');
  writeFileSync(config, `apiVersion: windlass/v1\nkind: Controller\nsources: [${JSON.stringify(source)}]\n`);
  return loadSettings({ config, ...flags });
}

it('derives the address from the source, and skips forks by default', async () => {
  expect((await load({ url: URL, forge: FORGE })).forge).toEqual({
    ...FORGE,
    url: 'https://git.test',
    apiUrl: 'https://git.test/api/v4',
    repository: 'acme/ops/fleet',
    allowsForks: false,
  });
  expect((await load({ url: URL, forge: { ...FORGE, forks: true } })).forge?.allowsForks).toBe(true);
});

it('does not apply to another source', async () => {
  expect((await load({ url: URL, forge: FORGE }, { source: '/srv/other.git' })).forge).toBeUndefined();
});

it('rejects incomplete settings', async () => {
  await expect(load({ url: '/srv/fleet.git', forge: FORGE })).rejects.toMatchObject({ name: 'UsageError' });
  await expect(load({ url: URL, forge: { kind: 'gitlab' } })).rejects.toMatchObject({ name: 'InvalidConfig' });
});
