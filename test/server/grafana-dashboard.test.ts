// Checks the Grafana dashboard against what /metrics really serves.
import { expect, it, onTestFinished } from 'vitest';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { listGrafanaQueries, scrape, startMetricsFleet } from './metrics-fleet.ts';

it('uses only metrics and labels that exist', async () => {
  const sim = new SimEnvironment();
  const server = await startMetricsFleet(sim);
  onTestFinished(() => server.close().then(() => sim.dispose()));
  const text = await scrape(server);
  const selectors = listGrafanaQueries().flatMap((query) => [...query.matchAll(/(windlass_\w+)(\{.*?\})?/g)]);
  expect(selectors.length).toBeGreaterThan(20);
  for (const [, name = '', matchers = ''] of selectors) {
    expect(text).toContain(`# TYPE ${name.replace(/_bucket$/, '')} `);
    // Prometheus adds `instance` itself.
    for (const [, label] of matchers.matchAll(/\b(?!instance)(\w+)[=!]/g))
      expect(text).toMatch(new RegExp(`^${name}\\{.*\\b${label}=`, 'm'));
  }
});
