// Tests that the backup before an update has the data that the update can change, and never blocks its own repair.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { previewPlan } from '../../../src/app/deployments/preview.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault, type FaultCode } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { createCoverageCheck } from '../../../src/operations/backup/unarchived-data.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { readStartHold } from '../../../src/operations/start-check/read-hold.ts';
import { readSummary } from '../../../src/operations/status/read-summary.ts';
import type { PayloadSource, Payloads } from '../../../src/ports/payloads.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { CrashingProcess, never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, named, sweep } from '../../sweep.ts';

const image = 'windlass-test/web:1';
const CALL = { ...QUIET_CALL, signal: never, stop: never, onPreview() {}, onItem() {}, async confirm() {} };
const ACTION = { hooks: { pre_update: [{ backup: true }] } };
const SAFE = { safeUpdates: 'when-possible' };
const WAYS = [
  ['a backup action', ACTION],
  ['safeUpdates', SAFE],
] as const;

// biome-ignore lint/suspicious/noThenProperty: `then` is a hook keyword
const backUpIf = (equals: string) => ({ if: { value: 'a', equals }, then: [{ backup: true }] });

type Files = Record<string, string | null>;

const declare = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });

const render = (services: object, settings: object, stack = 'shop'): Files => ({
  [`${stack}/compose.yaml`]: JSON.stringify({ services, volumes: { rows: {} } }),
  [`${stack}/stack.yaml`]: declare('Stack', settings),
});

function createHost() {
  const world = new RestoreWorld();
  const { sim } = world;
  // The simulator's own folder may lie below /dev, where no mount counts as data.
  const srv = mkdtempSync(join(tmpdir(), 'wlt-srv-'));
  onTestFinished(() => {
    world.dispose();
    rmSync(srv, { recursive: true, force: true });
  });
  for (const name of ['mongo:7', 'windlass-test/web:2']) sim.world.addImage(name);
  mkdirSync(join(srv, 'orders'), { recursive: true });
  writeFileSync(join(srv, 'orders/list'), 'three orders');
  const host = {
    world,
    sim,
    orders: join(srv, 'orders'),
    tree: join(sim.dir, 'stacks/shop/tree/shop'),
    onRead: (_source: PayloadSource): void => {},
    getDeps() {
      const { deps } = sim;
      const payloads: Payloads = {
        ...deps.payloads!,
        read(source, options) {
          host.onRead(source);
          return deps.payloads!.read(source, options);
        },
      };
      const nodePorts = new Map([['local', { ...deps.nodePorts!.get('local')!, payloads }]]);
      return { ...deps, payloads, nodePorts, settings: { ...deps.settings, hostRoots: [srv] } };
    },
    /** Returns the error code of the stack's newest deploy, or null if it has succeeded. */
    async apply(files: Files = {}, options: object = {}): Promise<string | null> {
      if (Object.keys(files).length > 0) sim.source.push(files);
      await sim.run(new App(host.getDeps()).deployments.apply({ stacks: [], prune: false, ...options }, CALL));
      return sim.deps.store.attempt('shop')?.lastFault?.code ?? null;
    },
    listWarnings: () => sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'BackupSkipped'),
    findContainer: (service: string) => sim.world.container(`shop-${service}-1`),
  };
  return host;
}

