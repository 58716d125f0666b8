// With the real Compose, a heal neither reruns nor waits for the one-shot that a service depends on.
import { afterAll, expect, it } from 'vitest';
import { containersOf, docker, Fleet, inspect, until } from '../e2e/fleet.ts';

const P = 'wlt-healing';
const APP = `${P}-app-1`;
const fleet = new Fleet();
afterAll(() => fleet.dispose());

const stack = (version: number, migration: string) => ({
  [`stacks/${P}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\noneShotAttempts: 2\n',
  [`stacks/${P}/compose.yaml`]: `services:
  migrate:
    image: windlass-test/busybox:1
    network_mode: none
    command: [sh, -c, "echo ${version} >>/data/runs; ${migration}"]
    volumes: ["data:/data"]
  app:
    image: windlass-test/busybox:${version}
    network_mode: none
    command: sleep 2147483647
    stop_grace_period: 0s
    volumes: ["data:/data"]
    depends_on: { migrate: { condition: service_completed_successfully } }
volumes: { data: {} }
`,
});

const readRuns = () => docker('exec', APP, 'cat', '/data/runs').trim().split('\n');

async function removeAndAwaitApp(): Promise<void> {
  docker('rm', '-f', APP);
  await until(
    () => docker('ps', '-q', '--filter', `name=^${APP}$`),
    (id) => id !== '',
  );
}

it('heals the old server after a prune and after a failed migration, without running a migration', async () => {
  fleet.push(stack(1, 'true'));
  const controller = fleet.start();
  await controller.line(/up to date/);

  docker('rm', `${P}-migrate-1`);
  await removeAndAwaitApp();
  await controller.line(/healed/);
  expect([Object.keys(containersOf(P)), readRuns()]).toEqual([[APP], ['1']]);

  fleet.push(stack(2, 'exit 1'));
  expect((await fleet.windlass('wait', P, '--for', 'Stalled', '--timeout', '60s')).code).toBe(0);
  await removeAndAwaitApp();
  expect(inspect(APP)).toMatchObject({ Config: { Image: 'windlass-test/busybox:1' } });
  expect(readRuns()).toEqual(['1', '2', '2']);

  expect((await fleet.windlass('reconcile', P, '--wait', '--timeout', '60s')).code).toBe(1);
  expect(readRuns()).toEqual(['1', '2', '2', '2', '2']);
});
