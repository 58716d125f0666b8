// Tests that the content of a remote store without `encrypt` decides whether it is encrypted, and what the protection
// says about its key.
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { NOTICE_KEY } from '../../../../src/adapters/archive/encryption/layout.ts';
import { checkEncryption } from '../../../../src/app/system/doctor/encryption-check.ts';
import { openArchiveStore } from '../../../../src/bootstrap/archive-store.ts';
import { openArchiveBackend } from '../../../../src/bootstrap/archives.ts';
import { openBackupPlaces } from '../../../../src/bootstrap/backup-places.ts';
import { observeStoreHealth } from '../../../../src/controller/notifications/observe-stores.ts';
import type { S3StoreLocation } from '../../../../src/core/archive/store-config.ts';
import type { Finding } from '../../../../src/core/notify/problem.ts';
import { getProtection } from '../../../../src/operations/protection/protection.ts';
import { describeUnsavedKey } from '../../../../src/operations/protection/unsaved-keys.ts';
import { digestKitPart } from '../../../../src/operations/self-backup/kit.ts';
import type { ArchiveBackend } from '../../../../src/ports/archive-backend.ts';
import type { ArchiveStore } from '../../../../src/ports/archive-store.ts';
import { AGE_KEY_PART } from '../../../../src/state/records/self-backup.ts';
import { windlass } from '../../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../s3/s3-double.ts';
import { catchFaultCode, putArchives, useServerDouble } from '../store-fixture.ts';
import { type AgeKey, generateAgeKey } from './encryption-fixture.ts';

const [host, other] = [await generateAgeKey(), await generateAgeKey()];
const server = useServerDouble(() => S3Double.start());
let sim: SimEnvironment;

beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

function locate(encrypt: boolean | null): S3StoreLocation {
  const { endpoint, bucket, region } = server.double;
  const credentials = { kind: 'refs', accessKey: ACCESS_KEY, secretKey: SECRET_KEY } as const;
  return { kind: 's3', encrypt, endpoint, bucket, region, prefix: '', pathStyle: true, caFile: null, credentials };
}

const createTools = ({ identity }: AgeKey = host) => ({
  secret: async (value: string) => value,
  env: {},
  identity: { source: 'age.key', readConfigured: async () => identity, readOrCreate: async () => identity },
  redactor: { add() {} },
});

function keep(store: ArchiveStore): ArchiveStore {
  onTestFinished(() => store.close());
  return store;
}

/** Opens the store as a controller without any state would. */
function open(encrypt: boolean | null, key = host): ArchiveStore {
  const stateDir = join(sim.dir, 'other-state');
  return keep(openArchiveStore(locate(encrypt), { ...createTools(key), recipients: [], stateDir }).store);
}

const listKeys = (): string[] => [...server.double.objects.keys()].sort();
const listEncrypted = (): string[] => listKeys().filter((key) => key.includes('age-v1/'));
const listPlainBlobs = (): string[] => listKeys().filter((key) => key.includes('blobs/sha256/'));

describe('a store without `encrypt`', () => {
  it('is encrypted from its first copy, and opens without any state', async () => {
    await putArchives(open(null), 1);
    expect(listKeys()).toContain(NOTICE_KEY);
    expect(listPlainBlobs()).toEqual([]);
    expect(await open(null).list()).toMatchObject([{ kind: 'archive' }]);
    expect(await open(true).list()).toMatchObject([{ kind: 'archive' }]);
  });

  it('takes nothing from a controller that lacks its key', async () => {
    await putArchives(open(null), 1);
    const before = listKeys();
    expect(await catchFaultCode(putArchives(open(null, other), 2))).toBe('ARCHIVE_KEY_WRONG');
    expect(await catchFaultCode(putArchives(open(false), 2))).toBe('ARCHIVE_KEY_WRONG');
    expect(listKeys()).toEqual(before);
  });

  it('stays in plaintext if it has plaintext archives, even if they came after the first look', async () => {
    const store = open(null);
    expect(await store.list()).toEqual([]);
    await putArchives(open(false), 1);
    await putArchives(store, 2);
    await store.collect();
    expect(listEncrypted()).toEqual([]);
    expect(await open(false).list()).toHaveLength(2);
  });

  it('is not taken for empty while it cannot be listed', async () => {
    await putArchives(open(false), 1);
    const before = listKeys();
    const store = open(null);
    server.double.behave = ({ query }) =>
      query.get('prefix') === 'manifests/' ? { kind: 'answer', status: 403 } : null;
    expect(await catchFaultCode(putArchives(store, 2))).toBe('ARCHIVE_DENIED');
    expect(listKeys()).toEqual(before);
    server.double.calm();
    await putArchives(store, 2);
    expect(listEncrypted()).toEqual([]);
  });

  it.each([false, true])(
    'is encrypted once it was emptied under a running controller (before: %s)',
    async (encrypt) => {
      await putArchives(open(encrypt), 1);
      const store = open(null);
      await putArchives(store, 2);
      server.double.objects.clear();
      await putArchives(store, 1);
      expect(listKeys()).toContain(NOTICE_KEY);
      expect(listPlainBlobs()).toEqual([]);
    },
  );

  it('follows another client that turns encryption on', async () => {
    await putArchives(open(false), 1);
    const store = open(null);
    await store.list();
    await putArchives(open(true), 2);
    const [newest] = await open(true).list();
    expect((await store.verify(newest!.id)).wrong).toEqual([]);
    await putArchives(store, 3);
    expect(listEncrypted().filter((key) => key.endsWith('.json.age'))).toHaveLength(2);
  });

  it.each([
    ['an empty store', null, 0, true],
    ['a plaintext store', null, 1, false],
    ['a store that has opted out', false, 0, false],
  ])("has the controller's backups like its archives: %s", async (_name, encrypt, plainArchives, isEncrypted) => {
    if (plainArchives > 0) await putArchives(open(false), plainArchives);
    const [place] = openBackupPlaces('one', sim.dir, { place: locate(encrypt) }, createTools());
    await putArchives(keep(place!.store), 1);
    expect(listEncrypted().length > 0).toBe(isEncrypted);
    const [optedOut] = openBackupPlaces('one', sim.dir, { place: locate(false) }, createTools());
    expect(await keep(optedOut!.store).list()).toMatchObject([{ kind: 'archive' }]);
  });
});

