// Starts a simulated controller whose state gives the metrics of stacks, backups and drills a value.
import { readFileSync } from 'node:fs';
import { vi } from 'vitest';
import type { SimEnvironment } from '../sim/sim-environment.ts';
import { READ_ONLY_TOKEN, startTestServer, type TestServer } from './test-server.ts';

const COMPOSE = 'services:\n  web:\n    image: windlass-test/busybox:1\n';

export const scrape = async (server: TestServer): Promise<string> =>
  (await server.fetch('/metrics', { token: READ_ONLY_TOKEN })).text();

export function listGrafanaQueries(): string[] {
  const { panels } = JSON.parse(readFileSync(new URL('../../deploy/grafana-dashboard.json', import.meta.url), 'utf8'));
  return (panels as { targets: { expr: string }[] }[]).flatMap(({ targets }) => targets.map(({ expr }) => expr));
}

/** `shop` is ready and was backed up 90 s ago. Its last drill failed, 600 s after one passed. `broken` is invalid. */
export async function startMetricsFleet(sim: SimEnvironment): Promise<TestServer> {
  sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE, 'stacks/broken/compose.yaml': 'services: [' });
  const server = await startTestServer(sim);
  await server.startController();
  const isDeployed = async (): Promise<void> => {
    await sim.clock.advance(500);
    const { activity } = await server.app.system.metrics();
    if (!sim.deps.store.applied('shop') || activity?.running !== 0) throw new Error('shop is not deployed');
  };
  await vi.waitFor(isDeployed, { timeout: 20_000, interval: 5 });
  const nowMs = sim.clock.nowMs();
  const { lastBackups, lastDrills, lastPassedDrills } = sim.deps.state.stack;
  const archive = 'a'.repeat(64);
  lastBackups.put('shop', { archive, sizeBytes: 1, payloads: 1, atMs: nowMs - 90_000, durationMs: 1 });
  lastPassedDrills.put('shop', { archive, atMs: nowMs - 600_000 });
  lastDrills.put('shop', { archive, outcome: 'failed', code: 'HOOK_FAILED', message: '', atMs: nowMs, durationMs: 1 });
  return server;
}
