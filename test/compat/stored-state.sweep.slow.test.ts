// The current program opens the releases' state and archives. Its JSON has every stored fact.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { redactor } from '../../src/adapters/process/redact.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { createAgeEnvelope } from '../../src/adapters/vault/age.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { readRecord } from '../../src/bootstrap/settings/record.ts';
import { archivedRefPath, SEALED_PREFIX, WAITING_PREFIX } from '../../src/core/archive/sealed-path.ts';
import { openContent } from '../../src/operations/archive/sealed-content.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import { recallRunningInputs } from '../../src/operations/resolve/running-inputs.ts';
import { listRehearsals } from '../../src/state/rehearsal-results.ts';
import { State } from '../../src/state/state.ts';
import { openStoreMemory } from '../../src/state/store-memory.ts';
import { getStorePlace } from '../../src/state/store-places.ts';
import { everyNth, sweep } from '../sweep.ts';
import {
  EIGHTH_RELEASE,
  ENGINE_GOLDENS,
  FIFTH_RELEASE,
  FOURTH_RELEASE,
  Installation,
  NINTH_RELEASE,
  RECORDED_FOLDER,
  RELEASES,
  SECOND_RELEASE,
  SEVENTH_RELEASE,
  SIXTH_RELEASE,
  THIRD_RELEASE,
} from './release.ts';
import { selectExpected } from './stored-facts.ts';

type Listed = { id: string; stack: string };

/** test/release/released-restic.test.ts verifies the archives of these stacks, which need restic. */
const RESTIC_STACKS = ['pin-photos', 'pin-library', 'pin-album@attic', 'pin-queue'];

const listIds = (archives: Listed[]): string[] =>
  archives.flatMap(({ id, stack }) => (RESTIC_STACKS.includes(stack) ? [] : id));

describe.each(RELEASES)('the state directory of release $name', { timeout: 60_000 }, (release) => {
  let installation: Installation;
  beforeAll(async () => {
    installation = await Installation.unpack(release);
  });
  afterAll(() => installation[Symbol.asyncDispose]());

  const goldens = release.listGoldens().filter((name) => !ENGINE_GOLDENS.includes(name));
  it.each(sweep(goldens, everyNth(release === RELEASES.at(-1) ? 1 : 3)))(
    'gives the recorded JSON for %s',
    async (name) => {
      const { args, cwd, output } = release.readGolden(name);
      // `backups show` says where the restic repositories are now, and the installation has moved since the recording.
      const moved = JSON.parse(JSON.stringify(output).replaceAll(RECORDED_FOLDER, installation.folder));
      const expected = name.startsWith('backups-show-restic') ? { ...moved, manifest: output.manifest } : output;
      // Only the seventh release showed removed stacks without being asked to.
      const flags = release === SEVENTH_RELEASE && ['get', 'get-removed'].includes(name) ? ['--removed'] : [];
      expect(await installation.callJson([...args, ...flags], cwd)).toMatchObject(selectExpected(release, expected));
    },
  );

  it('decrypts the vault', async () => {
    expect(await installation.call(['vault', 'get', 'token', '--reveal'])).toBe('pinned value');
  });

  it('imports the exported archive and verifies every archive', async () => {
    const ids = listIds(release.readGolden('backups-list').output);
    await expect(installation.call(['backups', 'verify', ...ids])).resolves.toEqual(expect.any(String));

    await using damaged = await Installation.unpack(release);
    rmSync(damaged.pathOf('state/archives/blobs'), { recursive: true });
    await expect(damaged.call(['backups', 'verify', ids.at(-1)!])).rejects.toMatchObject({ code: 1 });
    await damaged.call(['backups', 'import', release.pathOf('pin-shop.bak')]);
    await damaged.call(['backups', 'verify', ids.at(-1)!]);
  });
});

