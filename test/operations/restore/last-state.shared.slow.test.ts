// A recovery of lost stacks respects what happened after their backups, and waits for what it knows to be missing.
import { parseArgs } from 'node:util';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { buildRecoverRequest } from '../../../src/app/self-backup/recover-request.ts';
import { reportStacks } from '../../../src/app/self-backup/report.ts';
import type { Flags } from '../../../src/cli/command.ts';
import { buildRecoverDocument } from '../../../src/cli/commands/requests/build-document.ts';
import { recover } from '../../../src/cli/commands/requests/request.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { listAffectedStacks } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { createLostHold } from '../../../src/operations/reconcile/request-holds.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { listBuiltImages, listHeldStacks } from '../../../src/operations/self-backup/check-nodes.ts';
import { findLatestArchives } from '../../../src/operations/self-backup/latest-archives.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const FILES = {
  'shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nvars: { KEY: "ref+vault://KEY" }\n',
  'shop/compose.yaml': `services:
  app:
    image: windlass-test/busybox:1
    environment: { KEY: "\${KEY}" }
    networks: [edge]
    ports: ["8080:80"]
    volumes: ["data:/data"]
volumes: { data: {} }
networks: { edge: { external: true } }
`,
};

async function deployShop(scope = 'stack/shop') {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  const { engine } = sim.world;
  const attic = world.addNode('attic');
  const edge = engine.addNetwork({ name: 'edge', internal: true, labels: {} });
  world.secrets.set(`${scope} KEY`, 'revoked');
  sim.source.push(FILES);
  expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
  const plan = (request: object) => sim.run(planRequestOperation(world.ctx, request as Request, never));
  return {
    world,
    attic,
    plan,
    removeNetwork: () => engine.removeNetwork(edge.id),
    async backUp(text: string): Promise<string> {
      world.data.set('shop_data', text);
      const { archive } = await sim.run(backup(world.ctx, 'shop', { signal: never }));
      await sim.run(sim.clock.sleep(1_000));
      return archive;
    },
    async execute(request: object): Promise<void> {
      const planned = await plan(request);
      if (planned.kind === 'wait') throw new Error(planned.why);
      await sim.run(executeRequestOperation(world.ctx, sim.clock.id(), planned.work, { signal: never }));
    },
    /** Empties the engine, and returns the request and the warnings of a bootstrap. */
    async lose(backupAtMs = sim.clock.nowMs()) {
      const { deps } = world.ctx;
      const stacks = deps.store.allApplied().map(({ stack }) => stack);
      const heldStacks = listHeldStacks(deps, []);
      deps.state.controller.bootstrap.put({
        backupAtMs,
        formerStateDir: sim.dir,
        uncheckedNodes: [],
        requestStacks: stacks,
        heldStacks,
        builtImages: listBuiltImages(deps, deps.state.controller.bootstrap.get()?.builtImages ?? []),
      });
      for (const stack of stacks) {
        await sim.run(deps.engine.down(stack, never));
        deps.state.forgetDeployment(stack);
        deps.store.putHold(stack, createLostHold(stack, undefined, 0));
      }
      for (const name of [...engine.volumes.keys()]) await world.payloads().removeVolume(name, never);
      const warnings: string[] = [];
      const warn = (line: string) => void warnings.push(line);
      const archives = await findLatestArchives(deps, warn);
      const words = await sim.run(
        buildRecoverRequest(world.ctx, await reportStacks(deps, null, archives), archives, warn, never),
      );
      const { values } = parseArgs({ args: words!.slice(3), options: recover.flags });
      const [archive, ...moreArchives] = String(values['archive']).split(',');
      return { warnings, request: { ...buildRecoverDocument([], values as Flags), archive, moreArchives } };
    },
  };
}

it('returns to a restored archive and its hold, until a later backup exists', async () => {
  const { world, backUp, execute, lose } = await deployShop();
  const good = await backUp('good');
  await backUp('spoilt');
  await execute({ kind: 'Restore', stack: 'shop', archive: good });
  await execute((await lose()).request);
  expect(world.readMount('shop-app-1', '/data')).toBe('good');
  expect(world.ctx.deps.store.holds('shop')).toMatchObject([{ because: 'restored' }]);

  const later = await backUp('later');
  expect((await lose()).request.archive).toBe(later);
});

it('falls back to a backup from before the restored one, with a warning', async () => {
  const { world, backUp, execute, lose } = await deployShop();
  const [older, good] = [await backUp('older'), await backUp('good'), await backUp('spoilt')];
  await execute({ kind: 'Restore', stack: 'shop', archive: good });
  await world.archives.remove(good);
  const { request, warnings } = await lose();
  expect(request.archive).toBe(older);
  expect(warnings.join()).toContain(good.slice(0, 12));
});

