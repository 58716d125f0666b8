// Tests restore planning, execution and rollback on the simulator.

import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { removeSecret } from '../../../src/app/vault/secrets.ts';
import { readManifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { getBackupStatus, isBackupDue } from '../../../src/operations/backup/backup-schedule.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { loadDeployedSubject } from '../../../src/operations/hooks/load-revision.ts';
import { findEndedHold } from '../../../src/operations/reconcile/bound-holds.ts';
import { buildRestoreOptions, executeRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { checkBackup } from '../../../src/operations/restore/plan/backup-needs.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore, resumeRestore } from '../../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { putRetainedData } from '../../../src/state/data-generations.ts';
import { CrashingProcess, faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import {
  COMPOSE,
  DOUBLE,
  deployShop,
  expectRestored,
  expectUnchanged,
  getImage,
  planned,
  run,
  STACK,
  volumes,
  worlds,
} from './restore-fixture.ts';

const hooks = (world: RestoreWorld, stack = 'shop') =>
  world.sim.deps.store.runs({ stack, limit: 1 })[0]?.hooks?.map((hook) => hook.phase);

describe('a fleet secret in a restore', () => {
  /** Archives a stack while the fleet secret has the value `old`. */
  async function reader() {
    const world = new RestoreWorld();
    worlds.push(world);
    world.secrets.set('fleet TOKEN', 'old');
    const compose = COMPOSE.replace('PASSWORD: $PASSWORD', 'TOKEN: $TOKEN');
    const stack = 'apiVersion: windlass/v1\nkind: Stack\ngroup: g\nvars: { TOKEN: "ref+vault://TOKEN" }\n';
    world.sim.source.push({ 'stacks/shop/compose.yaml': compose, 'stacks/shop/stack.yaml': stack });
    const first = await world.sim.apply();
    expect([...first!.failures.values()].map(String)).toEqual([]);
    const key = { scope: 'fleet', key: 'TOKEN' };
    const sealed = await world.blob(Buffer.from(JSON.stringify([{ ...key, value: 'old' }])).toString('base64'));
    const vault = { keys: [key], sealed, recipients: ['age1controller'] };
    const archive = await world.archive('shop', { volumes: { data: 'old data' }, change: { vault, group: 'g' } });
    return { world, archive };
  }
  const secretsOf = (world: RestoreWorld) => Object.fromEntries(world.secrets);
  const itemOf = (world: RestoreWorld) => world.sim.deps.state.request.restores.get('r1')?.items['secret TOKEN'];

  it.each<[string, Record<string, string>, Record<string, string>]>([
    ['stays shared if it is unchanged', { 'fleet TOKEN': 'old' }, { 'fleet TOKEN': 'old' }],
    ['is restored to the fleet scope if it is missing', {}, { 'fleet TOKEN': 'old' }],
  ])('%s, so that later rotations reach the stack', async (_, now, after) => {
    const { world, archive } = await reader();
    world.secrets.clear();
    for (const [key, value] of Object.entries(now)) world.secrets.set(key, value);
    await run(world, await planned(world, { archive, safety: 'none' }));
    expect(secretsOf(world)).toEqual(after);
    expect(itemOf(world)).toBeUndefined();
  });

  it.each<[string, Record<string, string>]>([
    ['the fleet', { 'fleet TOKEN': 'rotated' }],
    ['its group', { 'fleet TOKEN': 'old', 'group/g TOKEN': 'nearer' }],
    ['the stack itself', { 'fleet TOKEN': 'old', 'stack/shop TOKEN': 'nearest' }],
  ])('is copied to the stack scope if %s has a different value', async (_, now) => {
    const { world, archive } = await reader();
    for (const [key, value] of Object.entries(now)) world.secrets.set(key, value);
    const plan = await planned(world, { archive });
    expect(plan.lines.join('\n')).toMatch(/secret TOKEN from fleet .*different value/);
    await run(world, plan);
    const spare = [...world.secrets.keys()].find((key) => key.startsWith('stack/shop TOKEN.replaced-')) ?? 'none';
    expect(secretsOf(world)).toEqual({ ...now, 'stack/shop TOKEN': 'old', [spare]: now['stack/shop TOKEN'] });
    expect(itemOf(world)).toMatch(/stack\/shop .*own copy.*fleet/);
  });

  it('keeps a concurrent rotation after a rollback', async () => {
    const { world, archive } = await reader();
    world.secrets.set('fleet TOKEN', 'rotated');
    const plan = await planned(world, { archive });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    const put = world.secrets.set.bind(world.secrets);
    world.secrets.set = (key, value) => {
      // The operator rotates the secret again during the restore.
      put('fleet TOKEN', 'rotated again');
      return put(key, value);
    };
    await expect(run(world, plan)).rejects.toThrow('no');
    expect(secretsOf(world)).toEqual({ 'fleet TOKEN': 'rotated again' });
  });

  it('that was missing keeps a value set by the operator after a rollback', async () => {
    const { world, archive } = await reader();
    world.secrets.clear();
    const plan = await planned(world, { archive, safety: 'none' });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    const put = world.secrets.set.bind(world.secrets);
    world.secrets.set = (key) => put(key, 'set by a person since');
    await expect(run(world, plan)).rejects.toThrow('no');
    expect(secretsOf(world)).toEqual({ 'fleet TOKEN': 'set by a person since' });
    expect(itemOf(world)).toMatch(/changed in fleet/);
  });

  it.each(['before', 'after'] as const)(
    'keeps a value set by the operator after a crash %s the vault write',
    async (when) => {
      const counting = await reader();
      counting.world.secrets.clear();
      const counted = await planned(counting.world, { archive: counting.archive, safety: 'none' });
      const process = new CrashingProcess();
      counting.world.restart(process);
      await run(counting.world, counted);
      const { world, archive } = await reader();
      world.secrets.clear();
      const plan = await planned(world, { archive, safety: 'none' });
      world.restart(new CrashingProcess(process.callLog.indexOf('vault.put') + 1, when));
      await expect(run(world, plan)).rejects.toThrow('the process');
      expect(secretsOf(world)).toEqual(when === 'before' ? {} : { 'fleet TOKEN': 'old' });
      world.secrets.set('fleet TOKEN', 'set by a person');
      world.restart();
      await world.sim.run(resumeRestore(world.ctx, 'r1', { signal: never, backup: world.backup }));
      expect(secretsOf(world)).toEqual({ 'fleet TOKEN': 'set by a person', 'stack/shop TOKEN': 'old' });
      expect(itemOf(world)).toMatch(/stack\/shop .*own copy/);
    },
  );
});

describe('backup settings after a restore', () => {
  const withBackupSettings = (backup: string) => ({ 'stacks/shop/stack.yaml': `${STACK}${backup}` });

  it('come from git if git declares the stack', async () => {
    const spec = { apiVersion: 'windlass/v1', kind: 'Stack', vars: { PASSWORD: '@secret!' } };
    const { world, archive } = await deployShop({ spec: { ...spec, backup: { restic: ['data'] } } });
    await run(world, await planned(world, { archive, safety: 'none' }));
    // The stack stays at the archived revision. Only the settings come from the newer commit.
    const running = world.sim.deps.store.applied('shop')?.revision;
    const backUp = () => world.sim.run(backup(world.ctx, 'shop', { signal: never }));
    const { archive: archiveId } = await backUp();
    const read = readManifest((await world.archives.manifest(archiveId)).bytes);
    if (read.kind !== 'archive') throw new Error('no archive');
    expect(read.manifest.payloads.map(({ format }) => format)).not.toContain('tar');

    const tip = world.sim.source.push(
      withBackupSettings('backup: { schedule: "0 3 * * *", keep: { last: 1 }, restic: [data] }\n'),
    );
    expect(world.sim.deps.store.applied('shop')?.revision).toBe(running);
    expect((await faultOf(backUp())).code).toBe('REPOSITORY_REFUSED');
    const snapshot = await world.ctx.reader.read(tip);
    await isBackupDue(world.ctx, snapshot, 'shop');
    expect(getBackupStatus(world.ctx, 'shop')?.schedule).toBe('0 3 * * *');
    const verdicts = await new ArchiveCatalog(world.sim.deps).prune(snapshot, 'shop', false);
    expect(verdicts.some(({ why }) => why.join().includes('last'))).toBe(true);
  });

  it('come from the deployed revision if git no longer declares the stack', async () => {
    const spec = { apiVersion: 'windlass/v1', kind: 'Stack', vars: { PASSWORD: '@secret!' } };
    const { world, archive } = await deployShop({ spec: { ...spec, backup: { restic: ['data'] } } });
    await run(world, await planned(world, { archive, safety: 'none' }));
    world.sim.source.push({ 'stacks/shop/stack.yaml': null, 'stacks/shop/compose.yaml': null });
    const fault = await faultOf(world.sim.run(backup(world.ctx, 'shop', { signal: never })));
    expect(fault.code).toBe('REPOSITORY_REFUSED');
  });
});

describe('a restore in place', () => {
  it('checks free space on the volume disk, the folder disk and a shared disk', async () => {
    const { world, archive } = await deployShop();
    const disk = (id: string, freeBytes: number) => ({ id, path: `/disk/${id}`, freeBytes });
    const reads = vi.spyOn(world.archives, 'verify');
    // The archive has one volume and one folder of ten bytes each.
    for (const [volumes, folders, full] of [
      [disk('a', 9), disk('b', 1e9), 'a'],
      [disk('a', 1e9), disk('b', 9), 'b'],
      [disk('a', 19), disk('a', 19), 'a'],
      [null, disk('b', 9), 'b'],
    ] as const) {
      Object.assign(world.disks, { volumes, folders });
      expect(await faultOf(planned(world, { archive }))).toMatchObject({
        code: 'PAYLOAD_NO_SPACE',
        message: expect.stringContaining(`/disk/${full}`),
      });
    }
    // A blocked request is planned on every poll, so it must not read the whole archive.
    expect(reads).not.toHaveBeenCalled();
    for (const [volumes, folders] of [
      [disk('a', 10), disk('b', 10)],
      [disk('a', 20), disk('a', 20)],
    ] as const) {
      Object.assign(world.disks, { volumes, folders });
      expect((await planned(world, { archive })).target).toBe('shop');
    }
  });

  it('checks a disk that is mounted at the stack directory', async () => {
    const { world, archive } = await deployShop();
    const disk = (id: string, freeBytes: number) => ({ id, path: `/disk/${id}`, freeBytes });
    Object.assign(world.disks, { volumes: disk('a', 1e9), folders: disk('b', 1e9) });
    const folder = join(world.sim.deps.settings.stateDir, 'stacks', 'shop');
    world.mounted.set(folder, disk('c', 9));
    expect(await faultOf(planned(world, { archive }))).toMatchObject({
      code: 'PAYLOAD_NO_SPACE',
      message: expect.stringContaining('/disk/c'),
    });
    world.mounted.set(folder, disk('c', 10));
    Object.assign(world.disks, { folders: disk('b', 0) });
    expect((await planned(world, { archive })).target).toBe('shop');
  });

  it('counts the safety archive on the disk of the store', async () => {
    const { world, archive } = await deployShop();
    const mib = 1024 * 1024;
    const disk = (id: string, freeBytes: number) => ({ id, path: `/disk/${id}`, freeBytes });
    const directory = '/srv/archives';
    const archives = { ...world.sim.deps.archives!, directory };
    const sizes: Record<string, number | null> = {};
    const payloads = Object.assign(Object.create(world.sim.deps.payloads!) as Payloads, {
      volumeSizeBytes: async (name: string) => sizes[name] ?? null,
    });
    const ctx = new OperationContext({ ...world.sim.deps, archives, payloads });
    const plan = (safety: 'archive' | 'none') =>
      world.sim.run(planRestore(ctx, { stack: 'shop', archive, safety }, never));
    Object.assign(world.disks, { volumes: disk('a', 3 * mib), folders: disk('b', 1e9) });
    world.mounted.set(directory, disk('a', 3 * mib));
    sizes['shop_data'] = 3 * mib;
    expect(await faultOf(plan('archive'))).toMatchObject({
      code: 'PAYLOAD_NO_SPACE',
      data: { neededBytes: expect.closeTo(3 * mib + 10, -1), freeBytes: 3 * mib },
    });
    expect((await plan('none')).kind).toBe('plan');
    // An unknown size gives a warning.
    const spaceWarning = /safety archive of shop/;
    const linesOf = async () => {
      const result = await plan('archive');
      return result.kind === 'plan' ? result.plan.lines.filter((line) => spaceWarning.test(line)) : null;
    };
    sizes['shop_data'] = null;
    sizes['shop_cache'] = 0;
    expect(await linesOf()).toEqual([expect.stringMatching(/size of shop_data$/)]);
    sizes['shop_data'] = 3 * mib;
    world.mounted.set(directory, disk('d', 3 * mib));
    expect(await linesOf()).toEqual([]);
    world.mover.folderBytes = mib;
    expect((await faultOf(plan('archive'))).code).toBe('ARCHIVE_NO_SPACE');
    world.mounted.set(directory, disk('a', 3 * mib));
    // An unreadable revision would fail the backup.
    const { manifest } = await readArchive(archives, archive);
    const checkSpace = async () =>
      (await world.sim.run(checkBackup(ctx, 'shop', { purpose: 'safety', earlier: manifest }, never))).warnings;
    expect(await checkSpace()).toEqual([]);
    ctx.reader.read = () => Promise.reject(new Fault('GIT_OBJECT_MISSING', 'the commit is gone'));
    expect((await faultOf(checkSpace())).code).toBe('GIT_OBJECT_MISSING');
  });

  it('checks the store disk only if the store is local and the engine disk is not visible', async () => {
    const { world, archive } = await deployShop();
    const archives = { ...world.sim.deps.archives!, store: world.archives };
    const full = new Proxy(world.archives, {
      get: (target, name) => {
        if (name === 'freeBytes') return async () => 5;
        const value = Reflect.get(target, name) as unknown;
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
    const plannedOn = (isRemote: boolean) =>
      planRestore(
        new OperationContext({ ...world.sim.deps, archives: { ...archives, store: full, isRemote } }),
        { stack: 'shop', archive, safety: 'none' },
        never,
      );
    expect((await faultOf(world.sim.run(plannedOn(false)))).code).toBe('ARCHIVE_NO_SPACE');
    expect((await world.sim.run(plannedOn(true))).kind).toBe('plan');
    world.disks.volumes = { id: 'a', path: '/a', freeBytes: 1e9 };
    expect((await world.sim.run(plannedOn(false))).kind).toBe('plan');
  });

  it('is planned without side effects, and the plan describes the changes', async () => {
    const { world, archive } = await deployShop();
    world.sim.world.clearCalls();
    const process = new CrashingProcess();
    world.restart(process);
    const plan = await planned(world, { archive });
    expect(world.sim.world.mutatingCalls()).toEqual([]);
    expect(process.callLog.filter((call) => !/putResolved|putValue/.test(call))).toEqual([]);
    expect(volumes(world)).toEqual(['shop_cache', 'shop_data']);
    const description = plan.lines.join('\n');
    expect(description).toMatch(/boots once: its data is files/);
    expect(description).toMatch(/volume shop_data \(up to 3\.0 MiB\) is replaced.*discarded/);
    expect(description).toMatch(/volume shop_cache .*unchanged/);
    expect(description).toMatch(/secret PASSWORD of stack\/shop/);
    expect(description).toMatch(/git differs: web image: windlass-test\/busybox:1 → windlass-test\/web:1/);
    expect(description).not.toMatch(/git differs: web environment/);
    // Generation paths are not a difference from git.
    expect(description).not.toMatch(/git differs: .*(?:generation|tree)/);
    expect(JSON.stringify(plan)).not.toMatch(/old secret|new secret/);
    expect(plan.commit).toBe((await planned(world, { archive })).commit);
  });

  it('is called verified in its plan only if the plan has read the archive', async () => {
    const { world, archive } = await deployShop();
    const { deps } = world.sim;
    const describePlan = async (plansQuickly: boolean) => {
      const ctx = new OperationContext({ ...deps, settings: { ...deps.settings, plansQuickly } });
      return (await world.sim.run(planRestore(ctx, { stack: 'shop', archive }, never))).plan.lines[0];
    };
    expect(await describePlan(false)).toMatch(/, all digests verified$/);
    expect(await describePlan(true)).toMatch(/, to be verified before it replaces anything$/);
  });

  it('restores data, files and secrets, keeps the replaced data and holds the stack', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    await run(world, plan);
    expectRestored(world);
    expect(hooks(world)).toEqual(['pre_restore', 'post_restore', 'post_deployed']);
    expect(world.sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.operation).toBe('restore');
    expect(world.safety).toEqual(['shop']);
    expect(world.sim.deps.state.volume.retained.list().map((retained) => retained.name)).toEqual(
      ['shop_data_before_g1', join(world.sim.dir, 'stacks/shop/retained/generation-1/stacks/shop/conf')].sort(),
    );
    expect(world.sim.deps.state.request.restores.get('r1')).toMatchObject({ phase: 'done', vaultBefore: null });
    // The hold lasts until a commit changes the stack.
    const findEnded = async () =>
      findEndedHold(world.ctx, 'shop', await world.ctx.reader.read(await world.sim.source.fetch()));
    expect(await findEnded()).toBeNull();
    world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('busybox:1', 'web:2') });
    expect(await findEnded()).toMatchObject({ kind: 'held', because: 'restored' });
    // The new declaration is then deployed on the restored data.
    const after = await world.sim.apply();
    expect([...after!.failures.values()].map(String)).toEqual([]);
    expect(world.readMount('shop-web-1', '/data')).toBe('old data');
    expect(getImage(world, 'shop-web-1')).toBe('windlass-test/web:2');
    expect(await world.sim.apply()).toBeNull();
  });

  it('leaves a revision that another process can resolve', async () => {
    const { world, archive } = await deployShop();
    await run(world, await planned(world, { archive }));
    world.restart();
    const applied = world.sim.deps.store.applied('shop')!;
    const subject = await world.sim.run(loadDeployedSubject(world.ctx, applied, never));
    expect(subject.resolved.desired.digest).toBe(applied.desired.digest);
    expect(subject.resolved.desired.volumes.map((volume) => volume.name)).toEqual(['shop_cache', 'shop_data']);
  });

  it('follows git on request and can be repeated', async () => {
    const { world, archive } = await deployShop();
    // biome-ignore lint/suspicious/noThenProperty: `then` is a field of the request format
    await run(world, await planned(world, { archive, then: 'follow-git', safety: 'none' }));
    expectRestored(world);
    expect(world.safety).toEqual([]);
    expect(world.sim.deps.store.holds('shop')).toEqual([]);
    world.data.set('shop_data', 'written since');
    const again = await planned(world, { archive });
    expect(again.lines.join('\n')).not.toMatch(/git differs: .*(?:generation|tree)/);
    await world.sim.run(
      executeRequestOperation(world.ctx, 'r2', { operation: 'restore', plan: again }, { signal: never }),
    );
    expect(world.readMount('shop-web-1', '/data')).toBe('old data');
    expect(volumes(world)).toEqual(['shop_cache', 'shop_data', 'shop_data_before_g1', 'shop_data_before_g2']);
    const pins = () => [...world.sim.deps.store.values('archive-pin/').values()];
    expect(pins()).toContain('safety archive of the restore r2');
    // After the grace period, only the volumes in use remain.
    await world.sim.clock.advance(8 * 24 * 60 * 60_000);
    await world.sim.run(removeExpiredData(world.ctx, never));
    expect(volumes(world)).toEqual(['shop_cache', 'shop_data']);
    expect(world.sim.deps.state.volume.retained.list()).toEqual([]);
    expect(pins()).toEqual(['the stack shop is restored from it']);
  });

  it('never stages into a generation folder that is live', async () => {
    const world = new RestoreWorld();
    world.mover.method = 'none';
    worlds.push(world);
    const text = 'services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: [./conf:/conf]\n';
    world.sim.source.push({ 'stacks/shop/compose.yaml': text });
    await world.sim.apply();
    const archive = await world.archive('shop', { volumes: {}, folders: { 'stacks/shop/conf': 'old conf' } });
    await run(world, await planned(world, { archive }));
    expect(world.readMount('shop-web-1', '/conf')).toBe('old conf');
    const live = join(world.sim.dir, 'stacks/shop/tree/.generation-1/stacks/shop/conf');
    expect(existsSync(live)).toBe(true);
    await run(world, await planned(world, { archive, safety: 'none' }), 'r2');
    expect(world.readMount('shop-web-1', '/conf')).toBe('old conf');
    expect(Object.values(world.sim.deps.state.stack.generations.get('shop')!.folders)).toEqual([
      '.generation-2/stacks/shop/conf',
    ]);
    // The replaced folder is retained like a volume.
    expect(existsSync(live)).toBe(true);
    expect(world.sim.deps.state.volume.retained.list().map((retained) => retained.name)).toContain(live);
  });

  it('spares an unlisted generation folder, and an old folder with a live mount inside', async () => {
    const world = new RestoreWorld();
    worlds.push(world);
    const text =
      'services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: [./conf:/conf, ./conf/media:/media]\n';
    world.sim.source.push({ 'stacks/shop/compose.yaml': text });
    await world.sim.apply();
    const folders = ['.generation-1/stacks/shop/conf/rows', 'stacks/shop/conf/media'].map((path) =>
      join(world.sim.dir, 'stacks/shop/tree', path),
    );
    for (const folder of folders) mkdirSync(folder, { recursive: true });
    const archive = await world.archive('shop', { volumes: {}, folders: { 'stacks/shop/conf': 'old conf' } });
    await run(world, await planned(world, { archive }));
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await removeExpiredData(world.ctx, never);
    expect(folders.filter((folder) => existsSync(folder))).toEqual(folders);
  });

  it('cannot be resumed while it is running in this process', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    const backup = async (stack: string, purpose: 'safety') => {
      const again = resumeRestore(world.ctx, 'r1', { signal: never, backup: world.backup });
      expect((await faultOf(again)).code).toBe('LOCK_HELD');
      expect(purpose).toBe('safety');
      return world.backup(stack);
    };
    await world.sim.run(restore(world.ctx, plan, { signal: never, backup, id: 'r1' }));
    expectRestored(world);
  });

  it('has its record deleted after 90 days, unless it is unfinished or has retained data', async () => {
    const { world } = await deployShop();
    const { store, state } = world.sim.deps;
    const nowMs = world.sim.clock.nowMs();
    for (const [id, endedAtMs] of [
      ['old', nowMs],
      ['open', 0],
      ['needed', nowMs],
    ] as const)
      store.putValue(`restore/${id}`, { id, endedAtMs, startedAtMs: 1, plan: { target: 'shop' } });
    putRetainedData(state, {
      kind: 'volume',
      name: 'v',
      stack: 'shop',
      restore: 'needed',
      sinceMs: 1,
      untilMs: Number.MAX_SAFE_INTEGER,
    });
    await world.sim.run(removeExpiredData(world.ctx, never));
    expect([...store.values('restore/').keys()]).toEqual(['restore/needed', 'restore/old', 'restore/open']);
    await world.sim.clock.advance(91 * 86_400_000);
    await world.sim.run(removeExpiredData(world.ctx, never));
    expect([...store.values('restore/').keys()]).toEqual(['restore/needed', 'restore/open']);
  });

  it('never removes live data, even if it is listed as expired', async () => {
    const { world, archive } = await deployShop();
    world.mover.method = 'none';
    await run(world, await planned(world, { archive }));
    const { store, state } = world.sim.deps;
    const listed = { stack: 'shop', restore: 'r0', sinceMs: 0, untilMs: 1 } as const;
    for (const name of ['shop_data_g1', 'shop_cache']) putRetainedData(state, { kind: 'volume', name, ...listed });
    const folder = join(world.sim.dir, 'stacks/shop/tree/.generation-1/stacks/shop/conf');
    putRetainedData(state, { kind: 'folder', name: folder, ...listed });
    for (const container of world.sim.world.containersOf('shop')) world.sim.world.remove(container.name);
    expect(await world.sim.run(removeExpiredData(world.ctx, never))).toEqual([]);
    expect(volumes(world)).toEqual(['shop_cache', 'shop_data', 'shop_data_g1']);
    expect(existsSync(folder)).toBe(true);
    // Without applied state, any of the copies could be the live one.
    store.deleteApplied('shop');
    await world.sim.clock.advance(8 * 24 * 60 * 60_000);
    expect(await world.sim.run(removeExpiredData(world.ctx, never))).toEqual([]);
  });

  it('rolls back data, files and secrets if the deploy fails', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    // The first read of the value that the rollback has to put back finds nothing.
    const vault = world.ctx.deps.vault!;
    const find = vault.find.bind(vault);
    let misses = 0;
    vault.find = async (...args) =>
      world.sim.deps.state.request.restores.get('r1')?.vaultBefore === null && misses++ === 0 ? null : find(...args);
    expect((await faultOf(run(world, plan))).message).toMatch(/^no; .*post_restore: job say$/);
    expect(misses).toBeGreaterThan(0);
    expectUnchanged(world);
    expect(world.sim.deps.state.request.restores.get('r1')).toMatchObject({
      phase: 'failed',
      fault: { code: 'COMPOSE_FAILED' },
    });
    expect(world.sim.deps.state.request.restores.get('r1')?.items).toMatchObject({
      shop: expect.stringContaining('rolled back'),
      'volume shop_data_g1': expect.stringContaining('removed'),
    });
    expect(world.sim.deps.store.holds('shop')).toEqual([]);
    expect(await world.sim.apply()).toBeNull();
  });

  it('rolls back when it is cancelled', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    const abort = new AbortController();
    const backup = async () => {
      abort.abort();
      return 'a'.repeat(64);
    };
    const work = restore(world.ctx, plan, { signal: abort.signal, backup, id: 'r1' });
    expect((await faultOf(world.sim.run(work))).code).toBe('CANCELLED');
    expectUnchanged(world);
  });

  it('is refused when the stack was changed since it was planned', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('busybox:1', 'web:2') });
    await world.sim.apply();
    expect((await faultOf(run(world, plan))).code).toBe('PLAN_STALE');
  });
});

