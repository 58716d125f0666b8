import { describe, expect, it } from 'vitest';
import { Fault } from '../../src/core/fault.ts';
import { PHASES } from '../../src/core/hook/phase.ts';
import { HALT } from '../../src/core/hook/signal.ts';
import { encodeToken } from '../../src/core/render/secrets/token.ts';
import { resumeHooks, startHook } from '../../src/hooks/run.ts';
import { FakeWorld, RUN } from '../sim/hook-world.ts';

const TIMED_OUT = expect.stringMatching(/^job work: timed out.* 30 s$/);
const around = [{ scale: { app: 0 } }, { job: 'work' }, { scale: { app: 'ref+hook://previous' } }, { job: 'after' }];

describe('a hook run', () => {
  it('runs its actions in order and restores replica counts', async () => {
    const world = new FakeWorld({ app: 2 });
    const actions = world.plan('post_install', [{ job: 'check' }, { scale: { app: 0 } }, { job: 'work' }], {
      check: {},
      work: {},
    });
    const result = await world.run(world.start(actions).result);
    expect(result.outcome).toBe('succeeded');
    expect(world.effects).toEqual(['check started', 'check ended 0', 'app 0', 'work started', 'work ended 0', 'app 2']);
  });

  it('skips the remaining actions and succeeds on the halt signal', async () => {
    const world = new FakeWorld({ app: 1 });
    world.scripts.set('check', { lines: ['login fits', `  ${HALT} `] });
    const actions = world.plan('post_install', [{ job: 'check' }, ...around], { check: {}, work: {}, after: {} });
    const result = await world.run(world.start(actions).result);
    expect(result).toMatchObject({ outcome: 'halted', isSuccessful: true, fault: null });
    expect(world.effects).toEqual(['check started', 'check ended 0']);
    expect(result.state.captured).toEqual({});
  });

  it('ignores the halt signal of a failed job', async () => {
    const world = new FakeWorld();
    world.scripts.set('check', { lines: [HALT], exitCode: 1 });
    const result = await world.run(world.start(world.plan('test', [{ job: 'check' }], { check: {} })).result);
    expect(result.outcome).toBe('failed');
  });

  it('passes outputs to later actions and branches on them', async () => {
    const world = new FakeWorld({ app: 1 });
    world.scripts.set('check', { lines: ['::windlass:set state=diverged::'] });
    const actions = world.plan(
      'post_install',
      [
        { job: 'check' },
        {
          if: { value: 'ref+hook://outputs/state', equals: 'diverged' },
          // biome-ignore lint/suspicious/noThenProperty: `then` is a hook keyword
          then: [{ job: 'work' }],
          else: [{ halt: true }],
        },
        { job: 'after' },
      ],
      {
        check: {},
        work: { environment: { STATE: 'ref+hook://outputs/state', NODES: 'ref+cluster://node-count' } },
        after: {},
      },
    );
    const result = await world.run(world.start(actions).result);
    expect(result.state.records.map((record) => `${record.id} ${record.result}`)).toEqual([
      '1 done',
      '2 done',
      '2/then/1 done',
      '3 done',
    ]);
    expect([...world.containers.values()].find((container) => container.job === 'work')?.environment).toEqual({
      STATE: 'diverged',
      NODES: '3',
    });
  });

  it('accepts service and output names that are also Object.prototype properties', async () => {
    const world = new FakeWorld({ constructor: 2 });
    world.scripts.set('check', { lines: ['::windlass:set toString=on::', '::windlass:set __proto__=own::'] });
    const names = ['constructor', 'valueOf', '__proto__', 'toString'];
    const actions = world.plan('post_install', [{ scale: { constructor: 0 } }, { job: 'check' }, { job: 'work' }], {
      check: {},
      work: {
        environment: Object.fromEntries(names.map((name, index) => [`V${index}`, `ref+hook://outputs/${name}`])),
      },
    });
    const result = await world.run(world.start(actions).result);
    expect([result.outcome, world.counts.get('constructor')]).toEqual(['succeeded', 2]);
    expect([...world.containers.values()].find((container) => container.job === 'work')?.environment).toEqual({
      V0: '',
      V1: '',
      V2: 'own',
      V3: 'on',
    });
  });

  it('rejects an output that contains a secret', async () => {
    const world = new FakeWorld();
    world.scripts.set('check', { lines: ['::windlass:set password=hunter2::'] });
    const { state, outcome } = await world.run(
      world.start(world.plan('test', [{ job: 'check' }], { check: {} })).result,
    );
    expect(outcome).toBe('failed');
    expect(JSON.stringify(state)).not.toContain('hunter2');
    expect([...world.logs.values()].map((log) => log.text).join()).not.toContain('hunter2');
  });

  it('continues after a failure with `on_failure: continue`', async () => {
    const world = new FakeWorld();
    world.scripts.set('check', { exitCode: 2 });
    const actions = world.plan('test', [{ job: 'check', on_failure: 'continue' }, { job: 'work' }], {
      check: {},
      work: {},
    });
    const { outcome, state } = await world.run(world.start(actions).result);
    expect([outcome, ...state.records.map((record) => record.result)]).toEqual(['succeeded', 'failed', 'done']);
  });

  it('retries in a new container after removing the previous one', async () => {
    const world = new FakeWorld();
    let tries = 0;
    world.scripts.set('work', () => ({ exitCode: ++tries < 3 ? 1 : 0 }));
    const names = new Set<string>();
    world.onCall = () => {
      for (const name of world.containers.keys()) names.add(name);
      expect(world.containers.size).toBeLessThanOrEqual(1);
    };
    const { outcome, state } = await world.run(
      world.start(world.plan('test', [{ job: 'work', retries: 2 }], { work: {} })).result,
    );
    expect([outcome, state.records[0]?.tries, names.size]).toEqual(['succeeded', 3, 3]);
  });

  it('runs a `once: revision` action once per desired state and keeps its outputs', async () => {
    const world = new FakeWorld();
    world.scripts.set('seed', { lines: ['::windlass:set key=k1::'] });
    const actions = world.plan('post_install', [{ job: 'seed', once: 'revision' }, { job: 'work' }], {
      seed: {},
      work: { environment: { KEY: 'ref+hook://outputs/key' } },
    });
    for (const attempt of [1, 2]) await world.run(world.start(actions, { run: { attempt } }).result);
    expect(world.effects.filter((line) => line === 'seed started')).toHaveLength(1);
    expect([...world.containers.values()].find((container) => container.job === 'work')?.environment).toEqual({
      KEY: 'k1',
    });
    await world.run(world.start(actions, { run: { digest: 'd2' } }).result);
    expect(world.effects.filter((line) => line === 'seed started')).toHaveLength(2);
  });

  it.each([
    [['succeeded'], 0, ['work removed']],
    [['succeeded'], 1, []],
    [['failed'], 1, ['work removed']],
    [['failed', 'succeeded'], 0, ['work removed']],
    ['before-creation', 0, []],
  ] as const)('applies delete_policy %j after exit code %d', async (policy, exitCode, removed) => {
    const world = new FakeWorld();
    world.scripts.set('work', { exitCode });
    await world.run(
      world.start(world.plan('test', [{ job: 'work' }], { work: { delete_policy: policy as 'failed' } })).result,
    );
    expect(world.effects.filter((line) => line.endsWith('removed'))).toEqual(removed);
    expect([...world.logs.keys()]).toEqual(['test/1']);
  });

  it.each([
    ['failed', ['work started', 'work killed', 'work removed']],
    ['succeeded', ['work started', 'work killed']],
  ] as const)('treats a timeout as a failure for delete_policy %s', async (policy, story) => {
    const world = new FakeWorld();
    world.scripts.set('work', { durationMs: 3_600_000 });
    await world.run(
      world.start(world.plan('test', [{ job: 'work', timeout: '30s' }], { work: { delete_policy: policy } })).result,
    );
    expect(world.effects).toEqual(story);
  });

  it('removes the container on resume if a crash prevented its removal', async () => {
    const world = new FakeWorld();
    world.onCall = (name) => {
      if (name === 'removeJob') world.process.kill();
    };
    const actions = world.plan('test', [{ job: 'work' }], { work: { delete_policy: 'succeeded' } });
    await world.runUntilCrash(world.start(actions).result);
    expect(world.containers.size).toBe(1);
    world.onCall = () => {};
    world.restart();
    const [result] = await world.run(world.resume());
    expect([result?.outcome, world.containers.size]).toEqual(['succeeded', 0]);
  });

  it('names the service and the ref when a scale target has no value', async () => {
    const world = new FakeWorld({ app: 1 });
    world.plan('test', []);
    const actions = world.plan('test', [{ scale: { app: 'ref+cluster://leader-ip' } }]);
    const { fault } = await world.run(world.start(actions).result);
    expect(fault).toMatchObject({ code: 'HOOK_FAILED' });
    expect(fault?.message).toMatch(/app: ref\+cluster:\/\/leader-ip has no value/);
  });

  it('fails on an unknown ref key', async () => {
    const world = new FakeWorld({ app: 1 });
    const actions = world.plan('test', [{ scale: { app: 'ref+cluster://node-cuont' } }]);
    const { fault } = await world.run(world.start(actions).result);
    expect(fault?.message).toMatch(/unknown key.*did you mean `node-count`/);
  });

  it('performs exec, http, backup, wait-healthy and sleep through their ports', async () => {
    const world = new FakeWorld({ app: 1 });
    world.unhealthy = ['app'];
    void world.clock.sleep(3_000).then(() => {
      world.unhealthy = [];
    });
    const actions = world.plan('post_update', [
      { 'wait-healthy': 'app' },
      { sleep: '10m' },
      { exec: { service: 'app', command: 'flush "the cache"' } },
      { http: { url: 'http://127.0.0.1/', method: 'POST' } },
      { backup: true },
    ]);
    const before = world.clock.nowMs();
    const { outcome } = await world.run(world.start(actions).result);
    expect(outcome).toBe('succeeded');
    expect(world.effects).toEqual(['exec flush the cache', 'POST http://127.0.0.1/', 'backup']);
    expect(world.clock.nowMs() - before).toBeGreaterThan(600_000);
  });

  it('shows a secret as its ref, never as its internal placeholder', async () => {
    const world = new FakeWorld();
    world.httpStatus = 500;
    const placeholder = encodeToken('ref+vault://hook-key');
    const actions = world.plan('test', [{ http: { url: `http://127.0.0.1/${placeholder}` } }]);
    const { state, fault } = await world.run(world.start(actions).result);
    const messages = [
      fault?.message,
      state.ended?.message,
      state.records[0]?.name,
      ...world.process.notes,
      world.logs.get('test/1')?.text,
      JSON.stringify(state.chart),
    ];
    for (const text of messages) {
      expect(text).toContain('http://127.0.0.1/ref+vault://hook-key');
      expect(text).not.toContain(placeholder);
    }
  });

  it('returns the stored result when the same run starts again', async () => {
    const world = new FakeWorld({ app: 1 });
    const actions = world.plan('post_install', around, { work: {}, after: {} });
    const first = await world.run(world.start(actions).result);
    const calls = world.calls;
    expect(await world.run(world.start(actions).result)).toEqual(first);
    expect(world.calls).toBe(calls);
  });

  it('succeeds for a phase without actions', async () => {
    const world = new FakeWorld();
    for (const phase of PHASES)
      expect((await world.run(world.start([], { run: { phase } }).result)).outcome).toBe('succeeded');
  });

  it('stops, restores replica counts and rejects when the journal cannot be written', async () => {
    const world = new FakeWorld({ app: 2 });
    const actions = world.plan('post_install', around, { work: {}, after: {} });
    const { journal } = world.process;
    const save = journal.save.bind(journal);
    let writes = 0;
    journal.save = (key, state) => {
      if (++writes > 5) throw new Fault('STATE_CORRUPT', 'the disk is full');
      save(key, state);
    };
    await expect(world.run(world.start(actions).result)).rejects.toThrow('the disk is full');
    expect(world.counts.get('app')).toBe(2);
    expect(world.running()).toEqual([]);
  });
});

