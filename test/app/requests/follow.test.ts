// Tests when the wait for a request ends, with a scripted ledger and the simulator's clock.
import { expect, it, onTestFinished } from 'vitest';
import { followRequest } from '../../../src/app/requests/follow.ts';
import type { RequestSnapshot } from '../../../src/core/request/lifecycle.ts';
import type { OperationContext } from '../../../src/operations/context.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';
import { QUIET_CALL } from '../quiet-call.ts';

const MINUTE_MS = 60_000;

/** `script` gives the request's state after that many milliseconds. */
async function follow(script: (elapsedMs: number) => Partial<RequestSnapshot> | null, hasController = true) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { deps } = world.ctx;
  const { clock } = deps;
  const startMs = clock.nowMs();
  if (hasController) deps.state.controller.heartbeat.put({ owner: 'controller', sinceMs: startMs + 60 * MINUTE_MS });
  const ledger = { snapshot: () => script(clock.nowMs() - startMs) };
  // Longer sleeps keep the number of polls small.
  const hurried = { nowMs: () => clock.nowMs(), id: () => clock.id(), sleep: () => clock.sleep(20_000) };
  const settings = { ...deps.settings, hasEnded: () => false };
  const ctx = { deps: { ...deps, settings, clock: hurried, trust: { ledger } } } as unknown as OperationContext;
  const notes: string[] = [];
  const call = { ...QUIET_CALL, note: (line: string) => void notes.push(line) };
  return { ...(await world.sim.run(followRequest(ctx, { id: 'one' }, call))), notes };
}

it('follows a request that has started for as long as it takes, and reports each state once', async () => {
  const { end, snapshot, notes } = await follow((ms) => ({ state: ms < 15 * MINUTE_MS ? 'executing' : 'failed' }));
  expect(end).toBe('finished');
  expect(snapshot?.state).toBe('failed');
  expect(notes).toHaveLength(1);
});

it('gives up on a request that stays blocked, and says why it is', async () => {
  const { end, notes } = await follow(() => ({ state: 'scheduled', reason: 'waits', detail: 'port 80 is taken' }));
  expect(end).toBe('pending');
  expect(notes.join()).toContain('port 80 is taken');
});

it('gives up on a request that the controller never sees', async () => {
  expect((await follow(() => null)).end).toBe('unseen');
});

it('does not wait without a controller', async () => {
  expect((await follow(() => null, false)).end).toBe('no-controller');
});
