// What a retried or interrupted deploy starts, and what the status says meanwhile.
import { expect, it } from 'vitest';
import { FLEET } from '../../src/core/state/stack-id.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { HookFleet, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const run = (line: string) => windlass(fleet.sim, line.split(' '));
const CHECK = 'healthcheck: { test: "true", interval: 10s, timeout: 2s }';
const base = {
  web: 'depends_on: { db: { condition: service_healthy } }',
  services: `  db: { image: "windlass-test/web:1", ${CHECK} }\n`,
};

async function failRepeatedly(): Promise<void> {
  await fleet.until(() => fleet.runs().filter((line) => line.includes('failed')).length >= 3, 120_000);
  expect(fleet.container('web')?.state).toBe('created');
}

async function installBroken(): Promise<void> {
  fleet.sim.world.setBehaviour('shop/db', behaviours.unhealthy);
  fleet.sim.source.push(shop(base));
  await fleet.start();
  await failRepeatedly();
}

it('starts a service only once its dependency is healthy, and then drops the old error', async () => {
  await installBroken();
  fleet.sim.world.setHealth('shop-db-1', 'healthy');
  await fleet.until(() => fleet.container('web')?.state === 'running', 120_000);
  const { conditions } = JSON.parse((await run('get shop -o json')).out);
  expect(conditions[0]).toMatchObject({ type: 'Ready', status: 'Unknown', reason: 'Progressing' });
  expect((await run('wait shop --fail-fast')).code).toBe(0);
});

it('keeps the order in a retried heal', async () => {
  await fleet.deploy(shop(base));
  fleet.sim.world.setBehaviour('shop/db', behaviours.unhealthy);
  for (const name of ['shop-web-1', 'shop-db-1']) fleet.sim.world.remove(name);
  await failRepeatedly();
});

it('first starts the new service that repairs the dependency', async () => {
  await installBroken();
  fleet.sim.source.push(shop({ ...base, services: `${base.services}  disk: { image: "windlass-test/web:1" }\n` }));
  await fleet.until(() => fleet.container('disk')?.state === 'running');
  const attempts = fleet.runs().length;
  await fleet.pass(9_000);
  fleet.sim.world.setHealth('shop-db-1', 'healthy');
  await fleet.until(() => fleet.condition()?.status === 'True');
  expect(fleet.runs()).toHaveLength(attempts);
});

it('replaces a running service that may be what breaks its dependency', async () => {
  await fleet.deploy(shop(base));
  fleet.sim.world.setHealth('shop-db-1', 'unhealthy');
  fleet.sim.source.push(shop({ ...base, version: 2 }));
  await fleet.until(() => fleet.container('web')?.spec.image.endsWith(':2'));
  await fleet.until(() => fleet.container('web')?.state === 'running');
});

it('does not call a commit Ready while the branch that the controller has left still runs', async () => {
  await fleet.deploy(shop());
  const main = fleet.sim.source.head;
  fleet.sim.source.push(shop({ version: 2 }));
  await fleet.until(() => fleet.container('web')?.spec.image.endsWith(':2'));
  await fleet.stop();
  fleet.sim.source.head = main;
  await fleet.start();
  await fleet.until(() => fleet.sim.deps.store.conditions(FLEET)[0]?.reason === 'HistoryRewritten');
  const failed = await run(`wait shop --revision ${main} --fail-fast`);
  expect(fleet.container('web')?.spec.image).toBe('windlass-test/web:2');
  expect(failed.code).toBe(1);
  expect(failed.err).toContain('does not descend');
  expect((await run(`wait shop --revision ${main} --timeout 30s`)).code).not.toBe(0);
});

it('does not call the old commit Ready while `apply` replaces it', async () => {
  const old = fleet.sim.source.push(shop());
  await run('apply --yes');
  fleet.sim.source.push(shop({ version: 2 }));
  fleet.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
  // Like a command that is killed, this deploy stores no status.
  await fleet.sim.apply();
  expect(fleet.condition()?.status).toBe('True');
  expect((await run(`wait shop --revision ${old} --timeout 1s`)).code).not.toBe(0);
});

it('ends each retry while the dependency is in a restart loop, and deploys the fix', async () => {
  const services = base.services.replace(CHECK, `restart: always, ${CHECK}`);
  fleet.sim.world.setBehaviour('shop/db', behaviours.crashLoop);
  fleet.sim.source.push(shop({ ...base, services }));
  await fleet.start();
  await failRepeatedly();
  fleet.sim.world.setBehaviour('shop/db', behaviours.serve);
  fleet.sim.source.push(shop({ ...base, services: services.replace('web:1', 'web:2') }));
  await fleet.until(() => fleet.condition()?.status === 'True', 120_000);
  expect(fleet.container('web')?.state).toBe('running');
});
