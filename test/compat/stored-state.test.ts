// The current program opens the releases' state and archives. Its JSON may gain fields but loses and changes none.
import { rmSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { redactor } from '../../src/adapters/process/redact.ts';
import { createAgeEnvelope } from '../../src/adapters/vault/age.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { openContent } from '../../src/operations/archive/sealed-content.ts';
import { ENGINE_GOLDENS, Installation, RELEASES, SECOND_RELEASE } from './release.ts';

type Listed = { id: string; stack: string };

describe.each(RELEASES)('the state directory of release $name', { timeout: 60_000 }, (release) => {
  let installation: Installation;
  beforeAll(async () => {
    installation = await Installation.unpack(release);
  });
  afterAll(() => installation[Symbol.asyncDispose]());

  const goldens = release.listGoldens().filter((name) => !ENGINE_GOLDENS.includes(name));
  it.each(goldens)('gives the recorded JSON for %s', async (name) => {
    const { args, cwd, output } = release.readGolden(name);
    expect(await installation.runJson(args, cwd)).toMatchObject(output);
  });

  it('decrypts the vault', async () => {
    expect(await installation.run(['vault', 'get', 'token', '--reveal'])).toBe('pinned value');
  });

  it('imports the exported archive and verifies every archive', async () => {
    const ids = release.readGolden('backups-list').output.map(({ id }: Listed) => id);
    await expect(installation.run(['backups', 'verify', ...ids])).resolves.toEqual(expect.any(String));

    await using damaged = await Installation.unpack(release);
    rmSync(damaged.pathOf('state/archives/blobs'), { recursive: true });
    await expect(damaged.run(['backups', 'verify', ids.at(-1)])).rejects.toMatchObject({ code: 1 });
    await damaged.run(['backups', 'import', release.pathOf('pin-shop.bak')]);
    await damaged.run(['backups', 'verify', ids.at(-1)]);
  });
});

describe('release 1b478c4c', { timeout: 60_000 }, () => {
  it('has an encrypted store that gives back every archive, but only with the age key', async () => {
    await using installation = await Installation.unpack(SECOND_RELEASE);
    const archives: Listed[] = SECOND_RELEASE.readGolden('backups-list-encrypted').output;
    const ids = archives.map(({ id }) => id);
    const packed = archives.find(({ stack }) => stack === 'pin-site')!.id;
    rmSync(installation.pathOf('state/archives'), { recursive: true });
    await installation.run(['backups', 'verify', ...ids, '--store', 'offsite']);
    await installation.run(['backups', 'fetch', packed, '--from', 'offsite']);
    expect(await installation.runJson(['backups', 'list'])).toMatchObject([{ id: packed }]);

    const withoutKey = installation.run(['backups', 'show', packed, '--store', 'offsite', '--state', 'other-state']);
    await expect(withoutKey).rejects.toMatchObject({ stderr: expect.stringContaining('ARCHIVE_KEY_WRONG') });
  });

  it('has archives of versions 4 and 5, and one whose sealed file from the overlay opens', async () => {
    await using installation = await Installation.unpack(SECOND_RELEASE);
    const { manifest } = SECOND_RELEASE.readGolden('backups-show-overlay').output;
    const packed = SECOND_RELEASE.readGolden('backups-show-packed').output.manifest;
    expect([manifest.version, packed.version]).toEqual([4, 5]);

    const { path, blob } = manifest.files.find(({ path }: { path: string }) => path.startsWith('.windlass-sealed/'));
    const store = new DirStore({ directory: installation.pathOf('state/archives') });
    const envelope = createAgeEnvelope(openAgeIdentity({ directory: installation.pathOf('state'), redactor }));
    const { bytes } = await openContent({ envelope, hide: () => {} }, path, await buffer(store.readBlob(blob.digest)));
    expect(String(bytes)).toBe('TOKEN=not-in-git\n');
  });

  it('has queued notifications that are delivered in order, as the release delivered them', async () => {
    await using installation = await Installation.unpack(SECOND_RELEASE);
    const queued = SECOND_RELEASE.readJson('notifications.json').map(
      ({ sentAt: _, ...message }: { sentAt: string }) => message,
    );
    expect(queued.map(({ status }: { status: string }) => status)).toEqual(
      expect.arrayContaining(['firing', 'notice']),
    );
    // Without an engine, the pass deploys nothing. It fails, and reports the outage after the queued messages.
    const pass = installation.run(['run', '--once', '--host', `unix://${installation.pathOf('no-engine.sock')}`]);
    await expect(pass).rejects.toMatchObject({ code: 1 });
    expect(installation.messages.slice(0, queued.length)).toMatchObject(queued);
  });
});
