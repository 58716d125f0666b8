// Tests replication between archive stores, including repair, retries and crashes.
import { type ChildProcess, spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { RemoteStore } from '../../../src/adapters/archive/remote/remote-store.ts';
import { S3Objects } from '../../../src/adapters/archive/s3/s3-objects.ts';
import { withReplicas } from '../../../src/adapters/archive/with-replicas.ts';
import { Replication } from '../../../src/controller/schedules/replication.ts';
import { encodeGroup, encodeManifest, type Manifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import { fetchFromReplica } from '../../../src/operations/archive/repair-archives.ts';
import { listReplicaStatuses } from '../../../src/operations/archive/replica-status.ts';
import { replicate, replicateAndRecord } from '../../../src/operations/archive/replicate.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { collectStatus } from '../../../src/operations/published/collect-status.ts';
import type { ArchiveStore } from '../../../src/ports/archive-store.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from '../../adapters/archive/s3/s3-double.ts';
import { catchFault, chunksOf, createS3Config } from '../../adapters/archive/store-fixture.ts';
import { blobOf, payloadOf, SAMPLE_TEXTS, sampleGroup, sampleManifest } from '../../core/archive/sample.ts';
import { entry } from '../../program.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const signal = new AbortController().signal;
const MIB = 1024 * 1024;

describe('replication', () => {
  let folder: string;
  let double: S3Double;
  let sim: SimEnvironment;
  let main: DirStore;
  let remote: RemoteStore;
  let deps: Dependencies;

  const openRemote = (): RemoteStore =>
    new RemoteStore({
      objects: new S3Objects({
        config: createS3Config(double),
        retry: { tries: 2, deadlineMs: 2_000, pauseMs: 2 },
      }),
      retry: { tries: 2, deadlineMs: 2_000, pauseMs: 2 },
    });

  const createDeps = (own: ArchiveStore): Dependencies => ({
    ...sim.deps,
    archives: {
      own,
      store: withReplicas(own, [{ name: 'offsite', store: remote }]),
      replicas: [{ name: 'offsite', store: remote }],
      sign: () => 'signed',
      check: (_bytes, signature) => {
        if (signature !== 'signed') throw new Fault('ARCHIVE_UNTRUSTED', 'nobody of ours signed it');
        return 'key';
      },
      recipients: [],
      findResticProblem: async () => null,
      exportTo: () => Promise.reject(new Error('not here')),
      importFrom: () => Promise.reject(new Error('not here')),
    },
  });

  beforeEach(async () => {
    folder = await mkdtemp(join(memoryFolder(), 'wl-replicate-'));
    double = await S3Double.start();
    sim = new SimEnvironment(1);
    main = new DirStore({ directory: join(folder, 'main') });
    remote = openRemote();
    deps = createDeps(main);
  });
  afterEach(async () => {
    double.behave = () => null;
    await main.close();
    await remote.close();
    await sim.dispose();
    await double.stop();
    await rm(folder, { recursive: true, force: true });
  });

  const offsite = () => deps.archives!.replicas![0]!;

  const archive = async (change: Partial<Manifest> = {}, signature = 'signed'): Promise<string> => {
    for (const text of SAMPLE_TEXTS) await main.putBlob(chunksOf(text));
    return await main.putManifest(encodeManifest(sampleManifest(change)).bytes, signature);
  };

  it('copies each missing archive and each shared blob only once', async () => {
    const ids = [await archive({ madeAtMs: 1 }), await archive({ madeAtMs: 2 })];
    expect(await replicate(deps, offsite(), { signal })).toMatchObject({
      archives: [ids[1], ids[0]],
      blobs: SAMPLE_TEXTS.length,
      failures: [],
    });
    for (const id of ids) expect((await remote.verify(id)).wrong).toEqual([]);
    const puts = () => double.calls.filter((call) => call.method === 'PUT' && /blobs|manifests/.test(call.key)).length;
    const before = puts();
    expect(await replicate(deps, offsite(), { signal })).toMatchObject({ archives: [], blobs: 0 });
    expect(puts(), 'the second run writes nothing').toBe(before);
    expect(listReplicaStatuses(deps)).toMatchObject([{ name: 'offsite', has: new Set(ids) }]);
  });

  it('tells the status document which archives only the replica has', async () => {
    const commit = sim.source.push({ 'README.md': '' });
    const readReplicaOnly = async () => (await collectStatus(new OperationContext(deps), commit, signal)).replicaOnly;
    const id = await archive();
    expect(await readReplicaOnly()).toBeNull();
    await replicate(deps, offsite(), { signal });
    expect(await readReplicaOnly()).toEqual([]);
    deps = createDeps(new DirStore({ directory: join(folder, 'empty') }));
    expect(await readReplicaOnly()).toEqual([id]);
    await replicate(deps, offsite(), { signal });
    expect(await readReplicaOnly()).toEqual([id]);
  });

  it('copies groups and their members but skips safety archives', async () => {
    const sso = await archive();
    const pg = await archive({ stack: 'pg', project: 'pg' });
    await archive({ madeAtMs: 5, purpose: 'safety' });
    const { bytes, id } = encodeGroup(
      sampleGroup([
        { stack: 'sso', archive: sso },
        { stack: 'pg', archive: pg },
      ]),
    );
    await main.putManifest(bytes, 'signed');
    await replicate(deps, offsite(), { signal });
    expect((await remote.list()).map((entry) => entry.id).sort()).toEqual([sso, pg, id].sort());
    expect(await remote.verify(id)).toMatchObject({ blobs: SAMPLE_TEXTS.length, wrong: [] });
  });

  it('skips an untrusted archive and continues with the others', async () => {
    const good = await archive({ madeAtMs: 1 });
    const untrusted = await archive({ madeAtMs: 2 }, 'signed by somebody');
    const { done, fault } = await replicateAndRecord(deps, offsite(), { signal });
    expect(done?.failures).toMatchObject([{ id: untrusted, code: 'ARCHIVE_UNTRUSTED' }]);
    expect(fault?.message).toContain(untrusted.slice(0, 12));
    expect((await remote.list()).map((entry) => entry.id)).toEqual([good]);
  });

  it('reports a failing replica once, retries with backoff and reports its recovery', async () => {
    await archive();
    const events: string[] = [];
    const replication = new Replication({
      deps,
      emit: (level, reason, message) => void events.push(`${level} ${reason} ${message}`),
      log: () => {},
      reportFailure: () => {},
      signal,
    });
    double.behave = () => ({ kind: 'answer', status: 403, code: 'AccessDenied' });
    await replication.runDue();
    const [status] = listReplicaStatuses(deps);
    expect(status?.failing).toMatchObject({ failures: 1, code: 'ARCHIVE_DENIED' });
    const calls = double.calls.length;
    await replication.runDue();
    expect(double.calls.length, 'no retry during the backoff').toBe(calls);
    await sim.clock.advance(400_000);
    await replication.runDue();
    expect(listReplicaStatuses(deps)[0]?.failing?.failures).toBe(2);
    expect(events).toHaveLength(1);
    expect(events[0]).toMatch(/^error ReplicationFailed .*offsite.*AccessDenied/);
    expect(events.join()).not.toContain(SECRET_KEY);
    double.behave = () => null;
    await sim.clock.advance(700_000);
    await replication.runDue();
    expect(events[1]).toMatch(/^info Replicated .*offsite/);
    expect(listReplicaStatuses(deps)[0]).toMatchObject({ failing: null, lastMs: sim.clock.nowMs() });
    const quiet = double.calls.length;
    await replication.runDue();
    expect(double.calls.length, 'an up-to-date replica is not contacted').toBe(quiet);
  });

  it('copies lost archives again at the next full check', async () => {
    const id = await archive();
    const replication = new Replication({ deps, emit: () => {}, log: () => {}, reportFailure: () => {}, signal });
    await replication.runDue();
    double.objects.clear();
    await sim.clock.advance(7 * 3600_000);
    await replication.runDue();
    expect((await remote.verify(id)).wrong).toEqual([]);
  });

  it('repairs a named archive in either store', async () => {
    const id = await archive();
    await replicate(deps, offsite(), { signal });
    const corruptBlob = async (): Promise<void> => {
      const [key = ''] = [...double.objects.keys()].filter((entry) => entry.startsWith('blobs/'));
      const bytes = await double.content(key);
      bytes[0]! ^= 1;
      await double.replace(key, bytes);
    };
    await corruptBlob();
    expect((await remote.verify(id)).wrong).toHaveLength(1);
    expect(await replicate(deps, offsite(), { signal, ids: [id] })).toMatchObject({ blobs: 1, failures: [] });
    expect((await remote.verify(id)).wrong).toEqual([]);
    await rm(join(folder, 'main', 'blobs', 'sha256'), { recursive: true, force: true });
    expect(await fetchFromReplica(deps, offsite(), id, signal)).toMatchObject({ blobs: SAMPLE_TEXTS.length });
    expect((await main.verify(id)).wrong).toEqual([]);
  });

  it('replaces a damaged, unreferenced local blob during a fetch', async () => {
    const id = await archive();
    await replicate(deps, offsite(), { signal });
    await main.remove(id);
    const { digest } = blobOf(SAMPLE_TEXTS[0] ?? '');
    const path = join(folder, 'main', 'blobs', 'sha256', digest.slice(0, 2), digest);
    await chmod(path, 0o600);
    await writeFile(path, 'x'.repeat((SAMPLE_TEXTS[0] ?? '').length));
    expect(await fetchFromReplica(deps, offsite(), id, signal)).toMatchObject({ manifests: 1, blobs: 1 });
    expect((await main.verify(id)).wrong).toEqual([]);
  });

  it('replaces a truncated, unreferenced blob in the replica', async () => {
    const id = await archive();
    const { digest } = blobOf(SAMPLE_TEXTS[0] ?? '');
    await double.replace(`blobs/sha256/${digest.slice(0, 2)}/${digest}`, Buffer.from('p'));
    expect(await replicate(deps, offsite(), { signal })).toMatchObject({ failures: [], archives: [id] });
    expect((await remote.verify(id)).wrong).toEqual([]);
  });

  it('lets a new host read through a replica or fetch from it', async () => {
    const id = await archive();
    await replicate(deps, offsite(), { signal });
    const bare = new DirStore({ directory: join(folder, 'bare') });
    const newHost = createDeps(bare);
    expect(await newHost.archives!.store.manifest(id), 'read through').toMatchObject({ id });
    expect(await bare.list()).toEqual([]);
    expect(await fetchFromReplica(newHost, offsite(), id, signal)).toMatchObject({
      manifests: 1,
      blobs: SAMPLE_TEXTS.length,
    });
    expect((await bare.verify(id)).wrong).toEqual([]);
    await bare.close();
  });

  it('refuses to fetch an untrusted archive', async () => {
    for (const text of SAMPLE_TEXTS) await remote.putBlob(chunksOf(text));
    const id = await remote.putManifest(encodeManifest(sampleManifest()).bytes, 'signed by a thief');
    const fault = await catchFault(fetchFromReplica(deps, offsite(), id, signal));
    expect(fault.code).toBe('ARCHIVE_UNTRUSTED');
    expect(await main.list()).toEqual([]);
  });

  describe('in a separate process', () => {
    const children: ChildProcess[] = [];
    afterEach(() => {
      for (const child of children.splice(0)) child.kill('SIGKILL');
    });

    const start = (id: string): { readonly child: ChildProcess; readonly ended: Promise<string | null> } => {
      const child = spawn(
        process.execPath,
        [
          entry('test/operations/archive/replicating-process.ts'),
          ...[join(folder, 'main'), double.endpoint, double.bucket, double.region, ACCESS_KEY, SECRET_KEY, id],
        ],
        { stdio: ['ignore', 'pipe', 'inherit'] },
      );
      children.push(child);
      let out = '';
      child.stdout!.on('data', (chunk) => {
        out += String(chunk);
      });
      const ended = new Promise<string | null>((resolve) =>
        child.on('exit', (code) => resolve(code === 0 ? out : null)),
      );
      return { child, ended };
    };

    const large = async (blobs: readonly Uint8Array[]): Promise<string> => {
      for (const text of SAMPLE_TEXTS) await main.putBlob(chunksOf(text));
      const payloads = [];
      for (const [index, bytes] of blobs.entries()) {
        const { digest, sizeBytes } = await main.putBlob(chunksOf(bytes));
        payloads.push({ ...payloadOf(`data${index}`, ''), blob: { digest, sizeBytes } });
      }
      return await main.putManifest(encodeManifest(sampleManifest({ payloads })).bytes, 'signed');
    };

    it('resumes after SIGKILL without repeating finished blobs or listing a partial archive', async () => {
      const contents = Array.from({ length: 12 }, () => randomBytes(2 * MIB));
      const id = await large(contents);
      const putsOf = () => double.calls.filter((call) => call.method === 'PUT' && call.key.startsWith('blobs/')).length;
      const total = contents.length + SAMPLE_TEXTS.length - 1;
      let kills = 0;
      for (; ; kills++) {
        const before = putsOf();
        const { child, ended } = start(id);
        double.behave = (call) => {
          if (kills < 4 && call.method === 'PUT' && call.key.startsWith('blobs/') && putsOf() > before + 3)
            child.kill('SIGKILL');
          return null;
        };
        if ((await ended) !== null) break;
        expect(await openRemote().list(), 'a partial archive is not listed').toEqual([]);
      }
      expect(kills).toBeGreaterThanOrEqual(2);
      expect((await openRemote().verify(id)).wrong).toEqual([]);
      // Blobs that were in flight during a kill may be uploaded twice.
      expect(putsOf()).toBeLessThanOrEqual(total + kills * 4);
    }, 120_000);

    // This copy takes most of the file's time, so only the release suite runs it.
    it('copies 512 MiB with bounded memory', { tags: 'release-only', timeout: 180_000 }, async () => {
      const hash = createHash('sha256');
      const block = randomBytes(4 * MIB);
      const generated = async function* (): AsyncGenerator<Uint8Array> {
        for (let index = 0; index < 128; index++) {
          block.writeUInt32BE(index, 0);
          const chunk = Buffer.from(block);
          hash.update(chunk);
          yield chunk;
        }
      };
      for (const text of SAMPLE_TEXTS) await main.putBlob(chunksOf(text));
      const blob = await main.putBlob(generated());
      expect(blob.sizeBytes).toBe(512 * MIB);
      const payloads = [{ ...payloadOf('data', ''), blob }];
      const id = await main.putManifest(encodeManifest(sampleManifest({ payloads })).bytes, 'signed');
      const output = await start(id).ended;
      expect(output).not.toBeNull();
      const { peakBytes } = JSON.parse(output!) as { peakBytes: number };
      expect(peakBytes / MIB).toBeLessThan(320);
      expect(await openRemote().verify(id)).toMatchObject({ wrong: [] });
      expect(blob.digest).toBe(hash.digest('hex'));
    });
  });
});
