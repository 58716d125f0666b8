// Jobs by hand and on a schedule, beside the other work of a controller on the simulated engine.
import { describe, expect, it, vi } from 'vitest';
import { stringify } from 'yaml';
import { App } from '../../src/app/app.ts';
import { Controller } from '../../src/controller/controller.ts';
import { listSettingChanges } from '../../src/core/plan/setting-changes.ts';
import { listJobStatuses, skipMissedSlots } from '../../src/operations/jobs/job-schedule.ts';
import { QUIET_CALL } from '../app/quiet-call.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { SimArchives } from '../sim/sim-archives.ts';
import { HookFleet, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const MINUTE = 60_000;

const job = (script: string, fields: object = {}) =>
  stringify({ apiVersion: 'windlass/v1', kind: 'Job', service: 'web', script, ...fields });
const minutely = (script: string, fields: object = {}) => job(script, { schedule: '* * * * *', ...fields });
const status = () => listJobStatuses(fleet.sim.deps, 'shop')[0];
const history = () => fleet.sim.deps.store.runs({ stack: 'shop', withJobs: true }).toReversed();
const outcomes = () => history().map(({ operation, outcome }) => `${operation} ${outcome}`);
const jobContainer = () => [...fleet.sim.world.engine.containers.values()].find(({ name }) => name.includes('-job-'));
const cli = (...args: string[]) => windlass(fleet.sim, args);
const untilRunning = () => fleet.until(() => jobContainer()?.state === 'running', 2 * MINUTE);
const untilMidMinute = (minutes: number) => fleet.pass(minutes * MINUTE + 30_000 - (fleet.sim.clock.nowMs() % MINUTE));

async function apply(files: Record<string, string>) {
  fleet.sim.source.push(files);
  expect(await cli('apply', '--yes')).toMatchObject({ code: 0 });
}

function runOnce() {
  const controller = new Controller({ deps: fleet.sim.deps, pollMs: null, intervalMs: 1e9, log: () => {} });
  return controller.runOnce().finally(() => controller.stop());
}

describe('job run', () => {
  it('runs the deployed job, prints its output and records who ran it', async () => {
    await apply({
      'shop/compose.yaml': shop()['shop/compose.yaml'],
      'shop/work.job.yaml': job('echo old; echo oh >&2'),
    });
    fleet.sim.source.push(shop({ version: 2, work: job('echo new') }));
    expect(await cli('job', 'run', 'shop', 'work')).toMatchObject({
      code: 0,
      out: 'old\n',
      err: expect.stringMatching(/^oh\n/),
    });
    expect(jobContainer().spec.image).toBe('windlass-test/web:1');
    expect(history().at(-1)).toMatchObject({ job: 'work', trigger: expect.stringMatching(/^cli:./) });
    expect((await cli('job', 'log', 'shop', 'work')).out).toBe('old\noh\n');
    expect((await cli('job', 'run', 'shop', 'constructor')).code).toBe(3);
  });

  it.each([
    ['an exit code, after its retries', job('echo try; exit 3', { retries: 1 }), 'try\ntry\n'],
    ['its timeout', job('sleep 600', { timeout: '2s' }), ''],
  ])('fails on %s', async (_title, work, out) => {
    await apply(shop({ work }));
    expect(await cli('job', 'run', 'shop', 'work')).toMatchObject({ code: 1, out });
    expect(jobContainer().state).toBe('exited');
    expect(fleet.condition()?.status).toBe('True');
  });

  it('refuses a replay everywhere, and an unmarked job through the API', async () => {
    const settings = 'backup: { dump: [say], restore: [work] }\n';
    await apply(shop({ settings }));
    expect((await cli('job', 'run', 'shop', 'work')).code).toBe(3);
    const served = new App(fleet.sim.deps).jobs.run({ stack: 'shop', job: 'say', isServed: true }, QUIET_CALL);
    await expect(fleet.sim.run(served)).rejects.toMatchObject({ code: 'USAGE' });
    expect(jobContainer()).toBeUndefined();
    for (const work of [job('true', { manual: true }), minutely('true')]) {
      fleet.sim.source.push(shop({ settings, work }));
      expect(await fleet.sim.evaluate()).toMatchObject([
        { diagnostics: [{ code: 'SPEC_INVALID', place: { file: 'shop/work.job.yaml', line: 5 } }] },
      ]);
    }
  });

  it('checks the host access of a job that no deploy has checked', async () => {
    Object.assign(fleet.sim.deps.settings, { hostAccess: { allow: [], controllerPaths: [], helperImages: [] } });
    await apply(shop({ work: job('true', { volumes: [`${fleet.sim.dir}:/state`] }) }));
    expect(await cli('job', 'run', 'shop', 'work')).toMatchObject({
      code: 1,
      err: expect.stringContaining(fleet.sim.dir),
    });
    expect(jobContainer()).toBeUndefined();
  });
});

it.each([
  ['apiVersion: batch/v1\nkind: Job\n', 'evaluated'],
  ['name: report\nschedule: daily\n', 'evaluated'],
  ['service: web\nschedule: "0 0 * * *"\n', 'invalid'],
  ['apiVersion:\u00a0windlass/v1\nkind: Job\nservice: web\nschedule: "0 0 * * *"\n', 'invalid'],
  ['apiVersion: windlas/v1\nkind: Job\nservice: web\nschedule: "0 0 * * *"\n', 'invalid'],
  [job('true', { service: 'gone' }), 'evaluated'],
  [minutely('true', { service: 'gone' }), 'invalid'],
  [minutely('true', { networks: ['gone'] }), 'invalid'],
  [job('true', { schedule: '0 0 30 2 *' }), 'invalid'],
  [job('true', { schedule: { cron: '0 0 * * *', timezone: 'Mars/Base' } }), 'invalid'],
])('judges a stack with the job file %j as %s', async (work, kind) => {
  fleet.sim.source.push(shop({ work }));
  expect(await fleet.sim.evaluate()).toMatchObject([{ kind }]);
});

describe('a schedule', () => {
  it('is in the plan of a new stack, which says that each copy runs it', async () => {
    fleet.sim.source.push(shop({ work: minutely('true') }));
    expect((await cli('plan')).out).toMatch(/jobs.work.schedule.*UTC/);
    const [{ stack }] = await fleet.sim.evaluate();
    const changes = listSettingChanges(undefined, { ...stack, previousCopy: 'shop@attic' });
    expect(changes.find(({ path }) => path === 'jobs.work.schedule').after).toContain('shop@attic');
  });

  it('takes effect without a new container, and so does a new script', async () => {
    await fleet.deploy(shop());
    const { id } = fleet.container('web');
    const work = minutely('true', { volumes: ['./task.sh:/task.sh:ro'] });
    await fleet.deploy({ ...shop({ work }), 'shop/task.sh': 'one', 'shop/say.job.yaml': minutely('true') });
    expect(status().state).toBe('pending');
    await fleet.deploy({ 'shop/task.sh': 'two' });
    expect(fleet.sim.deps.store.applied('shop').revision).toBe(fleet.condition().revision);
    await untilMidMinute(1);
    expect(history().flatMap(({ job }) => job ?? [])).toEqual(['say', 'work']);
    expect(fleet.container('web').id).toBe(id);
  });

  it('heals beside a long job, and lets a deploy and a backup go before the next slot', async () => {
    new SimArchives(fleet.sim);
    const declared = {
      work: minutely('sleep 100'),
      settings: 'backup: { schedule: { cron: "2 * * * *", timezone: Asia/Tokyo } }\n',
    };
    await fleet.pass(60 * MINUTE - (fleet.sim.clock.nowMs() % (60 * MINUTE)));
    await fleet.deploy(shop(declared));
    await untilRunning();
    await fleet.fail(shop({ ...declared, version: 2 }), 'WaitingForJob');
    expect((await cli('job', 'run', 'shop', 'work')).code).toBe(6);
    fleet.sim.world.remove('shop-side-1');
    await fleet.until(() => fleet.container('side')?.state === 'running');
    await fleet.until(() => jobContainer()?.spec.image === 'windlass-test/web:2', 2 * MINUTE);
    expect(outcomes().slice(1)).toEqual([
      'job succeeded',
      'heal succeeded',
      'deploy succeeded',
      'backup succeeded',
      'job running',
    ]);
    expect(history()[3].startedAtMs).toBeGreaterThanOrEqual(history()[1].endedAtMs);
  });

  it('keeps a frequent job running while a deploy waits for a long one', async () => {
    const declared = { work: job('sleep 200', { schedule: '1 * * * *' }) };
    const say = { 'shop/say.job.yaml': minutely('sleep 5') };
    const countRuns = () => history().filter(({ job }) => job === 'say').length;
    await fleet.pass(60 * MINUTE - (fleet.sim.clock.nowMs() % (60 * MINUTE)));
    await fleet.deploy({ ...shop(declared), ...say });
    await untilMidMinute(1);
    await fleet.fail({ ...shop({ ...declared, version: 2 }), ...say }, 'WaitingForJob');
    const before = countRuns();
    await fleet.pass(2 * MINUTE);
    expect(countRuns()).toBe(before + 2);
    await fleet.until(() => fleet.container('web')?.spec.image === 'windlass-test/web:2', MINUTE);
  });

  it('lets a deploy through although its jobs always overlap', async () => {
    const declared = { work: minutely('sleep 100') };
    const say = { 'shop/say.job.yaml': minutely('sleep 70') };
    await fleet.deploy({ ...shop(declared), ...say });
    await untilMidMinute(3);
    await fleet.fail({ ...shop({ ...declared, version: 2 }), ...say }, 'WaitingForJob');
    await fleet.until(() => fleet.container('web')?.spec.image === 'windlass-test/web:2', 3 * MINUTE);
    expect(outcomes()).not.toContain('job cancelled');
  });

  it.each([
    ['heal', 'windlass-test/web:1'],
    ['warn', 'windlass-test/web:2'],
  ])('with drift: %s, leaves a stack that lost a container in a downtime at %s', async (drift, image) => {
    const declared = { work: minutely('sleep 100'), settings: `drift: ${drift}\n` };
    await fleet.deploy(shop(declared));
    await untilRunning();
    await fleet.stop();
    fleet.sim.source.push(shop({ ...declared, version: 2 }));
    fleet.sim.world.remove('shop-side-1');
    await fleet.start();
    await fleet.pass(25_000);
    expect(fleet.container('side').state).toBe('running');
    expect(fleet.container('web').spec.image).toBe(image);
  });

  it('gives a job no retry after its stack was stopped', async () => {
    await fleet.deploy(shop({ work: minutely('sleep 20; echo try; exit 1', { retries: 3 }) }));
    await untilRunning();
    expect((await cli('stack', 'stop', 'shop')).code).toBe(0);
    await fleet.until(() => status().last);
    expect(fleet.sim.deps.state.stack.jobLogs.get('shop/work').match(/try/g)).toHaveLength(1);
  });

  it('leaves the jobs of a half deployed stack to the host', async () => {
    const work = minutely('true', { manual: true });
    await apply(shop({ work }));
    fleet.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
    fleet.sim.source.push(shop({ work, version: 2 }));
    await untilMidMinute(1);
    await fleet.sim.run(runOnce());
    const served = new App(fleet.sim.deps).jobs.run({ stack: 'shop', job: 'work', isServed: true }, QUIET_CALL);
    await expect(fleet.sim.run(served)).rejects.toMatchObject({ code: 'LOCK_HELD' });
    expect(jobContainer()).toBeUndefined();
    expect((await cli('job', 'run', 'shop', 'work')).err).toContain('warning');
    expect(jobContainer().spec.image).toBe('windlass-test/web:1');
  });

  it('lets the fix for a failing stack pass, and stops a job that a commit corrects', async () => {
    const [work, web] = [minutely('sleep 280'), 'restart: always'];
    await fleet.deploy(shop({ work, web }));
    await untilRunning();
    fleet.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
    fleet.sim.world.remove('shop-web-1');
    await fleet.until(() => fleet.condition()?.reason === 'CrashLoop');
    fleet.sim.world.setBehaviour('shop/web', behaviours.serve);
    await fleet.deploy(shop({ work, web, version: 2 }));
    expect(jobContainer().state).toBe('running');
    await fleet.deploy(shop({ work: minutely('true'), web, version: 2 }));
    await fleet.until(() => history()[1].outcome === 'cancelled');
  });

  it.each([
    ['still runs', 0, 'succeeded'],
    ['has ended', 25_000, 'succeeded'],
    ['is gone', 0, 'interrupted'],
  ])('does not repeat a slot whose container %s after a restart', async (fate, downMs, outcome) => {
    await fleet.deploy(shop({ work: minutely('sleep 20; echo sent', { retries: 2 }) }));
    await untilRunning();
    await fleet.stop();
    expect(jobContainer().state).toBe('running');
    if (fate === 'is gone') fleet.sim.world.remove(jobContainer().name);
    await fleet.pass(downMs);
    const start = vi.spyOn(fleet.sim.deps.jobs, 'start');
    await fleet.start();
    await fleet.until(() => status().last);
    await fleet.pass(3_000);
    expect(outcomes().slice(1)).toEqual([`job ${outcome}`]);
    expect(start).not.toHaveBeenCalled();
    expect(fleet.sim.deps.state.stack.jobLogs.get('shop/work')).toBe(fate === 'is gone' ? null : 'sent');
  });

  it.each([[['apply', '--yes']], [['backup', 'shop']]])('makes %j wait, also without a controller', async (args) => {
    new SimArchives(fleet.sim);
    const work = minutely('sleep 20');
    await fleet.deploy(shop({ work }));
    await untilRunning();
    await fleet.stop();
    fleet.sim.source.push(shop({ work, version: 2 }));
    expect(await cli(...args)).toMatchObject({ code: 0 });
    expect(history()[1].outcome).toBe('succeeded');
    expect(history()[2].startedAtMs).toBeGreaterThanOrEqual(history()[1].endedAtMs);
  });

  it('is overdue without a controller, and single passes catch up once', async () => {
    await apply(shop({ work: minutely('exit 1') }));
    await untilMidMinute(10);
    expect(status().state).toBe('overdue');
    for (const _pass of [1, 2])
      expect(await fleet.sim.run(runOnce())).toMatchObject([{ kind: 'failed', reason: 'JobFailed' }]);
    expect(outcomes().slice(1)).toEqual(['job failed']);
    expect((await cli('get')).out).toContain('shop: job work  failing');
    await untilMidMinute(10);
    skipMissedSlots(fleet.sim.deps);
    expect(status().isDue).toBe(false);
  });

  it('heals while a single pass waits for its job', async () => {
    await apply(shop({ work: minutely('sleep 40') }));
    await untilMidMinute(1);
    const pass = runOnce();
    await untilRunning();
    fleet.sim.world.remove('shop-side-1');
    await fleet.until(() => fleet.container('side')?.state === 'running');
    expect(jobContainer().state).toBe('running');
    expect(await fleet.sim.run(pass)).toEqual([]);
  });

  it.each([
    ['stopped', () => cli('stack', 'stop', 'shop')],
    ['suspended', () => cli('suspend', 'shop')],
    ['suspended', () => fleet.sim.source.push(shop({ settings: 'suspend: { reason: audit }\n' }))],
    ['undeclared', () => fleet.sim.source.push({ shop: null, 'blog/compose.yaml': shop()['shop/compose.yaml'] })],
  ])('pauses while the stack is %s', async (pausedBy, pause) => {
    await apply(shop({ work: minutely('true'), settings: 'prune: false\n' }));
    await pause();
    await untilMidMinute(3);
    await fleet.sim.run(runOnce());
    expect(status()).toMatchObject({ state: 'paused', pausedBy, last: null });
  });

  it('keeps the deploys and the failures in the history', async () => {
    await apply(shop());
    const run = { ...history()[0], operation: 'job', job: 'work', trigger: 'schedule' };
    for (let index = 0; index < 210; index++)
      fleet.sim.deps.store.putRun({ ...run, id: `${index}`, outcome: index === 0 ? 'failed' : 'succeeded' });
    expect(outcomes()).toEqual(['deploy succeeded', 'job failed', ...Array(5).fill('job succeeded')]);
    expect(fleet.sim.deps.store.runs({})).toHaveLength(1);
  });
});
