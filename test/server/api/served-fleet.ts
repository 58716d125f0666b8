// A simulated fleet behind the API, with the stacks `shop` and `wiki`.
import { onTestFinished } from 'vitest';
import { API_PREFIX } from '../../../src/server/api/route.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { startTestServer, type TestServerOptions } from '../test-server.ts';

export const compose = (more = ''): string =>
  `services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"], ${more} } }\nvolumes: { data: {} }\n`;

export async function serveFleet(prepare: (sim: SimEnvironment) => void = () => {}, options: TestServerOptions = {}) {
  const sim = new SimEnvironment();
  const archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { file: 'content' });
  sim.source.push({ 'stacks/shop/compose.yaml': compose(), 'stacks/wiki/compose.yaml': compose() });
  prepare(sim);
  await sim.apply();
  const server = await startTestServer(sim, options);
  onTestFinished(async () => {
    await server.close();
    sim.dispose();
  });
  /** Does not advance the simulated clock. */
  const call = async (method: string, path: string, body?: unknown) => {
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    const response = await server.fetch(API_PREFIX + path, { method, ...(body !== undefined && { body: text }) });
    // biome-ignore lint/suspicious/noExplicitAny: the tests assert its shape
    return { status: response.status, body: (await response.json()) as any };
  };
  return {
    sim,
    archives,
    server,
    get: (path: string) => call('GET', path),
    post: (path: string, body?: unknown) => sim.run(call('POST', path, body)),
    listActions: () => sim.deps.store.events({}).filter(({ reason }) => reason.startsWith('Action')),
  };
}