describe('a run stops its job, restores replica counts and records the cause', () => {
  const run = async (script: Parameters<FakeWorld['scripts']['set']>[1], limits = {}) => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', script);
    const list = [{ scale: { app: 0 } }, { job: 'work', timeout: '30s' }, { job: 'after' }];
    const actions = world.plan('post_update', list, { work: {}, after: {} });
    const result = await world.run(world.start(actions, { run: { phase: 'post_update' }, limits }).result);
    return { world, result };
  };

  it.each([
    ['succeeds', { exitCode: 0 }, 'succeeded', ''],
    ['fails', { exitCode: 7 }, 'failed', 'job work: exit code 7'],
    ['hangs', { durationMs: 3_600_000 }, 'failed', TIMED_OUT],
  ])('when the job %s', async (_what, script, outcome, message) => {
    const { world, result } = await run(script);
    expect(result.state.ended).toMatchObject({ outcome, message });
    expect(world.counts.get('app')).toBe(2);
    expect(world.running()).toEqual([]);
    expect(world.effects.includes('after started')).toBe(outcome === 'succeeded');
  });

  it('when the job prints during shutdown: the output is in the log, the record and the error', async () => {
    const { world, result } = await run({ durationMs: 3_600_000, lines: ['begun'], shutdownLines: ['rolled back'] });
    expect(result.state.ended).toMatchObject({ outcome: 'failed', message: TIMED_OUT });
    expect(result.state.records.find((record) => record.name === 'job work')?.tail).toEqual(['begun', 'rolled back']);
    expect(result.fault?.data['log']).toEqual(['begun', 'rolled back']);
    expect([...world.logs.values()].map((log) => log.text)).toContain('begun\nrolled back');
  });

  it('when the log stream never ends: reading stops soon after the job does', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { durationMs: 3_600_000 });
    const { ports } = world.process;
    const signals: AbortSignal[] = [];
    ports.watchJob = (_name, onLine, signal) => {
      signals.push(signal);
      onLine({ stream: 'stdout', text: 'begun' });
      return world.clock.sleep(1e9, signal).then(() => 0);
    };
    const result = await world.run(
      world.start(world.plan('test', [{ job: 'work', timeout: '30s' }], { work: {} })).result,
    );
    expect(result.state.ended).toMatchObject({ outcome: 'failed', message: TIMED_OUT });
    expect(world.clock.nowMs() - result.state.startedAtMs).toBeLessThan(60_000);
    expect(signals.map((signal) => signal.aborted)).toEqual([true]);
  });

  it('when the job can be stopped only after the kill timeout', async () => {
    const world = new FakeWorld({ app: 2 });
    const script = { durationMs: 3_600_000, unkillable: true };
    world.scripts.set('work', script);
    void world.clock.sleep(60_000).then(() => {
      script.unkillable = false;
    });
    const actions = world.plan('post_update', [{ scale: { app: 0 } }, { job: 'work', timeout: '30s', retries: 3 }], {
      work: {},
    });
    const result = await world.run(world.start(actions).result);
    expect(result.state.ended).toMatchObject({ outcome: 'failed' });
    expect(result.state.ended?.message).toContain('may still be running');
    // No retry starts while the first attempt may still be running.
    expect(world.effects).toEqual(['app 0', 'work started', 'work killed', 'app 2']);
  });

  it('when the job can never be stopped: the run ends as restoreFailed', async () => {
    const { world, result } = await run({ durationMs: 36_000_000, unkillable: true });
    expect(result).toMatchObject({ outcome: 'restoreFailed', isSuccessful: false });
    expect(result.fault).toMatchObject({ code: 'RESTORE_FAILED', retry: 'manual' });
    expect(result.fault?.message).toMatch(/job work .*may still be running/);
    expect(result.state.leftovers).toEqual([{ actionId: '2', attempt: 1 }]);
    expect(world.counts.get('app')).toBe(2);
  });

  it('when the job may still be running: no action starts, even with `on_failure: continue`', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { durationMs: 36_000_000, unkillable: true });
    const list = [{ scale: { app: 0 } }, { job: 'work', timeout: '30s', on_failure: 'continue' as const }, ...around];
    const actions = world.plan('post_update', list, { work: {}, after: {} });
    const result = await world.run(world.start(actions).result);
    expect(result.outcome).toBe('restoreFailed');
    expect(world.effects).toEqual(['app 0', 'work started', 'app 2']);
  });

  it('when the journal fails after an ignored failure: the journal error is the recorded cause', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { exitCode: 1 });
    const actions = world.plan('post_update', [{ job: 'work', on_failure: 'continue' }, { job: 'after' }], {
      work: {},
      after: {},
    });
    const { journal } = world.process;
    const save = journal.save.bind(journal);
    let isFull = true;
    journal.save = (key, state) => {
      if (isFull && state.current?.id === '2') {
        isFull = false;
        throw new Fault('STATE_CORRUPT', 'the disk is full');
      }
      save(key, state);
    };
    const { state } = await world.run(world.start(actions).result);
    expect(state.ended).toMatchObject({ outcome: 'failed', message: 'the disk is full' });
    expect(world.effects).not.toContain('after started');
  });

  it('when restoring one service hangs: it times out and the others are restored', async () => {
    const world = new FakeWorld({ app: 2, other: 1 });
    const actions = world.plan('post_update', [{ scale: { app: 0, other: 0 } }]);
    const { ports } = world.process;
    const scale = ports.scale.bind(ports);
    ports.scale = (service, count, signal) =>
      service === 'app' && count === 2 ? world.clock.sleep(1e9, signal) : scale(service, count, signal);
    const result = await world.run(world.start(actions).result);
    expect(result.state.unrestored).toEqual([
      { service: 'app', captured: 2, found: 0, message: expect.stringMatching(/timed out.* 1 min$/) },
    ]);
    expect(world.counts.get('other')).toBe(1);
    // The operator or the next controller start retries the restore.
    ports.scale = scale;
    const [again] = await world.run(world.resume());
    expect(again?.outcome).toBe('succeeded');
    expect(world.counts.get('app')).toBe(2);
  });

  it('when the run is cancelled midway: the job is killed', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { durationMs: 3_600_000 });
    const abort = new AbortController();
    const actions = world.plan('post_update', [{ scale: { app: 0 } }, { job: 'work' }], { work: {} });
    void world.clock.sleep(5_000).then(() => abort.abort(new Error('shutting down')));
    const result = await world.run(world.start(actions, { signal: abort.signal }).result);
    expect(result).toMatchObject({ outcome: 'cancelled', fault: { code: 'CANCELLED' } });
    expect(world.effects).toEqual(['app 0', 'work started', 'work killed', 'app 2']);
  });
});

