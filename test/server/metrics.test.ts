// Tests the values of /metrics on a simulated controller.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Fault } from '../../src/core/fault.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { scrape, startMetricsFleet } from './metrics-fleet.ts';
import { startTestServer, type TestServer } from './test-server.ts';

let sim: SimEnvironment;
let server: TestServer;

async function readSeries(): Promise<Record<string, number>> {
  const lines = [...(await scrape(server)).matchAll(/^windlass_(\S+) (\S+)$/gm)];
  return Object.fromEntries(lines.map(([, name, value]) => [name, Number(value)]));
}

beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(async () => {
  await server.close();
  sim.dispose();
});

it('reports conditions, work, backups and drills, and drops the series of a removed stack', async () => {
  server = await startMetricsFleet(sim);
  const series = await readSeries();
  expect(series).toMatchObject({
    ready: 1,
    stacks: 2,
    queue_depth: 0,
    source_reachable: 1,
    source_commit_refused: 0,
    'node_reachable{node="local"}': 1,
    'stack_condition{stack="shop",node="local",type="Ready",status="True",reason="Succeeded"}': 1,
    'stack_condition{stack="broken",node="local",type="Ready",status="False",reason="InvalidSpec"}': 1,
    'stack_held{stack="shop",node="local"}': 0,
    'backup_state{stack="shop",node="local",state="ok"}': 1,
    'backup_age_seconds{stack="shop",node="local"}': 90,
    'drill_age_seconds{stack="shop",node="local"}': 600,
    'drill_failed{stack="shop",node="local"}': 1,
    'requests_pending{state="awaitingApprovals"}': 0,
  });
  expect(series['backup_age_seconds{stack="broken",node="local"}']).toBeUndefined();
  // The deploy waits a second for the stack to settle.
  expect(series['reconcile_duration_seconds_sum{node="local"}']).toBeGreaterThanOrEqual(1);
  expect(series['resync_duration_seconds_count{node="local"}']).toBeGreaterThan(0);

  await sim.run(server.app.stacks.suspend({ stack: 'shop', reason: '', untilMs: 0 }));
  expect(await readSeries()).toMatchObject({ 'stack_held{stack="shop",node="local"}': 1 });
  sim.deps.state.clearStack('broken', 'uninstall');
  expect(await scrape(server)).not.toContain('broken');
});

it('reports an unreachable source only after the first fetch', async () => {
  vi.spyOn(sim.source, 'fetch').mockRejectedValue(new Fault('GIT_UNREACHABLE', 'offline'));
  server = await startTestServer(sim);
  const starting = await readSeries();
  expect([starting['ready'], starting['source_reachable']]).toEqual([0, undefined]);
  await server.startController();
  expect(await readSeries()).toMatchObject({ ready: 1, source_reachable: 0, stacks: 0 });
});
