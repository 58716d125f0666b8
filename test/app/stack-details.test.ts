// Tests the overview, the services and the hook runs of a stack on the simulated engine.
import { describe, expect, it, onTestFinished } from 'vitest';
import { drawHookRun } from '../../dashboard/src/pages/stack/hook-graph.ts';
import { appendLines, cleanLogLine, MAX_LOG_LINES } from '../../dashboard/src/pages/stack/log-text.ts';
import { App } from '../../src/app/app.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { QUIET_CALL } from './quiet-call.ts';

const stack = 'shop';
const HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';
const compose = (fields = '') => `services: { web: { image: "windlass-test/busybox:1", ${fields} } }\n`;
const withHooks = (hooks: string, script: string) => ({
  'stacks/shop/compose.yaml': compose(),
  'stacks/shop/stack.yaml': `${HEADER}hooks: ${hooks}\n`,
  'stacks/shop/say.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: ${JSON.stringify(script)}\n`,
});

async function deploy(files: Record<string, string>) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  sim.source.push(files);
  await windlass(sim, ['apply', '--yes']);
  const app = new App(sim.deps);
  return {
    sim,
    app,
    runTests: () => app.hooks.run({ stack, phase: 'test' }, QUIET_CALL),
    async getRun(index = 0) {
      return app.hooks.getRun({ stack, run: (await app.hooks.listRuns({ stack }))[index]?.id ?? '' });
    },
  };
}

describe('the overview of a stack', () => {
  it('has its commit and both directions of its dependencies', async () => {
    const { sim, app } = await deploy({
      'stacks/db/compose.yaml': compose(),
      'stacks/shop/compose.yaml': compose(),
      'stacks/shop/stack.yaml': `${HEADER}dependsOn: [db]\n`,
    });
    expect(await app.stacks.overview({ stack })).toMatchObject({
      commit: { id: await sim.source.fetch() },
      problem: null,
      dependencies: [{ stack: 'db', via: ['dependsOn'] }],
      dependents: [],
    });
    expect((await app.stacks.overview({ stack: 'db' })).dependents).toMatchObject([{ stack }]);
    await expect(app.stacks.overview({ stack: 'nobody' })).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });

  it('gives the help of the error that failed the deploy', async () => {
    const { app } = await deploy(withHooks('{ pre_install: [{ job: say }] }', 'exit 1'));
    const { commit, problem } = await app.stacks.overview({ stack });
    expect([commit, problem]).toMatchObject([
      null,
      {
        level: 'error',
        reason: 'HookFailed',
        help: expect.stringMatching(/^read the log of the failed action, [^;]+$/),
      },
    ]);
  });
});

describe('the services of a stack', () => {
  it.each(['compose', 'swarm'])('have their instances on %s, which are unknown during an outage', async (runtime) => {
    const { sim, app } = await deploy({
      'stacks/shop/compose.yaml': compose('deploy: { replicas: 2 }'),
      'stacks/shop/stack.yaml': `${HEADER}runtime: ${runtime}\n`,
    });
    const instances = [{ state: 'running' }, { state: 'running' }];
    expect(await app.stacks.services({ stack })).toMatchObject({
      runtime,
      services: [{ name: 'web', replicas: 2, running: 2, instances }],
      error: null,
    });
    sim.world.setReachable(false);
    expect(await sim.run(app.stacks.services({ stack }))).toMatchObject({
      services: [{ name: 'web', instances: [] }],
      error: { code: 'ENGINE_UNREACHABLE' },
    });
  });
});

describe('a hook run', () => {
  it('shows the redacted log of the running action, and keeps its ID and chart in the history', async () => {
    const { sim, app, runTests, getRun } = await deploy(
      withHooks('{ test: [{ job: say }, { sleep: 1s }] }', 'echo key hunter22; sleep 60'),
    );
    sim.deps.hide('hunter22');
    const running = runTests();
    while ((await app.hooks.logs({ stack, phase: 'test' })).length === 0) await sim.clock.advance(200);
    const live = await getRun();
    expect(live).toMatchObject({
      outcome: 'running',
      state: 'a1',
      actions: [{ result: 'running', log: 'key [redacted]' }, { result: 'pending' }],
    });
    await sim.run(running);
    expect(await getRun()).toMatchObject({ id: live.id, chart: live.chart, state: 'succeeded' });
  });

  it('has only the last lines of its log once the phase has run again', async () => {
    const script = Array.from({ length: 30 }, (_, index) => `echo ${index}`).join('; ');
    const { sim, runTests, getRun } = await deploy(withHooks('{ test: [{ job: say }] }', script));
    await sim.run(runTests());
    await sim.clock.advance(1_000);
    await sim.run(runTests());
    const actions = [await getRun(0), await getRun(1)].flatMap((run) => run.actions);
    expect(actions.map(({ log, isTailOnly }) => [log.split('\n').length, isTailOnly])).toEqual([
      [30, false],
      [20, true],
    ]);
  });

  it('is drawn with the exit that a failure took, also from a record of an older version', async () => {
    const { sim, getRun } = await deploy(
      withHooks('{ pre_install: [{ sleep: 1ms }, { job: say }, { sleep: 1ms }] }', 'exit 1'),
    );
    const listTaken = async () =>
      drawHookRun(await getRun(), { showAll: false })
        .transitions.filter(({ isTaken }) => isTaken)
        .map(({ from, to, label }) => [from, to, label]);
    const path = [
      ['a1', 'a2', ''],
      ['a2', 'restoring', 'failed'],
      ['restoring', 'failed', ''],
    ];
    expect(await listTaken()).toEqual(path);

    for (const run of sim.deps.store.runs({ stack })) {
      const hooks = (run.hooks ?? []).map(({ outline: _outline, actions, ...hook }) => ({
        ...hook,
        actions: actions.map(({ id: _id, ...action }) => action),
      }));
      sim.deps.store.putRun({ ...run, hooks });
    }
    expect(await getRun()).toMatchObject({ isPartial: true, actions: [{ result: 'done' }, { result: 'failed' }] });
    expect(await listTaken()).toEqual(path);
  });
});

describe('log lines in the dashboard', () => {
  it.each([
    ['\u001b[1;31mred\u001b[0m\ttext\r', 'red\ttext'],
    ['\u001b]8;;https://example.org\u001b\\link\u001b]8;;\u0007', 'link'],
    ['a\u202eb', 'a\\u{202e}b'],
  ])('lose their escape sequences: %j', (line, shown) => expect(cleanLogLine(line)).toBe(shown));

  it('are limited in length and number', () => {
    expect(cleanLogLine('x'.repeat(100_000))).toHaveLength(4_097);
    const kept = appendLines([...Array(MAX_LOG_LINES).keys()], [-1]);
    expect([kept.length, kept[0], kept.at(-1)]).toEqual([MAX_LOG_LINES, 1, -1]);
  });
});