describe.each([
  { release: SECOND_RELEASE, versions: [4, 5] },
  { release: THIRD_RELEASE, versions: [6, 6] },
  { release: FOURTH_RELEASE, versions: [6, 6] },
  { release: FIFTH_RELEASE, versions: [6, 6] },
  { release: SIXTH_RELEASE, versions: [6, 6] },
  { release: SEVENTH_RELEASE, versions: [6, 6] },
  { release: EIGHTH_RELEASE, versions: [6, 6] },
  { release: NINTH_RELEASE, versions: [6, 6] },
])('release $release.name', { timeout: 60_000 }, ({ release, versions }) => {
  it('has an encrypted store that gives back every archive, but only with the age key', async () => {
    await using installation = await Installation.unpack(release);
    const archives: Listed[] = release.readGolden('backups-list-encrypted').output;
    const ids = listIds(archives);
    const packed = archives.find(({ stack }) => stack === 'pin-site')!.id;
    rmSync(installation.pathOf('state/archives'), { recursive: true });
    await installation.call(['backups', 'verify', ...ids, '--store', 'offsite']);
    await installation.call(['backups', 'fetch', packed, '--from', 'offsite']);
    const listed = await installation.callJson(['backups', 'list']);
    expect(listed.filter(({ store }) => store !== 'offsite')).toMatchObject([{ id: packed }]);
    // Since the sixth release, the state records what a replica holds, so the list has what the main store has lost.
    expect(listIds(listed)).toEqual(RELEASES.indexOf(release) >= RELEASES.indexOf(SIXTH_RELEASE) ? ids : [packed]);

    const withoutKey = installation.call(['backups', 'show', packed, '--store', 'offsite', '--state', 'other-state']);
    await expect(withoutKey).rejects.toMatchObject({ stderr: expect.stringContaining('ARCHIVE_KEY_WRONG') });
  });

  it('has archives of its manifest versions, and one whose sealed file from the overlay opens', async () => {
    await using installation = await Installation.unpack(release);
    const { manifest } = release.readGolden('backups-show-overlay').output;
    const packed = release.readGolden('backups-show-packed').output.manifest;
    expect([manifest.version, packed.version]).toEqual(versions);

    const { path, blob } = manifest.files.find(({ path }: { path: string }) => path.startsWith('.windlass-sealed/'));
    const store = new DirStore({ directory: installation.pathOf('state/archives') });
    const envelope = createAgeEnvelope(openAgeIdentity({ directory: installation.pathOf('state'), redactor }));
    const { bytes } = await openContent({ envelope, hide: () => {} }, path, await buffer(store.readBlob(blob.digest)));
    expect(String(bytes)).toBe('TOKEN=not-in-git\n');
  });
});

describe.each(sweep([SECOND_RELEASE, THIRD_RELEASE, FOURTH_RELEASE, FIFTH_RELEASE], [FIFTH_RELEASE]))(
  'release $name',
  { timeout: 60_000 },
  (release) => {
    it('has queued notifications that are delivered in order, as the release delivered them', async () => {
      await using installation = await Installation.unpack(release);
      const queued = release
        .readJson('notifications.json')
        .map(({ sentAt: _, ...message }: { sentAt: string }) => message);
      expect(queued.map(({ status }: { status: string }) => status)).toEqual(
        expect.arrayContaining(['firing', 'notice']),
      );
      // Without an engine, the pass deploys nothing. It fails, and reports the outage after the queued messages.
      const pass = installation.run(['run', '--once', '--host', `unix://${installation.pathOf('no-engine.sock')}`]);
      await expect(pass).rejects.toMatchObject({ code: 1 });
      expect(installation.messages.slice(0, queued.length)).toMatchObject(queued);
    });
  },
);

it('reads the safety archive of a partial restore by release 8e99bf17', { timeout: 60_000 }, async () => {
  await using installation = await Installation.unpack(SIXTH_RELEASE);
  const { id, manifest } = SIXTH_RELEASE.readGolden('backups-show-partial').output;
  expect(manifest).toMatchObject({ version: 10, purpose: 'safety', only: [expect.stringContaining('data')] });
  await installation.call(['backups', 'extract', id, 'data/note', '--to', 'rescued']);
  expect(readFileSync(installation.pathOf('rescued/note'), 'utf8')).toBe('damaged');
});

it('finds the rehearsal and the mounts that release 3e1ec3ae recorded', async () => {
  await using installation = await Installation.unpack(THIRD_RELEASE);
  const store = openStore({ directory: installation.pathOf('state') });
  onTestFinished(() => store.close());
  const state = new State(store);
  const runs: { rehearsal?: object }[] = THIRD_RELEASE.readGolden('history-rehearsal').output;
  const [result] = runs.flatMap(({ rehearsal }) => rehearsal ?? []);
  expect(listRehearsals({ state }, 'pin-wiki')).toMatchObject([{ result, key: expect.any(String) }]);
  expect(state.stack.storage.get('pin-wiki')).toMatchObject({
    uses: [{ service: 'web', target: '/data', location: { kind: 'volume', name: 'pin-wiki_pages' } }],
    leftBehind: [{ location: { kind: 'volume', name: 'pin-wiki_data' } }],
  });
});