describe('containers that a sequence added by scaling up', () => {
  const up = (world: FakeWorld) => world.plan('post_install', [{ scale: { app: 3 } }]);

  it('are removed by the restore', async () => {
    const world = new FakeWorld({ app: 1 });
    expect((await world.run(world.start(up(world)).result)).outcome).toBe('succeeded');
    expect([world.counts.get('app'), world.containerCounts.get('app')]).toEqual([1, 1]);
  });

  it('are logged without failing the run if they cannot be removed', async () => {
    const world = new FakeWorld({ app: 1 });
    world.removeFault = () => new Fault('ENGINE_REFUSED', 'it is in use');
    expect((await world.run(world.start(up(world)).result)).outcome).toBe('succeeded');
    expect(world.counts.get('app')).toBe(1);
    expect(world.process.notes).toContainEqual(expect.stringMatching(/remove.* app: it is in use$/));
  });

  it('are not searched for if nothing was scaled up', async () => {
    const world = new FakeWorld({ app: 1 });
    const calls: string[] = [];
    world.onCall = (name) => void calls.push(name);
    await world.run(world.start(world.plan('post_install', [{ scale: { app: 0 } }])).result);
    expect(calls).not.toContain('removeOthers');
  });
});

describe('an engine outage during a sequence', () => {
  const planSequence = (world: FakeWorld) => world.plan('post_update', around, { work: {}, after: {} });
  const outage = (world: FakeWorld, method: string, ms: number) => {
    let isOver = false;
    world.onCall = (name) => {
      if (name !== method || isOver) return;
      isOver = true;
      world.reachable = false;
      void world.clock.sleep(ms).then(() => {
        world.reachable = true;
      });
    };
  };

  it.each(['replicas', 'scale', 'startJob', 'watchJob'])(
    'is waited out within the deadline when it starts at %s',
    async (method) => {
      const world = new FakeWorld({ app: 2 });
      outage(world, method, 120_000);
      const result = await world.run(world.start(planSequence(world)).result);
      expect(result.outcome).toBe('succeeded');
      expect(world.effects).toEqual([
        'app 0',
        'work started',
        'work ended 0',
        'app 2',
        'after started',
        'after ended 0',
      ]);
    },
  );

  it('logs the outage, the recovery and the log replay once each', async () => {
    const world = new FakeWorld({ app: 2 });
    const lines = Array.from({ length: 15 }, (_, index) => `line ${index}`);
    world.scripts.set('work', { durationMs: 180_000, lines });
    void world.clock.sleep(10_000).then(() => {
      world.reachable = false;
    });
    void world.clock.sleep(100_000).then(() => {
      world.reachable = true;
    });
    const messages: [number, string][] = [];
    const deps = world.process.deps();
    const note = (line: string) => void messages.push([Math.round(world.clock.nowMs() / 1_000), line]);
    const actions = world.plan('test', [{ job: 'work' }], { work: {} });
    const startMs = Math.round(world.clock.nowMs() / 1_000);
    const { result } = startHook({ ...deps, note }, { run: { ...RUN, phase: 'test' }, revision: 'abc', actions });
    const { outcome, state } = await world.run(result);
    expect(outcome).toBe('succeeded');
    const engine = messages.filter(([, line]) => line.includes('engine'));
    expect(engine.map(([, line]) => line)).toEqual([
      expect.stringMatching(/unreachable.*: no engine connection$/),
      expect.stringContaining('reachable again'),
    ]);
    expect(engine[1]![0] - startMs).toBeLessThan(115);
    expect(state.records[0]?.tail.slice(-16)).toEqual([expect.stringContaining('output again'), ...lines]);
    expect([...world.logs.values()][0]?.text.match(/output again/g)).toHaveLength(1);
  });

  it('keeps the result of a job that exits during the outage', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { durationMs: 30_000, lines: ['done'] });
    void world.clock.sleep(10_000).then(() => {
      world.reachable = false;
    });
    void world.clock.sleep(100_000).then(() => {
      world.reachable = true;
    });
    const { outcome, state } = await world.run(world.start(planSequence(world)).result);
    expect(outcome).toBe('succeeded');
    expect(state.records.find((record) => record.name === 'job work')).toMatchObject({
      result: 'done',
      exitCode: 0,
      tries: 1,
    });
  });

  it.each([
    [0, 'done', ''],
    [3, 'failed', 'exit code 3'],
  ])(
    'keeps exit code %i of a finished job even if the outage outlasts its timeout',
    async (exitCode, result, message) => {
      const world = new FakeWorld({ app: 2 });
      world.scripts.set('work', { durationMs: 10_000, lines: ['begun', '::windlass:set SAID=this::'], exitCode });
      void world.clock.sleep(5_000).then(() => {
        world.reachable = false;
      });
      void world.clock.sleep(35_000).then(() => {
        world.reachable = true;
      });
      const { state } = await world.run(
        world.start(world.plan('test', [{ job: 'work', timeout: '30s' }], { work: {} })).result,
      );
      expect(state.records).toMatchObject([{ result, message, exitCode, tries: 1 }]);
      expect(state.outputs).toEqual(exitCode === 0 ? { SAID: 'this' } : {});
      expect(world.effects).toEqual(['work started', `work ended ${exitCode}`]);
    },
  );

  it('kills and fails a running job if the outage outlasts its timeout', async () => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', { durationMs: 3_600_000 });
    void world.clock.sleep(5_000).then(() => {
      world.reachable = false;
    });
    void world.clock.sleep(35_000).then(() => {
      world.reachable = true;
    });
    const { state } = await world.run(
      world.start(world.plan('test', [{ job: 'work', timeout: '30s' }], { work: {} })).result,
    );
    expect(state.records).toMatchObject([
      { result: 'failed', message: expect.stringMatching(/timed out.* 30 s: no engine connection$/), tries: 1 },
    ]);
    expect(world.effects).toEqual(['work started', 'work killed']);
  });

  it('is waited out while checking for a completed one-shot service', async () => {
    const world = new FakeWorld({ app: 0 });
    outage(world, 'hasFinished', 20_000);
    const result = await world.run(world.start(world.plan('test', [{ scale: { app: 1 } }])).result);
    expect(result.outcome).toBe('succeeded');
    expect(world.effects).toEqual(['app 1', 'app 0']);
  });

  it('ends as restoreFailed, with the services and counts, if the engine stays down', async () => {
    const world = new FakeWorld({ app: 2 });
    outage(world, 'startJob', 1e9);
    const { fault, state, outcome } = await world.run(world.start(planSequence(world)).result);
    expect(outcome).toBe('restoreFailed');
    expect(fault).toMatchObject({ code: 'RESTORE_FAILED', data: { services: ['app=2'] } });
    expect(state.unrestored).toEqual([{ service: 'app', captured: 2, found: null, message: 'no engine connection' }]);
    expect(world.effects).toEqual(['app 0']);
    // Once the engine is reachable, only the restore runs. The sequence does not continue.
    world.reachable = true;
    const [again] = await world.run(world.resume());
    expect(again?.outcome).toBe('failed');
    expect(world.effects).toEqual(['app 0', 'app 2']);
  });

  it('kills an exec whose connection was lost', async () => {
    const world = new FakeWorld();
    world.exec = () => {
      throw new Fault('ENGINE_UNREACHABLE', 'no engine connection');
    };
    const { outcome } = await world.run(
      world.start(world.plan('test', [{ exec: { service: 'app', command: ['vacuum'] } }])).result,
    );
    expect([outcome, ...world.effects]).toEqual(['failed', 'exec vacuum', 'exec in app ended']);
  });
});

