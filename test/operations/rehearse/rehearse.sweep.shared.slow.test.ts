// Tests rehearsals and their gate on the simulator: the verdicts, the reuse of results, and what the live stack sees.
import { describe, expect, it, vi } from 'vitest';
import { getHookRun, listHookRuns } from '../../../src/app/hooks/runs.ts';
import { getStack } from '../../../src/app/stacks/details.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { createBackupAction } from '../../../src/operations/backup/backup.ts';
import { previewHooks } from '../../../src/operations/hooks/due-phases.ts';
import { resetOneShotAttempts } from '../../../src/operations/reconcile/reset-one-shot-attempts.ts';
import { createRehearseAction } from '../../../src/operations/rehearse/gate.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { abandonInterruptedDrills, cleanUpInterruptedDrills } from '../../../src/operations/restore/drill/clean-up.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { computeSimImageId } from '../../sim/docker/world.ts';
import { CrashingProcess, faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { captureState, deployShop, FILES, worlds } from '../restore/drill-fixture.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const MIGRATION = 'hooks: { pre_update: [{ job: migrate }], test: [{ job: look }] }\n';
const GATE = 'hooks: { pre_update: [{ job: migrate }, { rehearse: true }] }\n';

const declare = ({ version = 1, script = 'echo migrated', settings = MIGRATION, service = '', more = {} } = {}) => ({
  'shop/compose.yaml': `services:\n  db:\n    image: windlass-test/busybox:1\n    environment: { VERSION: "${version}" }\n    volumes: ["data:/data"]\n${service}volumes: { data: {} }\n`,
  'shop/stack.yaml': `${HEAD}kind: Stack\n${settings}`,
  'shop/migrate.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: "${script}"\n`,
  'shop/look.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: echo fine\n`,
  ...more,
});

const archive = (world, data = { data: 'rows' }) => {
  world.data.set('shop_data', 'rows');
  return world.archive('shop', { volumes: data });
};

async function deployFirst(first = {}, { hasArchive = true } = {}) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.ctx.createArchive = createBackupAction(world.ctx);
  world.ctx.rehearseUpdate = createRehearseAction(world.ctx);
  world.sim.source.push(declare(first));
  expect([...(await world.sim.apply()).failures.values()]).toEqual([]);
  if (hasArchive) await archive(world);
  return world;
}