it('brings a clone back beside its original, with its own data and port', async () => {
  const { world, backUp, execute, lose } = await deployShop();
  await backUp('cloned');
  await execute({ kind: 'Clone', stack: 'shop', target: 'copy', secrets: 'copy', ports: { app: ['8081'] } });
  await backUp('later');
  await execute((await lose()).request);
  expect(world.readMount('shop-app-1', '/data')).toBe('later');
  expect(world.readMount('copy-app-1', '/data')).toBe('cloned');
  expect(world.ctx.deps.store.applied('copy')?.desired.services[0]?.ports).toMatchObject([{ published: 8081 }]);
});

it('brings a moved stack back under its new name, which needs the policy for both, and drills it', async () => {
  const { world, backUp, execute, lose } = await deployShop();
  await backUp('moved');
  await execute({ kind: 'Move', stack: 'shop', target: 'store' });
  const { request } = await lose();
  expect(listAffectedStacks(request as unknown as Request)).toEqual(['shop', 'store']);
  await execute(request);
  expect(world.readMount('store-app-1', '/data')).toBe('moved');
  expect(world.sim.world.containersOf('shop')).toEqual([]);
  expect(await world.sim.run(drill(world.ctx, 'store', { signal: never }))).toMatchObject({ outcome: 'verified' });
});

it.each([
  ['stack/shop', 'stack/shop'],
  ['fleet', 'fleet'],
  ['stack/shop', 'fleet'],
])('keeps and names a secret of %s that was rotated in %s', async (before, after) => {
  const { world, backUp, execute, lose } = await deployShop(before);
  await backUp('rows');
  world.secrets.clear();
  world.secrets.set(`${after} KEY`, 'rotated-value');
  const { request, warnings } = await lose();
  expect(warnings.join()).toContain('shop=KEY');
  expect(warnings.join()).not.toMatch(/revoked|rotated-value/);
  await execute(request);
  expect([...world.secrets]).toEqual([[`${after} KEY`, 'rotated-value']]);
});

it.each(['revoked', 'waiting-value'])(
  'keeps a value that waited to be deployed if an older vault has %s',
  async (saved) => {
    const { world, backUp, execute, lose } = await deployShop();
    world.secrets.set('stack/shop KEY', 'waiting-value');
    await backUp('rows');
    world.secrets.set('stack/shop KEY', saved);
    await execute((await lose(0)).request);
    expect(world.secrets.get('stack/shop KEY')).toBe('waiting-value');
  },
);

it('gives a secret its archived value only on request', async () => {
  const { world, backUp, plan, execute, lose } = await deployShop();
  await backUp('rows');
  world.secrets.set('stack/shop KEY', 'rotated-value');
  const { request } = await lose();
  expect(await plan({ ...request, archivedSecrets: { shop: ['KYE'] } })).toMatchObject({ kind: 'wait', code: 'USAGE' });
  await execute({ ...request, archivedSecrets: { shop: ['KEY'] } });
  expect(world.secrets.get('stack/shop KEY')).toBe('revoked');
});

it('takes the network and the rotated secret to the node that replaces a dead one', async () => {
  const { world, attic, backUp, execute } = await deployShop();
  const archive = await backUp('rows');
  world.secrets.set('stack/shop KEY', 'rotated-value');
  await execute({ kind: 'Recover', stacks: ['shop'], archive, node: 'attic', images: 'current' });
  expect(attic.world.engine.findNetwork('edge')).toMatchObject({ internal: true });
  expect(world.secrets.get('stack/shop@attic KEY')).toBe('rotated-value');
});

