// What becomes of an action that is still running when its process crashes.
import { expect, it } from 'vitest';
import type { Action } from '../../src/core/spec/kinds/hooks.ts';
import { resumeHooks } from '../../src/hooks/run.ts';
import { FakeWorld, type JobScript } from '../sim/hook-world.ts';

const WORK = { job: 'work', timeout: '60s' };

async function crashIn(action: Action, script: JobScript = {}): Promise<FakeWorld> {
  const world = new FakeWorld({ app: 2 });
  world.scripts.set('work', { durationMs: 30_000, ...script });
  world.onCall = (name) => {
    if (['watchJob', 'exec', 'http'].includes(name)) world.process.kill();
  };
  const actions = world.plan('post_update', [{ scale: { app: 0 } }, action, { job: 'next' }], { work: {}, next: {} });
  await world.runUntilCrash(world.start(actions).result);
  world.onCall = () => {};
  world.effects.length = 0;
  world.restart();
  return world;
}

async function resume(world: FakeWorld) {
  const startMs = world.clock.nowMs();
  const [result] = await world.run(world.resume());
  return { ...result!, seconds: Math.round((world.clock.nowMs() - startMs) / 1_000) };
}

it.each([1_000, 600_000])('takes the outputs of a job after %d ms, and starts no service in between', async (ms) => {
  const world = await crashIn(WORK, { lines: ['::windlass:set schema=7::'] });
  await world.clock.advance(ms);
  const { outcome, state } = await resume(world);
  expect(outcome).toBe('succeeded');
  expect(state.outputs).toEqual({ schema: '7' });
  expect(world.effects).toEqual(['work ended 0', 'next started', 'next ended 0', 'app 2']);
});

it('retries a job that has failed', async () => {
  const world = await crashIn({ ...WORK, retries: 1 }, { exitCode: 3 });
  world.scripts.set('work', {});
  expect((await resume(world)).state.records[1]).toMatchObject({ result: 'done', tries: 2 });
});

it.each([
  ['what is left of its timeout', false, 20],
  ['its whole timeout if an older release stored no deadline', true, 60],
])('gives a job %s', async (_, isOld, expected) => {
  const world = await crashIn(WORK, { durationMs: 1e9 });
  if (isOld) for (const [key, text] of world.runs) world.runs.set(key, text.replace(/,"deadlineMs":\d+/, ''));
  await world.clock.advance(40_000);
  const { outcome, seconds } = await resume(world);
  expect(outcome).toBe('failed');
  expect(seconds).toBe(expected);
  expect(world.effects).toEqual(['work killed', 'app 2']);
});

it('does not start a job again whose container is removed during the wait', async () => {
  const world = await crashIn(WORK);
  void world.clock.sleep(5_000).then(() => world.containers.clear());
  expect((await resume(world)).outcome).toBe('failed');
  expect(world.effects).toEqual(['app 2']);
});

it('keeps waiting while the engine is unreachable', async () => {
  const world = await crashIn(WORK);
  const untilMs = world.clock.nowMs() + 25_000;
  world.onCall = () => {
    world.reachable = world.clock.nowMs() > untilMs;
  };
  expect((await resume(world)).outcome).toBe('succeeded');
});

it('leaves the job to the next process if the wait is cancelled', async () => {
  const world = await crashIn(WORK);
  const resumed = resumeHooks(world.process.journal.all(), () => world.process.deps(), { signal: AbortSignal.abort() });
  await expect(world.run(resumed)).rejects.toMatchObject({ name: 'AbortError' });
  expect(world.effects).toEqual([]);
  expect((await resume(world)).outcome).toBe('succeeded');
});

it('stores no output that it cannot redact, and still obeys its signals', async () => {
  const world = await crashIn(WORK, { lines: ['swordfish', '::windlass:halt::'] });
  world.process.ports.loadJobSecrets = () => Promise.reject(new Error('the vault is sealed'));
  expect((await resume(world)).outcome).toBe('halted');
  expect(world.logs.get('post_update/2')?.text).not.toContain('swordfish');
});

it.each<[Action, number, string]>([
  [{ exec: { service: 'db', command: 'migrate' } }, 30, 'failed'],
  [{ exec: { service: 'db', command: 'migrate' }, timeout: '10s' }, 10, 'failed'],
  [{ http: { url: 'http://localhost/migrate' }, timeout: '45s' }, 45, 'failed'],
  [{ http: { url: 'http://localhost/health' }, retries: 1 }, 0, 'succeeded'],
])('gives %j, whose result is lost, %d s to end', async (action, expected, ending) => {
  const world = await crashIn(action);
  world.execEndsAtMs = world.clock.nowMs() + 30_000;
  const { outcome, seconds } = await resume(world);
  expect(seconds).toBe(expected);
  expect(outcome).toBe(ending);
});