describe('a restore to another name', () => {
  it('runs alongside the original on its own ports and is removed completely on failure', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive, target: 'shop2', ports: { web: ['8081:80'] } });
    expect(plan.lines.join('\n')).toMatch(/shop2 is not deployed.*git does not declare shop2/s);
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await faultOf(run(world, plan));
    expect(world.sim.world.containersOf('shop2')).toEqual([]);
    expect(world.secrets.has('stack/shop2 PASSWORD')).toBe(false);
    expect(world.sim.deps.store.applied('shop2')).toBeNull();
    expect(volumes(world)).toEqual(['shop_cache', 'shop_data']);
    await run(world, await planned(world, { archive, target: 'shop2', ports: { web: ['8081:80'] } }), 'r2');
    expect(world.readMount('shop2-web-1', '/data')).toBe('old data');
    expect(world.readMount('shop2-web-1', '/conf')).toBe('old conf');
    expect(world.sim.world.container('shop2-web-1').spec.ports.map((port) => port.published)).toEqual([8081]);
    expect(world.secrets.get('stack/shop2 PASSWORD')).toBe('old secret');
    expect(world.secrets.get('stack/shop PASSWORD')).toBe('new secret');
    expect(world.readMount('shop-web-1', '/data')).toBe('new data');
    expect(hooks(world, 'shop2')).toEqual(['pre_restore', 'post_restore', 'post_deployed']);
    // Git never declared the copy, so it must not be pruned.
    expect(world.sim.deps.store.applied('shop2')?.prune).toBe(false);
  });

  it('keeps its requested ports when it is backed up and restored again', async () => {
    const { world, archive: first } = await deployShop();
    await run(world, await planned(world, { archive: first, target: 'shop2', ports: { web: ['127.0.0.1:8081:80'] } }));
    const { archive } = await world.sim.run(backup(world.ctx, 'shop2', { signal: never }));
    const portsOf = (stack: string) => world.sim.world.container(`${stack}-web-1`).spec.ports;
    await run(world, await planned(world, { archive, stack: 'shop2' }), 'r2');
    expect(portsOf('shop2')).toMatchObject([{ hostIp: '127.0.0.1', published: 8081, target: 80 }]);
    expect(world.sim.deps.state.request.restores.get('r2')?.items['beside its archive']).toMatch(/none differs/);
    const withDifferences = world.sim.deps.state.request.restores.list().filter(({ mayDiffer }) => mayDiffer);
    expect(withDifferences).toMatchObject([{ plan: { archive: first } }]);
    await run(
      world,
      await planned(world, { archive, stack: 'shop2', target: 'shop3', ports: { web: ['8082'] } }),
      'r3',
    );
    expect(portsOf('shop3')).toMatchObject([{ hostIp: '127.0.0.1', published: 8082, target: 80 }]);
  });

  it('requires its providers unless their plugs are skipped', async () => {
    const { world, archive } = await deployShop({ integrate: { db: { provider: 'pg', app: 'postgres' } } });
    const fault = await faultOf(planned(world, { archive }));
    expect(fault).toMatchObject({
      code: 'NOT_FOUND',
      data: { plug: 'db', provider: 'pg' },
      message: expect.stringContaining('postgres'),
    });
    expect((await planned(world, { archive, skipIntegration: ['db'] })).target).toBe('shop');
  });

  it('rejects a port conflict during planning', async () => {
    const { world, archive } = await deployShop();
    world.sim.world.addExternalContainer('other', { publishedPort: 8081 });
    const fault = await faultOf(planned(world, { archive, target: 'shop2', ports: { web: ['8081:80'] } }));
    expect(fault.code).toBe('PORT_TAKEN');
  });
});