async function start(world, options = {}, stack = 'shop') {
  const subject = createSubject(world.ctx, stack, await world.sim.source.fetch());
  return rehearse(world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait', ...options });
}
const run = (world, ...rest) => world.sim.run(start(world, ...rest));
const listRuns = (world, operation, stack = 'shop') =>
  world.sim.deps.store.runs({ stack }).filter((one) => one.operation === operation);
const listContainers = (world) => captureState(world).containers;
const apply = async (world) => (await world.sim.apply()).failures.get('shop') ?? null;

describe('a rehearsal', () => {
  it('leaves no tag on the live image if its build comes out the same', async () => {
    const withComment = (comment) => ({
      more: {
        'shop/compose.yaml': 'services:\n  db: { build: ., volumes: ["data:/data"] }\nvolumes: { data: {} }\n',
        'shop/Dockerfile': `# ${comment}\nFROM windlass-test/busybox:1\n`,
      },
    });
    const world = await deployFirst(withComment('one'), { hasArchive: false });
    const { engine } = world.sim.world;
    const images = [{ service: 'db', reference: 'shop-db', digest: null, imageId: engine.imageId('shop-db') }];
    await world.archive('shop', { volumes: { data: 'rows' }, change: { images } });
    world.sim.source.push(declare(withComment('two')));
    const before = new Map(engine.tags);
    const tagImage = vi.spyOn(world.ctx.deps.engine, 'tagImage');
    expect(await run(world)).toMatchObject({ outcome: 'passed' });
    expect(tagImage).toHaveBeenCalledWith(images[0].imageId, expect.stringContaining('-drill-'), expect.anything());
    expect(engine.tags).toEqual(before);
  });

  it('updates a copy of the archived data, runs the hooks and leaves nothing behind', async () => {
    const world = await deployFirst();
    world.data.set('shop_data', 'newer rows');
    world.sim.source.push(declare({ version: 2, script: 'sleep 3' }));
    const before = captureState(world);
    const seen = [];
    const note = (line) => line === 'running the test hooks' && seen.push(world.readMount('shop-drill-db-1', '/data'));
    const result = await run(world, { note });
    expect(result).toMatchObject({ outcome: 'passed', step: null, migrations: [{ name: 'pre_update: job migrate' }] });
    expect(result.migrations[0].durationMs).toBeGreaterThanOrEqual(3_000);
    expect(seen).toEqual(['rows']);
    expect(captureState(world)).toEqual(before);
    expect(listRuns(world, 'rehearsal')).toMatchObject([
      { outcome: 'succeeded', rehearsal: result, hooks: [{ phase: 'pre_update' }, { phase: 'test' }] },
    ]);
  });

  it.each([
    ['pre_update', 'HOOK_FAILED', { script: 'echo duplicate key; exit 1' }, ['duplicate key']],
    ['settle', 'SERVICE_CRASHED', { service: '    command: sh -c "echo wrong version; exit 1"\n' }, ['wrong version']],
    ['test', 'HOOK_FAILED', { more: { 'shop/look.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: exit 4\n` } }, []],
    ['plan', 'COMPOSE_INVALID', { settings: 'unknown: 1\n' }, []],
  ])('fails at %s', async (step, code, change, log) => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2, ...change }));
    const before = captureState(world);
    expect(await run(world)).toMatchObject({ outcome: 'failed', step, code, log: expect.arrayContaining(log) });
    expect(captureState(world)).toEqual(before);
  });

  it.each([
    ['there is no archive', 'ARCHIVE_MISSING', async () => {}],
    ['the archive has no data', 'REHEARSAL_NO_DATA', (world) => archive(world, {})],
    [
      'the disk is too small',
      'PAYLOAD_NO_SPACE',
      (world) => {
        world.disks.volumes = { id: 'one', path: '/docker', freeBytes: 1 };
        return archive(world);
      },
    ],
  ])('is inconclusive if %s', async (_why, code, prepare) => {
    const world = await deployFirst({}, { hasArchive: false });
    await prepare(world);
    world.sim.source.push(declare({ version: 2 }));
    expect(await run(world)).toMatchObject({ outcome: 'inconclusive', code });
    expect(listRuns(world, 'rehearsal')).toMatchObject([{ outcome: 'inconclusive' }]);
  });

  it('is inconclusive after its time limit, and if a failing update needs what no copy gets', async () => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2, script: 'sleep 200' }));
    const before = captureState(world);
    expect(await run(world, { timeoutMs: 60_000 })).toMatchObject({ outcome: 'inconclusive', step: 'pre_update' });
    world.sim.source.push(declare({ version: 2, script: 'exit 1', service: '    privileged: true\n' }));
    const notExercised = expect.arrayContaining(['service db is privileged']);
    expect(await run(world)).toMatchObject({ outcome: 'inconclusive', notExercised });
    expect(captureState(world)).toEqual(before);
  });

  it('first brings an older archive up to the deployed version', async () => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2, script: 'echo second' }));
    await world.sim.apply();
    world.sim.source.push(declare({ version: 3, script: 'echo third' }));
    expect(await run(world)).toMatchObject({ outcome: 'passed' });
    const logs = listRuns(world, 'deploy', 'shop-drill').map(({ hooks }) => hooks[0].actions[0].tail);
    expect(logs).toEqual([['third'], ['second']]);
  });

  it('finds the data under a new key of its volume', async () => {
    const world = await deployFirst();
    const compose = declare()
      ['shop/compose.yaml'].replace('data:/', 'rows:/')
      .replace('data: {}', 'rows: { name: shop_data }');
    world.sim.source.push(declare({ more: { 'shop/compose.yaml': compose } }));
    const seen = [];
    const note = (line) => line === 'running the test hooks' && seen.push(world.readMount('shop-drill-db-1', '/data'));
    expect([(await run(world, { note })).message, seen]).toEqual([
      'on a copy of the data, the `test` hooks passed',
      ['rows'],
    ]);
  });

  it('skips requests, and lists them', async () => {
    const world = await deployFirst();
    const settings = 'hooks: { post_update: [{ http: { url: "http://127.0.0.1:1/done" } }] }\n';
    world.sim.source.push(declare({ version: 2, settings }));
    const notExercised = expect.arrayContaining(['post_update: GET http://127.0.0.1:1/done is skipped']);
    expect(await run(world)).toMatchObject({ outcome: 'passed', notExercised });
  });

  it('connects to a copy of the provider, and generates a new secret outside the vault', async () => {
    const { world } = await deployShop();
    const app = FILES['apps/api/app.yaml'].replace('vars: { ', 'vars: { salt: { secret: true }, ');
    const compose = FILES['apps/api/compose.yaml'].replace(
      'environment: { ',
      'environment: { SALT: "{{ vars.salt }}", ',
    );
    world.sim.source.push({ ...FILES, 'apps/api/app.yaml': app, 'apps/api/compose.yaml': compose });
    const before = captureState(world);
    expect(await run(world, {}, 'api')).toMatchObject({ outcome: 'passed' });
    const [{ changes }] = listRuns(world, 'deploy', 'api-drill');
    expect(changes.join()).toContain('SALT');
    expect(captureState(world)).toEqual(before);
  });

  it('gives way to one that a deploy waits for', async () => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2, script: 'sleep 100' }));
    const started = Promise.withResolvers();
    const yielding = faultOf(
      start(world, { turn: 'yield', note: (line) => /^updating/.test(line) && started.resolve() }),
    );
    const [fault, result] = await world.sim.run(Promise.all([yielding, started.promise.then(() => start(world))]));
    expect([fault.code, result.outcome]).toEqual(['CANCELLED', 'passed']);
    expect(listRuns(world, 'rehearsal').map(({ outcome }) => outcome)).toEqual(['succeeded', 'cancelled']);
  });

  it.each(['oneShots.start', 'runtime.up'])('leaves nothing after a crash at its last %s', async (call) => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2 }));
    const before = captureState(world);
    const process = new CrashingProcess();
    world.restart(process);
    const note = (line) => {
      if (/^updating/.test(line)) process.crashBefore = call;
    };
    await run(world, { note }).catch(() => {});
    expect(process.hasCrashed).toBe(true);
    world.restart();
    abandonInterruptedDrills(world.sim.deps);
    expect(await world.sim.run(cleanUpInterruptedDrills(world.ctx, never))).toEqual(['shop']);
    expect(captureState(world)).toEqual(before);
    expect(listRuns(world, 'rehearsal')).toMatchObject([{ outcome: 'interrupted' }]);
  });
});