describe('data that the backup lacks', () => {
  const release = (orders: string, version: string, more: object = {}) => ({
    app: { image, environment: { version }, volumes: [`${orders}:/data`] },
    web: { image },
    ...more,
  });

  describe.each(WAYS)('with %s', (_, settings) => {
    it('foretells the hold in a pull request and a plan, and deploys nothing for its revert', async () => {
      const host = createHost();
      const { sim } = host;
      const first = render(release(host.orders, '1'), settings);
      await host.apply(first);
      const base = sim.source.head ?? '';
      const ctx = new OperationContext(host.getDeps());
      ctx.findUnarchivedData = createCoverageCheck(ctx);
      const snapshot = await ctx.reader.read(base);
      const head = sim.source.push(render(release(host.orders, '2'), settings));
      const pull = { base, head, changedPaths: ['shop/compose.yaml'], mergeCommit: null };
      const section = await sim.run(createSpecSection()({ ...pull, ctx, source: sim.source, snapshot, signal: never }));
      expect(section?.markdown).toMatch(/BACKUP.{1,2}INCOMPLETE/);
      const { details } = await sim.run(previewPlan(ctx, { stacks: [] }));
      expect(details.view.reviews?.[0]?.risks).toEqual([
        { kind: 'held', summary: expect.stringContaining(host.orders) },
      ]);

      expect(await host.apply()).toBe('BACKUP_INCOMPLETE');
      expect(await sim.run(readSummary(ctx, 'shop'))).toMatchObject({
        failed: null,
        waiting: { commit: { id: head } },
        holds: [{ kind: 'start-check' }],
        nextStep: { action: 'accept' },
      });

      sim.source.push(first);
      const { out, err } = await windlass(sim, ['apply', '--yes']);
      expect(out + err).toContain('drop the update that was never deployed');
      expect(out + err).toContain('0 deployed, 1 update dropped');
      expect(await sim.run(readSummary(ctx, 'shop'))).toMatchObject({ waiting: null, holds: [], problem: null });
    });

    it.each(sweep(['includes', 'excludes'], everyNth(3)))(
      'holds the update until a commit %s the folder',
      async (cure) => {
        const host = createHost();
        await host.apply(render(release(host.orders, '1'), settings));
        const { id } = host.findContainer('app');
        expect(await host.apply(render(release(host.orders, '2'), settings))).toBe('BACKUP_INCOMPLETE');
        expect(host.findContainer('app').id).toBe(id);
        expect(readStartHold(host.sim.deps, 'shop')?.cure).toContain('`windlass protect shop`');

        const backup = cure === 'includes' ? { hostPaths: [host.orders] } : { volumes: { exclude: [host.orders] } };
        const read: PayloadSource[] = [];
        host.onRead = (source) => read.push(source);
        expect(await host.apply(render(release(host.orders, '2'), { ...settings, backup }))).toBeNull();
        expect(host.findContainer('app').id).not.toBe(id);
        expect(read.some((source) => 'path' in source && source.path === host.orders)).toBe(cure === 'includes');
      },
    );

    it('does not hold the update of a service that cannot write there', async () => {
      const host = createHost();
      await host.apply(render(release(host.orders, '1'), settings));
      const web = { image, environment: { version: '2' }, volumes: [`${host.orders}:/data:ro`] };
      expect(await host.apply(render(release(host.orders, '1', { web }), settings))).toBeNull();
    });

    it('lets the fix of a stack that is down go on', async () => {
      const host = createHost();
      await host.apply(render(release(host.orders, '1'), settings));
      host.sim.world.kill('shop-app-1');
      expect(await host.apply(render(release(host.orders, '2'), settings))).toBeNull();
      expect(host.listWarnings()).toHaveLength(1);
    });
  });

  it.each(WAYS)('goes on with %s once an operator accepts the loss', async (_, settings) => {
    const host = createHost();
    await host.apply(render(release(host.orders, '1'), settings));
    expect(await host.apply(render(release(host.orders, '2'), settings))).toBe('BACKUP_INCOMPLETE');
    expect(await host.apply({}, { stacks: ['shop'], acceptsLoss: true })).toBeNull();
  });

  it('does not hold the commit that mounts the data from a folder of its own', async () => {
    const host = createHost();
    const toFiles = (source: string, version: string) =>
      render(
        { app: { image, environment: { version }, volumes: [`${source}:/data`] } },
        { ...ACTION, onDataLeft: 'warn' },
      );
    await host.apply(toFiles('..', '1'));
    expect(await host.apply(toFiles('..', '2'))).toBe('BACKUP_INCOMPLETE');
    expect(await host.apply(toFiles('./data', '2'))).toBeNull();
  });

  it('stays held through outages, which the controller heals, and goes on after the cure', async () => {
    const host = createHost();
    const { sim } = host;
    const settings = { ...ACTION, onFailure: 'rollback' };
    await host.apply(render(release(host.orders, '1'), settings));
    const controller = new Controller({ deps: host.getDeps(), pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    const waitUntil = async (isDone: () => unknown): Promise<void> => {
      for (let seconds = 0; seconds < 60 && !isDone(); seconds++) await sim.run(sim.clock.sleep(1_000));
      expect(isDone(), JSON.stringify(sim.deps.store.conditions('shop'))).toBeTruthy();
    };
    sim.source.push(render(release(host.orders, '2'), settings));
    await sim.run(controller.start());
    await waitUntil(() => readStartHold(sim.deps, 'shop'));
    const { id } = host.findContainer('app');
    for (const service of ['web', 'app', 'web']) {
      sim.world.kill(`shop-${service}-1`);
      await waitUntil(() => host.findContainer(service).state === 'running');
      await sim.run(sim.clock.sleep(600_000));
    }
    expect(host.findContainer('app').id).toBe(id);
    const cure = sim.source.push(
      render(release(host.orders, '2'), { ...settings, backup: { hostPaths: [host.orders] } }),
    );
    await waitUntil(() => sim.deps.store.applied('shop')?.revision === cure);
    await sim.run(controller.stop());
    expect(sim.deps.store.runs({ stack: 'shop', operations: ['rollback'] })).toEqual([]);
  });

  it('holds nothing if the folder is empty', async () => {
    const host = createHost();
    rmSync(join(host.orders, 'list'));
    await host.apply(render(release(host.orders, '1'), ACTION));
    expect(await host.apply(render(release(host.orders, '2'), ACTION))).toBeNull();
  });

  it.each([
    ['inherits the mount', { service: 'app' }, 'BACKUP_INCOMPLETE'],
    ['has other mounts', { service: 'app', volumes: ['rows:/rows'] }, null],
    ['belongs to another service', { service: 'web' }, null],
  ])('judges a job that %s', async (_, job, code) => {
    const host = createHost();
    const settings = { hooks: { pre_update: [{ backup: true }], post_update: [{ job: 'migrate' }] } };
    const web = (version: string) => ({ web: { image, environment: { version }, volumes: ['rows:/rows'] } });
    await host.apply({
      ...render(release(host.orders, '1', web('1')), settings),
      'shop/migrate.job.yaml': declare('Job', { script: 'true', ...job }),
    });
    expect(await host.apply(render(release(host.orders, '1', web('2')), settings))).toBe(code);
  });

  it.each([
    ['in a branch that runs', backUpIf('a'), 'BACKUP_INCOMPLETE'],
    ['in a branch that does not run', backUpIf('b'), null],
    ['that may fail', { backup: true, on_failure: 'continue' }, null],
  ])('judges an action %s', async (_, action, code) => {
    const host = createHost();
    const settings = { hooks: { pre_update: [action] } };
    await host.apply(render(release(host.orders, '1'), settings));
    const { id } = host.findContainer('app');
    expect(await host.apply(render(release(host.orders, '2'), settings))).toBe(code);
    expect(await host.apply()).toBe(code);
    expect(host.findContainer('app').id === id).toBe(code !== null);
  });

  it.each(
    sweep(
      [
        ['its own stack', 'shop'],
        ['another stack', 'db'],
      ],
      everyNth(2),
    ),
  )('holds the client of a database in %s', async (_, stack) => {
    const host = createHost();
    const store = { image: 'mongo:7', volumes: [`${host.orders}:/data/db`] };
    const toShop = (app: string, web: string): Files => ({
      'shop/stack.yaml': declare('Stack', ACTION),
      'shop/compose.yaml': JSON.stringify({
        services: {
          app: { image, environment: { DB_HOST: 'store', app } },
          web: { image, environment: { web } },
          ...(stack === 'shop' && { store }),
        },
        ...(stack === 'db' && { networks: { default: { external: true, name: 'db_default' } } }),
      }),
    });
    if (stack === 'db') await host.apply(render({ store }, {}, 'db'));
    await host.apply(toShop('1', '1'));
    expect(await host.apply(toShop('1', '2'))).toBeNull();
    expect(await host.apply(toShop('2', '2'))).toBe('BACKUP_INCOMPLETE');
    expect(readStartHold(host.sim.deps, 'shop')?.cure).toContain(`\`windlass protect ${stack}\``);
  });
});

describe('files from git under a writable mount', () => {
  const services = { app: { image, volumes: ['./site:/site', './conf:/conf:ro'] } };
  const OLD = { 'shop/site/page': 'old', 'shop/site/gone': 'old', 'shop/site/kind': 'old', 'shop/conf/main': 'old' };
  const NEW = {
    ...{ 'shop/site/page': 'new', 'shop/site/gone': null, 'shop/conf/main': 'new' },
    ...{ 'shop/site/kind': null, 'shop/site/kind/inner': 'new' },
  };
  const MIGRATION = {
    hooks: { pre_update: [{ backup: true }, { job: 'migrate' }] },
  };
  const JOB = { 'shop/migrate.job.yaml': declare('Job', { service: 'app', script: 'true' }) };

  const readSite = (folder: string): string =>
    readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ name, parentPath }) => `${name}=${readFileSync(join(parentPath, name), 'utf8')}`)
      .sort()
      .join(' ');

  async function deploySite(settings: object) {
    const host = createHost();
    await host.apply({ ...render(services, settings), ...OLD, ...JOB });
    const site = join(host.tree, 'site');
    const archived: string[] = [];
    host.onRead = (source) => 'path' in source && source.path === site && archived.push(readSite(site));
    return { host, site, archived };
  }

  it.each(sweep(WAYS, everyNth(2)))('change only after the backup of %s', async (_, settings) => {
    const { host, site, archived } = await deploySite(settings);
    expect(await host.apply(NEW)).toBeNull();
    expect(new Set(archived)).toEqual(new Set(['gone=old kind=old page=old']));
    expect(readSite(site)).toBe('inner=new page=new');
  });

  it('change only after the backup in the overlay too', async () => {
    const host = createHost();
    const overlay = join(host.orders, '../checkout');
    const site = join(overlay, 'shop/site');
    mkdirSync(site, { recursive: true });
    writeFileSync(join(site, 'upload'), 'own');
    host.sim.useOverlay(overlay);
    host.world.restart();
    await host.apply({ ...render(services, ACTION), ...OLD });
    const archived = new Set<string>();
    host.onRead = () => archived.add(readSite(site));
    expect(await host.apply({ 'shop/site/page': 'new', 'shop/site/gone': null })).toBeNull();
    expect(archived).toEqual(new Set(['gone=old kind=old page=old upload=own']));
    expect(readSite(site)).toBe('kind=old page=new upload=own');
  });

  it('stay as they are if the backup fails', async () => {
    const { host, site } = await deploySite(ACTION);
    host.onRead = () => {
      throw new Fault('PAYLOAD_FAILED', 'the disk has failed');
    };
    expect(await host.apply(NEW)).toBe('HOOK_FAILED');
    expect(readSite(site)).toBe('gone=old kind=old page=old');
  });

  it.each(
    sweep(
      [
        ['a backup action', MIGRATION],
        ['safeUpdates', { ...SAFE, hooks: { pre_update: [{ job: 'migrate' }] } }],
      ],
      named('a backup action'),
    ),
  )(
    'are old in the first backup of %s and new for the migration, wherever a crash comes',
    async (_, settings) => {
      const run = async (process: CrashingProcess): Promise<void> => {
        const { host, site, archived } = await deploySite(settings);
        const migrated: string[] = [];
        const isLive = (): boolean =>
          host.sim.world
            .containersOf('shop')
            .some(({ spec, state }) => spec.labels['dev.windlass.job'] && state === 'running');
        host.sim.world.engine.listeners.add(() => void (isLive() && migrated.push(readSite(site))));
        host.world.restart(process);
        await host.apply(NEW).catch(() => {});
        host.world.restart();
        // A crash during the action fails that attempt.
        const code = (await host.apply()) && (await host.apply());
        const where = process.callLog.at(-1);
        expect(code, where).toBeNull();
        expect(archived[0], where).toBe('gone=old kind=old page=old');
        expect(new Set(migrated), where).toEqual(new Set(['inner=new page=new']));
        expect(readSite(site), where).toBe('inner=new page=new');
      };
      const whole = new CrashingProcess();
      await run(whole);
      const first = whole.callLog.indexOf('store.putWritten');
      const last = whole.callLog.lastIndexOf('oneShots.start');
      const points = whole.callLog.flatMap((name, index) =>
        index >= first && index <= last && /putWritten|putAttempt|^runtime/.test(name) ? index + 1 : [],
      );
      expect(points.length).toBeGreaterThan(5);
      // The earlier calls belong to the rehearsal.
      for (const point of points.slice(-16)) await run(new CrashingProcess(point, 'after'));
    },
    180_000,
  );
});

