// Leases between operations of one process, which the store cannot tell apart.
import { afterEach, describe, expect, it } from 'vitest';
import { holdLeases, isShut, leaseName } from '../../src/operations/leases.ts';
import { SimHouse } from '../sim/sim-house.ts';

const sims: SimHouse[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

function setUp() {
  const sim = new SimHouse();
  sims.push(sim);
  const hold = (alone = false) => holdLeases(sim.house, ['shop'], undefined, { alone });
  const isHeld = (): boolean => sim.house.store.leases().some((lease) => lease.name === leaseName('shop'));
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
    expect(isShut(sim.house, 'shop')).toBe(first);
    expect(() => hold(second)).toThrow(expect.objectContaining({ code: 'LOCK_HELD' }));
    // A refused call must not keep any of its other leases.
    expect(() => holdLeases(sim.house, ['blog', 'shop'], undefined, { alone: true })).toThrow();
    expect(sim.house.store.leases().map((lease) => lease.name)).toEqual([leaseName('shop')]);
    held.release();
    expect([isHeld(), isShut(sim.house, 'shop')]).toEqual([false, false]);
    hold(second).release();
  });
});
