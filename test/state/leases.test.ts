// Leases between operations of one process, which the store cannot tell apart.
import { afterEach, describe, expect, it } from 'vitest';
import { acquireLeases, isLockedExclusively } from '../../src/state/leases.ts';
import { leaseName } from '../../src/state/stack-lease.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

function setUp() {
  const sim = new SimEnvironment();
  sims.push(sim);
  const hold = (alone = false) => acquireLeases(sim.deps, ['shop'], { exclusive: alone });
  const isHeld = (): boolean => sim.deps.store.leases().some((lease) => lease.name === leaseName('shop'));
  return { sim, hold, isHeld };
}

describe('a lease', () => {
  it('is kept when a nested operation ends', () => {
    const { hold, isHeld } = setUp();
    const outer = hold();
    hold().release();
    expect(isHeld()).toBe(true);
    outer.release();
    outer.release();
    expect(isHeld()).toBe(false);
  });

  it.each([
    [true, false],
    [false, true],
    [true, true],
  ])('is not shared if either holder is exclusive (first: %s, second: %s)', (first, second) => {
    const { sim, hold, isHeld } = setUp();
    const held = hold(first);
    expect(isLockedExclusively(sim.deps, 'shop')).toBe(first);
    expect(() => hold(second)).toThrow(expect.objectContaining({ code: 'LOCK_HELD' }));
    // A refused call must not keep any of its other leases.
    expect(() => acquireLeases(sim.deps, ['blog', 'shop'], { exclusive: true })).toThrow();
    expect(sim.deps.store.leases().map((lease) => lease.name)).toEqual([leaseName('shop')]);
    held.release();
    expect([isHeld(), isLockedExclusively(sim.deps, 'shop')]).toEqual([false, false]);
    hold(second).release();
  });
});
