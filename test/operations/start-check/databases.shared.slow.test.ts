// The rules of the start check that protect databases: in a container, under another server, and in an archive.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { declare } from '../../controller/node-fleet.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';

let world: RestoreWorld;
let sim: SimEnvironment;
beforeEach(() => {
  world = new RestoreWorld();
  sim = world.sim;
  for (const image of ['postgres:17', 'mariadb:11', 'redis:8', 'custom:1']) sim.world.addImage(image);
});
afterEach(() => world.dispose());

const APP = { image: 'windlass-test/busybox:1' };
const run = (line: string) => windlass(sim, line.split(' '));
const push = (stack: string, services: object, rest: object = {}, settings = '') =>
  sim.source.push(declare(stack, settings, JSON.stringify({ services, ...rest })));

async function deploy(...declaration: Parameters<typeof push>): Promise<void> {
  push(...declaration);
  expect((await run('apply --yes')).code).toBe(0);
}

async function findHold(stack = 'shop'): Promise<Fault | undefined> {
  const evaluation = (await sim.run(sim.evaluate())).find(({ name }) => name === stack);
  expect(evaluation?.kind).toMatch(/^(?:evaluated|refused)$/);
  return evaluation?.kind === 'refused' ? evaluation.fault : undefined;
}

function createSqlite(statements: string): Buffer {
  const path = join(sim.dir, 'sample.db');
  const database = new DatabaseSync(path);
  database.exec(`pragma synchronous = off; ${statements}`);
  database.close();
  const bytes = readFileSync(path);
  rmSync(path);
  return bytes;
}