describe('a manual change to a replica count during a sequence', () => {
  const during = async (list: Parameters<FakeWorld['plan']>[1], count: number) => {
    const world = new FakeWorld({ app: 2 });
    world.scripts.set('work', {
      effect: () => {
        world.counts.set('app', count);
      },
    });
    const result = await world.run(world.start(world.plan('post_update', list, { work: {} })).result);
    return { world, result };
  };

  it('is reported and kept by the restore', async () => {
    const { world, result } = await during([{ scale: { app: 0 } }, { job: 'work' }], 5);
    expect(world.counts.get('app')).toBe(5);
    expect(result.outcome).toBe('succeeded');
    expect(result.state.changed).toEqual([
      { service: 'app', captured: 2, expected: 0, found: 5, isOverwritten: false },
    ]);
    expect(world.process.notes.join('\n')).toMatch(/app has 5 .* 0: left unchanged/);
  });

  it('is reported and kept by a scale to `previous`', async () => {
    const { world, result } = await during(
      [{ scale: { app: 0 } }, { job: 'work' }, { scale: { app: 'ref+hook://previous' } }],
      5,
    );
    expect(world.counts.get('app')).toBe(5);
    expect(result.state.changed).toHaveLength(1);
  });

  it('is reported and overwritten by a scale to an explicit count', async () => {
    const { world, result } = await during([{ scale: { app: 0 } }, { job: 'work' }, { scale: { app: 1 } }], 5);
    expect(result.state.changed).toMatchObject([{ found: 5, isOverwritten: true }]);
    expect(world.counts.get('app')).toBe(2);
  });

  it('is reported again if it is first kept and later overwritten', async () => {
    const { world, result } = await during(
      [{ scale: { app: 0 } }, { job: 'work' }, { scale: { app: 'ref+hook://previous' } }, { scale: { app: 1 } }],
      5,
    );
    expect(result.state.changed.map((change) => [change.found, change.isOverwritten])).toEqual([
      [5, false],
      [5, true],
    ]);
    expect(world.counts.get('app')).toBe(2);
  });

  it('is not reported if it equals the original count', async () => {
    const { world, result } = await during([{ scale: { app: 0 } }, { job: 'work' }], 2);
    expect([world.counts.get('app'), result.state.changed]).toEqual([2, []]);
  });

  it('after a crash, is kept if higher but restored if lower, as after a host failure', async () => {
    for (const [found, expected] of [
      [5, 5],
      [0, 3],
    ] as const) {
      const world = new FakeWorld({ app: 3 });
      world.scripts.set('work', { durationMs: 10_000 });
      const actions = world.plan('post_update', [{ scale: { app: 1 } }, { job: 'work' }], { work: {} });
      world.onCall = (name) => {
        if (name === 'watchJob') world.process.kill();
      };
      await world.runUntilCrash(world.start(actions).result);
      expect(world.running()).toEqual(['work']);
      world.onCall = () => {};
      world.counts.set('app', found);
      world.restart();
      const [result] = await world.run(world.resume());
      expect(world.counts.get('app')).toBe(expected);
      expect(result?.state.changed[0]).toMatchObject({ found, isOverwritten: found === 0 });
    }
  });
});

