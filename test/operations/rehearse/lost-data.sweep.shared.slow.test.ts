// Tests on the simulator how the gate judges the rows of a provider's database, and who learns of the tables.
import { expect, it, onTestFinished, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { DatabaseServer } from '../../../src/operations/databases/server.ts';
import { watchSqliteFiles } from '../../../src/operations/databases/sqlite-watch.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';

const image = 'windlass-test/busybox:1';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const CALL = { ...QUIET_CALL, signal: never, stop: never, onPreview() {}, onItem() {}, async confirm() {} };

const declare = (release: string, settings = '') => ({
  'db/stack.yaml': `${HEAD}databases: { store: postgres }\n`,
  'db/compose.yaml': JSON.stringify({ services: { store: { image, volumes: ['rows:/rows'] } }, volumes: { rows: {} } }),
  'shop/stack.yaml': `${HEAD}dependsOn: [db]\nsafeUpdates: when-possible\n${settings}`,
  'shop/compose.yaml': JSON.stringify({
    services: { app: { image, environment: { DB_HOST: 'store', release } } },
    networks: { default: { external: true, name: 'db_default' } },
  }),
});

/**
 * The `counts` are those before the update, after its start, after its first answer, and then every 5 s. A
 * second copy, which stays at the old version, has `oldRows`.
 */
async function update(counts: readonly number[], { settings = '', limitMs = 1e6, oldRows = counts[0] } = {}) {
  const world = new RestoreWorld();
  onTestFinished(() => {
    vi.restoreAllMocks();
    return world.dispose();
  });
  vi.spyOn(DatabaseServer.prototype, 'waitUntilReady').mockResolvedValue();
  vi.spyOn(DatabaseServer.prototype, 'inspect').mockResolvedValue({ obstacle: 'it is simulated' });
  const countRows = vi.spyOn(DatabaseServer.prototype, 'countRows');
  const due = [...counts];
  let firstCopy: string | undefined;
  countRows.mockImplementation(async function (this: DatabaseServer) {
    firstCopy ??= this.containerId;
    const rows = this.containerId === firstCopy ? due.shift() : oldRows;
    if (rows === undefined) throw new Fault('ENGINE_REFUSED', 'too many connections');
    return [{ name: 'main.public.orders', rows }];
  });
  const { sim } = world;
  sim.deps.settings.rehearsals = { timeoutMs: limitMs, memoryBytes: 1e9 };
  const app = new App(world.ctx.deps);
  for (const release of ['1', '2']) {
    sim.source.push(declare(release, settings));
    await sim.run(app.deployments.apply({ stacks: [], prune: false }, CALL));
    if (release === '2') break;
    world.data.set('db_rows', 'rows');
    await world.archive('db', { volumes: { rows: 'rows' } });
    await world.archive('shop', { volumes: {} });
  }
  const status = await sim.run(app.stacks.get({ stack: 'shop' }));
  const published = [...sim.deps.store.events({ limit: 100 }), ...status.conditions].map(({ message }) => message);
  return { sim, app, status, countRows, published: published.join('\n') };
}

it('holds an update that deletes most rows late in its start, and publishes no table', async () => {
  const { status, published } = await update([5000, 5000, 50]);
  expect(status.lastRun?.outcome).toBe('failed');
  expect(status.lastRehearsal).toMatchObject({ outcome: 'failed', step: 'tables', code: 'ROWS_DIFFER' });
  expect(status.lastRehearsal?.log).toContainEqual(expect.stringMatching(/orders.*5000.*50/));
  expect(published).not.toMatch(/orders|\b5000\b/);
});

it('holds an update that has deleted most rows, although the second count fails', async () => {
  const { status } = await update([5000, 50]);
  expect(status.lastRehearsal).toMatchObject({ outcome: 'failed', code: 'ROWS_DIFFER' });
});

it('holds an update that deletes a fifth of a table, which the old version leaves alone', async () => {
  const { status } = await update([699, 568, 568]);
  expect(status.lastRun?.outcome).toBe('failed');
  expect(status.lastRehearsal).toMatchObject({ outcome: 'failed', step: 'tables', code: 'ROWS_DIFFER' });
});

it.each(sweep([568, 20], everyNth(2)))(
  'passes with a warning if %i rows are left, but the old version deletes some too',
  async (left) => {
    const { sim, status } = await update([699, ...Array(9).fill(left)], { oldRows: 650 });
    expect(status.lastRun?.outcome).toBe('succeeded');
    expect(status.lastRehearsal?.outcome).toBe('passed');
    const warnings = sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'TablesShrank');
    expect(warnings).toMatchObject([{ stack: 'shop', level: 'warning' }]);
  },
);

