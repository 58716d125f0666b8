// Checks the metrics and the example alert rules with Prometheus's promtool.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { writeTemporary } from '../adapters/notify/fixture.ts';
import { listGrafanaQueries, scrape, startMetricsFleet } from '../server/metrics-fleet.ts';
import { findServerProgram } from '../servers.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const RULES = resolve(import.meta.dirname, '../../deploy/prometheus-rules.yaml');
let promtool: string;

function expectAccepted(args: readonly string[], input = ''): void {
  const { status, stdout, stderr } = spawnSync(promtool, args, { input, encoding: 'utf8' });
  expect(status, stdout + stderr).toBe(0);
}

beforeAll(() => {
  promtool = findServerProgram('promtool').path;
});

it('accepts the metrics, and the rules use only metrics that exist', async () => {
  const sim = new SimEnvironment();
  const server = await startMetricsFleet(sim);
  onTestFinished(() => server.close().then(() => sim.dispose()));
  const text = await scrape(server);
  expectAccepted(['check', 'metrics'], text);
  const used = new Set(readFileSync(RULES, 'utf8').match(/windlass_\w+/g));
  expect([...used].filter((name) => !text.includes(`# TYPE ${name} `))).toEqual([]);
});

it('accepts the rules, which fire as expected', () => {
  expectAccepted(['check', 'rules', RULES]);
  expectAccepted(['test', 'rules', resolve(import.meta.dirname, 'prometheus-rules.test.yaml')]);
});

it('accepts the queries of the Grafana dashboard', () => {
  const rules = listGrafanaQueries().map((query, index) => ({
    record: `panel_${index}`,
    expr: query.replaceAll('$__rate_interval', '5m'),
  }));
  expectAccepted(['check', 'rules', writeTemporary(JSON.stringify({ groups: [{ name: 'grafana', rules }] }))]);
});