describe.each(WAYS)('a backup of %s that the deployed version fails', (_, way) => {
  const release = (orders: string, more: object = {}) => ({ app: { image, volumes: [`${orders}:/data`], ...more } });

  async function deployUnreadable(code: FaultCode) {
    const host = createHost();
    const settings = { ...way, backup: { hostPaths: [host.orders] } };
    const extra = (target: string) => ({ volumes: [`${host.orders}:/data`, ...(target ? [`rows:${target}`] : [])] });
    const toFiles = (target: string, more: object = {}) =>
      render(release(host.orders, { ...extra(target), ...more }), settings);
    await host.apply(toFiles('/rows'));
    await host.sim.run(backup(host.world.ctx, 'shop', { signal: never }));
    host.onRead = () => {
      throw new Fault(code, 'volume shop_rows cannot be archived');
    };
    return { host, toFiles };
  }

  it.each(sweep(['PAYLOAD_MISSING', 'DATA_DELETED'] as const, everyNth(3)))(
    'lets the commit through that corrects the mount after %s',
    async (code) => {
      const { host, toFiles } = await deployUnreadable(code);
      expect(await host.apply(toFiles(''))).toBeNull();
      expect(host.listWarnings()).toHaveLength(1);
    },
  );

  it.each(sweep(['PAYLOAD_MISSING', 'PAYLOAD_FAILED'] as const, everyNth(3)))(
    'lets the fix of a stack that is down through after %s',
    async (code) => {
      const { host, toFiles } = await deployUnreadable(code);
      host.sim.world.kill('shop-app-1');
      expect(await host.apply(toFiles('/rows', { image: 'windlass-test/web:2' }))).toBeNull();
    },
  );

  it.each(
    sweep(
      [
        ['image', { image: 'windlass-test/web:2' }, {}],
        ['command', { command: ['migrate'] }, {}],
        ['variable', { environment: { version: '2' } }, {}],
        ['job', {}, { 'shop/migrate.job.yaml': declare('Job', { service: 'app', script: 'true', manual: true }) }],
      ],
      everyNth(3),
    ),
  )('holds a new %s that comes with the correction', async (_, service, files) => {
    const { host, toFiles } = await deployUnreadable('PAYLOAD_MISSING');
    expect(await host.apply({ ...toFiles('', service), ...files })).toBe('BACKUP_INCOMPLETE');
  });

  it('backs up the rest before the commit that drops a missing folder', async () => {
    const host = createHost();
    const settings = { ...way, onDataLeft: 'warn', backup: { hostPaths: [host.orders] } };
    await host.apply(render({ app: { image, volumes: ['rows:/rows', `${host.orders}:/data`] } }, settings));
    await host.sim.run(backup(host.world.ctx, 'shop', { signal: never }));
    rmSync(host.orders, { recursive: true });
    host.onRead = (source) => {
      if ('path' in source) throw new Fault('PAYLOAD_MISSING', `the folder ${source.path} does not exist`);
    };
    expect(await host.apply(render({ app: { image, volumes: ['rows:/rows'] } }, settings))).toBeNull();
    expect(host.listWarnings()).toHaveLength(1);
    expect(host.sim.deps.state.stack.lastBackups.get('shop')).toMatchObject({
      payloads: 1,
      gaps: [{ kind: 'vanished' }],
    });
  });

  it.each(
    sweep(
      [
        ['that corrects nothing', 'PAYLOAD_MISSING', '/rows'],
        ['if the store is at fault', 'ARCHIVE_NO_SPACE', ''],
      ] as const,
      everyNth(3),
    ),
  )('still stops an update %s', async (_, code, target) => {
    const { host, toFiles } = await deployUnreadable(code);
    const { id } = host.findContainer('app');
    expect(await host.apply(toFiles(target, { environment: { version: '2' } }))).not.toBeNull();
    expect(host.findContainer('app').id).toBe(id);
  });
});

