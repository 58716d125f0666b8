// Between two crashes a container looks well. These tests look at the stack's health throughout a crash loop.
import { afterEach, expect, it } from 'vitest';
import { windlass } from '../cli/fake-terminal.ts';
import { OutageFleet } from './notifications/outage-fleet.ts';

let fleet: OutageFleet;
afterEach(() => fleet.dispose());

const web = 'restart: unless-stopped, init: true';

/** Lists the moments of two minutes at which the stack counts as healthy. */
async function listHealthyMoments(): Promise<string[]> {
  const moments: string[] = [];
  for (let ms = 0; ms < 120_000; ms += 250) {
    if (fleet.readHealthy()?.status === 'True') moments.push(`${ms} ${fleet.readReady()?.reason}`);
    await fleet.pass(250);
  }
  return moments;
}

it.each([
  ['compose', 'first deploy', 100],
  ['compose', 'first deploy', 700],
  ['compose', 'update', 100],
  ['compose', 'update', 700],
  ['swarm', 'first deploy', 700],
  ['swarm', 'update', 700],
] as const)('is never healthy on %s after a failed %s that crashes every %i ms', async (runtime, kind, afterMs) => {
  fleet = new OutageFleet(runtime);
  fleet.sim.world.setBehaviour('windlass-test/web:2', { kind: 'exit', code: 1, afterMs });
  if (kind === 'update') await fleet.install(fleet.shop({ web }));
  fleet.push(fleet.shop({ version: 2, web }));
  if (kind !== 'update') await fleet.sim.run(fleet.create().start());
  await fleet.until(() => fleet.sim.deps.store.runs({ stack: 'shop', outcome: 'failed', limit: 1 }).length > 0);
  expect(await listHealthyMoments()).toHaveLength(0);

  await fleet.change(fleet.shop({ web }), 'Succeeded');
  expect(fleet.readHealthy()?.status).toBe('True');
});

it.each([
  [1, 'restart: always, ports: ["8080:80"]', 'CrashLoop'],
  [0, web, 'Settled'],
])('judges exits with %i that no controller has watched, with %s', async (code, fields, reason) => {
  fleet = new OutageFleet();
  await fleet.install(fleet.shop({ web: fields }));
  await fleet.stop();
  await fleet.pass(86_400_000);
  const reconcileLater = async (): Promise<void> => {
    await fleet.pass(300_000);
    await windlass(fleet.sim, ['reconcile', 'shop']);
  };
  fleet.relaunch({ kind: 'exit', code, afterMs: 23_000 }, code);
  await reconcileLater();
  await reconcileLater();
  expect(fleet.sim.world.container('shop-web-1').state).toBe('running');
  expect(fleet.readHealthy()?.reason).toBe(reason);

  fleet.sim.world.setBehaviour('shop/web', null);
  await reconcileLater();
  expect(fleet.readHealthy()?.status).toBe('True');
});