it('restores a stopped stack with a missing volume and folder, after archiving the remaining data', async () => {
  const { world, archive } = await deployShop();
  const { store } = world.sim.deps;
  store.putHold('shop', { kind: 'stopped', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  for (const { id } of world.sim.world.containersOf('shop')) world.sim.world.remove(id);
  world.sim.world.engine.removeVolume('shop_data');
  rmSync(join(world.sim.dir, 'stacks/shop/tree/stacks/shop/conf'), { recursive: true });
  const notes: string[] = [];
  const options = buildRestoreOptions(world.ctx, { signal: never, note: (line) => void notes.push(line) }, 'test');
  await world.sim.run(restore(world.ctx, await planned(world, { archive }), options));
  expect(notes.filter((line) => /^(not backed up|reading)/.test(line))).toEqual([
    expect.stringMatching(/volume shop_data does not exist/),
    expect.stringMatching(/folder stacks\/shop\/conf does not exist/),
    'reading volume cache',
  ]);
  expect([world.readMount('shop-web-1', '/data'), store.holds('shop').map(({ kind }) => kind)]).toEqual([
    'old data',
    ['held'],
  ]);
});

describe('a stack on generation names whose state was lost', () => {
  async function restored(): Promise<{ world: RestoreWorld; archive: string }> {
    const { world, archive } = await deployShop();
    world.mover.method = 'none';
    await run(world, await planned(world, { archive }));
    await world.sim.apply();
    world.data.set('shop_data_g1', 'written since');
    return { world, archive };
  }
  const createDeclaredFolder = (world: RestoreWorld) =>
    mkdirSync(join(world.sim.dir, 'stacks/shop/tree/stacks/shop/conf'), { recursive: true });
  function loseState(world: RestoreWorld): void {
    for (const ending of ['', '-wal', '-shm']) rmSync(join(world.sim.dir, `windlass.db${ending}`), { force: true });
    world.restart();
    expect(world.sim.deps.store.applied('shop')).toBeNull();
  }

  it('keeps its volumes and folders through the next deploy', async () => {
    const { world } = await restored();
    loseState(world);
    world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE });
    await world.sim.apply();
    expect(getImage(world, 'shop-web-1')).toBe('windlass-test/busybox:1');
    expect([world.readMount('shop-web-1', '/data'), world.readMount('shop-web-1', '/conf')]).toEqual([
      'written since',
      'old conf',
    ]);
  });

  it('keeps its newest volumes when the containers are gone too', async () => {
    const { world, archive } = await restored();
    await run(world, await planned(world, { archive }), 'r2');
    await world.sim.apply();
    world.data.set('shop_data_g2', 'newest');
    world.sim.world.remove('shop-web-1');
    rmSync(join(world.sim.dir, 'stacks/shop/tree/stacks/shop/conf'), { recursive: true });
    loseState(world);
    // Without a container nothing names the restored folder, and the stack must not start on an empty one.
    expect(await world.sim.evaluate()).toMatchObject([{ kind: 'refused', fault: { code: 'DATA_LEFT_BEHIND' } }]);
    createDeclaredFolder(world);
    await world.sim.apply();
    expect(world.readMount('shop-web-1', '/data')).toBe('newest');
  });

  it('is not overwritten by the next restore', async () => {
    const { world } = await deployShop();
    world.mover.method = 'none';
    const archive = await world.archive('shop', { volumes: {}, folders: { 'stacks/shop/conf': 'old conf' } });
    await run(world, await planned(world, { archive }));
    loseState(world);
    await expect(planned(world, { archive })).rejects.toThrow('--safety none');
    expect((await planned(world, { archive, safety: 'none' })).folders).toMatchObject([
      { to: '.generation-2/stacks/shop/conf' },
    ]);
  });

  it('is not inferred from a volume name that only looks like a generation', async () => {
    const { world } = await deployShop();
    world.sim.source.push({ 'stacks/shop/stack.yaml': `${STACK}onDataLeft: warn\n` });
    for (const name of ['shop_data_g1', 'another']) {
      world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('data: {}', `data: { name: ${name} }`) });
      await world.sim.apply();
    }
    expect(volumes(world)).toContain('another');
  });

  it('gets no new password if only the vault is lost, but gets one after `vault rm`', async () => {
    const { world } = await deployShop();
    const vault = world.ctx.deps.vault!;
    vault.mark = async (key, scopes) => ((await vault.find(key, scopes)) === null ? null : `${scopes[0]}#1@0`);
    await world.sim.apply();
    world.secrets.clear();
    expect(await world.sim.evaluate()).toMatchObject([{ kind: 'refused', fault: { code: 'VAULT_SECRET_LOST' } }]);
    world.secrets.set('stack/shop PASSWORD', 'old secret');
    await removeSecret(world.ctx, { key: 'PASSWORD', scope: 'stack/shop' });
    expect((await world.sim.apply())!.failures.size).toBe(0);
    expect(world.secrets.has('stack/shop PASSWORD')).toBe(true);
  });

  it.each(['container shop-web-1', 'volume shop_'])(
    'gets no new password while its %s exists and the vault is lost too',
    async (older) => {
      const { world } = await restored();
      if (older.startsWith('volume')) world.sim.world.remove('shop-web-1');
      loseState(world);
      world.secrets.clear();
      expect(await world.sim.evaluate()).toMatchObject([
        { kind: 'refused', fault: { code: 'VAULT_SECRET_LOST', message: expect.stringContaining(older) } },
      ]);
      world.secrets.set('stack/shop PASSWORD', 'old secret');
      createDeclaredFolder(world);
      expect([...(await world.sim.apply())!.failures.values()].map(String)).toEqual([]);
    },
  );
});

