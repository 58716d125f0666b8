import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { endRequestPhases } from '../../../src/operations/hooks/end-open-phases.ts';
import { listInterruptedStacks, resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { CrashingProcess, faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { deployShop, FILES, planned, realBackup, run, STACK } from '../restore/clone-fixture.ts';

const call = (name: string, more: object = {}) => ({ name, http: { url: `http://app.test/${name}` }, ...more });
const always = (name: string, more: object = {}) => call(name, { always: true, ...more });
const bracket = (operation: string, prefix = '') => ({
  [`pre_${operation}`]: [call(`${prefix}on`), call(`${prefix}dump`)],
  [`post_${operation}`]: [call(`${prefix}ping`), always(`${prefix}off`)],
});

async function setUp(hooks: object) {
  const world = await deployShop({
    ...FILES,
    'stacks/shop/stack.yaml': `${STACK}hooks: ${JSON.stringify(hooks)}\n`,
    'stacks/shop/say.job.yaml':
      'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: "echo ::windlass:set mode=on::"\n',
  });
  const app = { calls: [] as string[], failing: new Set<string>(), onCall(_name: string): void {} };
  const net = {
    async http({ url }: { readonly url: string }) {
      const name = new URL(url).pathname.slice(1);
      app.calls.push(name);
      app.onCall(name);
      return { status: app.failing.has(name) ? 500 : 200, body: '' };
    },
  };
  Object.assign(world.sim.deps.net, net);
  return {
    restart(process?: CrashingProcess) {
      world.restart(process);
      Object.assign(world.sim.deps.net, net);
    },
    world,
    app,
    backUp: (signal = never) => world.sim.run(backup(world.ctx, 'shop', { signal })),
    async recover() {
      for (const stack of listInterruptedStacks(world.ctx))
        await world.sim.run(resumeInterruptedWork(world.ctx, stack, { signal: never, onResumed() {} }));
    },
    listOpen: () => world.sim.deps.state.stack.openPhases.list(),
  };
}

describe('`always` in post_backup', () => {
  it('changes nothing about a backup that succeeds', async () => {
    const { app, backUp, listOpen } = await setUp(bracket('backup'));
    await backUp();
    expect(app.calls).toEqual(['on', 'dump', 'ping', 'off']);
    expect(listOpen()).toEqual([]);
  });

  it('runs after a failure, which names the skipped action', async () => {
    const { world, app, backUp, listOpen } = await setUp(bracket('backup'));
    app.failing.add('dump');
    const fault = await faultOf(backUp());
    expect(fault.data['phase']).toBe('pre_backup');
    expect(fault.message).toMatch(/post_backup: ping$/);
    expect(app.calls).toEqual(['on', 'dump', 'off']);
    expect(world.sim.deps.store.runs({ stack: 'shop' })[0]).toMatchObject({
      outcome: 'failed',
      hooks: [{ phase: 'pre_backup' }, { phase: 'post_backup' }],
    });
    expect(listOpen()).toEqual([]);
  });

  it('runs after a cancellation', async () => {
    const { app, backUp } = await setUp(bracket('backup'));
    const cancellation = new AbortController();
    app.onCall = () => cancellation.abort();
    await expect(backUp(cancellation.signal)).rejects.toMatchObject({ code: 'CANCELLED' });
    expect(app.calls).toEqual(['on', 'off']);
  });

  it('continues a failed post phase with its outputs and conditions, and repeats nothing', async () => {
    const branch = (yes: object[], no: object[]) =>
      Object.fromEntries([
        ['if', { value: 'ref+hook://outputs/mode', equals: 'on' }],
        ['then', yes],
        ['else', no],
      ]);
    const { app, backUp } = await setUp({
      post_backup: [
        { job: 'say' },
        always('first'),
        call('ping'),
        branch([call('skipped'), always('nested')], [always('else')]),
        { ...branch([call('inherited')], [call('else')]), always: true },
      ],
    });
    app.failing.add('ping');
    expect((await faultOf(backUp())).message).toMatch(/post_backup: skipped$/);
    expect(app.calls).toEqual(['first', 'ping', 'nested', 'inherited']);
  });

  it('gives a failing action five attempts, and does not let it stop the others', async () => {
    const { world, app, backUp, recover, listOpen } = await setUp({
      pre_backup: [call('on')],
      post_backup: [always('off'), always('optional', { on_failure: 'continue' }), always('unlock')],
    });
    app.failing = new Set(['on', 'off', 'optional']);
    await faultOf(backUp());
    await recover();
    expect(app.calls).toEqual(['on', 'off', 'optional', 'unlock']);
    for (let minute = 0; minute < 7; minute++) {
      await world.sim.run(world.sim.clock.sleep(60_000));
      await recover();
    }
    expect(app.calls.filter((name) => name === 'off')).toHaveLength(5);
    expect(app.calls.filter((name) => name === 'unlock')).toHaveLength(1);
    expect(listOpen()).toEqual([]);
  });

  it.each([false, true])('runs after a crash at any step (the dump fails: %s)', async (isFailing) => {
    const { restart, app, backUp, recover, listOpen } = await setUp(bracket('backup'));
    if (isFailing) app.failing.add('dump');
    let endedAfterCrash = 0;
    for (let step = 1; ; step++) {
      const process = new CrashingProcess(step);
      app.calls = [];
      restart(process);
      await backUp().catch(() => {});
      if (!process.hasCrashed) break;
      const wasEnded = app.calls.includes('off');
      restart();
      await recover();
      if (app.calls.includes('on')) expect(app.calls.at(-1), `step ${step}`).toBe('off');
      if (isFailing) expect(app.calls).not.toContain('ping');
      expect(listOpen(), `step ${step}`).toEqual([]);
      if (!wasEnded && app.calls.includes('off')) endedAfterCrash++;
    }
    expect(endedAfterCrash).toBeGreaterThan(5);
  });
});

it.each(['shop', 'copy'])('`always` in post_restore runs after a failed restore to %s', async (target) => {
  const { world, app, backUp, listOpen } = await setUp(bracket('restore'));
  const { archive } = await backUp();
  const result = await world.sim.run(planRestore(world.ctx, { stack: 'shop', target, archive }, never));
  if (result.kind === 'wait') throw new Error(result.why);
  app.failing.add('dump');
  const fault = await faultOf(world.sim.run(restore(world.ctx, result.plan, { signal: never, backup: world.backup })));
  expect(fault.message).toMatch(/post_restore: ping(?:$|; push a fix)/);
  expect(app.calls).toEqual(['on', 'dump', 'off']);
  expect(listOpen()).toEqual([]);
});

describe('`always` in a move', () => {
  const hooks = { ...bracket('move'), ...bracket('backup', 'b-') };
  async function claimMove(world: RestoreWorld) {
    const plan = await planned(world, { kind: 'Move' });
    world.sim.deps.state.request.intents.put('q1', { operation: 'move', plan });
    return plan;
  }

  it.each([
    ['its backup', ['b-off', 'off']],
    ['its target', ['b-ping', 'b-off', 'off']],
  ])('runs on the source if %s fails', async (what, ending) => {
    const { world, app, listOpen } = await setUp(hooks);
    const plan = await claimMove(world);
    if (what === 'its backup') app.failing.add('b-dump');
    else world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await faultOf(run(world, plan, { backUpSource: realBackup(world) }));
    expect(listOpen()).toMatchObject([{ stack: 'shop', operation: 'move' }]);
    expect(await world.sim.run(endRequestPhases(world.ctx, 'q1'))).toEqual([expect.stringMatching(/post_move: ping$/)]);
    expect(app.calls).toEqual(['on', 'dump', 'b-on', 'b-dump', ...ending]);
    expect(listOpen()).toEqual([]);
  });

  it('ends what pre_backup began once the move has succeeded', async () => {
    const { world, app, listOpen } = await setUp(hooks);
    await run(world, await claimMove(world), { backUpSource: realBackup(world) });
    expect(app.calls).toEqual(['on', 'dump', 'b-on', 'b-dump', 'b-off', 'ping', 'off']);
    expect(listOpen()).toEqual([]);
  });
});
