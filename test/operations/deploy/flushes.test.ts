// Counts the fsyncs of a deploy's state, and checks what a power loss would leave of its intent.
import { expect, it, onTestFinished } from 'vitest';
import type { Attempt } from '../../../src/core/state/applied.ts';
import { watchFlushes } from '../../adapters/sqlite/watch-flushes.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { apply, DATA, server } from './migration-fixture.ts';

it('has the attempt on disk before it changes the engine, and flushes adjacent writes together', async () => {
  let flushed: (Attempt | null)[] = [];
  watchFlushes(() => flushed.push(sim.deps.store.attempt('shop')));
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const touchedOnDisk: unknown[] = [];
  const recordCall = sim.world.recordCall.bind(sim.world);
  sim.world.recordCall = (method, ...rest) => {
    if (method === 'up') touchedOnDisk.push(flushed.at(-1)?.touched);
    return recordCall(method, ...rest);
  };

  await apply(sim, { services: { app: server(1, DATA) } });
  expect(flushed).toHaveLength(11);
  expect(flushed.at(-1)).toBeNull();

  flushed = [];
  await apply(sim, { services: { app: server(2, DATA) } });
  expect(flushed).toHaveLength(12);
  expect(flushed.at(-1)).toBeNull();
  expect(touchedOnDisk).toEqual([true, true]);
});