it('warns of an update that goes on after an inconclusive rehearsal', async () => {
  const { sim, status } = await update([5000]);
  expect(status.lastRun?.outcome).toBe('succeeded');
  const warnings = sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'UpdateUnrehearsed');
  expect(warnings).toMatchObject([{ stack: 'shop', level: 'warning' }]);
});

it('still asks the application if the rows cannot be counted after the update', async () => {
  const { status } = await update([5000]);
  expect(status.lastRehearsal?.outcome).toBe('inconclusive');
  expect(status.lastRehearsal?.evidence).toBeDefined();
});

it('passes an update that puts most rows back before it answers, and names the table only in a warning', async () => {
  const { sim, app, status, published } = await update([5000, 0, 4000]);
  expect(status.lastRun?.outcome).toBe('succeeded');
  expect(published).toContain('1 table');
  expect(published).not.toMatch(/orders|\b5000\b/);
  const note = vi.fn();
  await sim.run(app.stacks.wait({ stacks: ['shop'], type: 'Ready', revision: null, timeoutMs: 1 }, { ...CALL, note }));
  expect(note).toHaveBeenCalledWith(expect.stringMatching(/warning.*orders.*5000.*4000/));
});

it.each(sweep(['', 'hooks: { test: [{ sleep: 1s }] }'], everyNth(2)))(
  'passes an update that reloads a table, with %j',
  async (settings) => {
    const { status } = await update([5000, 0, 0, 500, 500, 1500, 2000, 3000], { settings });
    expect(status.lastRehearsal?.outcome).toBe('passed');
  },
);

it('holds an update soon after its table has stopped filling', async () => {
  const { status, countRows } = await update([5000, 0, 10, ...Array(100).fill(20)]);
  expect(status.lastRehearsal).toMatchObject({ outcome: 'failed', code: 'ROWS_DIFFER' });
  expect(countRows).toHaveBeenCalledTimes(7);
});

it.each(
  sweep(
    [
      ["the stack's timeout", 'ROWS_DIFFER', { settings: 'timeout: 40s' }],
      ['the limit of the rehearsal', 'REHEARSAL_FAILED', { limitMs: 40_000 }],
    ],
    everyNth(2),
  ),
)('holds an update whose table is still filling at %s', async (_limit, code, options) => {
  const { status } = await update([5000, ...Array(100).keys()], options);
  expect(status.lastRun?.outcome).toBe('failed');
  expect(status.lastRehearsal?.code).toBe(code);
  expect(status.lastRehearsal?.durationMs).toBeGreaterThanOrEqual(40_000);
  expect(status.lastRehearsal?.durationMs).toBeLessThan(75_000);
});