describe('a deploy after a halted one', () => {
  it('runs normally', async () => {
    const world = new FakeWorld({ app: 1 });
    let isFirst = true;
    world.scripts.set('check', () => ({ lines: isFirst ? [HALT] : [] }));
    const actions = world.plan('post_update', [{ job: 'check' }, ...around], { check: {}, work: {}, after: {} });
    expect((await world.run(world.start(actions, { run: { digest: 'd1' } }).result)).outcome).toBe('halted');
    isFirst = false;
    const later = await world.run(world.start(actions, { run: { digest: 'd2' } }).result);
    expect(later.outcome).toBe('succeeded');
    expect(later.state.records).toHaveLength(5);
  });
});

describe('job output', () => {
  it('is truncated to its head and tail in bounded memory, over 100,000 lines', async () => {
    const world = new FakeWorld();
    world.scripts.set('loud', {
      lines: {
        *[Symbol.iterator]() {
          for (let line = 1; line <= 100_000; line++) yield `line ${line} of a long story about hunter2`;
          yield '::windlass:set end=reached::';
        },
      },
    });
    const heap = process.memoryUsage().heapUsed;
    const { outcome, state } = await world.run(world.start(world.plan('test', [{ job: 'loud' }], { loud: {} })).result);
    expect(process.memoryUsage().heapUsed - heap).toBeLessThan(64 * 1024 * 1024);
    expect([outcome, state.outputs]).toEqual(['succeeded', { end: 'reached' }]);
    const text = world.logs.get('test/1')?.text ?? '';
    expect(text.length).toBeLessThan(256 * 1024);
    expect(text.split('\n').length).toBeLessThanOrEqual(2_001);
    expect(text).toMatch(/^line 1 of .*\n/);
    expect(text).toMatch(/line 100000 of/);
    expect(text).toMatch(/… \[98\d\d\d lines omitted\]/);
    expect(text).not.toContain('hunter2');
    expect(JSON.stringify(state).length).toBeLessThan(20_000);
  });

  it('does not halt the run if the signal is only part of a line', async () => {
    const world = new FakeWorld();
    world.scripts.set('check', { lines: [`echo '${HALT}'`, `${HALT} now`, `${HALT}${HALT}`, '::windlass:HALT::'] });
    const actions = world.plan('test', [{ job: 'check' }, { job: 'work' }], { check: {}, work: {} });
    expect((await world.run(world.start(actions).result)).outcome).toBe('succeeded');
    expect(world.logs.get('test/1')?.text).toContain('invalid signal');
    expect(world.process.notes.join()).toContain('invalid signal');
  });
});