describe.each(['main store', 'replica'])('the key of a %s', (role) => {
  function openBackend(encrypt: boolean | null, recipients: readonly string[] = []): ArchiveBackend {
    const place = locate(encrypt);
    const options = { recipients, ...(role === 'replica' ? { replicas: [{ name: 'offsite', place }] } : { place }) };
    const archives = openArchiveBackend(sim.deps.settings.stateDir, options, createTools(), sim.deps.state);
    keep(archives.store);
    return archives;
  }
  const fill = (archives: ArchiveBackend) => putArchives(archives.replicas?.[0]?.store ?? archives.store, 1);
  const isUnsaved = (archives: ArchiveBackend): boolean => describeUnsavedKey({ ...sim.deps, archives }) !== null;
  function recordKit({ identity }: AgeKey): void {
    const digests = { [AGE_KEY_PART]: digestKitPart(identity, identity) };
    sim.deps.state.controller.kit.put({ path: '/kit', madeAtMs: 0, digests });
  }

  it('is unsaved from the first copy until a kit has that very key', async () => {
    const archives = openBackend(null);
    expect(isUnsaved(archives)).toBe(false);
    await fill(archives);
    expect(isUnsaved(archives)).toBe(true);
    recordKit(other);
    expect(isUnsaved(archives)).toBe(true);
    recordKit(host);
    expect(isUnsaved(archives)).toBe(false);
  });

  it('is saved by a recipient other than the controller', async () => {
    await fill(openBackend(null));
    expect(isUnsaved(openBackend(null, [host.recipient]))).toBe(true);
    expect(isUnsaved(openBackend(null, [other.recipient]))).toBe(false);
  });

  it('keeps the protection from being ok while it is unsaved', async () => {
    sim.source.push({
      'shop/compose.yaml':
        'services: { web: { image: windlass-test/busybox:1, volumes: [data:/data] } }\nvolumes: { data: {} }\n',
    });
    expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({ code: 0 });
    const archives = openBackend(null);
    await fill(archives);
    const backup = { archive: 'a', atMs: sim.clock.nowMs(), durationMs: 1, sizeBytes: 1 };
    sim.deps.state.stack.lastBackups.put('shop', backup);
    const readState = () => getProtection({ ...sim.deps, archives }, 'shop')?.state;
    expect(readState()).toBe('key-unsaved');
    recordKit(host);
    expect(readState()).not.toBe('key-unsaved');
  });

  it('raises an alert while it is unsaved', async () => {
    const archives = openBackend(null);
    await fill(archives);
    const findings = new Map<string, Finding>();
    const scope = { deps: { ...sim.deps, archives } };
    const observe = () => observeStoreHealth({ scope, problems: new Map(), events: [], findings } as never);
    observe();
    expect([...findings.values()]).toMatchObject([{ state: 'failing', content: { reason: 'KeyUnsaved' } }]);
    recordKit(host);
    observe();
    expect([...findings.values()]).toMatchObject([{ state: 'clear' }]);
  });

  it('is not needed for a plaintext store, of which doctor warns', async () => {
    await putArchives(open(false), 1);
    const archives = openBackend(null);
    await fill(archives);
    expect(isUnsaved(archives)).toBe(false);
    expect(await checkEncryption(archives)).toMatchObject([{ warning: true }]);
  });
});
