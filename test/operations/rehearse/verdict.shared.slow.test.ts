// Tests on the simulator how many copies and how much time a verdict takes, and how a starting application is judged.
import { expect, it, onTestFinished, vi } from 'vitest';
import { DeadlineError } from '../../../src/engine/deadline.ts';
import { getProtection } from '../../../src/operations/protection/protection.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { ComposeRuntime } from '../../../src/operations/runtime/compose/compose-runtime.ts';
import { compose, SlowWorkFleet, stack } from '../../controller/slow-work-fleet.ts';
import { never } from '../../sim/restore-world.ts';

const NOTICE = 'The shop is starting up';
const page = (status, html = '') => ({ 80: () => ({ status, location: null, html }) });
const isNew = ({ spec }) => spec.settings.environment?.VERSION === 'next';

/** `answer` gives the new version's ports by its age. */
async function update({
  answer = (_ageMs) => page(200),
  isOnLoopback = false,
  keys = '',
  readyMs = 500,
  limitMs = 1e6,
}) {
  const fleet = await SlowWorkFleet.deploy('timeout: 90s\nsafeUpdates: when-possible');
  const { sim, call } = fleet;
  sim.deps.settings.settleMs = 3_000;
  sim.deps.settings.rehearsals = { timeoutMs: limitMs, memoryBytes: 1e9 };
  sim.world.engine.behaviours.set('windlass-test/web:2', { kind: 'serve', readyMs });
  sim.world.serve = (one) => (isNew(one) ? answer(sim.clock.nowMs() - one.startedAtMs) : page(200));
  sim.world.isOnLoopback = (one) => isOnLoopback && isNew(one);
  const commit = sim.source.push({
    'shop/compose.yaml': compose('next').replace('web:1', 'web:2').replace('web: {', `web: { ${keys}`),
  });
  await sim.run(fleet.openApp('operator').deployments.apply({ stacks: [], prune: false }, call));
  const runs = fleet.listRuns('rehearsal').filter(({ revision }) => revision === commit);
  expect(runs).toHaveLength(1);
  return { ...runs[0].rehearsal, isLive: fleet.runs('next') };
}

it.each([
  ['a refusal', 15_000, { answer: () => page(403) }],
  ['a port on loopback', 15_000, { isOnLoopback: true }],
  ['a start that never ends', 90_000, { answer: () => page(200, NOTICE) }],
  ['a slow healthcheck and then 503', 90_000, { readyMs: 60_000, answer: () => page(503) }],
])('holds %s after one wait of %i ms', async (_what, waitMs, change) => {
  const { outcome, code, durationMs } = await update(change);
  expect(outcome).toBe('failed');
  expect(code).toBe('ANSWER_FAILED');
  expect(durationMs).toBeGreaterThanOrEqual(waitMs);
  expect(durationMs).toBeLessThan(waitMs + 15_000);
});

it.each([
  ["loopback on the host's network", { isOnLoopback: true, keys: 'network_mode: host,' }],
  [
    'a long start and a brief refusal',
    { answer: (ms) => (ms < 70_000 ? page(200, NOTICE) : page(ms < 78_000 ? 403 : 200)) },
  ],
])('passes %s', async (_what, change) => {
  const { outcome, evidence } = await update(change);
  expect(outcome).toBe('passed');
  expect(evidence.answers).toContainEqual(expect.objectContaining({ service: 'web', verdict: 'same' }));
});

it.each([
  ['ask', { answer: () => page(503) }],
  ['settle', { readyMs: 80_000 }],
])('holds an update if the limit of the rehearsal ends at %s', async (step, change) => {
  const result = await update({ ...change, limitMs: 20_000 });
  expect(result.step).toBe(step);
  expect(result.code).toBe('REHEARSAL_FAILED');
  expect(result.isLive).toBe(false);
});

it('fails an update whose wait for a dependency uses up the deadline of its step', async () => {
  // The deadlines of steps run in real time, so the test cannot wait for one.
  const { apply } = ComposeRuntime.prototype;
  const spy = vi.spyOn(ComposeRuntime.prototype, 'apply').mockImplementation(async function (copy, options) {
    if (copy.resolved.desired.services.some(({ image }) => image.endsWith('web:2')))
      throw new DeadlineError('converge', copy.name, 90_000, true);
    return apply.call(this, copy, options);
  });
  onTestFinished(() => spy.mockRestore());
  const { outcome, code } = await update({});
  expect(outcome).toBe('failed');
  expect(code).toBe('SETTLE_TIMEOUT');
});

it('fails the drill of a copy that does not start only if an earlier copy has started', async () => {
  const { sim, world } = await SlowWorkFleet.deploy();
  const { behaviours } = sim.world.engine;
  const run = () => sim.run(drill(world.ctx, stack, { signal: never }));
  const crash = () => behaviours.set('shop-drill/web', { kind: 'exit', code: 1, afterMs: 0 });
  crash();
  expect((await run()).outcome).toBe('inconclusive');
  expect(getProtection(sim.deps, stack).state).toBe('unverified');
  behaviours.clear();
  expect((await run()).outcome).toBe('verified');
  expect(getProtection(sim.deps, stack).state).toBe('ok');
  crash();
  await expect(run()).rejects.toMatchObject({ code: 'SERVICE_CRASHED' });
});
