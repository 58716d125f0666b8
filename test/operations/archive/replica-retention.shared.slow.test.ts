// Tests what a replica with its own `keep` gets, what the controller prunes there, and what stops it.
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openSigningKey } from '../../../src/adapters/archive/signing.ts';
import { checkReplicaRetention } from '../../../src/app/system/doctor/replica-check.ts';
import { openArchiveBackend } from '../../../src/bootstrap/archives.ts';
import { Replication } from '../../../src/controller/schedules/replication.ts';
import { encodeManifest, type Manifest } from '../../../src/core/archive/manifest.ts';
import type { RetentionPolicy } from '../../../src/core/archive/retention.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { recordRetention } from '../../../src/operations/archive/record-retention.ts';
import { listReplicaStatuses } from '../../../src/operations/archive/replica-status.ts';
import { replicate } from '../../../src/operations/archive/replicate.ts';
import { createLostHold } from '../../../src/operations/reconcile/request-holds.ts';
import { chunksOf } from '../../adapters/archive/store-fixture.ts';
import { SAMPLE_TEXTS, sampleManifest } from '../../core/archive/sample.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();
const DAY_MS = 86_400_000;
let sim: SimEnvironment;
let disk: SimArchives;
let commit: string;
let nowMs: number;

/** Opens the stores as a controller would after a change of windlass.yaml. */
function open(keep?: RetentionPolicy, trustedKeys: readonly string[] = []): void {
  const folder = (name: string) => ({ kind: 'dir', directory: join(sim.dir, name) }) as const;
  const replicas = [{ name: 'offsite', place: folder('offsite'), ...(keep && { keep }) }];
  const options = { place: folder('main'), replicas, trustedKeys };
  const archives = openArchiveBackend(sim.deps.settings.stateDir, options, {} as never, sim.deps.state);
  disk.open({ archives, clock: Object.assign(Object.create(sim.clock), { nowMs: () => nowMs }) });
}

function declare(backup: string): void {
  commit = sim.source.push({
    'shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n',
    'shop/stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, backup: ${backup} }`,
  });
}

beforeEach(() => {
  sim = new SimEnvironment();
  disk = new SimArchives(sim);
  nowMs = sim.clock.nowMs();
  open({ last: 2 });
  declare('{ schedule: "0 3 * * *" }');
});
afterEach(async () => {
  await sim.deps.archives!.store.close();
  sim.dispose();
});

const getReplica = () => sim.deps.archives!.replicas![0]!.store;
const listCopies = async () => (await getReplica().list()).map(({ id }) => id);
const listEvents = (reason: string) => sim.deps.store.events({ limit: 100 }).filter((event) => event.reason === reason);
const runDoctor = () => checkReplicaRetention(sim.ctx, [{ check: 'replica offsite', ok: true, says: '', help: '' }]);

async function store(stack = 'shop', sign = sim.deps.archives!.sign, change: Partial<Manifest> = {}): Promise<string> {
  const { store } = sim.deps.archives!;
  nowMs += 60_000;
  for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
  const { bytes } = encodeManifest(sampleManifest({ stack, project: stack, madeAtMs: nowMs, ...change }));
  return await store.putManifest(bytes, sign(bytes));
}

async function runController(): Promise<void> {
  const revision = { snapshot: await sim.ctx.reader.read(commit) };
  const errors: string[] = [];
  const reportFailure = ({ message }: { message: string }) => void errors.push(message);
  nowMs += 1_000;
  await new Replication({ deps: sim.deps, revision, emit() {}, log() {}, reportFailure, signal }).runDue();
  expect(errors).toEqual([]);
}

/** Returns the IDs newest first, as stores list them. */
async function storeAndCopy(count: number, stack?: string): Promise<string[]> {
  const ids: string[] = [];
  for (let made = 0; made < count; made++) {
    ids.unshift(await store(stack));
    await runController();
  }
  return ids;
}

it('copies only what the replica would keep', async () => {
  const [, second, third] = [await store(), await store(), await store()];
  await runController();
  expect(await listCopies()).toEqual([third, second]);
});

it('prunes a new replica at once, and does not copy the pruned archive again', async () => {
  const ids = await storeAndCopy(3);
  expect(await listCopies()).toEqual(ids.slice(0, 2));
  expect(listReplicaStatuses(sim.deps)[0]?.has).toEqual(new Set(ids.slice(0, 2)));
  nowMs += DAY_MS;
  await runController();
  expect(await listCopies()).toEqual(ids.slice(0, 2));
  expect(listEvents('ArchiveRemoved')).toHaveLength(1);
  expect(await runDoctor()).toEqual([]);
});

it('copies the backups before updates, and keeps them for seven days by their manifests alone', async () => {
  const update = await store('shop', undefined, { version: 12, reason: 'update' });
  const later = [await store(), await store(), await store()].toReversed();
  nowMs += 6 * DAY_MS;
  await runController();
  expect(await listCopies()).toEqual([...later.slice(0, 2), update]);
  nowMs += DAY_MS;
  await runController();
  expect(await listCopies()).toEqual(later.slice(0, 2));
});