describe('a newer revision during a phase', () => {
  const during = async (phase: 'pre_update' | 'post_update' | 'post_deployed' | 'pre_scale', when = 50) => {
    const world = new FakeWorld({ app: 2 });
    const actions = world.plan(phase, around, { work: {}, after: {} });
    const handle = world.start(actions, { run: { phase } });
    let answer: boolean | null = null;
    void world.clock.sleep(when).then(() => {
      answer = handle.supersede();
    });
    const result = await world.run(handle.result);
    return { world, result, answer };
  };

  it.each(['pre_update', 'pre_scale'] as const)(
    '%s: finishes the current action, skips the rest and restores replica counts',
    async (phase) => {
      const { world, result, answer } = await during(phase);
      expect([answer, result.outcome, result.isSuccessful]).toEqual([true, 'superseded', false]);
      expect(world.effects).toEqual(['app 0', 'work started', 'work ended 0', 'app 2']);
      expect(world.journaled()[0]?.ended?.outcome).toBe('superseded');
    },
  );

  it.each(['post_update', 'post_deployed'] as const)('%s: the sequence runs to completion first', async (phase) => {
    const { world, result, answer } = await during(phase);
    expect([answer, result.outcome]).toEqual([false, 'succeeded']);
    expect(world.effects.at(-1)).toBe('after ended 0');
  });

  it('at the start: only the first action runs', async () => {
    const world = new FakeWorld({ app: 2 });
    const handle = world.start(world.plan('pre_update', around, { work: {}, after: {} }), {
      run: { phase: 'pre_update' },
    });
    handle.supersede();
    expect((await world.run(handle.result)).outcome).toBe('superseded');
    expect(world.effects).toEqual(['app 0', 'app 2']);
  });
});

