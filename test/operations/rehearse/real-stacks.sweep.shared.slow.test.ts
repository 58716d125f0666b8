// Tests on the simulator that rehearsals reach a true verdict on the shapes that real stacks have.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { createBackupAction } from '../../../src/operations/backup/backup.ts';
import { findNeighbours } from '../../../src/operations/links/neighbours.ts';
import { createRehearseAction } from '../../../src/operations/rehearse/gate.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { recordFailedReplay } from '../../../src/state/dump-proofs.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, named, sweep } from '../../sweep.ts';
import { captureState } from '../restore/drill-fixture.ts';

const image = 'windlass-test/busybox:1';
const CRASH = { command: 'sh -c "exit 1"' };
/** No copy sends this request, so only the real update fails. */
const FAILING_HOOKS = { pre_update: [{ http: { url: 'http://127.0.0.1:1/' } }] };

const declare = (name, compose, settings = {}) => ({
  [`${name}/compose.yaml`]: stringify({ volumes: { data: {} }, ...compose }),
  [`${name}/stack.yaml`]: stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...settings }),
});

function createHostFolder(...files) {
  const root = mkdtempSync(join(tmpdir(), 'wlt-host-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const file of files) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), file);
  }
  return root;
}

async function deployShop(first = {}, data = 'rows') {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim, ctx } = world;
  ctx.createArchive = createBackupAction(ctx);
  ctx.rehearseUpdate = createRehearseAction(ctx);
  const push = (change = {}) => {
    const { version = 2, app, mounts = [], services, top, settings, files } = { ...first, ...change };
    const own = { image, working_dir: `/${version}`, volumes: ['data:/data', ...mounts], ...app };
    return sim.source.push({ ...declare('shop', { services: { app: own, ...services }, ...top }, settings), ...files });
  };
  for (const reference of first.images ?? []) sim.world.addImage(reference);
  if (first.earlier) {
    sim.source.push(first.earlier);
    await sim.apply();
  }
  push({ version: 1 });
  expect([...(await sim.apply()).failures.values()]).toEqual([]);
  world.data.set('shop_data', data);
  const listRuns = (operation, stack = 'shop') =>
    sim.deps.store.runs({ stack }).filter((run) => run.operation === operation);
  return {
    world,
    push,
    listRuns,
    backUp: (stack = 'shop') => sim.run(ctx.createArchive(stack, never)),
    breakService: (name) => sim.world.engine.behaviours.set(name, { kind: 'exit', code: 1 }),
    async apply(change) {
      push(change);
      return (await sim.apply()).failures.get('shop') ?? null;
    },
    /** `look` sees the updated copy. */
    async rehearse(change, look = () => {}) {
      const subject = createSubject(ctx, 'shop', push(change));
      const before = captureState(world);
      const note = (line) => line.includes('test hooks') && look(sim.world.container('shop-drill-app-1'));
      const result = await sim.run(rehearse(ctx, subject, { signal: never, trigger: 'test', turn: 'wait', note }));
      const after = captureState(world);
      for (const key of ['containers', 'volumes', 'networks', 'data', 'folders', 'applied'])
        expect(after[key]).toEqual(before[key]);
      return result;
    },
  };
}

