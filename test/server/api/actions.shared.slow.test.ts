// The operator's actions, next to a controller in the same process.

import { once } from 'node:events';
import { expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { withLeases } from '../../../src/operations/guards/with-leases.ts';
import {
  createMovedHold,
  createRestoredHold,
  createUnrestoredHold,
} from '../../../src/operations/reconcile/request-holds.ts';
import { ROUTES } from '../../../src/server/api/routes.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { OPERATOR_TOKEN, READ_ONLY_TOKEN } from '../test-server.ts';
import { expectDocumentedMessage, expectDocumentedResult, readStream } from './api-client.ts';
import { compose, serveFleet } from './served-fleet.ts';

const expectResult = (id: string, { status, body }: { status: number; body: unknown }): void => {
  expect(status, JSON.stringify(body)).toBe(200);
  expectDocumentedResult(ROUTES.find((route) => route.id === id)!, body);
};

async function advanceUntil(sim: SimEnvironment, isDone: () => boolean): Promise<void> {
  while (!isDone()) await sim.run(sim.clock.sleep(100));
}

function pauseBackup(archives: { during: () => void | Promise<void> }) {
  const started = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  archives.during = () => {
    started.resolve();
    return released.promise;
  };
  return { started: started.promise, release: released.resolve };
}

it('triggers the controller of its own process, and never deploys without one', async () => {
  const { sim, server, post, listActions } = await serveFleet();
  sim.source.push({ 'stacks/shop/compose.yaml': compose('labels: { v: "2" }') });
  const deployed = sim.deps.store.applied('shop');
  expect((await post('/reconcile')).status).toBe(503);
  expect(sim.deps.store.applied('shop')).toEqual(deployed);

  await server.startController();
  await sim.run(sim.clock.sleep(1_000));
  const commit = sim.source.push({ 'stacks/shop/compose.yaml': compose('labels: { v: "3" }') });
  const reply = await post('/stacks/shop/reconcile');
  expectResult('reconcileStack', reply);
  expect(reply.body).toEqual({ by: 'controller', stacks: ['shop'] });
  await advanceUntil(sim, () => sim.deps.store.applied('shop')?.revision === commit);
  expect(listActions().map(({ stack, reason }) => `${stack} ${reason}`)).toEqual([
    '@fleet ActionRequested',
    '@fleet ActionFailed',
    'shop ActionRequested',
  ]);
});

it('suspends and resumes, and records the token', async () => {
  const { sim, post, listActions } = await serveFleet();
  const until = '2030-01-31T12:00:00Z';
  expectResult('suspendStack', await post('/stacks/shop@local/suspend', { reason: 'maintenance', until }));
  const hold = { kind: 'suspended', reason: 'maintenance', untilMs: Date.parse(until) };
  expect(sim.deps.store.holds('shop')).toMatchObject([hold]);
  const resumed = await post('/stacks/shop/resume');
  expectResult('resumeStack', resumed);
  expect(resumed.body).toMatchObject({ stack: 'shop', lifted: [hold] });
  expect(listActions().map(({ message }) => message)).toEqual([
    expect.stringMatching(/^suspend .* operator$/),
    expect.stringMatching(/^resume .* operator$/),
  ]);
});

it('changes nothing if the input is invalid or the action cannot be recorded', async () => {
  const { sim, post } = await serveFleet();
  const bodies = [
    '{',
    '[]',
    { reson: 'x' },
    { reason: 1 },
    { reason: '  ' },
    { reason: 'x'.repeat(501) },
    { until: '2020-01-01' },
  ];
  for (const body of bodies) expect((await post('/stacks/shop/suspend', body)).status, JSON.stringify(body)).toBe(400);
  vi.spyOn(sim.deps.store, 'appendEvent').mockImplementation(() => {
    throw new Fault('FILES_FAILED', 'the disk is full');
  });
  expect((await post('/stacks/shop/suspend')).body.error.code).toBe('FILES_FAILED');
  expect(sim.deps.store.holds('shop')).toEqual([]);
});

it.each([
  createUnrestoredHold('restore-1', 'shop', 0),
  createMovedHold('store', '', 0),
  createRestoredHold('abc', 0),
  { kind: 'held', reason: 'recovery r1 is in progress', sinceMs: 0, untilMs: 0, service: '' } as const,
])('keeps a hold that protects data: $reason', async (hold) => {
  const { sim, post } = await serveFleet();
  sim.deps.store.putHold('shop', hold);
  expect(await post('/stacks/shop/resume')).toMatchObject({ status: 409, body: { error: { code: 'LOCK_HELD' } } });
  expect((await post('/stacks/shop/rollback', { digest: '0' })).body.error.code).toBe('LOCK_HELD');
  expect(sim.deps.store.holds('shop')).toEqual([hold]);
});

it("ends a suspension above a restore's hold, and keeps that hold", async () => {
  const { sim, post } = await serveFleet();
  const hold = createRestoredHold('abc', 0);
  sim.deps.store.putHold('shop', hold);
  await post('/stacks/shop/suspend');
  expect((await post('/stacks/shop/resume')).body).toMatchObject({ lifted: [{ kind: 'suspended' }], remains: 'held' });
  expect(sim.deps.store.holds('shop')).toEqual([hold]);
});

it('backs up, but not while this process works on the stack', async () => {
  const { sim, post } = await serveFleet();
  const locked = await withLeases(sim.deps, ['shop'], { signal: undefined }, () => post('/stacks/shop/backups'));
  expect(locked).toMatchObject({ status: 409, body: { error: { code: 'LOCK_HELD' } } });
  expectResult('backUpStack', await post('/stacks/shop/backups'));
});

it('answers a client that accepts events with heartbeats and then the outcome, or in JSON if no stream is free', async () => {
  const { sim, archives, server } = await serveFleet(undefined, { limits: { heartbeatMs: 5, streams: 1 } });
  const send = (action: string) =>
    server.fetch(`/api/v1/stacks/shop/${action}`, { method: 'POST', headers: { accept: 'text/event-stream' } });
  const { started, release } = pauseBackup(archives);
  const [response] = await sim.run(Promise.all([send('backups'), started]));
  const raw = response.clone().body!.pipeThrough(new TextDecoderStream()).getReader();
  while (!(await raw.read()).value?.includes(': heartbeat'));
  expect(await (await sim.run(send('suspend'))).json()).toMatchObject({ stack: 'shop' });
  release();
  const result = await sim.run(readStream(response).next(({ event }) => event !== 'note'));
  expect(result).toMatchObject({ event: 'result', data: { archive: expect.any(String) } });
  expectDocumentedMessage(ROUTES.find(({ id }) => id === 'backUpStack')!, result);
});

it('skips no rehearsal of a commit that the caller has not seen, nor where no update waits', async () => {
  const { sim, post } = await serveFleet();
  const stale = await post('/stacks/shop/skip-rehearsal', { commit: 'a'.repeat(40) });
  expect(stale.body.error.code).toBe('PLAN_STALE');
  // No controller runs here, so the request ends where it would trigger one.
  expect((await post('/stacks/shop/skip-rehearsal')).body.error.code).toBe('CANCELLED');
  expect(sim.deps.state.stack.rehearsalSkips.get('shop')).toBeNull();
});

it('accepts only the hold that the caller has seen, and records who did', async () => {
  const { sim, server, get, post } = await serveFleet();
  await server.startController();
  const rename = async (volume: string) => {
    sim.source.push({ 'stacks/shop/compose.yaml': compose().replace(/\bdata:/g, `${volume}:`) });
    await post('/stacks/shop/reconcile');
    await sim.run(sim.clock.sleep(5_000));
    return (await get('/stacks/shop')).body.startHold;
  };
  const shown = await rename('first');
  const { digest } = await rename('second');
  const stale = await post('/stacks/shop/accept', { withoutData: true, digest: shown.digest });
  expect(stale.body.error.code).toBe('PLAN_STALE');
  expect((await post('/stacks/shop/accept', { digest })).body.error.code).toBe('USAGE');
  expect(sim.deps.state.stack.acceptances.get('shop')).toBeNull();

  expectResult('acceptHold', await post('/stacks/shop/accept', { withoutData: true, digest }));
  await sim.run(sim.clock.sleep(30_000));
  expect(sim.deps.store.applied('shop')?.revision).toBe(sim.source.head);
  expect(sim.deps.store.events({}).filter(({ reason }) => reason === 'LossAccepted')).toMatchObject([
    { stack: 'shop', message: expect.stringContaining('api:operator') },
  ]);
});

it('accepts a hold with --server', async () => {
  const { sim, server } = await serveFleet();
  await server.startController();
  sim.source.push({ 'stacks/shop/compose.yaml': compose().replace(/\bdata:/g, 'other:') });
  const accept = (token: string) =>
    sim.run(
      windlass(null, ['reconcile', 'shop', '--without-data', '--wait'], {
        env: { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: token },
      }),
    );
  expect((await accept(READ_ONLY_TOKEN)).code).not.toBe(0);
  expect(sim.deps.state.stack.acceptances.get('shop')).toBeNull();
  expect(await accept(OPERATOR_TOKEN)).toMatchObject({ code: 0, err: expect.stringContaining('shop_data') });
  expect(sim.deps.store.applied('shop')?.revision).toBe(sim.source.head);
});

it('acknowledges only the data that was shown', async () => {
  const { sim, post, listActions } = await serveFleet();
  const location = { kind: 'volume', node: 'local', name: 'shop_old' };
  const common = { kind: 'left', service: 'web', target: '/data', location, replacement: null, except: [] };
  const leave = (message: string) => ({ ...common, message, isUnplanned: false, revision: '', sinceMs: 0 }) as never;
  const { storage } = sim.deps.state.stack;
  storage.put('shop', { atMs: 0, uses: [], leftBehind: [leave('shown'), leave('new'), leave('newer')] });
  const reply = await post('/stacks/shop/acknowledge', { shown: ['shown'] });
  expect(reply.body.acknowledged).toMatchObject([{ message: 'shown' }]);
  expect(storage.get('shop')?.leftBehind).toHaveLength(2);
  await post('/stacks/shop/acknowledge');
  expect(storage.get('shop')?.leftBehind).toEqual([]);
  expect(listActions()[0]?.message).toMatch(/^acknowledge .* operator$/);
});

it('finishes a backup whose client has left, and keeps the controller from deploying meanwhile', async () => {
  const { sim, archives, server, post } = await serveFleet();
  await server.startController();
  await sim.run(sim.clock.sleep(5_000));
  const { started, release } = pauseBackup(archives);
  const client = new AbortController();
  const request = server.fetch('/api/v1/stacks/shop/backups', { method: 'POST', signal: client.signal });
  await sim.run(started);
  client.abort();
  await expect(request).rejects.toThrow();

  const changed = compose('labels: { v: "2" }');
  const commit = sim.source.push({ 'stacks/shop/compose.yaml': changed, 'stacks/wiki/compose.yaml': changed });
  const isDeployed = (stack: string) => sim.deps.store.applied(stack)?.revision === commit;
  await post('/reconcile');
  await advanceUntil(sim, () => isDeployed('wiki'));
  expect(isDeployed('shop')).toBe(false);
  release();
  await advanceUntil(sim, () => isDeployed('shop'));
  expect(sim.deps.store.runs({ stack: 'shop' }).find(({ operation }) => operation === 'backup')).toMatchObject({
    outcome: 'succeeded',
    trigger: 'api:operator',
  });
});

it('cancels a backup at shutdown, and waits until its services run again', async () => {
  const { sim, archives, server } = await serveFleet();
  const { started, release } = pauseBackup(archives);
  const request = server.fetch('/api/v1/stacks/shop/backups', { method: 'POST' }).catch(() => null);
  await sim.run(started);
  const closed = server.close();
  release();
  await closed;
  expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })).toMatchObject([{ outcome: 'cancelled' }]);
  expect([...sim.world.engine.containers.values()].map(({ state }) => state)).toEqual(['running', 'running']);
  expect(sim.deps.store.leases()).toEqual([]);
  await request;
});

it('restarts a container that the engine goes on stopping after the shutdown has cancelled the request', async () => {
  const { sim, server } = await serveFleet();
  const { engine } = sim.deps;
  const stop = engine.stop.bind(engine);
  const stopping = Promise.withResolvers<string>();
  const spy = vi.spyOn(engine, 'stop').mockImplementationOnce(async (id, signal) => {
    stopping.resolve(id);
    await once(signal!, 'abort');
    throw new Fault('CANCELLED', 'the request was cancelled');
  });
  const request = server.fetch('/api/v1/stacks/shop/backups', { method: 'POST' }).catch(() => null);
  const id = await sim.run(stopping.promise);
  await server.close();
  // The engine's own stop ends only now, unless the backup has waited for it.
  if (spy.mock.calls.length === 1) await sim.run(stop(id, new AbortController().signal));
  expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })).toMatchObject([{ outcome: 'cancelled' }]);
  expect([...sim.world.engine.containers.values()].map(({ state }) => state)).toEqual(['running', 'running']);
  await request;
});
