// Without `onDataLeft`, no service goes on without its data, and no other change of storage is held.
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { listDataNotices } from '../../../src/operations/storage/vanished-data.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { deployFleet } from '../reconcile/cross-stack-fleet.ts';

const IMAGES = ['app', 'other', 'postgres', 'redis', 'kafka', 'jellyfin', 'filebrowser', 'redis:8', 'mongo', 'mongo:8'];

const USUAL = '/var/lib/postgresql/data';

/** Each service is its mounts, or its definition. The image is `app` unless the definition names another. */
type Services = Record<string, string | { readonly volumes: string; readonly [field: string]: unknown }>;

function declare(services: Services, settings = ''): Record<string, string> {
  const definitions = Object.entries(services).map(([name, service]) => {
    const { volumes, ...fields } = typeof service === 'string' ? { volumes: service } : service;
    return [name, { image: 'app', ...fields, volumes: volumes.split(' ').filter(Boolean) }];
  });
  const volumes = { one: {}, two: {}, cache: {} };
  return {
    'shop/compose.yaml': JSON.stringify({ services: Object.fromEntries(definitions), volumes }),
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
    'shop/conf/app.ini': '1',
  };
}

/** The folders `data` and `media` have a file. The simulator cannot look into volumes, so those count as filled. */
async function deployShop(services: Services, settings = '') {
  const fleet = await deployFleet(declare({ app: { image: 'windlass-test/busybox:1', volumes: '' } }));
  const { sim, run } = fleet;
  for (const image of IMAGES) sim.world.publish(image);
  const locate = (path: string): string => join(sim.dir, 'stacks/shop/tree/shop', path);
  const write = (path: string): void => {
    mkdirSync(dirname(locate(path)), { recursive: true });
    writeFileSync(locate(path), '42');
  };
  for (const path of ['data/app.ini', 'media/film']) write(path);
  sim.source.push(declare(services, settings));
  await fleet.converge();
  return {
    ...fleet,
    locate,
    write,
    describeImage(PGDATA: string, volumes: string[] = [], PG_MAJOR = '18'): void {
      vi.spyOn(sim.deps.engine, 'readImageDefaults').mockResolvedValue({
        environment: { PGDATA, PG_MAJOR },
        user: '',
        command: [],
      });
      vi.spyOn(sim.deps.engine, 'listImageVolumes').mockResolvedValue(volumes);
    },
    /** The running container has this `PGDATA`, and the files of PostgreSQL 17 in each of the folders. */
    describeContainer(PGDATA = USUAL, folders = [PGDATA]): void {
      const { engine } = sim.deps;
      const readSettings = engine.readSettings.bind(engine);
      vi.spyOn(engine, 'readSettings').mockImplementation(async (...input) => ({
        ...(await readSettings(...input)),
        image: { environment: { PGDATA } },
      }));
      vi.spyOn(engine, 'readFile').mockImplementation(async (_id, path) =>
        folders.some((folder) => path === `${folder}/PG_VERSION`) ? '17\n' : null,
      );
    },
    listUp: () =>
      sim.world
        .containersOf('shop')
        .flatMap(({ name, state }) => (state === 'running' ? name.split('-')[1]! : []))
        .sort(),
    async expectHeld(): Promise<void> {
      expect(await fleet.planStack('shop')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
      sim.world.clearCalls();
      const { code, out, err } = await run('apply --yes');
      expect(code).toBe(1);
      expect(out + err).not.toContain('onDataLeft');
      expect(sim.world.mutatingCalls()).toEqual([]);
    },
  };
}

const runs = (image: string, volumes: string) => ({ image, volumes });

const HIGHER = './data:/var/lib/postgresql';

describe('a commit', () => {
  it.each<[string, Services, Services]>([
    ['renames a volume', { app: 'one:/data' }, { app: 'two:/data' }],
    ['renames a folder', { app: './data:/data' }, { app: './db:/data' }],
    ['puts a volume in place of a folder', { app: './data:/data' }, { app: 'one:/data' }],
    ['mounts an empty volume over a part of a folder', { app: '.:/app' }, { app: '.:/app one:/app/data' }],
    ['renames a service with its volume', { app: 'one:/data' }, { web: 'two:/data' }],
    ['renames a service and forgets its volume', { app: 'one:/data' }, { web: '' }],
    ['renames a folder with its target', { app: './data:/data' }, { app: './state:/state' }],
    ['changes only the target', { app: 'one:/data' }, { app: 'one:/srv' }],
    ['takes its volume from a database server', { app: runs('redis', 'one:/data') }, { app: runs('redis', '') }],
    [
      'moves the data of a server with its tag',
      { app: runs('redis', 'one:/data') },
      { app: runs('redis:8', 'one:/var/lib/redis') },
    ],
    [
      'moves the data of a server with an unrelated option and mount',
      { app: runs('redis', 'one:/data') },
      { app: { ...runs('redis', 'one:/srv two:/logs'), command: '--appendonly yes' } },
    ],
    [
      'mounts the data of a server higher up',
      { app: runs('mongo', 'one:/data/db') },
      { app: runs('mongo:8', 'one:/data') },
    ],
    [
      'renames the log of a broker',
      { app: runs('kafka', 'one:/kafka/logs') },
      { app: runs('kafka', 'two:/kafka/logs') },
    ],
    [
      'shows a player an empty library',
      { app: runs('jellyfin', './media:/tv') },
      { app: runs('jellyfin', './shows:/tv') },
    ],
  ])('is held if it %s', async (_name, before, after) => {
    const shop = await deployShop(before);
    shop.sim.source.push(declare(after));
    await shop.expectHeld();
    expect((await shop.run('apply shop --without-data --yes')).code).toBe(0);
  });

  it.each<[string, Services, Services]>([
    ['removes a service', { app: '', db: runs('redis', 'one:/data') }, { app: '' }],
    ['exchanges a service for another program', { app: 'one:/config' }, { web: runs('other', 'two:/config') }],
    ['drops a mount', { app: 'one:/data two:/more' }, { app: 'one:/data' }],
    ['drops a mount and adds settings from git', { app: 'one:/data' }, { app: './conf:/conf' }],
    ['renames a service and keeps its volume', { app: 'one:/data' }, { web: 'one:/data' }],
    ['renames a cache', { app: 'one:/app/cache' }, { app: 'two:/app/cache' }],
    [
      'renames the volume of a caching server',
      { app: runs('redis', 'cache:/data') },
      { app: runs('redis', 'two:/data') },
    ],
    ['renames the logs', { app: 'one:/var/log/app' }, { app: 'two:/var/log/app' }],
    ['renames a folder of sockets', { app: 'one:/run/php' }, { app: 'two:/run/php' }],
    ['renames a folder that never held data', { app: './empty:/data' }, { app: './db:/data' }],
    ['starts to supply a file from git', { app: './data:/data' }, { app: './data:/data ./conf/app.ini:/data/app.ini' }],
    ['changes the target with the image', { app: 'one:/data' }, { app: runs('other', 'one:/srv') }],
    [
      'names the new path to a server',
      { app: runs('redis', 'one:/data') },
      { app: { ...runs('redis:8', 'one:/srv'), command: 'redis-server --dir /srv' } },
    ],
    [
      'gives a server a configuration file with the new path',
      { app: runs('redis', 'one:/data') },
      { app: runs('redis', 'one:/srv ./conf/app.ini:/etc/redis.conf:ro') },
    ],
    [
      'moves the exports of a server',
      { app: runs('redis', 'one:/data two:/out') },
      { app: runs('redis:8', 'one:/data two:/srv') },
    ],
    [
      'shows a player another library',
      { app: runs('jellyfin', './media:/tv') },
      { app: runs('jellyfin', './data:/tv') },
    ],
    ['shows a file browser more', { app: runs('filebrowser', './data:/srv') }, { app: runs('filebrowser', '.:/srv') }],
  ])('is deployed if it %s', async (_name, before, after) => {
    const shop = await deployShop(before);
    shop.sim.source.push(declare(after));
    await shop.converge();
  });

  it.each([
    ['a new image looks for them higher up', runs('other', HIGHER), '/var/lib/postgresql/18/docker', false],
    ['a new image still looks at the old path', runs('other', HIGHER), '/var/lib/postgresql/data', true],
    [
      'a new image gets them at a mistyped path',
      runs('other', './data:/var/lib/postgres'),
      '/var/lib/postgresql/18',
      true,
    ],
    ['the same image gets them higher up', runs('postgres', HIGHER), '/var/lib/postgresql/data', true],
    [
      'only a variable changes too',
      { ...runs('postgres', HIGHER), environment: ['TZ=UTC'] },
      '/var/lib/postgresql/data',
      true,
    ],
    ['a new image gets another folder', runs('other', './db:/var/lib/postgresql'), '/var/lib/postgresql/18', true],
  ])('judges the files of a database with `upgrade: image` if %s', async (_name, db, PGDATA, isHeld) => {
    const settings = 'databases: { db: { kind: postgres, upgrade: image } }';
    const shop = await deployShop({ db: runs('postgres', './data:/var/lib/postgresql/data') }, settings);
    shop.sim.world.addImage('other');
    shop.describeImage(PGDATA);
    shop.describeContainer();
    shop.sim.source.push(declare({ db }, settings));
    if (isHeld) await shop.expectHeld();
    else expect((await shop.run('apply --yes')).code).toBe(0);
  });

  it.each([
    ['/var/lib/postgres', true],
    ['/srv/pg', false],
  ])(
    'judges the move to %s of a database without settings, whose new image looks in /srv/pg/18',
    async (target, isHeld) => {
      const shop = await deployShop({ db: runs('postgres', './data:/var/lib/postgresql/data') });
      shop.sim.world.addImage('other');
      shop.describeImage('/srv/pg/18');
      shop.describeContainer();
      shop.sim.source.push(declare({ db: runs('other', `./data:${target}`) }));
      if (isHeld) await shop.expectHeld();
      else expect((await shop.run('apply --yes')).code).toBe(0);
    },
  );

  const server = (volumes: string, PGDATA?: string, image = 'postgres') => ({
    ...runs(image, volumes),
    environment: PGDATA ? { PGDATA } : { TZ: 'UTC' },
  });
  const [plain, custom] = [runs('postgres', `./data:${USUAL}`), server('./data:/pg', '/pg')];
  const withOther = runs('postgres', `./data:${USUAL} ./media:/import`);

  it.each([
    ['mounts it above the volume of its image', plain, server(HIGHER), [USUAL], true],
    ['mistypes its new PGDATA', custom, server('./data:/srv/pg', '/srv/p_g'), ['/pg'], true],
    ['mistypes PGDATA and keeps the mount', custom, server('./data:/pg', '/p_g'), ['/pg'], true],
    ['drops PGDATA and mounts it above the volume of its image', custom, server(HIGHER), ['/pg'], true],
    ['drops only PGDATA', custom, server('./data:/pg'), ['/pg'], true],
    ['moves PGDATA into a subfolder', plain, server(`./data:${USUAL}`, `${USUAL}/pg`), [USUAL], true],
    ['does that with a new mount path', plain, server('./data:/pg', '/pg/data'), [USUAL], true],
    ['does that with a minor update', plain, server('./data:/pg', '/pg/data', 'other'), [USUAL], true],
    ['points PGDATA at an added folder', plain, server(`./data:${USUAL} ./db:/pg`, '/pg'), [USUAL], true],
    ['points PGDATA at a mount with other files', withOther, server(withOther.volumes, '/import'), [USUAL], true],
    ['points PGDATA at a copy', withOther, server(withOther.volumes, '/import'), [USUAL, '/import'], false],
    ['follows files that were moved', plain, server(`./data:${USUAL}`, `${USUAL}/pg`), [`${USUAL}/pg`], false],
    ['moves PGDATA with the mount', plain, server('./data:/pg', '/pg/'), [USUAL], false],
    ['mounts the parent folder', custom, server('.:/srv', '/srv/data'), ['/pg'], false],
    ['spells out the usual PGDATA', plain, server(`./data:${USUAL}`, USUAL), [USUAL], false],
    [
      'names the new path in an option',
      plain,
      { ...server('./data:/pg'), command: '-c data_directory=/pg' },
      [USUAL],
      false,
    ],
    ['adds a mount', plain, withOther, [USUAL], false],
    ['moves another mount', withOther, server(`./data:${USUAL} ./media:/in`), [USUAL], false],
    ['moves the home of a client with its image', runs('postgres', HIGHER), server('./data:/work'), [], false],
  ])('is judged by the files of a PostgreSQL if it %s', async (_name, before, after, folders, isHeld) => {
    const shop = await deployShop({ db: before });
    shop.sim.world.addImage('other');
    shop.describeImage(USUAL, [USUAL], '17');
    shop.describeContainer(before === custom ? '/pg' : USUAL, folders);
    shop.sim.source.push(declare({ db: after }));
    if (isHeld) await shop.expectHeld();
    else expect((await shop.run('apply --yes')).code).toBe(0);
  });

  // The state masks whatever looks like a credential.
  const MASKED = 'cluster://a:b@c';
  const masked = server(`./data:${USUAL}`, `${USUAL}/${MASKED}`);

  it.each([
    ['changes a masked PGDATA', masked, server(`./data:${USUAL}`, `${USUAL}/pg`), `data/${MASKED}`, true],
    ['drops a masked PGDATA', masked, plain, `data/${MASKED}`, true],
    ['follows files from a masked PGDATA', masked, server(`./data:${USUAL}`, `${USUAL}/pg`), 'data/pg', false],
    ['adds a mount beside a masked PGDATA', masked, { ...masked, volumes: withOther.volumes }, `data/${MASKED}`, false],
    ['mistypes its new PGDATA', custom, server('./data:/srv/pg', '/srv/p_g'), 'data', true],
    ['moves PGDATA into a subfolder', plain, server(`./data:${USUAL}`, `${USUAL}/pg`), 'data', true],
    ['drops the subfolder', server(`./data:${USUAL}`, `${USUAL}/pg`), plain, 'data/pg', true],
    ['follows files that were moved', plain, server(`./data:${USUAL}`, `${USUAL}/pg`), 'data/pg', false],
    ['moves the home of a client', runs('postgres', HIGHER), server('./data:/work'), 'media', false],
  ])('is judged by the files of a PostgreSQL without a container if it %s', async (_name, db, next, folder, isHeld) => {
    const shop = await deployShop({ db });
    shop.describeImage(USUAL);
    shop.write(`${folder}/PG_VERSION`);
    shop.sim.world.remove('shop-db-1');
    shop.sim.source.push(declare({ db: next }));
    if (isHeld) await shop.expectHeld();
    else expect((await shop.run('apply --yes')).code).toBe(0);
  });

  it('adds a mount to a tool that has the masked PGDATA of its server, and no container', async () => {
    const dumper = (volumes: string) => ({ ...masked, entrypoint: 'du -s /dumps', volumes });
    const shop = await deployShop({ db: masked, app: dumper('./media:/dumps') });
    shop.describeImage(USUAL, [], '17');
    shop.write(`data/${MASKED}/PG_VERSION`);
    for (const name of ['shop-db-1', 'shop-app-1']) shop.sim.world.remove(name);
    shop.sim.source.push(declare({ db: masked, app: dumper('./media:/dumps ./other:/other') }));
    expect((await shop.run('apply --yes')).code).toBe(0);
  });

  const tool = (path: string) => ({ ...runs('postgres', `./data:${path}`), entrypoint: `du -s ${path}` });
  const wrapped = (path: string) => ({ ...runs('postgres', `./data:${path}`), entrypoint: `/start ${path}` });

  it.each([
    ['a tool that shares them', { db: plain, app: tool(USUAL) }, { db: plain, app: tool('/source') }, false],
    ['the server beside a tool', { db: plain, app: tool(USUAL) }, { db: server(HIGHER), app: tool(USUAL) }, true],
    ['a server with its own entrypoint', { db: wrapped(USUAL) }, { db: wrapped('/pg') }, true],
  ])('tells who owns the files of a PostgreSQL if it moves the mount of %s', async (_name, before, after, isHeld) => {
    const shop = await deployShop(before);
    shop.describeImage(USUAL, [], '17');
    shop.describeContainer();
    shop.sim.source.push(declare(after));
    if (isHeld) await shop.expectHeld();
    else expect((await shop.run('apply --yes')).code).toBe(0);
  });

  it.each([
    ['postgres:17.2', true],
    ['postgres:18', false],
    ['other', true],
  ])('judges a PGDATA beside the files by the tag of %s, which has no PG_MAJOR', async (image, isHeld) => {
    const shop = await deployShop({ db: plain });
    shop.sim.world.addImage(image);
    shop.describeImage(USUAL, [], '');
    shop.describeContainer();
    shop.sim.source.push(declare({ db: server('./data:/pg', '/pg/data', image) }));
    if (isHeld) await shop.expectHeld();
    else expect((await shop.run('apply --yes')).code).toBe(0);
  });

  it('is deployed once the folder has been moved with its files', async () => {
    const shop = await deployShop({ app: './data:/data' });
    shop.sim.source.push(declare({ app: './db:/data' }));
    renameSync(shop.locate('data'), shop.locate('db'));
    await shop.converge();
  });

  it('may remove the stack', async () => {
    const shop = await deployShop({ app: 'one:/data' });
    shop.sim.source.push({ 'shop/compose.yaml': null, 'shop/stack.yaml': null });
    await shop.prune('shop');
    expect(shop.listUp()).toEqual([]);
  });

  it('may be rolled back, although that leaves its new data behind', async () => {
    const shop = await deployShop({ app: './data:/data' });
    shop.sim.source.push(declare({ app: 'one:/data' }));
    await shop.run('apply shop --without-data --yes');
    expect((await shop.run('rollback shop --yes')).code).toBe(0);
  });

  it('that removes a service is held only by `refuse`', async () => {
    const shop = await deployShop({ app: '', db: 'one:/data' });
    shop.sim.source.push(declare({ app: '' }, 'onDataLeft: refuse'));
    expect(await shop.planStack('shop')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
  });

  it('is held for all of its stakes at once, each with its cure', async () => {
    const shop = await deployShop({ app: 'one:/data', db: './data:/data' });
    shop.sim.world.remove('shop-db-1');
    rmSync(shop.locate('data'), { recursive: true });
    shop.sim.source.push(declare({ app: 'two:/data', db: './data:/data' }));
    await shop.run('apply --yes');
    const hold = shop.sim.deps.state.stack.startHolds.get('shop');
    expect(hold?.stakes).toEqual([expect.stringContaining(shop.locate('data')), expect.stringContaining('shop_one')]);
    expect(hold?.cure).toContain('name: shop_one');
    expect(hold?.cure).toContain('windlass stack acknowledge shop');
  });

  it('is held before its hooks and without a rollback if data appears during the pull', async () => {
    const settings = 'onFailure: rollback\nhooks: { pre_update: [{ sleep: 1s }] }';
    const shop = await deployShop({ app: './new:/data' }, settings);
    const { engine } = shop.sim.deps;
    const pull = engine.pull.bind(engine);
    vi.spyOn(engine, 'pull').mockImplementation((...input) => {
      shop.write('new/orders');
      return pull(...input);
    });
    shop.sim.source.push(declare({ app: runs('other', './db:/data') }, settings));
    await shop.startController();
    await shop.until(() => shop.getReady('shop')?.reason === 'VolumeChanged');
    expect(shop.sim.deps.store.attempt('shop')).toMatchObject({ completedPhases: [] });
    expect(shop.sim.deps.store.attempt('shop')?.touched).toBeFalsy();
    shop.sim.world.remove('shop-app-1');
    await shop.until(() => shop.listUp().length === 1);
    expect(shop.getReady('shop')?.reason).toBe('VolumeChanged');
  });
});

describe('a heal', () => {
  async function loseVolumes(services: Services) {
    const shop = await deployShop(services);
    return {
      ...shop,
      down(): void {
        for (const { name } of shop.sim.world.containersOf('shop')) shop.sim.world.remove(name);
        for (const name of [...shop.sim.world.engine.volumes.keys()]) shop.sim.world.engine.removeVolume(name);
      },
    };
  }

  it('is held if a volume was deleted', async () => {
    const shop = await loseVolumes({ app: 'one:/data' });
    shop.down();
    await shop.expectHeld();
  });

  it.each([
    ['no data', ''],
    ['a cache', 'one:/cache'],
    ['logs', 'one:/var/log/app'],
  ])('starts a service that had %s', async (_name, mounts) => {
    const shop = await loseVolumes({ app: mounts });
    shop.down();
    await shop.converge();
  });

  it.each<[string, readonly ('empty' | 'filled' | number)[], boolean]>([
    ['has never held data', [1, 'empty', 24, 'empty', 1], false],
    ['was filled later', [1, 'empty', 'filled'], true],
    ['was last seen empty long ago', [1, 'empty', 26], true],
    ['was seen empty only right after the start', ['empty'], true],
  ])('judges a deleted volume that %s', async (_name, hoursAndLooks, isHeld) => {
    const shop = await loseVolumes({ app: 'one:/data' });
    const { sim } = shop;
    new SimArchives(sim);
    const findContents = vi.spyOn(sim.deps.payloads!, 'findContents');
    for (const step of hoursAndLooks)
      if (typeof step === 'number') sim.clock.jump(sim.clock.nowMs() + step * 3_600_000);
      else {
        findContents.mockResolvedValue(step);
        await shop.run('apply --yes');
      }
    shop.down();
    await shop.run('apply --yes');
    expect(listDataNotices(sim.deps, 'shop')).toMatchObject([{ kind: 'vanished', isUnplanned: isHeld }]);
    expect(shop.listUp()).toEqual(isHeld ? [] : ['app']);
  });

  it('brings back the other services of a held stack, again and again', async () => {
    const web = { volumes: '', depends_on: ['db'] };
    const shop = await loseVolumes({ db: 'one:/data', web });
    shop.down();
    await shop.startController();
    await shop.until(() => shop.listUp().length > 0);
    shop.sim.world.remove('shop-web-1');
    await shop.until(() => shop.listUp().length > 0);
    expect(shop.listUp()).toEqual(['web']);
    expect(shop.getReady('shop')?.reason).toBe('VolumeChanged');
  });

  it('brings back the deployed version while a commit is held', async () => {
    const shop = await deployShop({ app: 'one:/data' });
    shop.sim.source.push(declare({ app: 'two:/data' }));
    await shop.startController();
    await shop.until(() => shop.getReady('shop')?.reason === 'VolumeChanged');
    shop.sim.world.remove('shop-app-1');
    await shop.until(() => shop.listUp().length > 0);
    expect(shop.sim.world.container('shop-app-1').spec.mounts).toMatchObject([{ name: 'shop_one' }]);
  });

  it('is not replaced by scaling a suspended stack', async () => {
    const shop = await loseVolumes({ app: 'one:/data', web: '' });
    await shop.run('suspend shop');
    shop.down();
    expect((await shop.run('stack scale shop app=1')).err).toContain('DATA_LEFT_BEHIND');
    expect((await shop.run('stack scale shop web=1')).code).toBe(0);
    expect(shop.listUp()).toEqual(['web']);
  });

  it('does not let scaling create a container from a commit that is held', async () => {
    const shop = await deployShop({ app: 'one:/data' });
    await shop.run('suspend shop');
    shop.sim.world.remove('shop-app-1');
    shop.sim.source.push(declare({ app: 'two:/data' }));
    expect((await shop.run('stack scale shop app=1')).err).toContain('DATA_LEFT_BEHIND');
    expect(shop.listUp()).toEqual([]);
  });

  it('is not preceded by a job that would create the volume anew', async () => {
    const shop = await loseVolumes({ app: 'one:/data' });
    shop.sim.source.push({ 'shop/tidy.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: app\nscript: tidy\n' });
    await shop.converge();
    shop.down();
    shop.sim.world.clearCalls();
    expect((await shop.run('job run shop tidy')).err).toContain('DATA_LEFT_BEHIND');
    expect(shop.sim.world.mutatingCalls()).toEqual([]);
    await shop.run('stack acknowledge shop');
    expect((await shop.run('job run shop tidy')).err).not.toContain('DATA_LEFT_BEHIND');
  });

  it('keeps a scheduled job waiting until the loss is acknowledged', async () => {
    const shop = await loseVolumes({ app: 'one:/data' });
    const { sim } = shop;
    const job = 'apiVersion: windlass/v1\nkind: Job\nservice: app\nscript: tidy\nschedule: "* * * * *"\n';
    sim.source.push({ 'shop/tidy.job.yaml': job });
    await shop.converge();
    shop.down();
    await shop.startController();
    await sim.run(sim.clock.sleep(150_000));
    const countRuns = (): number =>
      sim.deps.store.runs({ stack: 'shop', withJobs: true }).filter((run) => run.operation === 'job').length;
    expect(countRuns()).toBe(0);
    await shop.run('stack acknowledge shop');
    await shop.until(() => countRuns() > 0);
  });

  it.each([
    ['pauses a service whose folder is gone', true],
    ['stops a service that has its folder', false],
  ])('is not needed after a backup, which %s', async (_name, isGone) => {
    const shop = await deployShop({ app: 'one:/more' });
    const [folder, away] = [join(shop.sim.dir, 'disk'), join(shop.sim.dir, 'away')];
    mkdirSync(folder);
    writeFileSync(join(folder, 'orders'), '42');
    shop.sim.source.push(declare({ app: `${folder}:/data one:/more` }, 'backup: { quiesce: { app: stop } }'));
    await shop.converge();
    new SimArchives(shop.sim).volumes.set('shop_one', { rows: '1' });
    if (isGone) renameSync(folder, away);
    const { code, out, err } = await shop.run('backup shop');
    expect(code, err).toBe(0);
    expect(out + err).toContain(isGone ? 'pausing app' : 'stopping app');
  });

  it.each(['start', 'restart'])('is not replaced by a manual %s', async (action) => {
    const shop = await deployShop({ app: './data:/data' });
    if (action === 'start') await shop.run('stack stop shop');
    rmSync(shop.locate('data'), { recursive: true });
    shop.sim.world.clearCalls();
    expect((await shop.run(`stack ${action} shop`)).err).toContain('DATA_LEFT_BEHIND');
    expect(shop.sim.world.mutatingCalls()).toEqual([]);
  });
});