describe('a database in a container', () => {
  const SQLITE = 'SQLite format 3\0 with orders';
  const REDIS = 'REDIS0012\xfe\0\xfb\x01\0\0\x01k\x01v\xff12345678';
  const DATABASE = { '/app/data/shop.db': SQLITE };
  const UPDATED = { ...APP, user: '1' };

  function write(files: Record<string, string | Buffer>, name = 'shop-app-1', more = {}, engine = sim.world): void {
    const entries = Object.entries(files).map(([path, text]) => {
      const content = typeof text === 'string' ? Buffer.from(text, 'latin1') : text;
      return [path, { content, modifiedAtMs: sim.clock.nowMs(), ...more }];
    });
    engine.engine.layers.set(engine.container(name).id, Object.fromEntries(entries));
  }

  async function updateWith(files: Record<string, string | Buffer>, app: object = APP, more = {}) {
    await deploy('shop', { app });
    write(files, 'shop-app-1', more);
    push('shop', { app: { ...app, user: '1' } });
    return findHold();
  }

  it.each([
    ['/srv/orders.txt', { '/srv/orders.txt': SQLITE }],
    ['/pg', { '/pg/PG_VERSION': '17', '/pg/base/1/pg_filenode.map': 'x', '/pg/base/5/16390': 'x' }],
    ['/my', { '/my/ibdata1': 'x', '/my/performance_schema/db.opt': 'x', '/my/shop/orders.ibd': 'x' }],
    ['/mongo', { '/mongo/WiredTiger': 'x' }],
    ['/srv/dump.rdb', { '/srv/dump.rdb': REDIS }],
    ['/srv/state', { '/srv/state': `${'\0'.repeat(16)}\xed\xda\x0c\xed` }],
    ['/srv/level', { '/srv/level/CURRENT': 'x', '/srv/level/000003.log': 'x' }],
    ['/srv/app.mv.db', { '/srv/app.mv.db': 'H:2,block:2' }],
  ])('holds an update that would destroy %s', async (path, files) => {
    const fault = await updateWith(files);
    expect(fault?.code).toBe('DATA_IN_CONTAINER');
    expect(fault?.data['cure']).toContain(`\`x-windlass: { disposable: [${path}] }\``);
  });

  it.each([
    ['logs', { '/app/server.log': 'started', '/var/log/audit.db': SQLITE }],
    [
      'caches',
      { '/tmp/a.db': SQLITE, '/var/cache/a.db': SQLITE, '/root/.cache/a.db': SQLITE, '/app/cache.db': SQLITE },
    ],
    ['package managers', { '/var/lib/rpm/rpmdb.sqlite': SQLITE, '/var/lib/dnf/history.sqlite': SQLITE }],
    ['browsers', { '/root/.config/chromium/Default/Cookies': SQLITE, '/root/.pki/nssdb/cert9.db': SQLITE }],
    ['sockets', { '/app/server.sock': '', '/run/postgresql/.s.PGSQL.5432.lock': '1' }],
    ['a file without content', { '/app/shop.db': '' }],
    ['a new PostgreSQL', { '/pg/PG_VERSION': '17', '/pg/base/1/pg_filenode.map': 'x', '/pg/base/5/1259': 'x' }],
    ['a new MariaDB', { '/my/ibdata1': 'x', '/my/performance_schema/db.opt': 'x', '/my/mysql/user.frm': 'x' }],
    ['a snapshot without keys', { '/srv/dump.rdb': 'REDIS0012\xff12345678' }],
  ])('does not hold %s', async (_name, files) => {
    expect(await updateWith(files)).toBeUndefined();
  });

  it.each([
    ['no rows', '', {}, undefined],
    ['one row', 'insert into t99 values (1)', {}, 'DATA_IN_CONTAINER'],
    ['rows only in its log', '', { '/app/shop.db-wal': 'x' }, 'DATA_IN_CONTAINER'],
  ])('judges a SQLite file with many tables and %s', async (_name, insert, more, code) => {
    const tables = Array.from({ length: 100 }, (_, index) => `create table t${index}(a_long_column_name text);`);
    const fault = await updateWith({ '/app/shop.db': createSqlite(tables.join('') + insert), ...more });
    expect(fault?.code).toBe(code);
  });

  it.each([
    ['only got another owner', { modifiedAtMs: -5_000 }, undefined],
    ['was written to', {}, 'DATA_IN_CONTAINER'],
  ])('judges a database from the image that %s', async (_name, time, code) => {
    expect((await updateWith(DATABASE, APP, { isInImage: true, ...time }))?.code).toBe(code);
  });

  it.each([
    [{}, undefined],
    [{ command: ['redis-server', '--appendonly', 'yes', '--maxmemory-policy', 'allkeys-lru'] }, undefined],
    [{ command: ['redis-server', '--appendonly', 'yes'] }, 'DATA_IN_CONTAINER'],
    [{ volumes: ['/mistyped'] }, 'DATA_IN_CONTAINER'],
  ])('judges whether a Redis with %j is only a cache', async (settings, code) => {
    expect((await updateWith({ '/data/dump.rdb': REDIS }, { image: 'redis:8', ...settings }))?.code).toBe(code);
  });

  const LATER = () => ({ modifiedAtMs: sim.clock.nowMs() + 60_000 });

  it.each([
    ['/app/uploads', '/app/uploads/2027/01/invoice.pdf'],
    ['/srv/site/media', '/srv/site/media/avatars/7.png'],
    ['/opt/app/public/user_uploads', '/opt/app/public/user_uploads/a3f9'],
    ['/var/www/storage/app', '/var/www/storage/app/public/photo.jpg'],
    ['/app/static/uploads', '/app/static/uploads/photo.jpg'],
    ['/srv/uploads', '/srv/uploads/holiday.ts'],
    ['/app/assets/images/uploads', '/app/assets/images/uploads/README-contract.pdf'],
  ])('holds an update that would destroy the uploads in %s', async (folder, file) => {
    const fault = await updateWith({ [file]: 'x' }, APP, LATER());
    expect(fault?.code).toBe('DATA_IN_CONTAINER');
    expect(fault?.message).toContain(`the folder of uploads ${folder},`);
    expect(fault?.data['cure']).toContain(`docker cp shop-app-1:${folder}/. `);
    push('shop', { app: { ...UPDATED, 'x-windlass': { disposable: [folder] } } });
    expect(await findHold()).toBeUndefined();
  });

  it.each([
    ['temporary uploads', { '/tmp/uploads/part': 'x', '/app/media/cache/thumb.png': 'x' }, LATER],
    ['parts of uploads', { '/app/tmp_uploads/chunk': 'x', '/app/uploads/a.part': 'x' }, LATER],
    ['code', { '/go/pkg/mod/a/media/a.png': 'x', '/app/src/media/Player.tsx': 'x' }, LATER],
    [
      'code for uploads',
      { '/app/src/uploads/form.ts': 'x', '/app/uploads/views.pyc': 'x', '/app/uploads/index.php': 'x' },
      LATER,
    ],
    ['placeholders', { '/app/uploads/.htaccess': 'x', '/app/uploads/index.html': 'x', '/app/uploads/a': '' }, LATER],
    ['built files', { '/app/build/static/media/logo.svg': 'x', '/app/static/admin/media/a.png': 'x' }, LATER],
    ['files that the start copies', { '/app/uploads/sample.png': 'x' }, () => ({})],
    ['files from the image', { '/app/uploads/sample.png': 'x' }, () => ({ ...LATER(), isInImage: true })],
  ])('does not take %s for uploads', async (_name, files, more) => {
    await deploy('shop', { app: APP });
    const { createdAtMs } = sim.world.container('shop-app-1');
    write(files, 'shop-app-1', { modifiedAtMs: createdAtMs, ...more() });
    push('shop', { app: UPDATED });
    expect(await findHold()).toBeUndefined();
  });

  it.each([
    ['before', -1, undefined],
    ['after', 1, 'DATA_IN_CONTAINER'],
  ])('judges a file that a container wrote %s its deploy ended', async (_name, offsetMs, code) => {
    await deploy('shop', { app: APP });
    const [run] = sim.deps.store.runs({ stack: 'shop' });
    const endedAtMs = run!.endedAtMs + 30_000;
    sim.deps.store.putRun({ ...run!, endedAtMs });
    write({ '/app/media/default.png': 'x' }, 'shop-app-1', { modifiedAtMs: endedAtMs + offsetMs });
    push('shop', { app: UPDATED });
    expect((await findHold())?.code).toBe(code);
  });

  it('copies two folders of the same name to different places', async () => {
    const fault = await updateWith({ '/app/public/uploads/1': 'x', '/app/private/uploads/1': 'y' }, APP, LATER());
    expect(String(fault?.data['cure']).match(/(?<=uploads\/\. )[\w-]+/g)).toEqual([
      'shop-app-app-private-uploads',
      'shop-app-app-public-uploads',
    ]);
  });

  it('passes a new mount only if it has every upload, also one that came during the hold', async () => {
    const folder = join(sim.dir, 'copy');
    const add = (user: string, content = 'x', atMs = LATER().modifiedAtMs) => {
      mkdirSync(join(folder, user), { recursive: true });
      writeFileSync(join(folder, user, 'avatar.png'), content);
      utimesSync(join(folder, user, 'avatar.png'), new Date(atMs), new Date(atMs));
    };
    // The simulated payloads have no files.
    vi.spyOn(sim.deps.payloads!, 'read').mockImplementation(() => ({
      stream: Readable.from([execFileSync('tar', ['-c', '-C', folder, '.'])]),
      done: new Promise(() => {}),
    }));
    await deploy('shop', { app: APP });
    write({ '/app/uploads/zoe/avatar.png': 'x' }, 'shop-app-1', LATER());
    push('shop', { app: { ...APP, volumes: [`${folder}:/app/uploads`] } });
    mkdirSync(folder);
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
    add('zoe');
    write({ '/app/uploads/zoe/avatar.png': 'x', '/app/uploads/anna/avatar.png': 'x' }, 'shop-app-1', LATER());
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
    add('anna', '');
    expect((await findHold())?.code, 'a copy that is cut short').toBe('DATA_IN_CONTAINER');
    add('anna', 'y', LATER().modifiedAtMs - 5000);
    expect((await findHold())?.code, 'an outdated copy').toBe('DATA_IN_CONTAINER');
    add('anna');
    expect(await findHold()).toBeUndefined();
  });

  it('does not take a mounted database for one in the container', async () => {
    expect(await updateWith(DATABASE, { ...APP, volumes: ['/app/data'] })).toBeUndefined();
  });

  it('finds a database among thousands of other files', async () => {
    const uploads = Array.from({ length: 3_000 }, (_, index) => [`/app/files/${index}`, 'x']);
    const fault = await updateWith({ ...Object.fromEntries(uploads), '/srv/orders': SQLITE });
    expect(fault?.code).toBe('DATA_IN_CONTAINER');
  });

  it('holds whatever `onDataLeft` says, looks once, and lets `--without-data` through', async () => {
    await deploy('shop', { app: APP });
    const { id } = sim.world.container('shop-app-1');
    write(DATABASE);
    const looks = vi.spyOn(sim.world.engine.layers, 'get');
    push('shop', { app: UPDATED }, {}, 'onDataLeft: allow');
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
    looks.mockClear();
    await findHold();
    expect(looks).toHaveBeenCalledTimes(1);
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(sim.world.container('shop-app-1').id).toBe(id);
    expect((await run('apply shop --without-data --yes')).code).toBe(0);
    expect(sim.world.container('shop-app-1').id).not.toBe(id);
  });

  it.each(['/app/data/shop.db', '/app/data/', '/app/*.db'])('lets `disposable: [%s]` end the hold', async (path) => {
    await deploy('shop', { app: APP });
    const { id } = sim.world.container('shop-app-1');
    write(DATABASE);
    await deploy('shop', { app: { ...APP, 'x-windlass': { disposable: ['/app/dat'] } } });
    expect(sim.world.container('shop-app-1').id).toBe(id);
    push('shop', { app: { ...UPDATED, 'x-windlass': { disposable: ['/app/dat'] } } });
    expect((await findHold())?.data['cure']).toContain('`disposable: [/app/dat, /app/data/shop.db]`');
    await deploy('shop', { app: { ...UPDATED, 'x-windlass': { disposable: [path] } } });
  });

  it('refuses a disposable path that is not absolute', async () => {
    push('shop', { app: { ...APP, 'x-windlass': { disposable: ['data'] } } });
    expect(await sim.evaluate()).toMatchObject([{ kind: 'invalid', diagnostics: [{ code: 'SPEC_INVALID' }] }]);
  });

  it('passes a new mount only if it has a current copy', async () => {
    const folder = join(sim.dir, 'copy');
    mkdirSync(folder);
    await deploy('shop', { app: APP });
    write(DATABASE, 'shop-app-1', { modifiedAtMs: Date.now() + 60_000 });
    push('shop', { app: { ...APP, volumes: [`${folder}:/app/data`] } });
    expect((await findHold())?.data['cure']).toContain(`\`docker cp shop-app-1:/app/data/. ${folder}\``);
    writeFileSync(join(folder, 'shop.db'), SQLITE);
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
    write(DATABASE, 'shop-app-1', { modifiedAtMs: Date.now() - 60_000 });
    expect(await findHold()).toBeUndefined();
  });

  it.each([
    ['/app/data/shop.db', 'docker cp shop-app-1:/app/data/. - | tar -xpf - --numeric-owner -C shop-app-app-data`'],
    ['/shop.db', 'docker cp shop-app-1:/shop.db shop-app-shop.db && chown 1000:100 shop-app-shop.db`'],
  ])('prints a command that keeps the owner of %s', async (path, command) => {
    const fault = await updateWith({ [path]: SQLITE }, APP, { owner: '1000:100' });
    expect(fault?.data['cure']).toContain(command);
  });

  it('holds the update of a stopped container on another node', async () => {
    const attic = world.addNode('attic').world;
    await deploy('shop', { app: APP }, {}, 'node: attic');
    write(DATABASE, 'shop-app-1', {}, attic);
    attic.stop('shop-app-1');
    push('shop', { app: UPDATED }, {}, 'node: attic');
    expect((await run('plan -o json')).out).toContain('DATA_IN_CONTAINER');
  });

  it('holds nothing if the engine does not answer', async () => {
    const refuse = () => Promise.reject(new Fault('ENGINE_TIMEOUT', 'no answer'));
    vi.spyOn(sim.deps.nodePorts!.get('local')!.engine, 'listChangedPaths').mockImplementation(refuse);
    expect(await updateWith(DATABASE)).toBeUndefined();
  });

  it.each([
    ['before it has found anything', {}, undefined],
    ['after it has found a database', DATABASE, 'DATA_IN_CONTAINER'],
  ])('judges a look whose time is up %s', async (_name, files, code) => {
    await deploy('shop', { app: APP });
    write({ ...files, '/srv/slow': SQLITE });
    push('shop', { app: UPDATED });
    const limit = new AbortController();
    const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(limit.signal);
    onTestFinished(() => timeout.mockRestore());
    const { engine } = sim.deps.nodePorts!.get('local')!;
    const { readFileStart } = engine;
    vi.spyOn(engine, 'readFileStart').mockImplementation(async (id, path, maxBytes, signal) => {
      if (path === '/srv/slow') limit.abort();
      signal?.throwIfAborted();
      return readFileStart(id, path, maxBytes, signal);
    });
    expect((await findHold())?.code).toBe(code);
    expect(limit.signal.aborted).toBe(true);
  });

  it('holds a takeover only if it would replace the container', async () => {
    await deploy('shop', { app: APP });
    write(DATABASE);
    sim.deps.store.deleteApplied('shop');
    expect(await findHold()).toBeUndefined();
    push('shop', { app: { ...APP, environment: { A: 'a' } } });
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
  });

  it.each(['compose', 'swarm'])(
    'holds a restart that replaces it on %s, until the loss is accepted',
    async (runtime) => {
      await deploy('shop', { app: APP }, {}, `runtime: ${runtime}`);
      if (runtime === 'swarm') {
        const [task] = sim.world.swarm.liveTasks('shop_app');
        vi.spyOn(sim.world.engine, 'nextId').mockReturnValueOnce(task!.Status.ContainerStatus!.ContainerID!);
      }
      write(DATABASE, runtime === 'swarm' ? sim.world.addExternalContainer('shop_app.1') : 'shop-app-1');
      sim.world.clearCalls();
      const { err } = await run('stack restart shop app --recreate');
      expect(err).toContain('DATA_IN_CONTAINER');
      expect(err).toContain('`windlass stack restart shop app --recreate --without-data`');
      expect(sim.world.mutatingCalls()).toEqual([]);
      expect((await run('stack restart shop app --recreate --without-data')).code).toBe(0);
    },
  );

  it('holds the update of a Swarm service', async () => {
    await deploy('shop', { app: APP }, {}, 'runtime: swarm');
    // The simulated Swarm creates no containers for its tasks.
    const [task] = sim.world.swarm.liveTasks('shop_app');
    vi.spyOn(sim.world.engine, 'nextId').mockReturnValueOnce(task!.Status.ContainerStatus!.ContainerID!);
    write(DATABASE, sim.world.addExternalContainer('shop_app.1'));
    push('shop', { app: UPDATED }, {}, 'runtime: swarm');
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
  });

  it.each([
    ['only a log', { '/app/server.log': 'started' }, undefined],
    ['a database', DATABASE, 'DATA_IN_CONTAINER'],
  ])('judges a heal that replaces a container with %s', async (_name, files, code) => {
    await deploy('shop', { vpn: APP, app: { ...APP, network_mode: 'service:vpn' } });
    const { id } = sim.world.container('shop-app-1');
    write(files);
    sim.world.remove('shop-vpn-1');
    expect((await findHold())?.code).toBe(code);
    await run('apply --yes');
    expect(sim.world.container('shop-app-1').id === id).toBe(code !== undefined);
  });

  it('does not look into a container that is only started, or removed with its service', async () => {
    await deploy('shop', { app: APP, web: APP });
    write(DATABASE);
    const looks = vi.spyOn(sim.world.engine.layers, 'get');
    sim.world.crash('shop-app-1');
    await deploy('shop', { app: APP, web: UPDATED });
    await deploy('shop', { web: UPDATED });
    expect(looks).toHaveBeenCalledTimes(1);
  });

  it('holds a new name for the service, until the new service marks the database as disposable', async () => {
    await deploy('shop', { app: APP });
    write(DATABASE);
    push('shop', { server: APP });
    expect((await findHold())?.code).toBe('DATA_IN_CONTAINER');
    await deploy('shop', { server: { ...APP, 'x-windlass': { disposable: ['/app/data'] } } });
  });

  it('does not hold the removal of the stack', async () => {
    await deploy('shop', { app: APP });
    write(DATABASE);
    await sim.run(uninstall(world.ctx, sim.deps.store.applied('shop')!, 'prune', never));
    expect(sim.world.containersOf('shop')).toEqual([]);
  });

  it('does not hold a completed one-shot', async () => {
    const app = { ...APP, command: ['true'], 'x-windlass': { oneShot: true } };
    expect(await updateWith(DATABASE, app)).toBeUndefined();
  });

  it('does not hold a rollback', async () => {
    await deploy('shop', { app: APP });
    await deploy('shop', { app: UPDATED });
    write(DATABASE);
    const { id } = sim.world.container('shop-app-1');
    expect((await run('rollback shop --yes')).code).toBe(0);
    expect(sim.world.container('shop-app-1').id).not.toBe(id);
  });

  it('lets the fix of a failed deploy through, unless its container has served since', async () => {
    const web = { ...APP, command: ['sh', '-c', 'exit 3'], restart: 'always' };
    push('shop', { app: APP, web });
    expect((await run('apply --yes')).code).not.toBe(0);
    write(DATABASE);
    write(DATABASE, 'shop-web-1');
    push('shop', { app: UPDATED, web: APP });
    expect(await findHold()).toBeUndefined();
    vi.spyOn(sim.clock, 'nowMs').mockReturnValue(sim.clock.nowMs() + 2 * 3_600_000);
    const [evaluation] = await sim.evaluate();
    expect(evaluation).toMatchObject({ fault: { data: { stakes: [expect.stringContaining('shop-app-1')] } } });
  });
});

