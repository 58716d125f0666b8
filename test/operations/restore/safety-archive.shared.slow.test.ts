// Tests that a safety archive ends up with the writes that came between its first backup and the switch.
import { describe, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { readArchive, readArchiveBlob } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import {
  completeSafetyArchives,
  SAFETY_RETRY_MS,
} from '../../../src/operations/restore/safety/complete-safety-archives.ts';
import { CrashingProcess, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { apply, deployShop, failDeploy, getRecord, plan, readDeclared, run, SHOP, volumes } from './switch-fixture.ts';

const WITH_LOGS = `${SHOP.replace('[data:/data,', '[data:/data, logs:/logs,')}  logs: {}\n`;
const DATA_ONLY = SHOP.replace(', ./conf:/conf, ./conf/media:/media', '');

const deployAlone = (compose = DATA_ONLY, method: 'rename' | 'copy' | 'none' = 'rename') =>
  deployShop(method, { compose, isShared: false });

/** Restores the volume `data`, while the stack writes to each of its volumes after the first backup. */
async function restoreUnderLoad(world: RestoreWorld, archive?: string): Promise<void> {
  const planned = await plan(world, {
    archive: archive ?? (await world.archive('shop', { volumes: { data: 'archived data' } })),
    safety: 'archive',
  });
  const backUpAndWrite = async (stack: string): Promise<string> => {
    const result = await backup(world.ctx, stack, { signal: never, purpose: 'safety', isNested: true });
    for (const name of volumes(world)) world.data.set(name, `late ${name}`);
    return result.archive;
  };
  await world.sim.run(restore(world.ctx, planned, { signal: never, backup: backUpAndWrite, id: 'r1' }));
}

const complete = (world: RestoreWorld) =>
  world.sim.run(completeSafetyArchives(world.ctx, () => true, { signal: never }));
const getSafetyId = (world: RestoreWorld): string => getRecord(world)?.safetyArchive ?? '';
const readSafety = async (world: RestoreWorld) =>
  (await readArchive(world.sim.deps.archives!, getSafetyId(world))).manifest;
const listSafetyIds = async (world: RestoreWorld) =>
  (await world.archives.list()).flatMap((entry) =>
    entry.kind === 'archive' && entry.purpose === 'safety' ? entry.id : [],
  );

async function readVolumes(world: RestoreWorld): Promise<Record<string, string>> {
  const contents: Record<string, string> = {};
  for (const { kind, name, blob } of (await readSafety(world)).payloads)
    if (kind === 'volume') contents[name] = String(await readArchiveBlob(world.archives, blob.digest, blob.sizeBytes));
  return contents;
}

async function undo(world: RestoreWorld): Promise<void> {
  await run(world, await plan(world, { archive: getSafetyId(world) }), 'undo');
}

describe('the safety archive of a restore', () => {
  it.each(['rename', 'copy', 'none'] as const)('has the last writes if data moves by %s', async (method) => {
    const { world } = await deployAlone(DATA_ONLY, method);
    await restoreUnderLoad(world);
    const calls = world.sim.world.mutatingCalls().length;
    expect(await complete(world)).toEqual([]);
    expect(world.sim.world.mutatingCalls()).toHaveLength(calls);
    expect(await listSafetyIds(world)).toEqual([getSafetyId(world)]);
    const [first] = world.sim.deps.store.runs({ stack: 'shop', operations: ['backup'] });
    expect(first?.changes.at(-1)).toContain(`replaced by ${getSafetyId(world).slice(0, 12)}`);
    await undo(world);
    expect(world.readMount('shop-web-1', '/data')).toBe('late shop_data');
  });

  it('has a volume that the restored version does not mount', async () => {
    const { world } = await deployAlone();
    const archive = await world.archive('shop', { volumes: { data: 'archived data' } });
    await apply(world, {
      'stacks/shop/compose.yaml': `${DATA_ONLY.replace('[data:/data', '[data:/data, logs:/logs')}  logs: {}\n`,
    });
    await restoreUnderLoad(world, archive);
    await complete(world);
    expect(await readVolumes(world)).toEqual({ data: 'late shop_data', logs: 'late shop_logs' });
  });

  it('has a replaced volume that the backups exclude by now', async () => {
    const { world } = await deployAlone();
    const stack = 'apiVersion: windlass/v1\nkind: Stack\nbackup: { volumes: { exclude: [data] } }\n';
    await apply(world, { 'stacks/shop/stack.yaml': stack });
    await restoreUnderLoad(world);
    await complete(world);
    expect(await readVolumes(world)).toEqual({ data: 'late shop_data' });
  });

  it('leaves out what stayed in use, so that an undo keeps its writes', async () => {
    const { world } = await deployAlone(WITH_LOGS);
    const content = { volumes: { data: 'archived data' }, left: ['logs'], folders: { 'stacks/shop/conf': 'archived' } };
    await restoreUnderLoad(world, await world.archive('shop', content));
    await complete(world);
    expect(await listSafetyIds(world)).toHaveLength(2);
    await undo(world);
    expect(world.readMount('shop-web-1', '/logs')).toBe('late shop_logs');
    expect(readDeclared(world)).toContain('media');
  });

  it('has the replaced folder inside one that stayed in use', async () => {
    const { world } = await deployAlone(SHOP);
    const content = { volumes: { data: 'archived data' }, folders: { 'stacks/shop/conf/media': 'archived' } };
    await restoreUnderLoad(world, await world.archive('shop', content));
    await complete(world);
    const { payloads } = await readSafety(world);
    expect(payloads.map(({ name }) => name)).toEqual(['data', 'stacks/shop/conf/media']);
    await undo(world);
    expect(readDeclared(world)).toContain('damaged conf');
  });

  it('keeps the previous data until a later attempt has archived it', async () => {
    const { world } = await deployAlone();
    await restoreUnderLoad(world);
    const putBlob = vi.spyOn(world.archives, 'putBlob').mockRejectedValue(new Fault('ARCHIVE_NO_SPACE', 'full'));
    expect(await complete(world)).toHaveLength(1);
    await complete(world);
    expect(putBlob).toHaveBeenCalledOnce();
    expect(world.sim.deps.store.events({ limit: 1 })).toMatchObject([{ level: 'warning', reason: 'SafetyArchive' }]);
    await world.sim.clock.advance(RESTORE_GRACE_MS + SAFETY_RETRY_MS);
    expect(await removeExpiredData(world.ctx, never)).toEqual([]);
    putBlob.mockRestore();
    const first = getSafetyId(world);
    vi.spyOn(world.archives, 'verify').mockResolvedValueOnce({ wrong: [{}] } as never);
    expect(await complete(world)).toHaveLength(1);
    expect(await listSafetyIds(world)).toContain(first);
    await world.sim.clock.advance(SAFETY_RETRY_MS);
    expect(await complete(world)).toEqual([]);
    expect(await removeExpiredData(world.ctx, never)).toEqual(['shop_data_before_g1']);
    expect(await readVolumes(world)).toEqual({ data: 'late shop_data' });
    expect(world.sim.deps.state.archive.pins.get(getSafetyId(world))).not.toBeNull();
  });

  it('is partial if somebody has removed the previous data', async () => {
    const { world } = await deployAlone();
    await restoreUnderLoad(world);
    world.sim.world.engine.removeVolume('shop_data_before_g1');
    expect(await complete(world)).toEqual([]);
    expect((await readSafety(world)).mounts).toMatchObject([{ status: 'uncovered' }]);
    expect(await listSafetyIds(world)).toHaveLength(2);
  });

  it('is not touched after a rollback', async () => {
    const { world } = await deployAlone();
    failDeploy(world);
    await expect(restoreUnderLoad(world)).rejects.toMatchObject({ code: 'COMPOSE_FAILED' });
    const first = getSafetyId(world);
    await complete(world);
    expect(await listSafetyIds(world)).toEqual([first]);
  });

  it('is completed after a crash at any write', async () => {
    const { world } = await deployAlone();
    await restoreUnderLoad(world);
    // Each attempt gets one write further, until one has recorded the new archive.
    for (let call = 1; getRecord(world)?.safetyDue; call++) {
      world.restart(new CrashingProcess(call, 'before'));
      await complete(world).catch(() => {});
      world.restart();
    }
    expect(await readVolumes(world)).toEqual({ data: 'late shop_data' });
    expect((await listSafetyIds(world)).length).toBeLessThanOrEqual(2);
  });
});