describe('the views', () => {
  const print = (world, line) => windlass(world.sim, line.split(' '));
  const read = async (world, line) => JSON.parse((await print(world, `${line} -o json`)).out);

  it('show a rehearsal, but neither as a run on the live stack nor with its copy', async () => {
    const world = await deployFirst();
    const commit = world.sim.source.push(declare({ version: 2, script: 'echo duplicate key; exit 1' }));
    const listed = [];
    const note = (line) => /^updating/.test(line) && listed.push(...listStacks(world.ctx).map(({ name }) => name));
    const result = await run(world, { note });
    expect(listed).toEqual(['shop']);
    for (const command of ['history', 'events'])
      expect(new Set((await read(world, command)).map(({ stack }) => stack))).toEqual(new Set(['shop']));
    expect(await read(world, 'get shop')).toMatchObject({ lastRun: { operation: 'deploy' }, lastRehearsal: result });
    expect((await print(world, 'get shop')).out).toMatch(
      new RegExp(
        `^rehearsal ${commit.slice(0, 12)} on a copy, .* ago: failed at pre_update; it holds no update now$`,
        'm',
      ),
    );
    const { out } = await print(world, 'history shop');
    expect(out).toMatch(/rehearsal failed at pre_update: .*\n {2}commit .*\n {2}archive .* old\n/);
    expect(out).toMatch(/migration .*s {2}pre_update: job migrate\n/);
    expect(out.match(/\| duplicate key/g)).toHaveLength(1);
    expect(out).not.toContain('hooks log');
  });

  it('keep the full log of the live hooks after a rehearsal of the same phase', async () => {
    const world = await deployFirst();
    world.sim.source.push(declare({ version: 2, script: 'echo live' }));
    await apply(world);
    world.sim.source.push(declare({ version: 3, script: 'echo copy' }));
    await run(world);
    const runs = (await listHookRuns(world.ctx, { stack: 'shop' })).filter(({ phase }) => phase === 'pre_update');
    const details = await Promise.all(runs.map(({ id }) => getHookRun(world.ctx, { stack: 'shop', run: id })));
    expect(details).toMatchObject([
      { operation: 'rehearsal', actions: [{ log: 'copy', isTailOnly: true }] },
      { operation: 'deploy', actions: [{ log: expect.stringContaining('live'), isTailOnly: false }] },
    ]);
  });

  it('name the rehearsal of a phase that has no other action', async () => {
    const world = await deployFirst({ settings: 'safeUpdates: true\n' });
    expect((await print(world, 'hooks show shop')).out).toMatch(/^pre_update\n.*\n- +rehearse .*\n- +backup /);
    for (const command of ['graph', 'run']) {
      const { code, err } = await print(world, `hooks ${command} shop pre_update`);
      expect([code, err]).toEqual([0, expect.stringMatching(/`windlass rehearse shop`\nshop has no other pre_update/)]);
    }
  });
});