describe('the copy', () => {
  it('gets empty folders, and copies of only the permitted files', async () => {
    const host = createHostFolder('media/film', 'open/app.conf', 'closed/key.pem');
    symlinkSync(join(host, 'closed/key.pem'), join(host, 'open/link.conf'));
    const t = await deployShop({
      mounts: ['media:/media', 'open/app.conf:/conf:ro', 'closed/key.pem:/key:ro', 'open/link.conf:/link:ro'].map(
        (mount) => join(host, mount),
      ),
      settings: { backup: { volumes: { exclude: [join(host, 'media')] } } },
    });
    t.world.sim.deps.settings.hostRoots = [join(host, 'open')];
    await t.backUp();
    const mounts = [];
    expect(await t.rehearse({}, ({ spec }) => mounts.push(...spec.mounts))).toMatchObject({ outcome: 'passed' });
    expect(mounts).toMatchObject([
      { destination: '/data' },
      { destination: '/media', kind: 'volume' },
      { destination: '/conf', source: expect.stringContaining('/stacks/shop-drill/') },
    ]);
  });

  it('leaves the log of the updated service behind if a test fails', async () => {
    const t = await deployShop({
      settings: { hooks: { test: [{ job: 'look' }] } },
      files: { 'shop/look.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: app\nscript: exit 1\n' },
    });
    await t.backUp();
    expect(await t.rehearse({ app: { command: 'sh -c "echo no table; sleep 9999"' } })).toMatchObject({ step: 'test' });
    expect(t.listRuns('rehearsal')).toMatchObject([{ log: { service: 'app', lines: ['no table'] } }]);
  });

  const VPN = { image, cap_add: ['NET_ADMIN'] };
  it.each(
    sweep(
      [
        ['the socket', { image, volumes: ['/var/run/docker.sock:/var/run/docker.sock'] }, {}],
        ['a VPN', VPN, { network_mode: 'service:side', depends_on: ['side'] }],
        ['the Internet', { image }, {}],
        ['the socket and the app', { image, depends_on: ['app'], volumes: ['/var/run/docker.sock:/docker.sock'] }, {}],
        ['/proc and the app', { image, depends_on: ['app'], volumes: ['/proc:/host/proc:ro'] }, {}],
      ],
      named('the socket', 'a VPN'),
    ),
  )('reaches both verdicts without a sidecar that needs %s', async (_what, side, app) => {
    const t = await deployShop({ app, services: { side } });
    await t.backUp();
    t.breakService('shop-drill/side');
    const notExercised = expect.arrayContaining([expect.stringContaining('service side is left out')]);
    expect(await t.rehearse()).toMatchObject({ outcome: 'passed', notExercised });
    expect(await t.rehearse({ app: { ...app, ...CRASH } })).toMatchObject({ outcome: 'failed' });
  });

  it('can fail but not pass without a client of the updated service', async () => {
    const t = await deployShop({ services: { web: { image, depends_on: ['app'] } } });
    await t.backUp();
    t.breakService('shop-drill/web');
    expect(await t.rehearse()).toMatchObject({ outcome: 'inconclusive', code: 'REHEARSAL_INCONCLUSIVE' });
    expect(await t.rehearse({ app: CRASH })).toMatchObject({ outcome: 'failed' });
  });

  it.each(
    sweep(
      [
        ['is updated', VPN, { services: { side: { ...VPN, user: '1' } } }],
        ['has the data of the updated one', { ...VPN, volumes: ['data:/data'] }, {}],
      ],
      named('has the data of the updated one'),
    ),
  )('keeps a service that %s, and says what it lost', async (_why, side, change) => {
    const t = await deployShop({ app: { depends_on: ['side'] }, services: { side } });
    await t.backUp();
    t.breakService('shop-drill/side');
    expect(await t.rehearse(change)).toMatchObject({
      outcome: 'inconclusive',
      message: expect.stringContaining('NET_ADMIN'),
    });
  });

  it.each([
    ['verified', VPN],
    ['partial', { ...VPN, volumes: ['data:/data'] }],
  ])('ends a drill as %s without %j', async (outcome, side) => {
    const t = await deployShop({ services: { side } });
    await t.backUp();
    t.breakService('shop-drill/side');
    expect(await t.world.sim.run(drill(t.world.ctx, 'shop', { signal: never }))).toMatchObject({ outcome });
  });

  it.each(
    sweep(
      [
        ['is the only one', { app: { cap_add: ['NET_ADMIN'] } }],
        [
          'is named by a hook',
          {
            app: { cap_add: ['NET_ADMIN'] },
            services: { side: { image } },
            settings: { hooks: { test: [{ 'wait-healthy': ['app'] }] } },
          },
        ],
      ],
      named('is the only one'),
    ),
  )('ends a drill as inconclusive if the service that needs the host %s', async (_why, first) => {
    const t = await deployShop(first);
    await t.backUp();
    t.breakService('shop-drill/app');
    const { code, out } = await windlass(t.world.sim, ['backups', 'drill', 'shop', '-o', 'json']);
    expect(JSON.parse(out)).toMatchObject({ outcome: 'inconclusive' });
    expect(code).toBe(7);
    expect(t.world.ctx.deps.state.stack.lastPassedDrills.get('shop')).toBeNull();
  });

  it('fails a drill if a service that needs nothing of the host crashes beside one that does', async () => {
    const t = await deployShop({ services: { side: VPN } });
    await t.backUp();
    await t.world.sim.run(drill(t.world.ctx, 'shop', { signal: never }));
    for (const service of ['app', 'side']) t.breakService(`shop-drill/${service}`);
    await expect(t.world.sim.run(drill(t.world.ctx, 'shop', { signal: never }))).rejects.toMatchObject({
      data: { service: 'app' },
    });
  });

  it('advises a new backup only if the failing `test` hooks of the archive differ from those in git', {
    tags: 'release-only',
  }, async () => {
    const withUnsortedKeys = { timeout: '1m', ...FAILING_HOOKS.pre_update[0] };
    const t = await deployShop({ settings: { hooks: { test: [withUnsortedKeys] } } });
    await t.backUp();
    const failDrill = () => t.world.sim.run(drill(t.world.ctx, 'shop', { signal: never })).catch((fault) => fault);
    expect((await failDrill()).data.cure).toBeUndefined();
    await t.apply({ version: 1, settings: { hooks: { test: [{ sleep: '1s' }] } } });
    expect((await failDrill()).data.cure).toContain('windlass backup shop');
  });

  const withDatabase = (settings, volumes = ['data:/data']) => ({
    app: { networks: ['shared'], environment: { URL: 'postgres://web:x@postgres/web' } },
    top: { networks: { shared: { name: 'pg_default', external: true } } },
    settings,
    earlier: {
      ...declare('pg', { services: { postgres: { image, volumes } } }, { backup: { schedule: '0 3 * * *' } }),
      ...declare(
        'blog',
        { services: { web: { image } }, networks: { default: { name: 'pg_default', external: true } } },
        { dependsOn: ['pg'] },
      ),
    },
  });

  it.each(sweep([{ dependsOn: ['pg'] }, {}], (settings) => !('dependsOn' in settings)))(
    'meets a copy of the database that it names, with %j',
    async (settings) => {
      const t = await deployShop(withDatabase(settings));
      t.world.data.set('pg_data', 'tables');
      await t.backUp();
      expect(await t.rehearse()).toMatchObject({
        outcome: 'inconclusive',
        message: expect.stringContaining('windlass backup pg'),
      });
      await t.backUp('pg');
      await t.backUp('blog');
      const seen = {};
      const result = await t.rehearse({}, ({ networks }) => {
        seen.networks = networks.map(({ id }) => t.world.sim.world.engine.networks.get(id).name);
        seen.data = t.world.readMount('pg-drill-postgres-1', '/data');
      });
      expect(result.outcome).toBe('passed');
      expect(seen).toEqual({ networks: ['pg-drill_default'], data: 'tables' });
      expect(t.listRuns('restore', 'blog-drill')).toEqual([]);
      t.breakService('pg-drill/postgres');
      expect(await t.rehearse()).toMatchObject({ outcome: 'inconclusive' });
    },
  );

  it.each(
    sweep(
      [
        ['needed', 'clickhouse/clickhouse-server:25', { environment: { URL: 'http://store:8123' } }],
        ['needed', 'tensorchord/pgvecto-rs:pg14', { command: ['psql', '-h', 'store'] }],
        ['needed', 'percona:8', { environment: { DSN: 'tcp(store)/shop' } }],
        ['needed', 'example/our-postgres:1', { environment: { CONFIG: 'host: store' } }],
        ['apart', `nginx@sha256:db${'0'.repeat(62)}`, { environment: { URL: 'http://store' } }],
      ],
      everyNth(2),
    ),
  )('counts as %s if it runs %s, and is named by %j', async (use, image, app) => {
    const other = declare('other', { services: { store: { image } } }, { backup: { schedule: '0 3 * * *' } });
    const top = { networks: { shared: { name: 'other_default', external: true } } };
    const { world } = await deployShop({ app: { ...app, networks: ['shared'] }, top, earlier: other, images: [image] });
    expect(await world.sim.run(findNeighbours(world.ctx, 'shop', never))).toMatchObject([{ stack: 'other', use }]);
  });

  it('needs no earlier backup of a stack without data', { tags: 'release-only' }, async () => {
    const t = await deployShop(withDatabase({ dependsOn: ['pg'] }, []));
    await t.backUp();
    expect(await t.rehearse()).toMatchObject({ outcome: 'passed' });
  });

  it('mounts the copy of a volume that a dependency backs up', async () => {
    const top = { volumes: { data: {}, theirs: { name: 'pg_data', external: true } } };
    const t = await deployShop({ ...withDatabase({ dependsOn: ['pg'] }), app: {}, top, mounts: ['theirs:/theirs'] });
    t.world.data.set('pg_data', 'archived');
    await t.backUp();
    expect(await t.rehearse()).toMatchObject({ outcome: 'inconclusive' });
    await t.backUp('pg');
    t.world.data.set('pg_data', 'live');
    const seen = [];
    const result = await t.rehearse({}, () => seen.push(t.world.readMount('shop-drill-app-1', '/theirs')));
    expect(result.outcome).toBe('passed');
    expect(seen).toEqual(['archived']);
  });

  it('gets its archives from the gate, whose plan names what they stop', { tags: 'release-only' }, async () => {
    const t = await deployShop(withDatabase({ dependsOn: ['pg'], safeUpdates: true }));
    t.push();
    expect((await windlass(t.world.sim, ['plan'])).out).toContain('the backup stops app, pg/postgres');
    expect(await t.apply()).toBeNull();
    expect(t.listRuns('rehearsal')).toMatchObject([{ outcome: 'succeeded' }]);
  });

  it('gets a new archive from the gate if its dump could not be replayed', { tags: 'release-only' }, async () => {
    const t = await deployShop(withDatabase({ dependsOn: ['pg'], safeUpdates: true }));
    await t.backUp('pg');
    const failure = { dump: 'digest', reason: 'its replay failed', atMs: 0 };
    recordFailedReplay(t.world.sim.deps.state, { stack: 'pg', service: 'postgres' }, failure);
    expect(await t.apply()).toBeNull();
    expect(t.listRuns('backup', 'pg')).toHaveLength(2);
  });
});