describe.each(['classic', 'containerd'])('with a built image in the %s store', (store) => {
  const SIDECAR = 'registry.test/sidecar:stable';

  async function deployBuiltShop() {
    const shop = await deployShop();
    const { sim } = shop.world;
    sim.world.hasContainerdStore = store === 'containerd';
    sim.world.publish(SIDECAR);
    sim.source.push({
      ...FILES,
      'shop/Dockerfile': 'FROM windlass-test/busybox:1\n',
      'shop/compose.yaml': `services:
  app: { build: ., image: own, volumes: ["data:/data"] }
  worker: { image: own }
  sidecar: { image: "${SIDECAR}" }
volumes: { data: {} }
`,
    });
    expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
    await shop.backUp('rows');
    const readImage = (service: string) => sim.world.container(`shop-${service}-1`).spec.imageId;
    const [built, pulled] = [readImage('app'), readImage('sidecar')];
    const removeImage = (id: string) => {
      const { images, tags } = sim.world.engine;
      images.delete(id);
      for (const [tag, tagged] of tags) if (tagged === id) tags.delete(tag);
    };
    return { ...shop, sim, built, pulled, readImage, removeImage };
  }

  it('asks for the current images if that image is lost, also on a host that is lost in turn', async () => {
    const { world, built, removeImage, lose, execute } = await deployBuiltShop();
    removeImage(built);
    expect((await lose()).request).toMatchObject({ images: 'current' });
    const { request, warnings } = await lose();
    expect(request).toMatchObject({ images: 'current' });
    expect(warnings.join()).toContain('--images current');
    await execute(request);
    expect(world.readMount('shop-app-1', '/data')).toBe('rows');
  });

  it('keeps the archived images if that image survives, although another tag has moved', async () => {
    const { sim, built, pulled, readImage, removeImage, lose, execute } = await deployBuiltShop();
    removeImage(pulled);
    sim.world.moveTag(SIDECAR, '2');
    const { request, warnings } = await lose();
    expect(warnings).toEqual([]);
    await execute(request);
    expect(readImage('app')).toBe(built);
    expect(readImage('sidecar')).toBe(pulled);
  });

  it('pulls the archived image of a service that has been built only since its backup', async () => {
    const { sim, pulled, readImage, removeImage, lose, execute } = await deployBuiltShop();
    const compose = 'services: { app: { build: ., image: own, volumes: ["data:/data"] }, sidecar: { build: . } }';
    sim.source.push({
      ...FILES,
      'shop/Dockerfile': 'FROM windlass-test/busybox:1\n',
      'shop/compose.yaml': `${compose}\nvolumes: { data: {} }\n`,
    });
    expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
    removeImage(pulled);
    const { request, warnings } = await lose();
    expect(warnings).toEqual([]);
    await execute(request);
    expect(readImage('sidecar')).toBe(pulled);
  });

  it('warns, and takes no image for lost, while the node does not answer', async () => {
    const { world, built, removeImage, lose } = await deployBuiltShop();
    removeImage(built);
    vi.spyOn(world.ctx.observer, 'observe').mockRejectedValueOnce(new Fault('ENGINE_UNREACHABLE', 'no answer'));
    const { request, warnings } = await lose();
    expect(request).not.toHaveProperty('images');
    expect(warnings.join()).toContain('node local');
    expect((await lose()).request).toMatchObject({ images: 'current' });
  });

  it('verifies no archive on another image while the registry lacks a pulled one', async () => {
    const { world, sim, pulled, removeImage, lose } = await deployBuiltShop();
    await lose();
    const generation = sim.clock.nowMs();
    sim.deps.state.controller.selfBackup.put({ id: 'controller', generation, settingsPath: '', workDir: '' });
    removeImage(pulled);
    sim.world.published.delete(pulled);
    sim.world.moveTag(SIDECAR, '2');
    const runDrill = () => sim.run(drill(world.ctx, 'shop', { signal: never }));
    await expect(runDrill()).rejects.toMatchObject({ code: 'IMAGE_MISSING' });
    sim.world.published.add(pulled);
    expect(await runDrill()).toMatchObject({ outcome: 'verified' });
  });
});

it('waits for a missing network', async () => {
  const { backUp, plan, lose, removeNetwork } = await deployShop();
  const archive = await backUp('rows');
  const waiting = { kind: 'wait', why: expect.stringContaining('docker network create edge') };
  expect(await plan({ kind: 'Move', stack: 'shop', node: 'attic' })).toMatchObject(waiting);
  const { request } = await lose();
  removeNetwork();
  expect(await plan(request)).toMatchObject(waiting);
  expect(await plan({ kind: 'Restore', stack: 'shop', archive })).toMatchObject(waiting);
});

it('waits while the store or restic cannot take the safety archive', async () => {
  const { world, backUp, plan } = await deployShop();
  const request = { kind: 'Restore', stack: 'shop', archive: await backUp('rows') };
  vi.spyOn(world.archives, 'putBlob').mockRejectedValueOnce(new Fault('ARCHIVE_DENIED', 'read-only'));
  expect(await plan(request)).toMatchObject({ kind: 'wait', code: 'ARCHIVE_DENIED' });
  expect(await plan(request)).toMatchObject({ kind: 'plan' });
  expect(await world.archives.collect()).toMatchObject({ blobs: 0 });

  world.sim.source.push({ 'shop/stack.yaml': `${FILES['shop/stack.yaml']}backup: { restic: [data] }\n` });
  await windlass(world.sim, ['apply', '--yes']);
  expect(await plan(request)).toMatchObject({ kind: 'wait', code: 'REPOSITORY_REFUSED' });
});

it('warns at the first backup that finds the data gone', async () => {
  const { world, backUp } = await deployShop();
  for (const text of ['', 'rows', 'more rows', '', '']) await backUp(text);
  const events = world.ctx.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'DataEmptied');
  expect(events).toMatchObject([{ stack: 'shop', level: 'warning' }]);
});
