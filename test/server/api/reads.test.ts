// The validation, the statuses and the bounds of the routes that read.
import { expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { SharedWork } from '../../../src/server/api/shared-work.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { compose, serveFleet } from './served-fleet.ts';

it('answers bad input with a fitting status', async () => {
  const { sim, server, get } = await serveFleet();
  sim.source.push({ 'stacks/broken/stack.yaml': 'kind: Nonsense\n', 'stacks/broken/compose.yaml': compose() });
  const expected = {
    '/events?limit=0': 400,
    '/events?limit=1001': 400,
    '/events?limit=1e2': 400,
    '/events?limit=1&limit=2': 400,
    '/events?level=fatal': 400,
    '/events?since=yesterday': 400,
    '/events?until=2030-02-30': 400,
    '/events?before=-1': 400,
    '/events?__proto__=1': 400,
    '/events?stack=absent': 404,
    '/events/stream?stack=absent': 404,
    '/stacks?node=absent': 404,
    '/stacks/shop@absent': 404,
    '/stacks/shop@absent/logs': 404,
    '/stacks/..%2F..': 404,
    '/stacks/shop/logs?follow=yes': 400,
    '/stacks/shop/logs?service=absent': 404,
    '/stacks/shop/hooks/log': 400,
    '/stacks/shop/hooks?phase=sometime': 400,
    '/stacks/broken/hooks': 422,
    '/backups/xyz': 400,
    '/backups/0123456789ab': 404,
    '/reconcile': 405,
  };
  const statuses = await Promise.all(Object.keys(expected).map(async (path) => [path, (await get(path)).status]));
  expect(Object.fromEntries(statuses)).toEqual(expected);
  expect((await server.fetch('/api/v1/events/stream', { headers: { 'Last-Event-ID': 'x' } })).status).toBe(400);
});

it('does not evaluate a commit that the controller rejects', async () => {
  const { sim, get } = await serveFleet();
  await acceptRevision(sim.deps, await sim.source.fetch());
  sim.source.push({ 'stacks/shop/compose.yaml': compose('labels: { v: "2" }') }, []);
  const resolve = vi.spyOn(sim.deps.engine, 'resolve');
  for (const path of ['/plan', '/stacks/shop/plan', '/stacks/shop/diff'])
    expect(await get(path)).toMatchObject({ status: 409, body: { error: { code: 'HISTORY_REWRITTEN' } } });
  expect(resolve).not.toHaveBeenCalled();
});

it('withholds logs whose secrets it cannot read, where the CLI warns and hides the others', async () => {
  let isReadable = true;
  const { sim, get } = await serveFleet((sim) => {
    const read = async (name: string) => {
      if (name === 'A' && !isReadable) throw new Fault('SECRET_REFUSED', 'it cannot be read');
      sim.deps.hide(`canary-${name}`);
      return `canary-${name}`;
    };
    sim.deps = { ...sim.deps, providers: { env: { read } } };
    sim.ctx = new OperationContext(sim.deps);
    sim.source.push({
      'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nvars: { A: "ref+env://A", B: "ref+env://B" }\n',
      'stacks/shop/compose.yaml': compose('hostname: "$A", command: [sh, -c, "echo $B; sleep infinity"]'),
    });
  });
  isReadable = false;
  sim.hidden.length = 0;
  const { out, err } = await windlass(sim, ['logs', 'shop']);
  expect(out).toMatch(/\| \[redacted\]$/m);
  expect(err).toContain('warning');
  expect(await get('/stacks/shop/logs')).toMatchObject({ status: 409, body: { error: { code: 'SECRET_REFUSED' } } });
});

it('tells a stack that was never backed up from one without data, and measures what is running', async () => {
  const { sim, get, post } = await serveFleet((sim) =>
    sim.source.push({ 'stacks/proxy/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }' }),
  );
  await post('/stacks/shop/backups');
  expect((await get('/stacks')).body).toMatchObject([
    { name: 'proxy', hasData: false },
    { name: 'shop', backup: { state: 'ok' } },
    { name: 'wiki', hasData: true },
  ]);
  const [container] = sim.world.containersOf('shop');
  expect((await get('/stacks/shop/usage')).body).toMatchObject([{ id: container?.id, cpuPercent: 1 }]);
  await windlass(sim, ['stack', 'stop', 'shop']);
  expect((await get('/stacks/shop/usage')).body).toEqual([]);
});

it('shares equal work, queues other work and refuses the rest', async () => {
  const { signal } = new AbortController();
  const shared = new SharedWork({ name: 'plans', maxRunning: 1, maxWaiting: 1, timeoutMs: 60_000, maxPauseMs: 0 });
  const first = Promise.withResolvers<string>();
  const work = vi.fn(() => first.promise);
  const queued = vi.fn(async () => 'b');
  const results = [shared.run('a', signal, work), shared.run('a', signal, work), shared.run('b', signal, queued)];
  await expect(shared.run('c', signal, queued)).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  expect(queued).not.toHaveBeenCalled();
  first.resolve('a');
  expect(await Promise.all(results)).toEqual(['a', 'a', 'b']);
  expect(work).toHaveBeenCalledOnce();
  expect(await shared.run('a', signal, async () => 'again')).toBe('again');
});

it('stops waiting for work that hangs, without giving its slot to other work', async () => {
  const stop = new AbortController();
  const shared = new SharedWork({ name: 'plans', maxRunning: 1, maxWaiting: 0, timeoutMs: 1, maxPauseMs: 0 });
  const work = vi.fn(() => new Promise(() => {}));
  for (const key of ['a', 'b'])
    await expect(shared.run(key, stop.signal, work)).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  expect(work).toHaveBeenCalledOnce();
});
