// The times at which `reconcile.schedule` fires, and what the controller does then.
import { expect, it, onTestFinished } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { watchSchedule } from '../../../src/controller/watch/cron.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

function watch(cron: string, start: string) {
  const clock = new SimulatedClock({ startMs: Date.parse(start) });
  const ticks: string[] = [];
  void watchSchedule(clock, { cron, timezone: 'Europe/Berlin' }, new AbortController().signal, async () => {
    ticks.push(new Date(clock.nowMs()).toISOString().slice(5, 16));
    return true;
  });
  return { clock, ticks };
}

it.each([
  ['skips', '2026-03-28T12:00Z', ['03-29T01:00', '03-30T00:30']],
  ['repeats', '2026-10-24T12:00Z', ['10-25T00:30', '10-26T01:30']],
])('fires once at a time that daylight saving %s', async (_, start, expected) => {
  const { clock, ticks } = watch('30 2 * * *', start);
  await clock.advance(48 * HOUR);
  expect(ticks).toEqual(expected);
});

it('follows the system time when it jumps', async () => {
  const { clock, ticks } = watch('0 3 * * *', '2026-01-01T00:00Z');
  clock.jump(Date.parse('2026-01-10T12:00Z'));
  await clock.advance(HOUR);
  clock.jump(Date.parse('2026-01-02T01:30Z'));
  await clock.advance(HOUR);
  expect(ticks).toEqual(['01-10T12:01', '01-02T02:00']);
});

it('deploys a commit at the scheduled time, or as soon after it as the source is reachable', async () => {
  const sim = new SimEnvironment();
  const push = (image: string) =>
    sim.source.push({ 'stacks/shop/compose.yaml': `services: { web: { image: "windlass-test/${image}" } }` });
  const readRevisionAfter = async (minutes: number) => {
    await sim.clock.advance(minutes * MINUTE);
    await sim.run(sim.clock.sleep(10_000));
    return sim.deps.store.applied('shop')?.revision;
  };
  const first = push('busybox:1');
  const schedule = { cron: '*/10 * * * *', timezone: 'UTC' };
  const controller = new Controller({ deps: sim.deps, pollMs: null, schedule, intervalMs: 4 * MINUTE, log: () => {} });
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  await sim.run(controller.start());
  const second = push('web:1');
  expect(await readRevisionAfter(0)).toBe(first);
  expect(await readRevisionAfter(9)).toBe(first);
  expect(await readRevisionAfter(1)).toBe(second);
  const third = push('web:2');
  sim.source.reachable = false;
  expect(await readRevisionAfter(11)).toBe(second);
  sim.source.reachable = true;
  expect(await readRevisionAfter(1)).toBe(third);
});