const APPS = {
  'apps/pg/app.yaml': `apiVersion: windlass/v1
kind: App
version: "15"
vars: { password: { secret: true } }
provides: { sql: { host: "{{ stack.name }}", password: "{{ vars.password }}" } }
`,
  'apps/pg/compose.yaml':
    'services: { pg: { image: windlass-test/busybox:1, environment: { P: "{{ vars.password }}" } } }\n',
  'apps/site/app.yaml': `apiVersion: windlass/v1
kind: App
version: "1"
vars: { title: { default: plain }, key: { secret: true } }
plugs: { db: { interface: sql } }
`,
  'apps/site/compose.yaml': `services:
  site:
    image: windlass-test/busybox:1
    environment: { HOST: "{{ plugs.db.host }}", PASSWORD: "{{ plugs.db.password }}", TITLE: "{{ vars.title }}", KEY: "{{ vars.key }}" }
    volumes: ["data:/data"]
volumes: { data: {} }
`,
  'stacks/pg.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\n',
  'stacks/pg2.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\n',
  'stacks/site.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: site\nintegrate: { db: pg }\n',
};

describe('a restore of an app', () => {
  const resolvedOf = async (world: RestoreWorld, name: string) => {
    const subject = await world.sim.run(loadDeployedSubject(world.ctx, world.sim.deps.store.applied(name)!, never));
    const { text } = await subject.resolved.model(never);
    return JSON.parse(text).services.site.environment as Record<string, string>;
  };

  it('renders the archived app with its archived secrets and the current providers', async () => {
    const world = new RestoreWorld();
    worlds.push(world);
    world.sim.source.push(APPS);
    const first = await world.sim.apply();
    expect([...first!.failures.values()].map(String)).toEqual([]);
    const key = world.secrets.get('stack/site key')!;
    const archive = await world.archive('site', { volumes: { data: 'old data' }, secrets: { key } });
    // Upgrade the app and rotate its secret after the backup.
    world.secrets.set('stack/site key', 'another');
    world.sim.source.push({
      'apps/site/app.yaml': APPS['apps/site/app.yaml']
        .replace('"1"', '"2"')
        .replace('default: plain', 'default: fancy'),
    });
    await world.sim.apply();
    await run(world, await planned(world, { stack: 'site', archive }));
    const password = world.secrets.get('stack/pg password');
    expect(await resolvedOf(world, 'site')).toEqual({ HOST: 'pg', PASSWORD: password, TITLE: 'plain', KEY: key });
    expect(world.readMount('site-site-1', '/data')).toBe('old data');
    const keys = [...world.secrets.keys()].sort();
    const spare = expect.stringMatching(/^stack\/site key\.replaced-/);
    expect(keys).toEqual(['stack/pg password', 'stack/pg2 password', 'stack/site key', spare]);
    expect(world.secrets.get(keys.at(-1)!)).toBe('another');

    const request = { stack: 'site', target: 'site2', archive, integrate: { db: 'pg2' }, vars: { title: 'mine' } };
    await run(world, await planned(world, request), 'r2');
    expect(await resolvedOf(world, 'site2')).toEqual({
      HOST: 'pg2',
      PASSWORD: world.secrets.get('stack/pg2 password'),
      TITLE: 'mine',
      KEY: key,
    });
    expect(world.secrets.get('stack/site2 key')).toBe(key);

    world.sim.source.push({ 'stacks/pg.yaml': null, 'stacks/site.yaml': null });
    world.sim.deps.store.deleteApplied('pg');
    const fault = await faultOf(planned(world, { stack: 'site', target: 'site3', archive }));
    expect(fault).toMatchObject({ code: 'NOT_FOUND', data: { provider: 'pg' } });
    const skipped = planned(world, { stack: 'site', target: 'site3', archive, skipIntegration: ['db'] });
    expect((await faultOf(skipped)).code).toBe('ARCHIVE_INVALID');
  });
});

