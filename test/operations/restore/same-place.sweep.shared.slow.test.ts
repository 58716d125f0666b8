// A restore identifies data by where it lies, and not by its declared key or path.
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { listRequestDiscards } from '../../../src/operations/requests/request-discards.ts';
import { computeRestoreDigest } from '../../../src/operations/restore/plan/plan-restore.ts';
import { getRetainedDir } from '../../../src/operations/stack-paths.ts';
import { CrashingProcess, never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { restoreOnly, toRequest } from './partial-fixture.ts';
import { apply, getRecord, plan, readFile, resume, run, volumes, worlds } from './switch-fixture.ts';

const render = (mounts: readonly string[], declared = {}) => ({
  'stacks/shop/compose.yaml': JSON.stringify({
    services: { web: { image: 'windlass-test/busybox:1', volumes: mounts } },
    volumes: declared,
  }),
});

function createWorld(): RestoreWorld {
  const world = new RestoreWorld();
  worlds.push(world);
  return world;
}

const listSources = (world: RestoreWorld, stack: string): readonly string[] =>
  world.sim.world.container(`${stack}-web-1`).spec.mounts.map(({ name }) => name);

describe.each([
  ['two keys', { name: 'mail' }],
  ['an own and an external key', { name: 'mail', external: true }],
])('a volume with %s', (_title, inbox) => {
  async function deployMail() {
    const world = createWorld();
    await apply(world, render(['outbox:/out'], { outbox: { name: 'mail' } }));
    await apply(world, render(['inbox:/in', 'outbox:/out'], { inbox, outbox: { name: 'mail' } }));
    world.data.set('mail', 'archived');
    const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
    world.data.set('mail', 'later');
    return { world, archive };
  }

  it.each(['whole', 'partial'])('is switched once in a %s restore', async (kind) => {
    const { world, archive } = await deployMail();
    if (kind === 'whole') await run(world, await plan(world, { archive }));
    else await restoreOnly(world, archive, ['outbox']);
    expect(listSources(world, 'shop')).toEqual(['mail', 'mail']);
    expect(volumes(world).map((name) => world.data.get(name))).toEqual(['archived', 'later']);
    expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
  });

  it.each([
    ['a clone', {}],
    ['a drill', { enclosed: [] }],
  ])('is one volume of its own in %s', async (_kind, options) => {
    const { world, archive } = await deployMail();
    await run(world, await plan(world, { archive, target: 'copy', ...options }));
    expect(new Set(listSources(world, 'copy')).size).toBe(1);
    expect(world.readMount('copy-web-1', '/in')).toBe('archived');
    expect(world.data.get('mail')).toBe('later');
  });
});

it('restores a volume in place whose key was renamed after the backup', async () => {
  const world = createWorld();
  await apply(world, render(['old:/in'], { old: { name: 'mail' } }));
  world.data.set('mail', 'archived');
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  await apply(world, render(['new:/in'], { new: { name: 'mail' } }));
  world.data.set('mail', 'later');
  const planned = await plan(world, { archive });
  expect(planned.effects?.replaced).toEqual([{ kind: 'volume', name: 'mail' }]);
  expect(await world.sim.run(listRequestDiscards(world.ctx, toRequest({ archive }), never))).toMatchObject([
    { name: 'mail' },
  ]);
  await run(world, planned);
  expect(listSources(world, 'shop')).toEqual(['mail']);
  expect(volumes(world).map((name) => world.data.get(name))).toEqual(['archived', 'later']);
});

describe('a folder of the overlay inside a folder from git', () => {
  const [SITE, UPLOADS] = ['stacks/shop/site', 'stacks/shop/site/uploads'];
  const inTree = (world: RestoreWorld, path: string): string => join(world.sim.dir, 'stacks/shop/tree', path);
  const read = (world: RestoreWorld, stack = 'shop'): readonly string[] =>
    ['/site', '/uploads'].map((target) => world.readMount(`${stack}-web-1`, target));

  function write(path: string, text: string): void {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }

  async function deploySite() {
    const world = createWorld();
    const overlay = join(world.sim.dir, 'overlay');
    mkdirSync(overlay);
    world.sim.useOverlay(overlay);
    world.restart();
    await apply(world, { ...render(['./site:/site']), [`${SITE}/index`]: 'hello' });
    write(join(overlay, UPLOADS, 'content'), 'later uploads');
    await apply(world, render(['./site:/site', './site/uploads:/uploads']));
    const folders = { [UPLOADS]: 'archived uploads', [SITE]: 'archived site' };
    const archive = await world.archive('shop', { volumes: {}, folders, change: { version: 4 } });
    write(inTree(world, `${SITE}/content`), 'later site');
    return { world, archive, overlay };
  }

  it('is restored there, and both previous folders are retained', async () => {
    const { world, archive, overlay } = await deploySite();
    const planned = await plan(world, { archive });
    await run(world, planned);
    expect(read(world)).toEqual(['archived site', 'archived uploads']);
    expect(readFile(join(overlay, UPLOADS, 'content'))).toBe('archived uploads');
    expect(existsSync(inTree(world, UPLOADS))).toBe(false);
    expect(readdirSync(inTree(world, ''))).toEqual(['stacks']);
    const retained = world.sim.deps.state.volume.retained.list().map(({ name }) => readFile(join(name, 'content')));
    expect(retained.sort()).toEqual(['later site', 'later uploads']);
    const nested = JSON.parse(JSON.stringify(planned).replaceAll('.generation-01/', '.generation-1/'));
    expect(computeRestoreDigest(planned)).toBe(computeRestoreDigest(nested));
  });

  it.each([
    ['a clone', {}],
    ['a drill', { enclosed: [] }],
  ])('stays untouched by %s', async (_kind, options) => {
    const { world, archive } = await deploySite();
    await run(world, await plan(world, { archive, target: 'copy', ...options }));
    expect(read(world, 'copy')).toEqual(['archived site', 'archived uploads']);
    expect(read(world)).toEqual(['later site', 'later uploads']);
  });

  async function archiveBeforeMove() {
    const { world, overlay } = await deploySite();
    const source = inTree(world, UPLOADS);
    const mount = { service: 'web', target: '/uploads', type: 'project-path', source, detail: 'archived' } as const;
    const archive = await world.archive('shop', {
      volumes: {},
      folders: { [SITE]: 'archived site' },
      change: { version: 4, mounts: [{ ...mount, status: 'captured', reason: 'in-folder' }] },
    });
    // The simulated payload has no folders inside it.
    world.process.onMutation = () => {
      for (const record of world.sim.deps.state.request.restores.list())
        if (record.phase === 'booted' && !record.switch)
          write(inTree(world, `${record.plan.generation.folders[UPLOADS]}/content`), 'archived uploads');
    };
    return { world, archive, overlay };
  }

  it.each(['whole', 'partial'])('gets what was archived before it moved there, in a %s restore', async (kind) => {
    const { world, archive } = await archiveBeforeMove();
    if (kind === 'whole') await run(world, await plan(world, { archive }));
    else await restoreOnly(world, archive, ['./site/uploads']);
    expect(read(world)).toEqual([kind === 'whole' ? 'archived site' : 'later site', 'archived uploads']);
  });

  it('keeps the previous data of one such restore through the next, even without its record', async () => {
    const { world, archive, overlay } = await archiveBeforeMove();
    await restoreOnly(world, archive, ['./site/uploads']);
    write(join(overlay, UPLOADS, 'content'), 'latest uploads');
    const records = world.sim.deps.state.volume.retained;
    for (const [key] of records.entries()) records.delete(key);
    await restoreOnly(world, archive, ['./site/uploads'], 'r2');
    const retained = getRetainedDir(world.sim.dir, 'shop');
    const kept = readdirSync(retained).map((name) => readFile(join(retained, name, UPLOADS, 'content')));
    expect(kept).toEqual(['later uploads', 'latest uploads']);
  });

  it('can be restored by itself', async () => {
    const { world, archive } = await deploySite();
    await restoreOnly(world, archive, ['./site/uploads']);
    expect(read(world)).toEqual(['later site', 'archived uploads']);
  });

  it.each([
    ['switch', 'done', ['archived site', 'archived uploads']],
    ['rollback', 'failed', ['later site', 'later uploads']],
  ])('survives a crash of its %s', { tags: 'release-too', timeout: 300_000 }, async (_step, end, expected) => {
    const start = async (process: CrashingProcess): Promise<RestoreWorld> => {
      const { world, archive } = await deploySite();
      const planned = await plan(world, { archive });
      world.restart(process);
      process.onMutation = (name) => {
        if (end === 'failed' && name === 'store.putApplied' && getRecord(world)?.phase === 'switched')
          throw new Fault('HOOK_FAILED', 'no');
        if (name === 'payloads.renameData' && (end === 'done' || getRecord(world)?.phase === 'back'))
          renames.add(process.calls);
      };
      await run(world, planned).catch(() => {});
      return world;
    };
    const renames = new Set<number>();
    expect(read(await start(new CrashingProcess()))).toEqual(expected);
    for (const call of sweep([...renames], everyNth(3))) {
      const world = await start(new CrashingProcess(call, 'after'));
      world.restart();
      await resume(world).catch(() => {});
      expect(getRecord(world)?.phase, `crash at ${call}`).toBe(end);
      expect(read(world), `crash at ${call}`).toEqual(expected);
    }
  });
});