describe('a leftover job container from an earlier run', () => {
  it.each([
    ['running', { durationMs: 3_600_000 }],
    ['completed', {}],
  ])('is never mistaken for the current job when it is %s', async (_what, script) => {
    const world = new FakeWorld();
    world.scripts.set('work', script);
    const actions = world.plan('test', [{ job: 'work' }], { work: {} });
    world.onCall = (name) => {
      if (name === 'watchJob') world.process.kill();
    };
    await world.runUntilCrash(world.start(actions).result);
    world.onCall = () => {};
    const [old] = [...world.containers.keys()];
    expect(old).toBeDefined();
    // Start another attempt before the interrupted one is resumed.
    world.restart();
    world.scripts.set('work', { exitCode: 5 });
    const { state } = await world.run(world.start(actions, { run: { attempt: 2 } }).result);
    expect(state.records[0]).toMatchObject({ result: 'failed', exitCode: 5 });
    expect(world.containers.has(old ?? '')).toBe(false);
    expect(world.running()).toEqual([]);
  });
});

describe('resuming at controller startup', () => {
  it('restores replica counts and fails a sequence that `decide` rejects', async () => {
    const world = new FakeWorld({ app: 2 });
    const actions = world.plan('pre_update', around, { work: {}, after: {} });
    world.onCall = (name) => {
      if (name === 'watchJob') world.process.kill();
    };
    await world.runUntilCrash(world.start(actions).result);
    world.onCall = () => {};
    const { journal } = world.restart();
    const [result] = await world.run(
      resumeHooks(journal.all(), () => world.process.deps(), {
        decide: async () => ({ ending: 'failed', message: 'its commit is lost' }),
      }),
    );
    expect(result?.state.ended).toMatchObject({
      outcome: 'failed',
      message: 'its commit is lost',
    });
    expect(world.counts.get('app')).toBe(2);
    expect(world.effects).not.toContain('after started');
  });
});