describe('data that is not in the archive', () => {
  it.each(sweep(['the stack has', 'the update adds'], ['the stack has']))('prevents a pass if %s it', async (who) => {
    const mounts = [`${createHostFolder('rows')}:/db`];
    const t = await deployShop(who === 'the stack has' ? { mounts } : {});
    await t.backUp();
    const result = await t.rehearse({ mounts });
    expect(result).toMatchObject({ outcome: 'inconclusive', code: 'REHEARSAL_NO_DATA' });
    expect(result.neverHadData).toBeUndefined();
  });

  it('does not count while its folder is empty, and then ends the earlier pass', { tags: 'release-only' }, async () => {
    const host = createHostFolder();
    const t = await deployShop({ mounts: [`${host}:/db`], settings: { safeUpdates: true } });
    await t.backUp();
    expect(await t.rehearse()).toMatchObject({ outcome: 'passed' });
    writeFileSync(join(host, 'rows'), '1');
    expect(await t.apply()).toMatchObject({ code: 'REHEARSAL_INCONCLUSIVE' });
  });

  it('is backed up by the gate if the archive is merely older than its volume', { tags: 'release-only' }, async () => {
    const t = await deployShop();
    await t.backUp();
    const grown = { mounts: ['more:/more'], top: { volumes: { data: {}, more: {} } } };
    await t.apply(grown);
    t.world.data.set('shop_more', 'uploads');
    const update = { ...grown, version: 3, settings: { safeUpdates: true } };
    expect(await t.rehearse(update)).toMatchObject({ outcome: 'inconclusive' });
    expect(await t.apply(update)).toBeNull();
  });

  it('is backed up by the gate if its volume was empty at the last backup', async () => {
    const t = await deployShop({ mounts: ['more:/more'], top: { volumes: { data: {}, more: {} } } });
    await t.backUp();
    expect(await t.rehearse()).toMatchObject({ outcome: 'passed' });
    t.world.data.set('shop_more', 'uploads');
    expect(await t.rehearse()).toMatchObject({ outcome: 'inconclusive', code: 'REHEARSAL_NO_DATA' });
    const gated = { settings: { safeUpdates: true } };
    const early = await t.rehearse(gated);
    expect(early.outcome).toBe('passed');
    expect(early.notExercised.join()).toContain('more was empty');
    expect(await t.apply(gated)).toBeNull();
    const [{ rehearsal }] = t.listRuns('rehearsal');
    expect(rehearsal.outcome).toBe('passed');
    expect(rehearsal.archive).not.toBe(early.archive);
  });

  it('does not let `when-possible` deploy an update that failed where the old version worked', async () => {
    const t = await deployShop({
      mounts: [`${createHostFolder('log')}:/logs`],
      settings: { safeUpdates: 'when-possible' },
    });
    const { id } = t.world.sim.world.container('shop-app-1');
    expect(await t.apply({ app: CRASH })).toMatchObject({ code: 'REHEARSAL_FAILED' });
    expect(t.listRuns('rehearsal')).toMatchObject([{ outcome: 'inconclusive' }]);
    expect(t.world.sim.world.container('shop-app-1').id).toBe(id);
  });

  it('lets `when-possible` go on after a backup, which no message then offers', async () => {
    const settings = { safeUpdates: 'when-possible' };
    const t = await deployShop({ mounts: [`${createHostFolder('rows')}:/db`], settings });
    await t.backUp();
    expect(await t.apply()).toBeNull();
    expect(t.listRuns('rehearsal')).toMatchObject([{ outcome: 'inconclusive' }]);
    expect(t.listRuns('backup')).toHaveLength(2);
    const { message } = await t.apply({ version: 3, settings: { ...settings, hooks: FAILING_HOOKS } });
    expect(message).toContain('/db of app');
    expect(message).not.toContain('--archive');
  });
});