it('reads the tables of SQLite files only once a new file has appeared', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({ 'db/compose.yaml': declare('1')['db/compose.yaml'] });
  await world.sim.apply();
  const old = { path: 'app.db', sizeBytes: 1e6, modifiedAtMs: 1, tables: ['notes'] };
  const search = vi.spyOn(world.ctx.deps.payloads!, 'findSqliteFiles').mockResolvedValue([old]);
  const { desired } = world.sim.deps.store.applied('db')!;
  const { compare } = await world.sim.run(watchSqliteFiles(world.ctx, desired, [], never));
  expect((await world.sim.run(compare(desired))).freshStarts).toEqual([]);
  expect(search).not.toHaveBeenCalledWith(expect.anything(), true, never);
  search.mockResolvedValue([old, { ...old, path: 'new.db', sizeBytes: 8192, modifiedAtMs: 2 }]);
  expect((await world.sim.run(compare(desired))).freshStarts).toMatchObject([{ holdsUpdate: true }]);
});

/** Deploys a stack with a volume, and returns the function that updates it. */
async function deployNotes(world: RestoreWorld, safeUpdates = 'when-possible') {
  const { sim } = world;
  const app = new App(world.ctx.deps);
  const release = async (version: string) => {
    const services = { app: { image: `windlass-test/web:${version}`, volumes: ['rows:/rows'] } };
    sim.source.push({
      'notes/stack.yaml': `${HEAD}safeUpdates: ${safeUpdates}\n`,
      'notes/compose.yaml': JSON.stringify({ services, volumes: { rows: {} } }),
    });
    await sim.run(app.deployments.apply({ stacks: [], prune: false }, CALL));
    return sim.run(app.stacks.get({ stack: 'notes' }));
  };
  await release('1');
  world.data.set('notes_rows', 'rows');
  await world.archive('notes', { volumes: { rows: 'rows' } });
  return release;
}

it.each(
  sweep(
    [
      ['failed', 'deletes a fifth of', [{ name: 'notes', rows: 568 }]],
      ['succeeded', 'drops', []],
    ],
    everyNth(2),
  ),
)('has %s with an update that %s a table of a SQLite file', async (outcome, _, left) => {
  const openPayloads = RestoreWorld.prototype.payloads;
  const payloads = vi.spyOn(RestoreWorld.prototype, 'payloads').mockImplementation(function (this: RestoreWorld, node) {
    return { ...openPayloads.call(this, node), findSqliteFiles };
  });
  const world = new RestoreWorld();
  onTestFinished(() => {
    payloads.mockRestore();
    return world.dispose();
  });
  async function findSqliteFiles() {
    const isUpdated = world.sim.world.containersOf('notes-drill').some(({ spec }) => spec.image.endsWith('web:2'));
    const rows = isUpdated ? left : [{ name: 'notes', rows: 699 }];
    return [{ path: 'app.db', sizeBytes: 1e6, modifiedAtMs: 1, tables: [], rows }];
  }
  const release = await deployNotes(world);
  const status = await release('2');
  expect(status.lastRun?.outcome).toBe(outcome);
  expect(status.lastRehearsal?.lostTables).toEqual([expect.stringContaining('699')]);
});

async function useUpSubnets(safeUpdates: string) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const release = await deployNotes(world, safeUpdates);
  const { engine } = world.ctx.deps;
  const up = engine.up.bind(engine);
  const refusal = new Fault('ENGINE_REFUSED', 'all predefined address pools have been fully subnetted');
  vi.spyOn(engine, 'up').mockImplementation((input) =>
    input.project === 'notes' ? up(input) : Promise.reject(refusal),
  );
  return { release, goDown: () => world.sim.world.setHealth('notes-app-1', 'unhealthy') };
}

it.each(['when-possible', 'true'])('lets the fix of an outage go on without a subnet, with %s', async (setting) => {
  const { release, goDown } = await useUpSubnets(setting);
  goDown();
  expect((await release('2')).lastRun?.outcome).toBe('succeeded');
});

it('holds an update without a subnet for its copy, also through a later outage', async () => {
  const { release, goDown } = await useUpSubnets('when-possible');
  expect((await release('2')).lastRun?.outcome).toBe('failed');
  goDown();
  expect((await release('2')).lastRun?.outcome).toBe('failed');
});