it('keeps backing up a stack whose rename is refused, with the settings that git last had', async () => {
  const host = createHost();
  const { sim } = host;
  const services = { app: { image, volumes: ['rows:/rows', `${host.orders}:/data`] } };
  const settings = { backup: { schedule: '0 * * * *', keep: { last: 1 }, hostPaths: [host.orders] } };
  await host.apply(render(services, {}));
  sim.source.push(render(services, settings));
  const controller = new Controller({ deps: host.getDeps(), pollMs: 60_000, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
  const waitForBackup = async () => {
    const before = sim.deps.state.stack.lastBackups.get('shop');
    for (let minutes = 0; minutes < 90; minutes++) {
      await sim.run(sim.clock.sleep(60_000));
      const last = sim.deps.state.stack.lastBackups.get('shop');
      if (last?.archive !== before?.archive) return last;
    }
    return null;
  };
  const declared = await waitForBackup();
  sim.source.push({ 'shop/compose.yaml': null, 'shop/stack.yaml': null, ...render(services, settings, 'store') });
  await sim.run(sim.clock.sleep(120_000));
  await waitForBackup();
  const last = await waitForBackup();
  await sim.run(sim.clock.sleep(60_000));
  await sim.run(controller.stop());
  const archives = await sim.run(host.getDeps().archives!.store.list());
  expect(archives.map(({ id }) => id)).toEqual([last?.archive, declared?.archive]);
  expect(sim.deps.store.applied('store')).toBeNull();
  expect(last?.payloads).toBe(2);
});