describe('an unusable or incomplete archive', () => {
  it('is rejected if it is missing, damaged or belongs to another stack', async () => {
    const { world, archive } = await deployShop();
    expect((await faultOf(planned(world, { archive, stack: 'blog' }))).code).toBe('USAGE');
    expect((await faultOf(planned(world, { archive: 'f'.repeat(64) }))).code).toBe('ARCHIVE_MISSING');
    const { writeFileSync, readdirSync } = await import('node:fs');
    const blobs = join(world.sim.dir, 'archives/blobs/sha256');
    const [folder = ''] = readdirSync(blobs);
    const [name = ''] = readdirSync(join(blobs, folder));
    writeFileSync(join(blobs, folder, name), 'x');
    expect((await faultOf(planned(world, { archive }))).code).toBe('ARCHIVE_DAMAGED');
  });
});

describe('an archive with unmounted payloads', () => {
  it.each([
    ['the project folder', { folders: { '.': 'all of it' } }, '.'],
    ['an unmounted folder', { folders: { 'stacks/shop/gone': 'lost' } }, 'stacks/shop/gone'],
    ['an undeclared volume', { volumes: { data: 'old', gone: 'lost' } }, 'gone'],
  ])('is rejected during planning: %s', async (_, content, name) => {
    const { world } = await deployShop();
    const archive = await world.archive('shop', { volumes: { data: 'old' }, ...content });
    const fault = await faultOf(planned(world, { archive }));
    expect(fault.code).toBe('ARCHIVE_INVALID');
    expect(fault.data).toEqual({ payload: name });
    expectUnchanged(world);
  });
});