describe.each([FOURTH_RELEASE, FIFTH_RELEASE])('release $name', { timeout: 60_000 }, (release) => {
  it('has an archive of version 7, whose dump can be extracted', async () => {
    await using installation = await Installation.unpack(release);
    const { id, manifest } = release.readGolden('backups-show-dump').output;
    expect(manifest.version).toBe(7);
    await installation.call(['backups', 'extract', id, 'db.sql', '--to', 'rescued']);
    expect(readFileSync(installation.pathOf('rescued/db.sql'), 'utf8')).toContain('3\tarchived');
  });

  it('has a record of its settings, which names its windlass.yaml', async () => {
    await using installation = await Installation.unpack(release);
    const [stateDir, path] = [installation.pathOf('state'), installation.pathOf('state/settings.json')];
    const recorded = JSON.parse(readFileSync(path, 'utf8'));
    // The record counts only in the folder in which it was written.
    writeFileSync(path, JSON.stringify({ ...recorded, stateDir }));
    expect(readRecord(stateDir)).toEqual({ ...recorded, stateDir });
    expect(recorded.settingsPath).toMatch(/\/windlass\.yaml$/);
  });
});

describe('release 3eabdf82', { timeout: 60_000 }, () => {
  const REF = 'ref+file://queue-key';
  const { id: archive, manifest } = SEVENTH_RELEASE.readGolden('backups-show-restic-caveat').output;
  const cleanup = new AsyncDisposableStack();
  let installation: Installation;
  let deps: Pick<Dependencies, 'store' | 'state' | 'envelope' | 'hide'>;
  beforeAll(async () => {
    installation = cleanup.use(await Installation.unpack(SEVENTH_RELEASE));
    const directory = installation.pathOf('state');
    const store = cleanup.adopt(openStore({ directory }), (opened) => opened.close());
    const envelope = createAgeEnvelope(openAgeIdentity({ directory, redactor }));
    deps = { store, state: new State(store), envelope, hide: () => {} };
  });
  afterAll(() => cleanup.disposeAsync());

  it.each([
    ['the deployed key', archivedRefPath(REF)],
    ['the waiting key', WAITING_PREFIX + archivedRefPath(REF)],
  ])('has an archive with %s of a secret reference', async (value, name) => {
    const { path, blob } = manifest.files.find(({ path }: { path: string }) => path === SEALED_PREFIX + name);
    const store = new DirStore({ directory: installation.pathOf('state/archives') });
    const { bytes } = await openContent(deps, path, await buffer(store.readBlob(blob.digest)));
    expect(String(bytes)).toBe(value);
  });

  it('has the secrets and host files that its stacks run with', async () => {
    const queue = await recallRunningInputs(deps as Dependencies, 'pin-queue');
    const notes = await recallRunningInputs(deps as Dependencies, 'pin-notes');
    expect(queue?.secrets).toMatchObject([{ ref: REF, value: 'the deployed key' }]);
    expect(String(notes?.files[0]?.bytes)).toBe('TOKEN=not-in-git\n');
  });

  it('has the storage of a running stack and of a removed one', () => {
    const { watchedData, removedData } = deps.state.stack;
    const use = { location: { name: 'pin-shop_data' }, identity: expect.any(String) };
    expect(watchedData.get('pin-shop')).toMatchObject({ uses: [use], vanished: [] });
    expect(removedData.get('pin-gone')).toMatchObject([{ location: { name: 'pin-gone_data' } }]);
  });

  it.each([
    ['the main store', undefined],
    ['the replica', 'offsite'],
  ])('has the blobs and snapshots that an archive needs in %s', (_, replica) => {
    const memory = openStoreMemory(deps.state, replica, getStorePlace(deps.state, replica)!.location);
    expect(memory.listNeeds().get(archive)).toContain(manifest.files[0].blob.digest);
    expect(memory.recallSnapshots(archive)).toMatchObject([{ node: 'local', snapshot: expect.any(String) }]);
  });

  it.each([
    ['pending-hooks', { only: ['data'], hooks: 'run' }],
    ['pending-secrets', { keepSecrets: ['stacks/pin-notes/app.env'] }],
  ])('has the signed request %s, which lacks only an approval', async (id, request) => {
    const { evaluation } = await installation.callJson(['requests', id]);
    expect(evaluation.state).toBe('awaitingApprovals');
    expect(evaluation.requester.principal).toBe('admin');
    expect(evaluation.request).toMatchObject(request);
  });
});
