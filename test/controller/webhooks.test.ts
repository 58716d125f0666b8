// The fetches that webhook deliveries cause, with a simulated clock.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { WebhookInbox } from '../../src/controller/watch/webhook.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const HOUR = 3_600_000;
let sim: SimEnvironment;
let controller: Controller;
let webhooks: WebhookInbox;
let fetches: number;

const push = (image: string) =>
  sim.source.push({ 'shop/compose.yaml': `services:\n  web:\n    image: windlass-test/${image}\n` });
const readRevision = () =>
  sim.deps.store.conditions('shop').find(({ type, status }) => type === 'Ready' && status === 'True')?.revision;
const pass = (ms: number) => sim.run(sim.clock.sleep(ms));

function create(pollMs: number | null = HOUR): Controller {
  controller = new Controller({ deps: sim.deps, pollMs, intervalMs: HOUR, webhooks, log: () => {} });
  return controller;
}

beforeEach(() => {
  sim = new SimEnvironment();
  webhooks = new WebhookInbox();
  fetches = 0;
  push('busybox:1');
  const fetch = sim.source.fetch.bind(sim.source);
  // The tip is read at the start of a fetch, which then takes two seconds.
  sim.source.fetch = async () => {
    fetches++;
    const tip = await fetch();
    await sim.clock.sleep(2_000);
    return tip;
  };
});
afterEach(async () => {
  await sim.run(controller.stop());
  sim.dispose();
});

it('merges a burst during a fetch into one more, which sees the last push', async () => {
  await sim.run(create().start());
  await pass(30_000);
  fetches = 0;
  webhooks.notify();
  await pass(500);
  const tip = push('web:1');
  for (let count = 0; count < 100; count++) webhooks.notify();
  await pass(60_000);
  expect([fetches, readRevision()]).toEqual([2, tip]);
});

it('keeps a delivery that arrives during the first fetch', async () => {
  const started = create().start();
  while (fetches === 0) await pass(100);
  const tip = push('web:1');
  webhooks.notify();
  await sim.run(started);
  await pass(60_000);
  expect(readRevision()).toBe(tip);
});

it('retries until the source is reachable, and then stops fetching', async () => {
  await sim.run(create().start());
  const tip = push('web:1');
  sim.source.reachable = false;
  webhooks.notify();
  await pass(10_000);
  sim.source.reachable = true;
  await pass(60_000);
  expect(readRevision()).toBe(tip);
  fetches = 0;
  await pass(60_000);
  expect(fetches).toBe(0);
});

it('does not fetch if a schedule has replaced polling', async () => {
  const first = sim.source.head;
  await sim.run(create(null).start());
  push('web:1');
  webhooks.notify();
  await pass(60_000);
  expect([fetches, readRevision()]).toEqual([1, first]);
});