describe('a restore with two boots', () => {
  it('runs its jobs in an isolated first boot and then removes that stack', async () => {
    const { world, archive } = await deployShop(DOUBLE);
    const plan = await planned(world, { archive });
    world.sim.world.clearCalls();
    expect(plan.lines.join('\n')).toMatch(/volume cache .*created empty.*first boot and say/);
    await run(world, plan);
    expectRestored(world, '');
    const ups = world.sim.world.calls.filter((call) => call.method === 'up').map((call) => call.target.split(':')[0]);
    expect(ups[0]).toContain('shop-boot1');
    expect(world.sim.world.containersOf('shop-boot1')).toEqual([]);
    expect(volumes(world)).toEqual(['shop_cache', 'shop_cache_before_g1', 'shop_data', 'shop_data_before_g1']);
    expect(world.sim.deps.store.applied('shop-boot1')).toBeNull();
    expect(hooks(world)).toEqual(['pre_restore', 'post_restore', 'post_deployed']);
  });

  it('leaves the live stack alone when the first boot fails', async () => {
    const { world, archive } = await deployShop(DOUBLE);
    const plan = await planned(world, { archive });
    const before = world.sim.world.container('shop-web-1').id;
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    const fault = await faultOf(run(world, plan));
    expect(fault.message).toContain('windlass backups list shop');
    expectUnchanged(world);
    expect(world.sim.world.container('shop-web-1').id).toBe(before);
    expect(world.sim.world.containersOf('shop-boot1')).toEqual([]);
  });
});
