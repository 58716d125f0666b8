// The ways to lose a lease, and what the fence refuses afterwards.
import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { withLeases } from '../../src/operations/guards/with-leases.ts';
import { LEASE_MS } from '../../src/state/stack-lease.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const LOST = { code: 'LOCK_HELD', data: { lostLease: 'stack/shop' } };
let sim: SimEnvironment;
beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
  sim = new SimEnvironment();
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
  sim.dispose();
});

const underLease = <T>(work: (signal: AbortSignal) => Promise<T>, signal?: AbortSignal) =>
  withLeases(sim.ctx.deps, ['shop'], { signal }, work);
const write = (stack = 'shop'): void => sim.ctx.deps.store.putWritten(stack, { file: 'written' });
const unlock = (): void => sim.deps.store.breakLease('stack/shop');
const failRenewals = () =>
  vi.spyOn(sim.deps.store, 'renew').mockImplementation(() => {
    throw new Error('the database is busy');
  });

describe('a lease', () => {
  it.each([
    ['is broken', unlock],
    ['cannot be renewed until it expires', failRenewals],
  ])('aborts waiting work when it %s', async (_cause, lose) => {
    const running = underLease((signal) => once(signal, 'abort'));
    lose();
    vi.advanceTimersByTime(LEASE_MS);
    await expect(running).rejects.toMatchObject(LOST);
    expect(sim.deps.store.events({})).toMatchObject([{ stack: 'shop', reason: 'LeaseLost' }]);
  });

  it.each([
    ['an unlock', unlock],
    ['a pause past its expiry', () => vi.spyOn(performance, 'now').mockReturnValue(LEASE_MS * 2)],
  ])('refuses the first write after %s, before any heartbeat', async (_cause, lose) => {
    const running = underLease(async () => {
      lose();
      write();
    });
    await expect(running).rejects.toMatchObject(LOST);
    expect(sim.deps.store.written('shop')).toEqual({});
  });

  it('survives a few failed renewals and a correction of the system time', async () => {
    await underLease(async () => {
      const failing = failRenewals();
      vi.advanceTimersByTime(LEASE_MS / 2);
      failing.mockRestore();
      vi.advanceTimersByTime(LEASE_MS * 2);
      sim.clock.jump(sim.clock.nowMs() + 3_600_000);
      write();
      expect(sim.deps.store.leases()).toMatchObject([{ expiresAtMs: sim.clock.nowMs() + LEASE_MS }]);
    });
  });

  it('is not regained by a nested operation', async () => {
    const nested = vi.fn();
    const running = underLease(() => {
      unlock();
      return underLease(nested);
    });
    await expect(running).rejects.toMatchObject(LOST);
    expect(nested).not.toHaveBeenCalled();
  });

  it('aborts a call in flight that has its own signal, and leaves other stacks alone', async () => {
    sim.deps.engine.down = async (_project, signal) => void (await once(signal, 'abort'));
    const running = underLease(() => sim.ctx.deps.engine.down('shop', new AbortController().signal));
    const other = withLeases(sim.ctx.deps, ['blog'], { signal: undefined }, async () => {
      await expect(running).rejects.toMatchObject(LOST);
      write('blog');
    });
    unlock();
    vi.advanceTimersByTime(LEASE_MS);
    await other;
    expect(sim.deps.store.written('blog')).toEqual({ file: 'written' });
  });

  it('fences cleanup that an abort listener starts', async () => {
    const cancel = new AbortController();
    const cleanUp = async () => write();
    const running = underLease(
      (signal) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(cleanUp()))),
      cancel.signal,
    );
    unlock();
    cancel.abort();
    await expect(running).rejects.toMatchObject(LOST);
    expect(sim.deps.store.written('shop')).toEqual({});
  });
});
