// The cost of checking leases must not multiply with the size of a deploy.
import { expect, it, onTestFinished, vi } from 'vitest';
import { withLeases } from '../../src/operations/guards/with-leases.ts';
import { assertLeasesHeld } from '../../src/state/lease-scope.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

it('checks any number of leases with one read, and still notices the loss of one', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const stacks = Array.from({ length: 50 }, (_, number) => `s${number}`);
  const reads = vi.spyOn(sim.deps.store, 'leasesByName');
  const work = withLeases(sim.deps, stacks, { signal: undefined }, async () => {
    reads.mockClear();
    assertLeasesHeld();
    expect(reads).toHaveBeenCalledTimes(1);
    sim.deps.store.breakLease('stack/s31');
    assertLeasesHeld();
  });
  await expect(work).rejects.toMatchObject({ code: 'LOCK_HELD', data: { lostLease: 'stack/s31' } });
});