describe('a second server', () => {
  const PG = { image: 'postgres:17' };
  const DATA = '/var/lib/postgresql/data';
  const mount = (service: object, ...volumes: string[]) => ({
    ...service,
    volumes: volumes.map((volume) => volume.replace(/^@/, join(sim.dir, 'srv'))),
  });
  const deployProduction = async (db: object = PG, volume = `@/data:${DATA}`) => {
    mkdirSync(join(sim.dir, 'srv/data'), { recursive: true });
    symlinkSync(join(sim.dir, 'srv/data'), join(sim.dir, 'srv/link'));
    await deploy('prod', { db: mount(db, volume, '@/backups:/backups'), web: mount(APP, '@/uploads:/uploads') });
  };

  it.each([
    ['the same folder', PG, `@/data:${DATA}`],
    ['a link', PG, `@/link:${DATA}`],
    ['a parent folder', { ...PG, environment: { PGDATA: '/all/data' } }, '@:/all'],
    ['an option', { ...APP, command: ['sh', '-c', 'exec postgres -D /pg'] }, '@/data:/pg'],
    ['a command behind a wrapper', { ...PG, entrypoint: ['/wait'], command: ['postgres'] }, `@/data:${DATA}`],
    ['options only', { ...PG, command: ['-c', 'fsync=off'] }, `@/data:${DATA}`],
  ])('is held on %s, until the loss is accepted', async (_name, db, volume) => {
    await deployProduction();
    push('shop', { db: mount(db, volume) }, {}, 'onDataLeft: allow');
    expect((await findHold())?.code).toBe('DATABASE_IN_USE');
    expect((await run('apply shop --accept-loss --yes')).code).toBe(0);
  });

  it('is held on a volume, also if an update adds the mount', async () => {
    const db = { image: 'mariadb:11', volumes: ['data:/var/lib/mysql'] };
    await deploy('prod', { db }, { volumes: { data: {} } });
    await deploy('shop', { web: APP });
    push('shop', { web: APP, db }, { volumes: { data: { external: true, name: 'prod_data' } } });
    expect((await findHold())?.code).toBe('DATABASE_IN_USE');
  });

  it('is held if both run an unknown image with the files in an unknown place', async () => {
    const db = { image: 'custom:1', command: ['mongod', '--config', '/etc/mongod.conf'] };
    await deployProduction(db, '@/data:/store');
    push('shop', { db: mount(db, '@/data:/store') });
    expect((await findHold())?.code).toBe('DATABASE_IN_USE');
  });

  it.each([
    ['shared uploads', APP, ['@/uploads:/uploads']],
    ['a shared folder for dumps', PG, [`@/other:${DATA}`, '@/backups:/backups']],
    ['another folder below the same mount', { ...PG, environment: { PGDATA: '/all/other' } }, ['@:/all']],
    ['a reader', PG, [`@/data:${DATA}:ro`]],
    ['a file browser', APP, ['@:/srv']],
    [
      'a backup tool',
      { ...PG, command: ['sh', '-c', 'pg_dump -h postgres -U postgres; sleep 999'] },
      [`@/data:${DATA}`],
    ],
    ['a backup script', { ...PG, entrypoint: ['/backup.sh'] }, [`@/data:${DATA}`]],
  ])('does not hold %s', async (_name, db, volumes) => {
    await deployProduction();
    push('shop', { db: mount(db, ...volumes) });
    expect(await findHold()).toBeUndefined();
  });

  it('does not hold a server on the files of one that is stopped', async () => {
    await deployProduction();
    expect((await run('stack stop prod')).code).toBe(0);
    push('shop', { db: mount(PG, `@/data:${DATA}`) });
    expect(await findHold()).toBeUndefined();
  });

  it('does not hold a server beside a file browser that has its files', async () => {
    await deployProduction(APP, '@:/srv');
    push('shop', { db: mount(PG, `@/data:${DATA}`) });
    expect(await findHold()).toBeUndefined();
  });

  it('does not hold a server beside a backup tool', async () => {
    await deployProduction({ ...PG, command: ['crond', '-f'] });
    push('shop', { db: mount(PG, `@/data:${DATA}`) });
    expect(await findHold()).toBeUndefined();
  });

  it('does not hold the heal or the update of the server that had the files', async () => {
    await deployProduction();
    push('shop', { db: mount(PG, `@/data:${DATA}`) });
    await run('apply shop --accept-loss --yes');
    sim.world.crash('prod-db-1');
    expect(await findHold('prod')).toBeUndefined();
    await deploy('prod', { db: mount({ ...PG, user: '1' }, `@/data:${DATA}`, '@/backups:/backups') });
  });

  it.each(['stopped', 'removed'])('holds the start of a %s server whose files another has taken', async (state) => {
    await deployProduction();
    expect((await run('stack stop prod')).code).toBe(0);
    await sim.run(sim.clock.sleep(2_000));
    await deploy('shop', { db: mount(PG, `@/data:${DATA}`) });
    if (state === 'removed') sim.world.remove('prod-db-1');
    else expect((await run('stack start prod')).err).toContain('DATABASE_IN_USE');
    await run('resume prod');
    expect((await findHold('prod'))?.code).toBe('DATABASE_IN_USE');
    expect((await run('stack stop shop')).code).toBe(0);
    expect(await findHold('prod')).toBeUndefined();
  });

  it('does not hold the start of a server on whose files a backup tool has started', async () => {
    await deployProduction();
    expect((await run('stack stop prod')).code).toBe(0);
    await sim.run(sim.clock.sleep(2_000));
    await deploy('shop', { db: mount({ ...PG, entrypoint: ['/backup.sh'] }, `@/data:${DATA}`) });
    expect((await run('stack start prod')).code).toBe(0);
  });

  it('does not hold a renamed stack, whose predecessor stops first', async () => {
    const services = { db: mount(PG, `@/data:${DATA}`) };
    await deploy('prod', services);
    sim.source.push({ 'stacks/prod/compose.yaml': null, 'stacks/prod/stack.yaml': null });
    push('shop', services);
    expect(await findHold()).toBeUndefined();
  });
});