describe('a migration that fails where the old version does not come up', () => {
  const settings = { safeUpdates: 'when-possible' };
  const VPN = { image, cap_add: ['NET_ADMIN'] };
  const asOneShot = (script, migrate = {}, others = {}) => ({
    app: { depends_on: { migrate: { condition: 'service_completed_successfully' } } },
    services: { migrate: { image, command: ['sh', '-c', script], ...migrate }, ...others },
  });
  const asHook = (script) => ({ app: { pre_start: [{ command: ['sh', '-c', script] }] } });
  const asJob = (script) => ({
    settings: { ...settings, hooks: { pre_update: [{ job: 'migrate' }] } },
    files: { 'shop/migrate.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: app\nscript: ${script}\n` },
  });

  async function update(declareWith, script) {
    const t = await deployShop({ settings, ...declareWith('echo fine') });
    await t.backUp();
    t.breakService('shop-drill/app');
    const fault = await t.apply(declareWith(script));
    return { fault, rehearsal: t.listRuns('rehearsal')[0].rehearsal };
  }

  it.each(
    sweep(
      [
        ['a one-shot', asOneShot],
        ['a `pre_start` hook', asHook],
        ['a job', asJob],
        ['a one-shot beside a service that needs the host', (script) => asOneShot(script, {}, { vpn: VPN })],
        [
          'a one-shot whose database has a fixed address',
          (script) => ({
            ...asOneShot(
              script,
              { depends_on: ['db'] },
              { db: { image, networks: { default: { ipv4_address: '10.9.0.9' } } } },
            ),
            top: { networks: { default: { ipam: { config: [{ subnet: '10.9.0.0/24' }] } } } },
          }),
        ],
        [
          'a one-shot beside a new such service',
          (script) => asOneShot(script, {}, /exit/.test(script) ? { vpn: VPN } : {}),
        ],
      ],
      named('a one-shot', 'a job'),
    ),
  )('holds the update if it is %s', async (_what, declareWith) => {
    const { fault, rehearsal } = await update(declareWith, 'echo duplicate key; exit 1');
    expect(fault).toMatchObject({ code: 'REHEARSAL_FAILED' });
    expect(rehearsal.log).toEqual(['duplicate key']);
    expect(rehearsal.notExercised.join()).toContain('the version before the update did not come up');
  });

  it.each(
    sweep(
      [
        ['has lost a capability', 'exit 1', (script) => asOneShot(script, VPN)],
        ['needs a service that has', 'exit 1', (script) => asOneShot(script, { depends_on: ['vpn'] }, { vpn: VPN })],
        ['finds no way out', 'echo Network is unreachable; exit 1', asOneShot],
      ],
      named('finds no way out'),
    ),
  )('is inconclusive if it %s', async (_why, script, declareWith) => {
    const { rehearsal } = await update(declareWith, script);
    expect(rehearsal).toMatchObject({ outcome: 'inconclusive', code: 'ONE_SHOT_FAILED' });
  });

  it('holds the update whatever the migration has lost, if a failed release explains the old version', {
    tags: 'release-only',
  }, async () => {
    const t = await deployShop({ settings, ...asOneShot('echo fine', VPN) });
    await t.backUp();
    expect(await t.apply({ settings: {}, ...asOneShot('exit 2', VPN) })).toMatchObject({ code: 'ONE_SHOT_FAILED' });
    await t.backUp();
    t.breakService('shop-drill/app');
    expect(await t.apply(asOneShot('echo duplicate key; exit 1', VPN))).toMatchObject({ code: 'REHEARSAL_FAILED' });
  });
});

describe('an application that migrates as it starts, after a failed release was backed up', () => {
  it.each(
    sweep(
      [
        ['holds a fix that crashes', {}, 'failed'],
        ['excuses a crash if the service has lost a capability', { cap_add: ['NET_ADMIN'] }, 'inconclusive'],
      ],
      named('holds a fix that crashes'),
    ),
  )('%s', async (_what, app, outcome) => {
    const t = await deployShop({ app, settings: { safeUpdates: 'when-possible' } });
    t.breakService('shop/app');
    expect(await t.apply()).not.toBeNull();
    await t.backUp();
    t.breakService('shop-drill/app');
    await t.apply({ version: 3 });
    expect(t.listRuns('rehearsal')[0].rehearsal.outcome).toBe(outcome);
  });
});

describe('a `pre_start` hook', () => {
  const withHook = (script) => ({ app: { pre_start: [{ command: ['sh', '-c', script] }] } });

  it('runs on the copy, which reaches both verdicts', async () => {
    const t = await deployShop(withHook('echo first'));
    await t.backUp();
    expect(await t.rehearse(withHook('echo second'))).toMatchObject({ outcome: 'passed' });
    expect(await t.rehearse(withHook('echo no table; exit 3'))).toMatchObject({ outcome: 'failed', log: ['no table'] });
  });

  it('cannot pass without a key that Windlass does not know', { tags: 'release-only' }, async () => {
    const t = await deployShop();
    await t.backUp();
    const result = await t.rehearse({ app: { pre_start: [{ command: ['true'], later: 1 }] } });
    expect(result).toMatchObject({ outcome: 'inconclusive', code: 'REHEARSAL_INCONCLUSIVE' });
    expect(result.message).toContain('`later`');
  });
});

describe('safe updates', () => {
  const settings = { safeUpdates: true };

  it('hold a failing update also with `when-possible`', { tags: 'release-only' }, async () => {
    const t = await deployShop({ settings: { safeUpdates: 'when-possible' } });
    expect(await t.apply({ app: CRASH })).toMatchObject({ code: 'REHEARSAL_FAILED' });
  });

  it.each(sweep(['archived', 'deployed'], ['archived']))(
    'let the fix of a broken %s version through',
    async (which) => {
      const t = await deployShop();
      await t.backUp();
      if (which === 'deployed') await t.apply();
      t.breakService(image);
      expect(await t.apply({ version: 3, settings })).toMatchObject({ code: 'REHEARSAL_INCONCLUSIVE' });
      expect(await t.apply({ app: { image: 'windlass-test/busybox:2' }, settings })).toBeNull();
      expect(t.listRuns('rehearsal')[0].outcome).toBe('succeeded');
    },
  );

  it('replace an archive that turns out to be damaged', async () => {
    const t = await deployShop({ settings });
    await t.backUp();
    rmSync(join(t.world.sim.dir, 'archives/blobs/sha256'), { recursive: true });
    expect(await t.apply()).toBeNull();
    expect(t.listRuns('rehearsal')).toMatchObject([{ outcome: 'succeeded' }, { outcome: 'inconclusive' }]);
  });

  it('pass a stack that has never had data, but not one that has lost it', async () => {
    const t = await deployShop({ settings }, '');
    expect(await t.apply()).toBeNull();
    expect(await t.rehearse({ version: 3 })).toMatchObject({ outcome: 'inconclusive', neverHadData: true });
    t.world.data.set('shop_data', 'rows');
    expect(await t.apply({ version: 3 })).toBeNull();
    expect(t.listRuns('rehearsal')[0].outcome).toBe('succeeded');
    t.world.data.set('shop_data', '');
    await t.backUp();
    expect(await t.apply({ version: 4 })).toMatchObject({ code: 'REHEARSAL_INCONCLUSIVE' });
  });

  it.each(
    sweep(
      [
        ['signal:HUP', false, 0],
        ['signal:HUP', true, 0],
        ['ignore', false, 0],
        ['restart', false, 1],
      ],
      everyNth(3),
    ),
  )('give a changed file with %s (hook: %s) %i rehearsals', async (onFileChange, hasHook, count) => {
    const hooks = hasHook ? { pre_update: [{ exec: { service: 'app', command: 'true' } }] } : {};
    const app = { 'x-windlass': { onFileChange } };
    const t = await deployShop({
      app,
      mounts: ['./conf:/conf:ro'],
      files: { 'shop/conf': 'old' },
      settings: { ...settings, hooks },
    });
    await t.backUp();
    expect(await t.apply({ version: 1, files: { 'shop/conf': 'new' } })).toBeNull();
    expect(t.listRuns('rehearsal')).toHaveLength(count);
    expect(t.listRuns('backup')).toHaveLength(count + 1);
  });
});
