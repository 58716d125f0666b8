// Publishing and following events on a real store.
import { describe, expect, it, onTestFinished } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { getLatestEventSeq, publishEvent, subscribeToEvents } from '../../src/state/event-bus.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

/** Events are published on a second connection, as by another process. */
function setUp() {
  const sim = new SimEnvironment();
  const store = openStore({ directory: sim.dir, limits: { events: 600 } });
  onTestFinished(() => {
    store.close();
    sim.dispose();
  });
  const publish = (stack: string, message = '') =>
    publishEvent({ ...sim.deps, store }, { stack, level: 'info', reason: 'Deployed', message, revision: '' });
  return { sim, publish, stop: new AbortController() };
}

describe('the event bus', () => {
  it('stamps and redacts an event before storing it', () => {
    const { sim, publish } = setUp();
    sim.deps.hide('hunter2');
    const event = publish('shop', 'password hunter2');
    expect(event).toMatchObject({ seq: 1, atMs: sim.clock.nowMs(), message: 'password [redacted]' });
    expect(sim.deps.store.events({})).toEqual([event]);
  });

  it("follows one stack's new events until the signal aborts", async () => {
    const { sim, publish, stop } = setUp();
    publish('shop');
    const afterSeq = getLatestEventSeq(sim.deps.store);
    const deliveries = subscribeToEvents(sim.deps, { afterSeq, stack: 'shop' }, stop.signal);
    const first = deliveries.next();
    publish('blog');
    const event = publish('shop');
    expect((await sim.run(first)).value).toEqual({ kind: 'event', event });
    const last = deliveries.next();
    stop.abort();
    expect((await last).done).toBe(true);
  });

  it('reports dropped events, and reads a backlog without waiting', async () => {
    const { sim, publish, stop } = setUp();
    for (let count = 0; count < 1_100; count++) publish('blog');
    const event = publish('shop');
    const missed = event.seq - sim.deps.store.events({ limit: 2_000 }).length;
    const deliveries = subscribeToEvents(sim.deps, { afterSeq: 0, stack: 'shop' }, stop.signal);
    expect((await deliveries.next()).value).toEqual({ kind: 'gap', missed });
    expect((await deliveries.next()).value).toEqual({ kind: 'event', event });
  });
});