describe('a stack that only the archives have', () => {
  const declareShop = (stack = 'shop') =>
    push(stack, { app: { ...APP, volumes: ['rows:/rows', 'media:/media'] } }, { volumes: { rows: {}, media: {} } });
  const archive = (rows = 'orders') => world.archive('shop', { volumes: { rows, media: '' } });
  const fill = (key: string) => {
    const labels = { 'com.docker.compose.project': 'shop', 'com.docker.compose.volume': key };
    sim.world.engine.addVolume(`shop_${key}`, labels);
    world.data.set(`shop_${key}`, 'data');
  };
  beforeEach(() => void declareShop());

  it('is held until `--without-data`, and not again after its removal', async () => {
    await archive();
    expect((await findHold())?.code).toBe('DATA_IN_ARCHIVE');
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(sim.world.containersOf('shop')).toEqual([]);
    expect((await run('apply shop --without-data --yes')).code).toBe(0);
    await sim.run(uninstall(world.ctx, sim.deps.store.applied('shop')!, 'prune', never));
    expect(await findHold()).toBeUndefined();
  });

  it('is held until the volume that had the data is filled', async () => {
    await archive();
    fill('media');
    expect((await findHold())?.code).toBe('DATA_IN_ARCHIVE');
    fill('rows');
    expect(await findHold()).toBeUndefined();
  });

  it('is held whatever `onDataLeft` says', async () => {
    await archive();
    push('shop', { app: { ...APP, volumes: ['rows:/rows'] } }, { volumes: { rows: {} } }, 'onDataLeft: allow');
    expect((await findHold())?.code).toBe('DATA_IN_ARCHIVE');
  });

  it('is not held if its containers still run', async () => {
    expect((await run('apply --yes')).code).toBe(0);
    await archive();
    sim.deps.store.deleteApplied('shop');
    sim.deps.state.stack.storage.delete('shop');
    const runs = vi.spyOn(sim.deps.store, 'runs').mockReturnValue([]);
    expect(await findHold()).toBeUndefined();
    runs.mockRestore();
  });

  it('is not held if its archive has no data', async () => {
    await archive('');
    expect(await findHold()).toBeUndefined();
  });

  it('is not held if it has no storage', async () => {
    await archive();
    push('shop', { app: APP });
    expect(await findHold()).toBeUndefined();
  });

  it('lists the store once for all new stacks, and holds only the archived one', async () => {
    await archive();
    for (let index = 0; index < 10; index++) declareShop(`other${index}`);
    const list = vi.spyOn(world.archives, 'list');
    const evaluations = await sim.run(sim.evaluate());
    expect(evaluations.filter(({ kind }) => kind === 'refused').map(({ name }) => name)).toEqual(['shop']);
    expect(list).toHaveBeenCalledTimes(1);
  });

  it.each([
    ['hangs', () => new Promise<never>(() => {}), 'DATA_MAY_BE_IN_ARCHIVE'],
    ['fails', () => Promise.reject(new Fault('ARCHIVE_FAILED', 'no route')), 'DATA_MAY_BE_IN_ARCHIVE'],
    ['has another key', () => Promise.reject(new Fault('ARCHIVE_KEY_WRONG', 'locked')), 'DATA_IN_ARCHIVE'],
  ])('judges a store that %s', async (_name, list, code) => {
    vi.spyOn(world.archives, 'list').mockImplementation(list);
    expect((await findHold())?.code).toBe(code);
  });
});