describe('the gate', () => {
  it('rehearses on the safety archive that an upgrade has just taken, and not on the last backup', async () => {
    const world = await deployFirst({ settings: GATE });
    const rehearsalArchive = await world.archive('shop', {
      volumes: { data: 'repaired' },
      change: { purpose: 'safety' },
    });
    world.sim.source.push(declare({ version: 2, settings: GATE }));
    expect((await world.sim.apply({ rehearsalArchive })).failures.size).toBe(0);
    expect(listRuns(world, 'rehearsal')).toMatchObject([
      { rehearsal: { outcome: 'passed', archive: rehearsalArchive } },
    ]);
    expect(listRuns(world, 'backup')).toEqual([]);
  });

  it('keeps a failing update from the live stack, its files and its hooks', async () => {
    const mounted = (text) => ({
      settings: GATE,
      service: '    configs: [conf]\nconfigs: { conf: { file: ./conf } }\n',
      more: { 'shop/conf': text },
    });
    const world = await deployFirst(mounted('old'));
    // The file may hold a new password, so the gate takes a backup, which restarts the container.
    const listStates = () => world.sim.world.containersOf('shop').map(({ id, state }) => `${id} ${state}`);
    const [containers, written] = [listStates(), world.sim.deps.store.written('shop')];
    world.sim.source.push(declare({ ...mounted('new'), script: 'echo duplicate key; exit 1' }));
    const steps = [];
    const { failures } = await world.sim.apply({
      progress: { onStepStart: (_phase, _stack, step) => steps.push(step) },
    });
    expect(failures.get('shop')).toMatchObject({
      code: 'REHEARSAL_FAILED',
      data: { log: ['duplicate key'] },
    });
    expect(steps.at(-1)).toBe('rehearse');
    expect(steps).not.toContain('materialize');
    expect([listStates(), world.sim.deps.store.written('shop')]).toEqual([containers, written]);
    expect(listRuns(world, 'deploy')[0].hooks).toBeUndefined();
  });

  it.each(
    sweep(
      [
        ['nothing', 1, async () => {}],
        ['another stack', 1, (world, files) => world.sim.source.push({ ...files, 'README.md': 'more' })],
        ['the archive', 2, (world) => archive(world, { data: 'more rows' })],
        ['a job', 2, (world) => world.sim.source.push(declare({ version: 2, settings: GATE, script: 'echo other' }))],
        ['the service', 2, (world) => world.sim.source.push(declare({ version: 3, settings: GATE }))],
      ],
      everyNth(3),
    ),
  )('after a change of %s, takes %i rehearsals in all', async (_what, count, change) => {
    const world = await deployFirst({ settings: GATE });
    const files = declare({ version: 2, settings: GATE });
    world.sim.source.push(files);
    await run(world);
    await change(world, files);
    expect(await apply(world)).toBeNull();
    expect(listRuns(world, 'rehearsal')).toHaveLength(count);
  });

  const LABELLED = '    labels: { title: one }\n';
  it.each(
    sweep(
      [
        ['a first label', 0, '', { service: LABELLED }],
        ['a label', 0, LABELLED, { service: LABELLED.replace('one', 'two') }],
        ['a label and a variable', 1, LABELLED, { version: 2 }],
        ['a label and a job', 1, LABELLED, { script: 'echo other' }],
        ['a label, with a tag that is pulled again', 1, '', { service: `    pull_policy: always\n${LABELLED}` }],
      ],
      everyNth(3),
    ),
  )('for a change of %s, rehearses %i times', async (_what, count, service, change) => {
    const world = await deployFirst({ settings: GATE, service });
    world.sim.world.publish('windlass-test/busybox:1', '2');
    world.sim.source.push(declare({ settings: GATE, ...change }));
    expect(await apply(world)).toBeNull();
    expect(listRuns(world, 'rehearsal')).toHaveLength(count);
  });

  it('holds an update that cannot be rehearsed, unless the action may fail', async () => {
    const world = await deployFirst({ settings: GATE });
    world.disks.volumes = { id: 'one', path: '/docker', freeBytes: 1 };
    world.sim.source.push(declare({ version: 2, settings: GATE }));
    expect(await apply(world)).toMatchObject({ code: 'REHEARSAL_INCONCLUSIVE' });
    expect(listRuns(world, 'backup')).toEqual([]);
    world.sim.source.push(declare({ version: 2, settings: GATE.replace('true', 'true, on_failure: continue') }));
    expect(await apply(world)).toBeNull();
  });

  it('applies from fleet.yaml to the stacks with backups, and names the backup if the real update fails', async () => {
    const more = { 'fleet.yaml': `${HEAD}kind: Fleet\ndefaults: { safeUpdates: true }\n` };
    const world = await deployFirst({ more }, { hasArchive: false });
    world.sim.source.push(declare({ version: 2, more }));
    expect([await apply(world), listRuns(world, 'rehearsal')]).toEqual([null, []]);

    world.data.set('shop_data', 'rows');
    await world.sim.run(world.ctx.createArchive('shop', never));
    // No copy sends this request, so only the real update fails.
    const settings = 'hooks: { pre_update: [{ http: { url: "http://127.0.0.1:1/" } }] }\n';
    world.sim.source.push(declare({ version: 3, settings, more }));
    const [planned] = await world.sim.evaluate();
    expect(previewHooks(planned)[0].actions).toEqual(['rehearse', 'backup', 'GET http://127.0.0.1:1/']);
    const first = await apply(world);
    const { archive: id } = world.sim.deps.state.stack.lastBackups.get('shop');
    expect(first.message).toContain(`windlass request restore shop --archive ${id} `);
    expect((await getStack(world.ctx, { stack: 'shop' })).lastRun).toMatchObject({
      operation: 'deploy',
      outcome: 'failed',
    });
    expect((await apply(world)).message).toBe(first.message);
    expect(listRuns(world, 'backup')).toHaveLength(2);
  });

  it.each(
    sweep(
      [
        ['goes on by default', 'SWARM_NODE_UNKNOWN', '', false, undefined],
        ['holds if the store is at fault', 'ARCHIVE_NO_SPACE', '', false, 'ARCHIVE_NO_SPACE'],
        [
          'holds if the stack asks for it',
          'SWARM_NODE_UNKNOWN',
          'safeUpdates: when-possible',
          false,
          'SWARM_NODE_UNKNOWN',
        ],
        ['holds if it could be backed up before', 'SWARM_NODE_UNKNOWN', '', true, 'SWARM_NODE_UNKNOWN'],
      ],
      everyNth(3),
    ),
  )('of a stack that cannot be backed up %s', async (_name, code, own, hadBackup, failure) => {
    const more = { 'fleet.yaml': `${HEAD}kind: Fleet\ndefaults: { safeUpdates: when-possible }\n` };
    const settings = `backup: { schedule: "0 3 * * *" }\n${own}\n`;
    const world = await deployFirst({ settings, more }, { hasArchive: false });
    world.data.set('shop_data', 'rows');
    if (hadBackup) await world.sim.run(world.ctx.createArchive('shop', never));
    vi.spyOn(world.sim.deps.archives.store, 'putManifest').mockRejectedValue(new Fault(code, 'no backup'));
    world.sim.source.push(declare({ version: 2, settings, more }));
    const fault = await apply(world);
    expect(fault?.code).toBe(failure);
  });

  it('ends its rehearsal at a graceful stop', async () => {
    const world = await deployFirst({ settings: GATE });
    world.sim.source.push(declare({ version: 2, settings: GATE, script: 'sleep 200' }));
    const [before, stop] = [listContainers(world), new AbortController()];
    const onNote = (_phase, _stack, _step, _slot, line) => /^updating/.test(line) && stop.abort();
    const { failures } = await world.sim.apply({ stop: stop.signal, progress: { onNote } });
    expect([failures.get('shop').code, listContainers(world)]).toEqual(['CANCELLED', before]);
    expect(listRuns(world, 'rehearsal')).toMatchObject([{ outcome: 'cancelled' }]);
  });

  it('rehearses exactly the image that a scheduled check found, and leaves the tag and the stack alone', async () => {
    const image = 'registry.test/db:latest';
    const files = declare({ script: 'sleep 5; exit 1', settings: `${GATE}imageUpdates: { schedule: "* * * * *" }\n` });
    const world = new RestoreWorld();
    worlds.push(world);
    const { sim } = world;
    sim.world.publish(image, '1');
    sim.source.push({
      ...files,
      'shop/compose.yaml': files['shop/compose.yaml'].replace('windlass-test/busybox:1', image),
    });
    await sim.apply();
    world.data.set('shop_data', 'rows');
    await sim.run(createBackupAction(world.ctx)('shop', never));
    const before = listContainers(world);
    sim.world.publish(image, '2');
    const controller = new Controller({ deps: sim.deps, pollMs: 60_000, intervalMs: 20_000, log: () => {} });
    const isStalled = () => sim.deps.store.conditions('shop').some(({ reason }) => reason === 'RehearsalFailed');
    const [tagged, jobs] = [new Set(), new Set()];
    const watch = async (endMs) => {
      await controller.start();
      while (!isStalled() && sim.clock.nowMs() < endMs) {
        tagged.add(sim.world.engine.imageId(image));
        for (const { spec } of sim.world.engine.containers.values())
          if (JSON.stringify(spec).includes('exit 1')) jobs.add(spec.imageId);
        // What the registry has by now is not what the check found.
        if (listRuns(world, 'rehearsal').length > 0) sim.world.publish(image, '3');
        await sim.clock.sleep(200);
      }
      await controller.stop();
    };
    await sim.run(watch(sim.clock.nowMs() + 600_000));
    tagged.add(sim.world.engine.imageId(image));
    expect([isStalled(), [...tagged], [...jobs]]).toEqual([
      true,
      [computeSimImageId(image, '1')],
      [computeSimImageId(image, '2')],
    ]);
    expect(listContainers(world)).toEqual(before);
  });

  it('stalls the controller once, still heals, does not roll back, and lets the fix through', async () => {
    const settings = `${GATE}onFailure: rollback\n`;
    const world = await deployFirst({ settings });
    const { deps, clock } = world.sim;
    const controller = new Controller({ deps, pollMs: 5_000, intervalMs: 20_000, log: () => {} });
    const find = (type) => deps.store.conditions('shop').find((condition) => condition.type === type);
    const until = (isDone) =>
      world.sim.run(
        (async () => {
          const endMs = clock.nowMs() + 600_000;
          while (!isDone() && clock.nowMs() < endMs) await clock.sleep(1_000);
          expect(isDone()).toBe(true);
        })(),
      );
    const broken = declare({ version: 2, settings, script: 'exit 1' });
    world.sim.source.push(broken);
    await world.sim.run(controller.start());
    await until(() => find('Stalled')?.reason === 'RehearsalFailed');

    const commit = world.sim.source.push({ ...broken, 'README.md': 'unrelated' });
    await until(() => find('Ready').revision === commit && find('Ready').reason === 'RehearsalFailed');
    const { engine } = world.sim.world;
    engine.containers.clear();
    await until(() => listRuns(world, 'heal').some(({ outcome }) => outcome === 'succeeded'));
    expect([listRuns(world, 'rehearsal').length, listRuns(world, 'rollback')]).toEqual([1, []]);

    await until(() => deps.store.attempt('shop')?.lastFault?.code === 'REHEARSAL_FAILED');
    resetOneShotAttempts(deps, 'shop');
    await until(() => listRuns(world, 'rehearsal').filter(({ endedAtMs }) => endedAtMs > 0).length === 2);

    world.sim.source.push(declare({ version: 2, settings }));
    await until(() => find('Ready').status === 'True');
    await world.sim.run(controller.stop());
  });
});