it('finds the backup before an update of an earlier release in the history, and copies it after all', async () => {
  const run = { stack: 'shop', revision: commit, digest: '', outcome: 'succeeded', changes: [], hooks: [] } as const;
  const times = { startedAtMs: nowMs, endedAtMs: nowMs + 1 };
  const update = await store();
  const later = await storeAndCopy(2);
  expect(await listCopies()).toEqual(later);
  const message = `archive ${update.slice(0, 12)}`;
  sim.deps.store.putRun({ ...run, ...times, id: 'deploy', operation: 'deploy', trigger: 'poll', message: '' });
  sim.deps.store.putRun({ ...run, ...times, id: 'backup', operation: 'backup', trigger: 'hook', message });
  await replicate(sim.deps, sim.deps.archives!.replicas![0]!, { signal });
  nowMs += DAY_MS;
  await runController();
  expect(await listCopies()).toEqual([...later, update]);
  expect((await new ArchiveCatalog(sim.deps).list()).map(({ reason }) => reason)).toEqual([null, null, 'update']);
});

it('copies the last whole archives beside newer partial ones', async () => {
  const whole = await store();
  const storePartial = () => store('shop', undefined, { notCaptured: ['volume photos is external'] });
  const [, second, third] = [await storePartial(), await storePartial(), await storePartial()];
  await runController();
  expect(await listCopies()).toEqual([third, second, whole]);
});

it('copies the skipped archives once `keep` is raised', async () => {
  const ids = await storeAndCopy(3);
  open({ last: 3 });
  await runController();
  expect(await listCopies()).toEqual(ids);
});

it('keeps everything without `keep`, and doctor names the cost', async () => {
  open();
  const ids = await storeAndCopy(3);
  expect(await listCopies()).toEqual(ids);
  expect(await runDoctor()).toMatchObject([{ ok: true, warning: true, says: expect.stringContaining('3 archives') }]);
});

it('gives the archives of an existing replica seven days, and announces that once', async () => {
  open();
  const ids = await storeAndCopy(3);
  open({ last: 1 });
  await runController();
  nowMs += 6 * DAY_MS;
  await runController();
  expect(await listCopies()).toEqual(ids);
  expect(listEvents('RetentionTightened')).toHaveLength(1);
  nowMs += DAY_MS;
  await runController();
  expect(await listCopies()).toEqual(ids.slice(0, 1));
});

it('lets no commit push the archives out within seven days', async () => {
  const before = await storeAndCopy(2);
  declare('{ schedule: "* * * * *", keep: { last: 1 } }');
  // Each backup starts with this.
  nowMs += 1_000;
  recordRetention(sim.deps, 'shop', { schedule: '* * * * *', keep: { last: 1 } });
  const after = await storeAndCopy(3);
  expect(await listCopies()).toEqual([...after.slice(0, 2), ...before]);
});

it('keeps the archives of a stack that git does not declare', async () => {
  const ids = await storeAndCopy(3, 'removed');
  expect(await listCopies()).toEqual(ids);
});

it('neither prunes nor counts the archives of another trusted controller', async () => {
  const other = openSigningKey(join(sim.dir, 'other'));
  open({ last: 1 }, [other.publicKey]);
  const [own] = await storeAndCopy(2);
  const foreign = [await store('shop', other.sign), await store('shop', other.sign)];
  await runController();
  expect(await listCopies()).toEqual([...foreign.toReversed(), own]);
});

it('prunes nothing after a bootstrap until the recovery has ended', async () => {
  const record = { backupAtMs: nowMs, formerStateDir: '/lost', uncheckedNodes: [], requestStacks: [] };
  sim.deps.state.controller.bootstrap.put(record);
  sim.deps.store.putHold('shop', createLostHold('shop', undefined, nowMs));
  const ids = await storeAndCopy(3);
  await new ArchiveCatalog(sim.deps, 'offsite').prune(await sim.ctx.reader.read(commit), undefined, true);
  expect(await listCopies()).toEqual(ids);
  sim.deps.store.deleteHold('shop', 'held', '');
  await runController();
  expect(await listCopies()).toEqual(ids.slice(0, 2));
});

it('warns once of a replica that refuses deletions, and goes on copying', async () => {
  getReplica().removeMany = () => Promise.reject(new Fault('ARCHIVE_DENIED', 'the key may not delete'));
  await storeAndCopy(3);
  nowMs += DAY_MS;
  await storeAndCopy(1);
  expect(await listCopies()).toHaveLength(4);
  expect(listEvents('ReplicaNotPruned')).toHaveLength(1);
  expect(listReplicaStatuses(sim.deps)[0]?.failing).toBeNull();
  expect(await runDoctor()).toMatchObject([{ ok: true, warning: true }]);
  open({ last: 2 });
  await new ArchiveCatalog(sim.deps, 'offsite').prune(await sim.ctx.reader.read(commit), undefined, true);
  expect(await listCopies()).toHaveLength(2);
  expect(await runDoctor()).toEqual([]);
});
