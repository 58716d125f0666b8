// The current program opens the release's state and archives. Its JSON may gain fields but loses and changes none.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { RELEASE, readGolden, runCurrent, unpackRelease } from './release.ts';

describe('the state directory of release 0.1.0', { timeout: 60_000 }, () => {
  const folder = unpackRelease();
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  const json = async (...args: string[]) => JSON.parse(await runCurrent(folder, [...args, '-o', 'json']));

  it.each([
    'get',
    'get-stack',
    'history',
    'events',
    'backups-list',
    'backups-show',
    'requests',
    'request',
    'trust-status',
    'vault-list',
  ])('gives the recorded JSON for %s', async (name) => {
    const { args, output } = readGolden(name);
    expect(await json(...args)).toMatchObject(output);
  });

  it('decrypts the vault', async () => {
    expect(await runCurrent(folder, ['vault', 'get', 'token', '--reveal'])).toBe('pinned value');
  });

  it('imports the exported archive and verifies every archive', async () => {
    const ids = readGolden('backups-list').output.map(({ id }: { id: string }) => id);
    rmSync(join(folder, 'state/archives/blobs'), { recursive: true });
    await expect(runCurrent(folder, ['backups', 'verify', ids.at(-1)])).rejects.toMatchObject({ code: 1 });
    await runCurrent(folder, ['backups', 'import', join(RELEASE, 'pin-shop.bak')]);
    await runCurrent(folder, ['backups', 'verify', ids.at(-1)]);

    const intact = unpackRelease();
    try {
      await expect(runCurrent(intact, ['backups', 'verify', ...ids])).resolves.toEqual(expect.any(String));
    } finally {
      rmSync(intact, { recursive: true, force: true });
    }
  });
});
